package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// callees is one session on each of the nodes a and b.
type callees struct {
	t    *testing.T
	w    *simtest.World
	a, b *simtest.Client
}

func newCallees(t *testing.T, features wamp.Feature) *callees {
	x := &callees{t: t, w: simtest.NewWorld(t, 1, "a", "b")}
	x.a, x.b = x.w.JoinCallee(x.w.Nodes[0], features), x.w.JoinCallee(x.w.Nodes[1], features)
	return x
}

// partition separates the nodes until each has declared the other dead.
func (cs *callees) partition() {
	cs.w.Isolated["b"] = true
	cs.w.Advance(2 * time.Second)
	cs.w.SetMember(cs.w.Nodes[0], cs.w.Nodes[1], false)
	cs.w.SetMember(cs.w.Nodes[1], cs.w.Nodes[0], false)
	cs.w.Advance(time.Second)
}

func (cs *callees) heal() {
	cs.w.Isolated["b"] = false
	cs.w.SetMember(cs.w.Nodes[0], cs.w.Nodes[1], true)
	cs.w.SetMember(cs.w.Nodes[1], cs.w.Nodes[0], true)
}

func (cs *callees) register(c *simtest.Client, procedure string, o *codec.RegisterOptions) {
	cs.t.Helper()
	c.Send(codec.AppendRegister(nil, simtest.Serializer, 1, o, procedure))
	c.Expect(wamp.Registered)
}

// expectCallee checks that both nodes route the procedure to this client only.
func (cs *callees) expectCallee(procedure string, c *simtest.Client) {
	cs.t.Helper()
	for _, n := range cs.w.Nodes {
		r := n.Realm("realm1").Dealer.Match([]byte(procedure))
		if r == nil || len(r.Called()) != 1 || (r.Called()[0].Node == 0) != (c.Loop.Node == n) {
			cs.t.Errorf("%s routes to %+v", n.Name(), r)
		}
	}
}

func (cs *callees) stats(c *simtest.Client) tables.RegistrationStats {
	return c.Loop.Node.Cluster().Tables().Stats()
}

// expectRevoked checks that the client's last message revokes its registration.
func (cs *callees) expectRevoked(c *simtest.Client, reason string) {
	cs.t.Helper()
	if m := c.LastMessage(); m.Type != wamp.Unregistered || m.Request != 0 || string(m.Options.Reason) != reason {
		cs.t.Errorf("the old session got %v %+v", m.Type, m)
	}
}

// Both nodes receive a REGISTER before either knows of the other's.
func TestI3_ConcurrentRegisterHasOneWinner(t *testing.T) {
	t.Parallel()
	x := newCallees(t, 0)
	for i := range 20 {
		m := codec.AppendRegister(nil, simtest.Serializer, 1, nil, fmt.Sprint("t.p", i))
		types := map[wamp.MessageType]int{}
		for _, c := range []*simtest.Client{x.a, x.b} {
			c.Loop.Last = c.Loop.Last[:0]
			c.Loop.Handler.Received(c.Conn, m)
			c.Loop.Due = true
			if len(c.Loop.Last) != 0 {
				t.Fatal("got a response before the peer had the claim")
			}
		}
		x.w.Run()
		for _, c := range []*simtest.Client{x.a, x.b} {
			types[c.LastType()]++
		}
		if types[wamp.Registered] != 1 || types[wamp.Error] != 1 {
			t.Fatalf("the two were answered by %v", types)
		}
	}
	if a, b := x.stats(x.a), x.stats(x.b); a.ClaimsRefused+b.ClaimsRefused != 20 ||
		a.ClaimsConfirmed+b.ClaimsConfirmed != 20 || a.Claiming+b.Claiming != 0 {
		t.Errorf("after the races, want 20 claims confirmed, 20 refused and none open, got\n%+v\n%+v", a, b)
	}
}

// Both sides register. After the heal all nodes call the earlier callee, and the later one is
// notified.
func TestP9_I3_EarlierRegistrationWinsAfterPartition(t *testing.T) {
	t.Parallel()
	x := newCallees(t, wamp.FeatureRegistrationRevocation)
	x.partition()
	x.register(x.b, "t.p", nil)
	x.w.Advance(time.Second)
	x.register(x.a, "t.p", nil)
	sent := x.a.Loop.Sent
	x.heal()
	x.w.Advance(3 * time.Second)
	x.expectCallee("t.p", x.b)
	if x.a.Loop.Sent != sent+1 || x.a.LastType() != wamp.Unregistered {
		t.Errorf("the later got %d messages, the last %v", x.a.Loop.Sent-sent, x.a.LastType())
	}
	if m := x.a.LastMessage(); m.Request != 0 || m.Options.Registration == 0 ||
		string(m.Options.Reason) != wamp.ErrProcedureAlreadyExists {
		t.Errorf("the revocation is %+v", m)
	}
	if s := x.stats(x.a); s.Revoked != 1 || s.Reserves != 0 {
		t.Errorf("after the partition, the later callee's node has %+v, want 1 revocation and no reserves", s)
	}
	if s := x.a.Loop.Worker().Stats(); s.Registrations != 0 {
		t.Errorf("its worker still has it: %+v", s)
	}
	x.a.Send(codec.AppendRegister(nil, simtest.Serializer, 2, nil, "t.p"))
	x.a.Expect(wamp.Error)
}

// A callee that has not announced registration revocation gets no unsolicited UNREGISTERED. It
// stands by instead.
func TestRRV_02_RevocationIsNotSentWithoutTheFeature(t *testing.T) {
	t.Parallel()
	x := newCallees(t, 0)
	x.partition()
	x.register(x.b, "t.p", nil)
	x.w.Advance(time.Second)
	x.register(x.a, "t.p", nil)
	sent := x.a.Loop.Sent
	x.heal()
	x.w.Advance(3 * time.Second)
	x.expectCallee("t.p", x.b)
	if x.a.Loop.Sent != sent || x.stats(x.a).StoodBy != 1 {
		t.Errorf("it got %v", x.a.LastType())
	}
}

// The loser's response to an invocation in flight still reaches the caller.
func TestRunningCallsFinishAfterRevocation(t *testing.T) {
	t.Parallel()
	x := newCallees(t, wamp.FeatureRegistrationRevocation)
	x.partition()
	x.register(x.b, "t.p", nil)
	x.w.Advance(time.Second)
	x.register(x.a, "t.p", nil)
	x.a.Send(codec.AppendCall(nil, simtest.Serializer, 2, nil, "t.p", simtest.Number(1, 0)))
	x.a.Expect(wamp.Invocation)
	x.heal()
	x.w.Advance(3 * time.Second)
	x.a.Expect(wamp.Unregistered)
	x.a.Send(codec.AppendYield(nil, simtest.Serializer, 1, false, simtest.Number(1, 0)))
	x.a.Expect(wamp.Result)
}

// The earliest registration decides the policy. Only registrations with another policy are revoked.
func TestOtherInvocationPolicyLosesAfterPartition(t *testing.T) {
	t.Parallel()
	x := newCallees(t, wamp.FeatureRegistrationRevocation)
	shared := &codec.RegisterOptions{Invoke: wamp.RoundRobin}
	x.partition()
	x.register(x.a, "t.p", shared)
	x.register(x.a, "t.q", shared)
	x.w.Advance(time.Second)
	x.register(x.b, "t.p", &codec.RegisterOptions{Invoke: wamp.Last})
	x.register(x.b, "t.q", shared)
	x.heal()
	x.w.Advance(3 * time.Second)
	x.expectCallee("t.p", x.a)
	for _, n := range x.w.Nodes {
		if r := n.Realm("realm1").Dealer.Match([]byte("t.q")); len(r.Called()) != 2 {
			t.Errorf("%s routes t.q to %+v", n.Name(), r)
		}
	}
	if s := x.stats(x.b); s.Revoked != 1 {
		t.Errorf("after the partition, the later callee's node has %+v, want 1 revocation", s)
	}
}

// With conflict: standby the loser stays registered.
func TestStandbyIsCalledWhenTheWinnerUnregisters(t *testing.T) {
	t.Parallel()
	x := newCallees(t, wamp.FeatureRegistrationRevocation)
	for _, n := range x.w.Nodes {
		n.Realms().Get("realm1").Conflict = route.ConflictStandby
	}
	x.partition()
	x.register(x.b, "t.p", nil)
	x.w.Advance(time.Second)
	x.register(x.a, "t.p", nil)
	sent := x.a.Loop.Sent
	x.heal()
	x.w.Advance(3 * time.Second)
	x.expectCallee("t.p", x.b)
	if s := x.stats(x.a); s.StoodBy != 1 || s.Reserves != 1 || s.Revoked != 0 || x.a.Loop.Sent != sent {
		t.Errorf("after the partition, the later callee's node has %+v, want 1 standby, not revoked or notified", s)
	}
	id := x.w.Nodes[1].Realm("realm1").Dealer.Match([]byte("t.p")).ID
	x.b.Send(codec.AppendUnregister(nil, simtest.Serializer, 2, id))
	x.w.Advance(time.Second)
	x.expectCallee("t.p", x.a)
	if s := x.stats(x.a); s.Reserves != 0 || s.VerdictsChanged != 0 {
		t.Errorf("after the winner unregistered, the standby's node has %+v, want no reserves or changed verdicts", s)
	}
}

// The winner unregisters before the conflict is resolved.
func TestNoRevocationIfTheWinnerUnregistersInTime(t *testing.T) {
	t.Parallel()
	x := newCallees(t, wamp.FeatureRegistrationRevocation)
	x.partition()
	x.register(x.b, "t.p", nil)
	x.w.Advance(time.Second)
	x.register(x.a, "t.p", nil)
	x.heal()
	for range 100 {
		x.w.Advance(100 * time.Millisecond)
		if r := x.w.Nodes[0].Realm("realm1").Dealer.Match([]byte("t.p")); len(r.Callees) == 2 {
			break
		}
	}
	id := x.w.Nodes[1].Realm("realm1").Dealer.Match([]byte("t.p")).ID
	x.b.Send(codec.AppendUnregister(nil, simtest.Serializer, 2, id))
	x.w.Advance(3 * time.Second)
	x.expectCallee("t.p", x.a)
	if s := x.stats(x.a); s.Revoked != 0 || s.VerdictsChanged != 1 {
		t.Errorf("after the winner unregistered in time, the node has %+v, want 1 changed verdict and no revocation", s)
	}
}

func TestClaimIsWithdrawnWhenItsSessionEnds(t *testing.T) {
	t.Parallel()
	x := newCallees(t, 0)
	x.w.Isolated["b"] = true // so it does not acknowledge the claim
	x.a.Send(codec.AppendRegister(nil, simtest.Serializer, 1, nil, "t.p"))
	if s := x.stats(x.a); s.Claiming != 1 {
		t.Fatalf("with the peer isolated, the node has %+v, want 1 open claim", s)
	}
	x.a.Loop.Reset(x.a.Conn)
	x.w.Run()
	if s := x.stats(x.a); s.Claiming != 0 || s.ClaimsWithdrawn != 1 ||
		x.a.Loop.Node.Cluster().Gossip().Self().Entries != 0 {
		t.Errorf("after the session ended, the node has %+v, want its claim withdrawn and no entry in gossip", s)
	}
	x.w.Isolated["b"] = false
	x.w.Advance(time.Second)
	x.register(x.b, "t.p", nil)
	x.expectCallee("t.p", x.b)
}

// A silent peer that is not yet known to be unreachable delays REGISTERED, but not indefinitely.
func TestClaimTimesOutWithinASecond(t *testing.T) {
	t.Parallel()
	x := newCallees(t, 0)
	x.w.Isolated["b"] = true
	sent := x.a.Loop.Sent
	x.a.Send(codec.AppendRegister(nil, simtest.Serializer, 1, nil, "t.p"))
	x.w.Advance(700 * time.Millisecond)
	if x.a.Loop.Sent != sent {
		t.Fatalf("got %v without an answer of b", x.a.LastType())
	}
	x.w.Advance(250 * time.Millisecond)
	x.a.Expect(wamp.Registered)
	if s := x.stats(x.a); s.ClaimsTimedOut != 1 {
		t.Errorf("without a response from the peer, the node has %+v, want 1 claim timed out", s)
	}
}

// The callee of a crashed node can register on another one before membership has detected the
// crash.
func TestRegisterAfterTheOwnersNodeCrashed(t *testing.T) {
	t.Parallel()
	x := newCallees(t, 0)
	x.register(x.b, "t.p", nil)
	x.w.Advance(time.Second)
	x.a.Send(codec.AppendRegister(nil, simtest.Serializer, 1, nil, "t.p"))
	x.a.Expect(wamp.Error)
	x.w.Kill(x.w.Nodes[1])
	x.register(x.a, "t.p", nil)
	x.a.Send(codec.AppendCall(nil, simtest.Serializer, 2, nil, "t.p", simtest.Number(1, 0)))
	x.a.Expect(wamp.Invocation)
}

// A firewall that rejects connections looks like a crash, but the node behind it keeps its
// registration.
func TestEarlierRegistrationBehindFirewallWins(t *testing.T) {
	t.Parallel()
	x := newCallees(t, wamp.FeatureRegistrationRevocation)
	x.register(x.b, "t.p", nil)
	x.w.Advance(time.Second)
	x.w.Reject(x.w.Nodes[1])
	x.register(x.a, "t.p", nil)
	x.w.Restore(x.w.Nodes[1])
	x.w.Advance(5 * time.Second)
	x.expectCallee("t.p", x.b)
	x.a.Expect(wamp.Unregistered)
}
