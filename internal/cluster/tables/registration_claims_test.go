package tables

import (
	"slices"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

func only(fx []Effect, kind EffectKind) []Effect {
	return slices.DeleteFunc(slices.Clone(fx), func(e Effect) bool { return e.Kind != kind })
}

func claimOp(session uint64) route.Op {
	return route.Op{Kind: route.OpRegister, Realm: "r", URI: "p", Session: session}
}

func remoteElement(order uint64, tentative bool) string {
	e := wire.Element{Realm: "r", URI: "p", Session: 77, HybridClock: order, Tentative: tentative}
	return string(wire.AppendRegistration(nil, &e))
}

func (t *Tables) remoteAdd(tb testing.TB, element string) []Effect {
	fx, err := t.RemoteAdd(3, "other", element, nil)
	if err != nil {
		tb.Fatal(err)
	}
	return fx
}

// A local claim refuses a later remote claim in each of its phases, and a local registration
// refuses every claim.
func TestEarlierClaimRefusesLaterOne(t *testing.T) {
	late := remoteElement(1<<62, true)
	early := remoteElement(1, true)
	for phase, name := range []string{"claiming", "claimed", "confirming", "confirmed"} {
		a, _ := newTables(t)
		fx := a.Propose(claimOp(1), 1, 1, nil)
		if phase >= 1 {
			fx = a.Applied(fx[0].Token, nil)
		}
		if phase >= 2 {
			fx = a.Barrier(fx[0].Token, 1, 1, nil)
		}
		if phase >= 3 {
			a.Applied(fx[0].Token, nil)
		}
		if got := only(a.remoteAdd(t, late), TxRefuseClaim); len(got) != 1 || got[0].Node != 3 ||
			got[0].Op.Element != late {
			t.Errorf("%s: a later claim gets %+v", name, got)
		}
		if got := only(a.remoteAdd(t, early), TxRefuseClaim); len(got) != phase/2 {
			t.Errorf("%s: an earlier claim gets %+v", name, got)
		}
		a.HideNode(3)
		if len(a.remoteClaims) != 0 {
			t.Errorf("%s: claims of a hidden node are kept", name)
		}
	}
}

// A claim that is refused or canceled before the Replicator has applied it is withdrawn as soon as
// it is applied.
func TestClaimIsWithdrawn(t *testing.T) {
	leave := claimOp(1)
	leave.Kind = route.OpCancelRegister
	reasons := map[string]func(a *Tables, element string, out []Effect) []Effect{
		"refused": func(a *Tables, element string, out []Effect) []Effect { return a.RefusedBy(element, out) },
		"left":    func(a *Tables, _ string, out []Effect) []Effect { return a.Propose(leave, 0, 1, out) },
		"confirmed elsewhere": func(a *Tables, _ string, out []Effect) []Effect {
			return append(out, a.remoteAdd(t, remoteElement(1<<62, false))...)
		},
	}
	for name, reason := range reasons {
		for _, waiting := range []bool{false, true} {
			a, _ := newTables(t)
			fx := a.Propose(claimOp(1), 1, 1, nil)
			element := fx[0].Op.Element
			token := fx[0].Token
			if waiting {
				a.Applied(token, nil)
			}
			fx = reason(a, element, nil)
			if !waiting {
				if len(fx) != 0 {
					t.Errorf("%s: %+v before it is applied", name, fx)
				}
				fx = a.Applied(token, nil)
			}
			took := only(fx, TxPropose)
			reported := only(fx, TxProposalResult)
			if len(took) != 1 || took[0].Op.Add || took[0].Op.Element != element || len(reported) != 1 ||
				reported[0].Err == "" || a.Stats().Claiming != 0 {
				t.Errorf("%s: got the effects %+v, want the element removed, one error reported and no open claim",
					name, fx)
			}
		}
	}
}

// REGISTERs of one procedure are queued, and a session that ends removes its own from the queue.
func TestClaimsQueue(t *testing.T) {
	a, _ := newTables(t)
	first := a.Propose(claimOp(1), 1, 1, nil)[0].Token
	a.Propose(claimOp(2), 2, 1, nil)
	a.Propose(claimOp(3), 3, 1, nil)
	leave := claimOp(2)
	leave.Kind = route.OpCancelRegister
	if fx := a.Propose(leave, 0, 1, nil); len(fx) != 1 || fx[0].Token != 2 || fx[0].Err != wamp.ErrCanceled {
		t.Errorf("the second leaves: %+v", fx)
	}
	a.Applied(first, nil)
	leave.Session = 1
	fx := a.Propose(leave, 0, 1, nil)
	if add := only(fx, TxPropose); len(add) != 2 || !add[1].Op.Add {
		t.Errorf("the third claim did not start: %+v", fx)
	}
}

// A peer clock more than a minute ahead is counted each time and reported once a minute. A node
// that only follows that clock is not blamed.
func TestClockAhead(t *testing.T) {
	const wall = 1_000_000
	a, _ := newTables(t)
	ahead := func(ms, now int64) []Effect {
		a.remoteAdd(t, remoteElement(uint64(wall+ms)<<hybridClockCounterBits, false))
		if a.WakeAt() == 0 {
			return nil
		}
		return only(a.Tick(now, wall, true, nil), TxClockAhead)
	}
	if fx := ahead(50_000, 1); len(fx) != 0 {
		t.Errorf("a clock that is 50 s ahead was reported with %+v, want it tolerated", fx)
	}
	if fx := ahead(3_600_000, 1); len(fx) != 1 || fx[0].Node != 3 || fx[0].Wait != 3_600_000 {
		t.Errorf("an hour: %+v", fx)
	}
	if fx := ahead(7_200_000, 2); len(fx) != 0 || a.Stats().ClockAhead != 2 {
		t.Errorf("reported twice: %+v, %+v", fx, a.Stats())
	}
	e := wire.Element{Realm: "r", URI: "q", Session: 5, HybridClock: uint64(wall+7_200_001) << hybridClockCounterBits}
	if _, err := a.RemoteAdd(4, "follower", string(wire.AppendRegistration(nil, &e)), nil); err != nil ||
		a.WakeAt() != 0 || a.Stats().ClockAhead != 2 {
		t.Errorf("the follower was blamed: %+v", a.Stats())
	}
	if fx := ahead(20_000_000, clockWarnInterval+10); len(fx) != 1 {
		t.Errorf("not reported again: %+v", fx)
	}
}

// A response that waits for a barrier reflects the state at the time when it is sent.
func TestDelayedResponses(t *testing.T) {
	a, _ := newTables(t)
	sub := route.Op{Kind: route.OpSubscribe, Realm: "r", URI: "t", Barrier: 500}
	fx := a.Applied(a.Propose(sub, 1, 1, nil)[0].Token, nil)
	if len(fx) != 1 || fx[0].Kind != TxBarrier || fx[0].Wait != 500 {
		t.Fatalf("not delayed: %+v", fx)
	}
	token := fx[0].Token
	unsub := route.Op{Kind: route.OpUnsubscribe, Realm: "r", URI: "t"}
	// another session of the worker subscribes and leaves meanwhile
	a.Applied(a.Propose(unsub, 0, 1, nil)[0].Token, nil)
	fx = a.Barrier(token, 1, 1, nil)
	if len(fx) != 1 || fx[0].Kind != TxPropose || !fx[0].Op.Add {
		t.Fatalf("a subscription that no longer exists was confirmed: %+v", fx)
	}
	fx = a.Applied(fx[0].Token, nil)
	if len(fx) != 1 || fx[0].Token != 1 || fx[0].ID == 0 {
		t.Errorf("unexpected response %+v", fx)
	}
	if e := a.subscriptionEntry(tableKey{kind: wire.Interest, uri: "t"}); e == nil || e.Workers != topics.WorkerSet(1) {
		t.Errorf("entry %+v", e)
	}
	reg := claimOp(1)
	reg.Barrier = 500
	fx = a.Applied(a.Propose(reg, 2, 1, nil)[0].Token, nil)
	fx = a.Applied(a.Barrier(fx[0].Token, 0, 0, nil)[0].Token, nil)
	waits := only(fx, TxBarrier)
	if len(waits) != 1 || len(only(fx, TxProposalResult)) != 0 {
		t.Fatalf("not delayed: %+v", fx)
	}
	gone := claimOp(1)
	gone.Kind = route.OpUnregister
	a.Propose(gone, 0, 1, nil)
	fx = a.Barrier(waits[0].Token, 1, 1, nil)
	if len(fx) != 1 || fx[0].Err == "" {
		t.Errorf("a registration that is gone is confirmed: %+v", fx)
	}
	if len(a.delayedResponses) != 0 {
		t.Error("something is left")
	}
}

// A registration that loses here may have won elsewhere, so a callee that joins a conflicted
// registration needs a claim, like the first callee. A callee with a better claim refuses it, but
// one that has lost does not.
func TestJoiningConflictedRegistrationNeedsClaim(t *testing.T) {
	add := func(a *Tables, node route.NodeSlot, order uint64, invoke wamp.Invoke, tentative bool) []Effect {
		e := wire.Element{
			Realm:       "r",
			URI:         "p",
			Session:     70 + uint64(node),
			HybridClock: order,
			Invoke:      invoke,
			Tentative:   tentative,
		}
		fx, err := a.RemoteAdd(node, "other", string(wire.AppendRegistration(nil, &e)), nil)
		if err != nil {
			t.Fatal(err)
		}
		return fx
	}
	join := claimOp(1)
	join.Invoke = wamp.RoundRobin
	a, _ := newTables(t)
	add(a, 3, 1, wamp.RoundRobin, false) // already withdrawn, which this node does not know yet
	add(a, 4, 2, wamp.Single, false)     // registered after that withdrawal
	fx := a.Propose(join, 1, 3, nil)
	element := fx[0].Op.Element
	fx = a.RefusedBy(element, a.Applied(fx[0].Token, nil))
	if reported := only(fx, TxProposalResult); len(reported) != 1 || reported[0].Err != wamp.ErrProcedureAlreadyExists {
		t.Errorf("the callee joined a superseded registration: %+v", fx)
	}

	b, _ := newTables(t)
	b.changes(claimOp(1))
	if fx := add(b, 4, 1<<62, wamp.RoundRobin, true); len(only(fx, TxRefuseClaim)) != 1 {
		t.Errorf("the winning callee did not refuse the claim: %+v", fx)
	}
	add(b, 3, 1, wamp.RoundRobin, false)
	if fx := add(b, 5, 1<<62, wamp.RoundRobin, true); len(only(fx, TxRefuseClaim)) != 0 {
		t.Errorf("the losing callee refused the claim: %+v", fx)
	}
}
