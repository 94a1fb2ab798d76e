package client

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"

	"kleeblatt/internal/auth"
)

// Login is who a client is, and how it proves that. The zero value is an anonymous client.
type Login struct {
	prove func(context.Context) (*auth.Proof, error)
}

func login(method, authID, secret string) Login {
	p := &auth.Proof{Method: method, AuthID: authID, Secret: auth.Secret(secret)}
	return Login{func(context.Context) (*auth.Proof, error) { return p, nil }}
}

// Ticket proves the name by a secret that crosses the network as it is. Use it over TLS.
func Ticket(authID, ticket string) Login { return login(auth.MethodTicket, authID, ticket) }

// CRA proves the name by a secret that does not cross the network (wampcra).
func CRA(authID, secret string) Login { return login(auth.MethodCRA, authID, secret) }

// Scram proves the name by a password that does not cross the network, and has the node prove that it knows it, too.
// The node says how keys are derived from the password: by PBKDF2 or Argon2id.
func Scram(authID, password string) Login { return login(auth.MethodScram, authID, password) }

// Cryptosign proves the name by a private key. The node may find the name by the key, so authID may be empty.
func Cryptosign(authID string, key ed25519.PrivateKey) Login {
	if len(key) != ed25519.PrivateKeySize {
		return Login{func(context.Context) (*auth.Proof, error) {
			return nil, errors.New("client: the key for Cryptosign is no Ed25519 key")
		}}
	}
	return login(auth.MethodCryptosign, authID, hex.EncodeToString(key.Seed()))
}

// Certificate proves who the client is by the client certificate in Options.TLS.
func Certificate() Login { return login(auth.MethodCertificate, "", "") }

// Token shows a JSON Web Token. It is asked for a token before each connection, because tokens expire.
//
// If the function fails or exceeds [Options].TokenTimeout, a client that is reconnecting retries with backoff. If it returns
// [ErrSignedOut], the client ends: Notify gets the notice [SignedOut], and all requests fail with that error.
func Token(token func(ctx context.Context) (string, error)) Login {
	return Login{func(ctx context.Context) (*auth.Proof, error) {
		t, err := token(ctx)
		if err != nil {
			return nil, err
		}
		return &auth.Proof{Method: auth.MethodTicket, Secret: auth.Secret(t)}, nil
	}}
}
