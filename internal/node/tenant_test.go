package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/config"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

// tenantWorld is a testWorld with the realms realm1 and tenant.*, whose clients speak JSON.
type tenantWorld struct {
	*testWorld
	clients map[*fakeLoop]map[transport.ConnID]*tenant
}

// tenant is a client that records what it receives.
type tenant struct {
	*fakeClient
	got []string
}

// newTenantWorld starts nodes with two workers. limits may be nil.
func newTenantWorld(t *testing.T, limits func(node string, l *config.Limits), names ...string) *tenantWorld {
	w := &tenantWorld{newWorld(t, 2), map[*fakeLoop]map[transport.ConnID]*tenant{}}
	w.realms = []string{"realm1", "tenant.*"}
	w.config = func(c *config.Config) {
		c.Limits.Rate, c.NameSaid = 0, !strings.HasPrefix(c.Name, "generated")
		if limits != nil {
			limits(c.Name, &c.Limits)
		}
	}
	w.populate(2, names...)
	w.advance(time.Second)
	return w
}

// hello connects to the second worker of a node, and returns the client and the response to its HELLO.
func (w *tenantWorld) hello(node int, realm string) (*tenant, string) {
	l := w.nodes[node].executors[1].loop.(*fakeLoop)
	if w.clients[l] == nil {
		w.clients[l] = map[transport.ConnID]*tenant{}
		l.got = func(to transport.ConnID, body []byte) {
			c := w.clients[l][to]
			c.got = append(c.got, string(body))
		}
	}
	c := &tenant{fakeClient: &fakeClient{w: w.testWorld, l: l, c: l.open(nil).id}}
	w.clients[l][c.c] = c
	l.h.Opened(c.c, &transport.Info{Framing: transport.RawSocket, Serializer: wamp.JSON, MaxMessage: 1 << 24})
	return c, c.ask(`[1,%q,{"roles":{"publisher":{},"subscriber":{},"caller":{},"callee":{}}}]`, realm)
}

func (w *tenantWorld) join(node int, realm string) *tenant {
	w.t.Helper()
	c, response := w.hello(node, realm)
	if !strings.HasPrefix(response, "[2,") {
		w.t.Fatalf("joining %s: %s", realm, response)
	}
	return c
}

// ask sends a message and returns all that the client has received since the last call.
func (c *tenant) ask(format string, args ...any) string {
	c.send(fmt.Appendf(nil, format, args...))
	return c.take()
}

func (c *tenant) take() string {
	got := strings.Join(c.got, "\n")
	c.got = nil
	return got
}

// must is ask for a response that has to contain want.
func (c *tenant) must(want, format string, args ...any) string {
	c.w.t.Helper()
	got := c.ask(format, args...)
	if !strings.Contains(got, want) {
		c.w.t.Fatalf("%.100s: got %.300q, want %q", fmt.Sprintf(format, args...), got, want)
	}
	return got
}

// fill repeats a request with the numbers 1, 2, … until it is refused by the limit, and returns how many succeeded.
func (c *tenant) fill(limit, format string) int {
	c.w.t.Helper()
	for i := 1; i < 10_000; i++ {
		if got := c.ask(format, i); strings.HasPrefix(got, "[8,") {
			if !strings.Contains(got, limit) {
				c.w.t.Fatalf("got %s, want an error that names %s", got, limit)
			}
			return i - 1
		}
	}
	c.w.t.Fatalf("%.100s is never refused", format)
	return 0
}

func (c *tenant) leave() {
	c.l.Reset(c.c)
	c.w.run()
}
