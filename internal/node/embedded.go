package node

import (
	"cmp"
	"errors"
	"net"
	"net/http"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/auth/revocation"
	"kleeblatt/transport"
)

// Identity is a user whom the embedding program has authenticated. Package gossip/node documents
// the fields.
type Identity struct {
	Realm   string
	AuthID  string
	Role    string
	Claims  map[string]any
	Expires time.Time
}

// maxIdentityLifetime keeps a distant expiry within the range of the workers' clock.
const maxIdentityLifetime = 100 * 365 * 24 * time.Hour

// toLogin converts an identity. known holds the revocations from before the program's decision.
// With an error, the result is a login that fails.
func (id Identity) toLogin(known *revocation.Snapshot) (*auth.ProgramLogin, error) {
	lifetime := min(time.Until(id.Expires), maxIdentityLifetime)
	if !id.Expires.IsZero() && lifetime <= 0 {
		err := errors.New("the identity has expired")
		return auth.RefusedProgramLogin(err), err
	}

	login, err := auth.NewProgramLogin(cmp.Or(id.Realm, defaultIdentityRealm), id.AuthID, id.Role, id.Claims)
	if !id.Expires.IsZero() {
		login.ExpiresAt = transport.Nanotime() + int64(lifetime)
	}

	latest, _ := known.Get(revocation.Key{Realm: login.Realm, Kind: revocation.User, ID: login.AuthID})
	login.RevokedAt = latest.At
	return login, err
}

// defaultIdentityRealm is the default realm of the clients.
const defaultIdentityRealm = "realm1"

// inProcessLogin is the transport.Info.Login of the embedding program's own clients.
type inProcessLogin struct {
	login *auth.ProgramLogin // nil if the client authenticates itself
}

// DialAs is like Node.Dial, for a client that has the given identity.
func (n *Node) DialAs(id Identity) (net.Conn, error) {
	login, err := id.toLogin(n.realms.Revocations())
	if err != nil {
		return nil, err
	}

	n.hasProgramUsers.Store(true)
	n.hasOwnClients.Store(true)
	return n.server.PipeFor(transport.Client{Listener: auth.ProgramListener, Login: inProcessLogin{login}})
}

// Mount returns the node's endpoint for the embedding program's HTTP server. An error of identify
// means that the user is not logged in, unless it is temporary.
func (n *Node) Mount(identify func(*http.Request) (Identity, error), isTemporary func(error) bool) http.Handler {
	loginOf := func(r *http.Request) (any, error) {
		known := n.realms.Revocations()
		id, err := identify(r)
		if err != nil && isTemporary(err) {
			return nil, err
		}
		if err != nil {
			return auth.RefusedProgramLogin(err), nil
		}

		login, _ := id.toLogin(known) // the worker logs the error when it refuses the login
		return login, nil
	}

	n.hasProgramUsers.Store(true)
	port := transport.Listener{Name: auth.ProgramListener, AllowedOrigins: n.cfg.AllowedOrigins}
	handler, err := n.server.Mount(port, loginOf)
	if err != nil {
		panic("node: allowed_origins was not validated: " + err.Error())
	}
	return handler
}
