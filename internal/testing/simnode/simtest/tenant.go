package simtest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

// TenantWorld is a World with the realms realm1 and tenant.*, whose clients use JSON.
type TenantWorld struct {
	*World
	Clients map[*Loop]map[transport.ConnID]*Tenant
}

// Tenant is a client that records the messages that it receives.
type Tenant struct {
	*Client
	Received []string
}

// NewTenantWorld starts the named nodes, with two workers each. A node whose name begins with
// "generated" behaves as if it had no configured name. limits may be nil.
func NewTenantWorld(t testing.TB, limits func(node string, l *config.Limits), names ...string) *TenantWorld {
	w := &TenantWorld{NewWorld(t, 2), map[*Loop]map[transport.ConnID]*Tenant{}}
	w.Configure = func(c *simnode.Config) {
		c.Realms = []string{"realm1", "tenant.*"}
		c.Config = func(c *config.Config) {
			c.Limits.Rate, c.NameSaid = 0, !strings.HasPrefix(c.Name, "generated")
			if limits != nil {
				limits(c.Name, &c.Limits)
			}
		}
	}
	w.StartCluster(2, names...)
	w.Advance(time.Second)
	return w
}

// Hello connects to the second worker of a node, and returns the client and the response to its
// HELLO.
func (w *TenantWorld) Hello(node int, realm string) (*Tenant, string) {
	return w.HelloOn(w.Nodes[node].Loops[1], realm)
}

// HelloOn is Hello for any worker.
func (w *TenantWorld) HelloOn(l *Loop, realm string) (*Tenant, string) {
	if w.Clients[l] == nil {
		w.Clients[l] = map[transport.ConnID]*Tenant{}
		l.OnSend = func(to transport.ConnID, body []byte) {
			c := w.Clients[l][to]
			c.Received = append(c.Received, string(body))
		}
	}
	c := &Tenant{Client: l.Connect(wamp.JSON, 1<<24)}
	w.Clients[l][c.Conn] = c
	return c, c.Request(`[1,%q,{"roles":{"publisher":{},"subscriber":{},"caller":{},"callee":{}}}]`, realm)
}

// Join is Hello for a client that has to be admitted.
func (w *TenantWorld) Join(node int, realm string) *Tenant {
	w.T.Helper()
	c, response := w.Hello(node, realm)
	if !strings.HasPrefix(response, "[2,") {
		w.T.Fatalf("joining %s: %s", realm, response)
	}
	return c
}

// Request formats and sends a message, and returns the messages received since the last Take.
func (t *Tenant) Request(format string, args ...any) string {
	t.Send(fmt.Appendf(nil, format, args...))
	return t.Take()
}

// Take returns the messages since the last call, one per line.
func (t *Tenant) Take() string {
	got := strings.Join(t.Received, "\n")
	t.Received = nil
	return got
}

// Must is like Request, but fails the test unless the response contains want.
func (t *Tenant) Must(want, format string, args ...any) string {
	t.World.T.Helper()
	got := t.Request(format, args...)
	if !strings.Contains(got, want) {
		t.World.T.Fatalf("%.100s: got %.300q, want %q", fmt.Sprintf(format, args...), got, want)
	}
	return got
}

// Fill repeats a request with the numbers 1, 2, … until it gets an ERROR, and returns how many
// requests succeeded. It fails the test unless the error contains limit.
func (t *Tenant) Fill(limit, format string) int {
	t.World.T.Helper()
	for i := 1; i < 10_000; i++ {
		if got := t.Request(format, i); strings.HasPrefix(got, "[8,") {
			if !strings.Contains(got, limit) {
				t.World.T.Fatalf("got %s, want an error that names %s", got, limit)
			}
			return i - 1
		}
	}
	t.World.T.Fatalf("%.100s is never refused", format)
	return 0
}

// Leave resets the connection and runs the world.
func (t *Tenant) Leave() {
	t.Loop.Reset(t.Conn)
	t.World.Run()
}
