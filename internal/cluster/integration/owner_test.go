package integration

import (
	"encoding/hex"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const ownerToken = "0123456789abcdef0123456789abcdef"

func ownedBy(token string, invoke wamp.Invoke) *codec.RegisterOptions {
	return &codec.RegisterOptions{OwnerToken: token, Invoke: invoke}
}

// registerSlowly registers while another node may be silent.
func (cs *callees) registerSlowly(c *simtest.Client, o *codec.RegisterOptions) {
	cs.t.Helper()
	c.Send(codec.AppendRegister(nil, simtest.Serializer, 1, o, "t.p"))
	cs.w.Advance(800 * time.Millisecond)
	c.Expect(wamp.Registered)
}

// expectSoleCallee checks that c has the only entry of t.p on every node.
func (cs *callees) expectSoleCallee(c *simtest.Client) {
	cs.t.Helper()
	cs.expectCallee("t.p", c)
	for _, n := range cs.w.Nodes {
		if r := n.Realm("realm1").Dealer.Match([]byte("t.p")); r == nil || len(r.Callees) != 1 {
			cs.t.Errorf("%s keeps %+v", n.Name(), r)
		}
	}
}

// The client registers again on the other side of a partition, whose clock is
// behind. The heal revokes the old session's registration and not the new one's.
func TestOwnerKeepsProcedureAfterHeal(t *testing.T) {
	t.Parallel()
	for _, invoke := range []wamp.Invoke{wamp.Single, wamp.RoundRobin, wamp.Random, wamp.First, wamp.Last} {
		for _, conflict := range []route.ConflictPolicy{route.ConflictRevoke, route.ConflictStandby} {
			for _, hidden := range []bool{true, false} {
				x := newCallees(t, wamp.FeatureRegistrationRevocation)
				x.w.Skew = map[string]time.Duration{"b": 30 * time.Second}
				for _, n := range x.w.Nodes {
					n.Realms().Get("realm1").Conflict = conflict
				}
				x.register(x.b, "t.p", ownedBy(ownerToken, invoke))
				x.w.Isolated["b"] = true
				if hidden {
					x.partition()
				}
				x.registerSlowly(x.a, ownedBy(ownerToken, invoke))
				x.heal()
				for range 500 {
					r := x.w.Nodes[0].Realm("realm1").Dealer.Match([]byte("t.p"))
					if len(r.Called()) != 1 || r.Called()[0].Node != 0 {
						t.Fatalf("%v, hidden %v: calls go to %+v", invoke, hidden, r.Called())
					}
					x.w.Advance(10 * time.Millisecond)
				}
				x.expectSoleCallee(x.a)
				x.expectRevoked(x.b, wamp.ErrUnregistered)
				x.a.Expect(wamp.Registered)
			}
		}
	}
}

func TestOtherOwnerLosesAfterHeal(t *testing.T) {
	t.Parallel()
	x := newCallees(t, wamp.FeatureRegistrationRevocation)
	x.register(x.b, "t.p", ownedBy(ownerToken, wamp.Single))
	x.partition()
	x.register(x.a, "t.p", ownedBy(strings.Repeat("f", 32), wamp.Single))
	x.heal()
	x.w.Advance(5 * time.Second)
	x.expectSoleCallee(x.b)
	x.expectRevoked(x.a, wamp.ErrProcedureAlreadyExists)
}

// Another client's standby registration neither blocks a takeover nor gains from it.
func TestOwnerMovesBesideStandby(t *testing.T) {
	t.Parallel()
	x := newCallees(t, wamp.FeatureRegistrationRevocation)
	for _, n := range x.w.Nodes {
		n.Realms().Get("realm1").Conflict = route.ConflictStandby
	}
	other := strings.Repeat("f", 32)
	x.register(x.b, "t.p", ownedBy(ownerToken, wamp.Single))
	x.partition()
	x.register(x.a, "t.p", ownedBy(other, wamp.Single))
	x.heal()
	x.w.Advance(5 * time.Second)
	active := x.w.JoinCallee(x.w.Nodes[0], 0)
	standby := x.w.JoinCallee(x.w.Nodes[1], 0)
	x.register(active, "t.p", ownedBy(ownerToken, wamp.Single))
	x.register(standby, "t.p", ownedBy(other, wamp.Single))
	x.w.Advance(5 * time.Second)
	x.expectCallee("t.p", active)
	active.Loop.Reset(active.Conn)
	x.w.Run()
	x.expectSoleCallee(standby)
}

// The first session's claim is still in flight when the client
// registers on another node. The client must not be refused because of its own claim.
func TestOwnerRegistersWhileOwnClaimIsPending(t *testing.T) {
	t.Parallel()
	for delay := time.Millisecond; delay < 400*time.Millisecond; delay += 30 * time.Millisecond {
		x := newCallees(t, 0)
		x.w.Latency = 100 * time.Millisecond
		x.b.Send(codec.AppendRegister(nil, simtest.Serializer, 1, ownedBy(ownerToken, wamp.Single), "t.p"))
		x.w.Advance(delay)
		x.registerSlowly(x.a, ownedBy(ownerToken, wamp.Single))
		x.w.Advance(3 * time.Second)
		x.expectSoleCallee(x.a)
	}
}

func TestOwnerTokenIsNotReplicated(t *testing.T) {
	t.Parallel()
	x := newCallees(t, 0)
	x.w.Latency = time.Millisecond
	x.a.Send(codec.AppendRegister(nil, simtest.Serializer, 1, ownedBy(ownerToken, wamp.Single), "t.p"))
	var sent strings.Builder
	for range 10 {
		for _, l := range x.w.InFlight {
			sent.Write(l.Bytes)
		}
		x.w.Advance(time.Millisecond)
	}
	raw, _ := hex.DecodeString(ownerToken)
	if s := sent.String(); !strings.Contains(s, "t.p") || strings.Contains(s, ownerToken) ||
		strings.Contains(s, string(raw)) {
		t.Errorf("the links carried %q", s)
	}
}
