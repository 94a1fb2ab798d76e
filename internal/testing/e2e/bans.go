//go:build unix

package e2e

import (
	"time"

	"github.com/golang-jwt/jwt/v5"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// BanUser revokes a user on a node with ArchiveSecret, and returns one of the user's tokens. The
// token has no iat, so that a node which has lost the ban does not refuse it for its age.
func (nd *Node) BanUser(name string) (token string) {
	nd.T.Helper()
	c := Connect(nd.T, client.Config{NoReconnect: true}, nd.WS())
	defer c.Close()
	claims := jwt.MapClaims{"sub": name, "exp": time.Now().Unix() + 600}
	token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(ArchiveSecret))
	if err == nil {
		_, err = Call(nd.T, c, wamp.ProcedureRevokeUser, name)
	}
	if err != nil {
		nd.T.Fatal(err)
	}
	return token
}

// ExpectBanned checks that the node rejects tokens from BanUser.
func (nd *Node) ExpectBanned(tokens []string) {
	nd.T.Helper()
	ctx, cancel := Context(nd.T)
	defer cancel()
	for _, token := range tokens {
		proof := &auth.Credentials{Method: auth.MethodTicket, Secret: auth.Secret(token)}
		if _, err := client.Dial(ctx, client.Config{
			URLs:        []string{nd.WS()},
			Credentials: proof,
			NoReconnect: true,
		}); !client.HasURI(err, wamp.ErrRevoked) {
			nd.T.Errorf("a login at %s with a revoked token: %v", nd.Name, err)
		}
	}
}
