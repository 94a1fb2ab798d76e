package node

import (
	"encoding/hex"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/codec"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

const ownerToken = "0123456789abcdef0123456789abcdef"

func ownedBy(token string, invoke wamp.Invoke) *codec.RegisterOptions {
	return &codec.RegisterOptions{Owner: token, Invoke: invoke}
}

// registerSlowly registers while another node may be silent.
func (x *callees) registerSlowly(c *fakeClient, o *codec.RegisterOptions) {
	x.t.Helper()
	c.send(codec.AppendRegister(nil, ser, 1, o, "t.p"))
	x.w.advance(800 * time.Millisecond)
	c.expect(wamp.Registered)
}

// sole fails unless c has the only entry of t.p on every node.
func (x *callees) sole(c *fakeClient) {
	x.t.Helper()
	x.called("t.p", c)
	for _, n := range x.w.nodes {
		if r := n.realms.Get("realm1").Cell.Load().Dealer.Match([]byte("t.p")); r == nil || len(r.Callees) != 1 {
			x.t.Errorf("%s keeps %+v", n.name, r)
		}
	}
}

// TestOwnerKeepsProcedureAfterHeal: the client registers again on the other side of a partition, whose clock is
// behind. The heal revokes the old session's registration and not the new one's.
func TestOwnerKeepsProcedureAfterHeal(t *testing.T) {
	t.Parallel()
	for _, invoke := range []wamp.Invoke{wamp.Single, wamp.RoundRobin, wamp.Random, wamp.First, wamp.Last} {
		for _, conflict := range []route.ConflictPolicy{route.Revoke, route.Standby} {
			for _, hidden := range []bool{true, false} {
				x := newCallees(t, wamp.FeatureRegistrationRevocation)
				x.w.skew = map[string]time.Duration{"b": 30 * time.Second}
				for _, n := range x.w.nodes {
					n.realms.Get("realm1").Conflict = conflict
				}
				x.register(x.b, "t.p", ownedBy(ownerToken, invoke))
				if x.w.dead["b"] = true; hidden {
					x.cut()
				}
				x.registerSlowly(x.a, ownedBy(ownerToken, invoke))
				x.heal()
				for range 500 {
					r := x.w.nodes[0].realms.Get("realm1").Cell.Load().Dealer.Match([]byte("t.p"))
					if len(r.Called()) != 1 || r.Called()[0].Node != 0 {
						t.Fatalf("%v, hidden %v: calls go to %+v", invoke, hidden, r.Called())
					}
					x.w.advance(10 * time.Millisecond)
				}
				x.sole(x.a)
				x.told(x.b, wamp.ErrUnregistered)
				x.a.expect(wamp.Registered)
			}
		}
	}
}

func TestOtherOwnerLosesAfterHeal(t *testing.T) {
	t.Parallel()
	x := newCallees(t, wamp.FeatureRegistrationRevocation)
	x.register(x.b, "t.p", ownedBy(ownerToken, wamp.Single))
	x.cut()
	x.register(x.a, "t.p", ownedBy(strings.Repeat("f", 32), wamp.Single))
	x.heal()
	x.w.advance(5 * time.Second)
	x.sole(x.b)
	x.told(x.a, wamp.ErrProcedureAlreadyExists)
}

// TestOwnerMovesBesideStandby: another client's standby registration neither blocks a takeover nor gains from it.
func TestOwnerMovesBesideStandby(t *testing.T) {
	t.Parallel()
	x := newCallees(t, wamp.FeatureRegistrationRevocation)
	for _, n := range x.w.nodes {
		n.realms.Get("realm1").Conflict = route.Standby
	}
	other := strings.Repeat("f", 32)
	x.register(x.b, "t.p", ownedBy(ownerToken, wamp.Single))
	x.cut()
	x.register(x.a, "t.p", ownedBy(other, wamp.Single))
	x.heal()
	x.w.advance(5 * time.Second)
	active, standby := x.w.joinAs(x.w.nodes[0], 0), x.w.joinAs(x.w.nodes[1], 0)
	x.register(active, "t.p", ownedBy(ownerToken, wamp.Single))
	x.register(standby, "t.p", ownedBy(other, wamp.Single))
	x.w.advance(5 * time.Second)
	x.called("t.p", active)
	active.l.Reset(active.c)
	x.w.run()
	x.sole(standby)
}

// TestOwnerRegistersWhileOwnClaimIsPending: the first session's claim is still in flight when the client
// registers on another node. The client must not be refused because of its own claim.
func TestOwnerRegistersWhileOwnClaimIsPending(t *testing.T) {
	t.Parallel()
	for delay := time.Millisecond; delay < 400*time.Millisecond; delay += 30 * time.Millisecond {
		x := newCallees(t, 0)
		x.w.lag = 100 * time.Millisecond
		x.b.send(codec.AppendRegister(nil, ser, 1, ownedBy(ownerToken, wamp.Single), "t.p"))
		x.w.advance(delay)
		x.registerSlowly(x.a, ownedBy(ownerToken, wamp.Single))
		x.w.advance(3 * time.Second)
		x.sole(x.a)
	}
}

func TestOwnerTokenIsNotReplicated(t *testing.T) {
	t.Parallel()
	x := newCallees(t, 0)
	x.w.lag = time.Millisecond
	x.a.send(codec.AppendRegister(nil, ser, 1, ownedBy(ownerToken, wamp.Single), "t.p"))
	var sent strings.Builder
	for range 10 {
		for _, l := range x.w.later {
			sent.Write(l.b)
		}
		x.w.advance(time.Millisecond)
	}
	raw, _ := hex.DecodeString(ownerToken)
	if s := sent.String(); !strings.Contains(s, "t.p") || strings.Contains(s, ownerToken) || strings.Contains(s, string(raw)) {
		t.Errorf("the links carried %q", s)
	}
}
