package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

const (
	shop     = "shop"
	lifetime = time.Hour
)

// revocationWorld is a cluster whose realms shop and tenant.* accept tokens.
type revocationWorld struct {
	*simtest.World
	clients map[*simtest.Loop]map[transport.ConnID]*simtest.Tenant
	running map[string]*simtest.Node
	onReady func(name string)
}

func newRevocationWorld(t *testing.T, names ...string) *revocationWorld {
	t.Parallel()
	w := &revocationWorld{
		World:   simtest.NewWorld(t, 2),
		clients: map[*simtest.Loop]map[transport.ConnID]*simtest.Tenant{},
		running: map[string]*simtest.Node{},
	}
	w.Now = int64(1000 * time.Hour)
	w.Skew = map[string]time.Duration{}
	w.Configure = func(c *simnode.Config) {
		c.Realms = []string{"realm1", shop, "tenant.*"}
		c.TokenLifetimes = map[string]time.Duration{shop: lifetime, "tenant.*": lifetime}
		c.Incarnation = gossip.Incarnation{Epoch: uint64(len(w.Nodes) + 1), Nonce: 1}
		c.Ready = func() {
			if w.onReady != nil {
				w.onReady(c.Name)
			}
		}
	}
	for _, name := range names {
		w.start(name)
	}
	w.Advance(time.Second)
	return w
}

// start starts a node, or its next incarnation.
func (w *revocationWorld) start(name string) *simtest.Node {
	n := w.Start(name, 2)
	w.Restore(n)
	for _, other := range w.Nodes {
		if w.running[other.Name()] == other {
			w.SetMember(n, other, true)
			w.SetMember(other, n, true)
		}
	}
	w.running[name] = n
	w.Run()
	return n
}

func (w *revocationWorld) crash(name string) {
	n := w.running[name]
	delete(w.running, name)
	w.Kill(n)
	for _, other := range w.running {
		w.SetMember(other, n, false)
	}
	w.Run()
}

// seconds returns the issuer's clock plus an offset, as a claim.
func (w *revocationWorld) seconds(offset time.Duration) int64 { return (w.Now + int64(offset)) / 1e9 }

// token returns a token that is issued now.
func (w *revocationWorld) token(user, jti string) string {
	return simnode.Token(fmt.Sprintf(`{"sub":%q,"jti":%q,"iat":%d,"exp":%d}`,
		user, jti, w.seconds(0), w.seconds(lifetime)))
}

// hello sends HELLO to one of the node's workers, which take turns.
func (w *revocationWorld) hello(node, realm, method string) *simtest.Tenant {
	loops := w.running[node].Loops
	l := loops[(len(w.clients[loops[0]])+len(w.clients[loops[1]]))%2]
	if w.clients[l] == nil {
		w.clients[l] = map[transport.ConnID]*simtest.Tenant{}
		l.OnSend = func(to transport.ConnID, body []byte) {
			if c := w.clients[l][to]; c != nil {
				c.Received = append(c.Received, string(body))
			}
		}
	}
	c := &simtest.Tenant{Client: l.Connect(wamp.JSON, 1<<24)}
	w.clients[l][c.Conn] = c
	c.Send(fmt.Appendf(nil, `[1,%q,{"authmethods":[%q],"roles":{"caller":{}}}]`, realm, method))
	return c
}

// login returns the client and the response to its AUTHENTICATE.
func (w *revocationWorld) login(node, realm, token string) (*simtest.Tenant, string) {
	c := w.hello(node, realm, "ticket")
	c.Take()
	return c, c.Request(`[5,%q,{}]`, token)
}

func (w *revocationWorld) admitted(node, realm, token string) *simtest.Tenant {
	w.T.Helper()
	c, response := w.login(node, realm, token)
	if !strings.HasPrefix(response, "[2,") {
		w.T.Fatalf("%s refuses the token in %s: %s", node, realm, response)
	}
	return c
}

// refused expects every named node to refuse the token as revoked.
func (w *revocationWorld) refused(realm, token string, nodes ...string) {
	w.T.Helper()
	for _, node := range nodes {
		if _, response := w.login(node, realm, token); !isRevoked(response, "[3,") {
			w.T.Fatalf("%s responds to a revoked token in %s with %.100s", node, realm, response)
		}
	}
}

func isRevoked(message, prefix string) bool {
	return strings.HasPrefix(message, prefix) && strings.HasSuffix(message, `"`+wamp.ErrRevoked+`"]`)
}

// ended expects that the sessions have been revoked.
func (w *revocationWorld) ended(sessions ...*simtest.Tenant) {
	w.T.Helper()
	for i, c := range sessions {
		if got := c.Take(); !isRevoked(got, "[6,") {
			w.T.Fatalf("session %d on %s got %q instead of GOODBYE", i, c.Loop.Node.Name(), got)
		}
	}
}

func (w *revocationWorld) open(sessions ...*simtest.Tenant) {
	w.T.Helper()
	if i := slices.IndexFunc(sessions, func(c *simtest.Tenant) bool { return len(c.Received) > 0 }); i >= 0 {
		w.T.Fatalf("session %d got %s", i, sessions[i].Take())
	}
}

// call calls a procedure from a new anonymous session, and returns the response.
func (w *revocationWorld) call(node, realm, procedure, args string) string {
	c := w.hello(node, realm, "anonymous")
	c.Take()
	defer c.Leave()
	response := c.Request(`[48,1,{},%q,%s]`, procedure, args)
	for i := 0; response == "" && i < 100; i++ {
		w.Advance(100 * time.Millisecond)
		response = c.Take()
	}
	return response
}

// revokeUser expects all nodes but the named ones to confirm.
func (w *revocationWorld) revokeUser(node, realm, user string, unconfirmed ...string) {
	w.T.Helper()
	w.expectResult(w.call(node, realm, wamp.ProcedureRevokeUser, fmt.Sprintf("[%q]", user)), unconfirmed...)
}

func (w *revocationWorld) expectResult(response string, unconfirmed ...string) {
	w.T.Helper()
	want := fmt.Sprintf(`[{"confirmed":%d,"of":%d,"unconfirmed":%s}]]`, len(w.running)-len(unconfirmed), len(w.running),
		strings.ReplaceAll(fmt.Sprintf("%q", unconfirmed), " ", ","))
	if !strings.HasSuffix(response, want) || strings.Contains(response, `"complete":false`) != (len(unconfirmed) > 0) {
		w.T.Fatalf("got %s, want %s", response, want)
	}
}
