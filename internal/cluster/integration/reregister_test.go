package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// forceRegister returns a REGISTER with force_reregister.
func forceRegister(t *testing.T, procedure string) []byte {
	m, err := codec.FromJSON(nil, simtest.Serializer,
		fmt.Appendf(nil, `[64,1,{"force_reregister":true},%q]`, procedure))
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func (cs *callees) reregister(c *simtest.Client, procedure string) {
	cs.t.Helper()
	c.Send(forceRegister(cs.t, procedure))
	c.Expect(wamp.Registered)
}

// The new session gets the procedure at once, and the old one is notified.
func TestForceReregisterOnAnotherNode(t *testing.T) {
	t.Parallel()
	x := newCallees(t, wamp.FeatureRegistrationRevocation)
	x.reregister(x.a, "t.p")
	x.reregister(x.b, "t.p")
	x.expectCallee("t.p", x.b)
	x.expectRevoked(x.a, wamp.ErrUnregistered)
	x.reregister(x.a, "t.p")
	x.expectCallee("t.p", x.a)
	x.expectRevoked(x.b, wamp.ErrUnregistered)
	x.w.Advance(3 * time.Second)
	x.expectCallee("t.p", x.a)
	if a, b := x.stats(x.a), x.stats(x.b); a.Taken != 1 || b.Taken != 1 || a.Revoked+b.Revoked != 0 {
		t.Errorf("after two forced registrations, want 1 taken on each node and none revoked, got\n%+v\n%+v", a, b)
	}
	for _, n := range x.w.Nodes {
		if r := n.Realm("realm1").Dealer.Match([]byte("t.p")); len(r.Callees) != 1 {
			t.Errorf("%s keeps %+v", n.Name(), r.Callees)
		}
	}
}

// Anonymous sessions do not count as the same user, so a registration without the option stays.
func TestForceReregisterRequiresTheOptionOnBothSessions(t *testing.T) {
	t.Parallel()
	x := newCallees(t, 0)
	x.register(x.a, "t.p", nil)
	x.b.Send(forceRegister(t, "t.p"))
	x.b.Expect(wamp.Error)
	x.expectCallee("t.p", x.a)
}

// The new session gets the procedure whether or not the old one's node has been declared dead, and
// keeps it after the heal.
func TestForceReregisterDuringPartition(t *testing.T) {
	t.Parallel()
	for _, given := range []string{"up", "not yet"} {
		x := newCallees(t, wamp.FeatureRegistrationRevocation)
		x.reregister(x.b, "t.p")
		x.w.Advance(time.Second)
		if given == "up" {
			x.partition()
		} else {
			x.w.Isolated["b"] = true
		}
		x.a.Send(forceRegister(t, "t.p"))
		x.w.Advance(800 * time.Millisecond)
		x.a.Expect(wamp.Registered)
		if r := x.w.Nodes[0].Realm("realm1").Dealer.Match([]byte("t.p")); r.Called()[0].Node != 0 {
			t.Errorf("given up: %s: calls go to %+v", given, r.Callees)
		}
		x.w.Advance(time.Second)
		x.heal()
		x.w.Advance(5 * time.Second)
		x.expectCallee("t.p", x.a)
		if m := x.b.LastMessage(); m.Type != wamp.Unregistered {
			t.Errorf("given up: %s: the old session got %v", given, m.Type)
		}
	}
}

func TestConcurrentForceReregisterHasOneWinner(t *testing.T) {
	t.Parallel()
	x := newCallees(t, 0)
	for i := range 20 {
		procedure := fmt.Sprint("t.p", i)
		if i%2 == 0 {
			x.reregister(x.a, procedure)
		}
		for _, c := range []*simtest.Client{x.a, x.b} {
			if old := x.w.JoinCallee(c.Loop.Node, 0); i%3 == 0 {
				c = old
			}
			c.Loop.Handler.Received(c.Conn, forceRegister(t, procedure))
			c.Loop.Due = true
		}
		x.w.Run()
		x.w.Advance(2 * time.Second)
		for _, n := range x.w.Nodes {
			r := n.Realm("realm1").Dealer.Match([]byte(procedure))
			if r == nil || len(r.Callees) != 1 {
				t.Fatalf("%s: %s routes to %+v", procedure, n.Name(), r)
			}
		}
	}
}
