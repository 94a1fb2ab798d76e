package tables

import (
	"cmp"
	"fmt"
	"slices"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"

	"pgregory.net/rapid"
)

func newTables(t testing.TB) (*Tables, *route.Realms) {
	realms, err := route.NewRealms(route.RealmConfig{Name: "r"}, route.RealmConfig{Name: "s"})
	if err != nil {
		t.Fatal(err)
	}
	return New(Config{NodeName: "me", Key: []byte("secret"), Realms: realms}), realms
}

// changes applies ops immediately, as on a node without peers, and returns the responses in the
// order of ops.
func (t *Tables) changes(ops ...route.Op) (responses []Effect) {
	var fx []Effect
	for i, op := range ops {
		fx = t.Propose(op, uint64(i+1), 1, fx)
	}
	for i := 0; i < len(fx); i++ {
		switch fx[i].Kind {
		case TxPropose:
			fx = t.Applied(fx[i].Token, fx)
		case TxBarrier:
			fx = t.Barrier(fx[i].Token, 0, 0, fx)
		default:
			responses = append(responses, fx[i])
		}
	}
	t.Commit()
	slices.SortStableFunc(responses, func(a, b Effect) int { return cmp.Compare(a.Token, b.Token) })
	return responses
}

func TestInvalidRealmsAreRefused(t *testing.T) {
	for _, names := range [][]string{{}, {"a..b"}, {""}, {"r", "r"}} {
		var configs []route.RealmConfig
		for _, n := range names {
			configs = append(configs, route.RealmConfig{Name: n})
		}
		if _, err := route.NewRealms(configs...); err == nil {
			t.Errorf("realms %q are accepted", names)
		}
	}
}

// IDS-05: ids are the same on all nodes with the same key, and unique over realms, kinds and
// policies.
func TestIDsAreDerivedIDS05(t *testing.T) {
	a, _ := newTables(t)
	b, _ := newTables(t)
	ops := []route.Op{
		{Kind: route.OpSubscribe, Realm: "r", URI: "a.b"}, {Kind: route.OpSubscribe, Realm: "s", URI: "a.b"},
		{Kind: route.OpSubscribe, Realm: "r", URI: "a.b", Match: wamp.Prefix},
		{Kind: route.OpRegister, Realm: "r", URI: "a.b", Session: 1},
	}
	x := a.changes(ops...)
	y := b.changes(ops[3], ops[2], ops[1], ops[0])
	seen := map[uint64]bool{}
	for i := range x {
		if x[i].ID != y[len(y)-1-i].ID {
			t.Errorf("%+v has two ids", ops[i])
		}
		if seen[x[i].ID] || !wamp.ValidID(x[i].ID) {
			t.Errorf("id %d is out of range or used twice", x[i].ID)
		}
		seen[x[i].ID] = true
	}
}

// On an id collision, the later entry uses the next salt, and keeps that id for its lifetime.
func TestIDsDoNotCollide(t *testing.T) {
	a, realms := newTables(t)
	key := tableKey{kind: wire.Interest, uri: "x"}
	taken := a.deriveID(key, 0)
	a.subscriptionsByID.Put(taken, nil)
	id := a.changes(route.Op{Kind: route.OpSubscribe, Realm: "r", URI: "x"})[0].ID
	if id == taken || id != a.deriveID(key, 1) {
		t.Errorf("id is %d, taken is %d", id, taken)
	}
	a.subscriptionsByID.Delete(taken)
	if again := a.changes(route.Op{Kind: route.OpSubscribe, Worker: 1, Realm: "r", URI: "x"})[0].ID; again != id {
		t.Errorf("the id changed from %d to %d", id, again)
	}
	a.changes(route.Op{Kind: route.OpUnsubscribe, Realm: "r", URI: "x"},
		route.Op{Kind: route.OpUnsubscribe, Worker: 1, Realm: "r", URI: "x"})
	if a.subscriptionsByID.Len()+len(a.registrationsByID) != 0 || realms.Get("r").Cell.Load().Broker.Len() != 0 {
		t.Error("something is left")
	}
}

// Only a node's first subscribe and last unsubscribe are replicated. A request is acknowledged
// after the Replicator has applied it.
func TestTablesProposeFirstAndLastOnly(t *testing.T) {
	a, realms := newTables(t)
	sub := func(index uint8) route.Op {
		return route.Op{Kind: route.OpSubscribe, Worker: index, Realm: "r", URI: "a.b"}
	}
	fx := a.Propose(sub(0), 10, 1, nil)
	fx = a.Propose(sub(1), 11, 1, fx)
	if len(fx) != 1 || fx[0].Kind != TxPropose || !fx[0].Op.Add {
		t.Fatalf("want one proposal, got %+v", fx)
	}
	if realms.Get("r").Cell.Load().Broker.Len() != 0 {
		t.Error("routed before it was applied")
	}
	fx = a.Applied(fx[0].Token, nil)
	if len(fx) != 2 || fx[0].Token != 10 || fx[1].Token != 11 || fx[1].Worker != 1 || fx[0].ID != fx[1].ID {
		t.Fatalf("want two responses, got %+v", fx)
	}
	if realms.Get("r").Cell.Load().Broker.Len() != 0 {
		t.Error("routed before Commit")
	}
	a.Commit()
	if e := realms.Get("r").Cell.Load().Broker.Get(topics.Key{Topic: "a.b"}); e == nil || e.Workers != 3 {
		t.Errorf("entry is %+v", e)
	}
	unsub := sub(0)
	unsub.Kind = route.OpUnsubscribe
	fx = a.Propose(unsub, 0, 1, nil)
	if len(fx) != 0 {
		t.Errorf("one of two left: %+v", fx)
	}
	fx = a.Propose(unsub, 0, 1, nil)
	if len(fx) != 0 {
		t.Errorf("left twice: %+v", fx)
	}
	unsub.Worker = 1
	fx = a.Propose(unsub, 0, 1, nil)
	if len(fx) != 1 || fx[0].Op.Add {
		t.Errorf("both left: %+v", fx)
	}
	// P6: a session subscribes again while the removal is in flight.
	if more := a.Propose(sub(0), 12, 1, nil); len(more) != 0 {
		t.Errorf("overtakes the removal: %+v", more)
	}
	fx = a.Applied(fx[0].Token, nil)
	if len(fx) != 1 || fx[0].Kind != TxPropose || !fx[0].Op.Add {
		t.Errorf("want the element back, got %+v", fx)
	}
	if more := a.Applied(999, nil); len(more) != 0 {
		t.Error("an unknown token has an effect")
	}
}

// REG-02, SHR-02, SHR-03: a REGISTER conflicts with local, remote and pending registrations.
func TestRegistrationConflictsREG02SHR02SHR03(t *testing.T) {
	a, _ := newTables(t)
	reg := func(session uint64, uri string, i wamp.Invoke) route.Op {
		return route.Op{Kind: route.OpRegister, Realm: "r", URI: uri, Session: session, Invoke: i}
	}
	fx := a.Propose(reg(1, "p", wamp.Single), 1, 1, nil)
	fx = a.Propose(reg(2, "p", wamp.Single), 2, 1, fx)
	if len(fx) != 1 {
		t.Fatalf("two at once: %+v", fx)
	}
	fx = a.Applied(fx[0].Token, nil)
	if len(fx) != 1 || fx[0].Kind != TxBarrier {
		t.Fatalf("the first does not claim: %+v", fx)
	}
	fx = a.Barrier(fx[0].Token, 0, 0, nil)
	fx = a.Applied(fx[0].Token, nil)
	// removes the tentative element
	fx = slices.DeleteFunc(fx, func(e Effect) bool { return e.Kind == TxPropose })
	if len(fx) != 2 || fx[0].Err != "" || fx[1].Err != wamp.ErrProcedureAlreadyExists {
		t.Fatalf("unexpected responses: %+v", fx)
	}
	remote := wire.Element{Realm: "r", URI: "q", Session: 77, Invoke: wamp.RoundRobin, HybridClock: 5}
	if _, err := a.RemoteAdd(3, "other", string(wire.AppendRegistration(nil, &remote)), nil); err != nil {
		t.Fatal(err)
	}
	responses := a.changes(reg(1, "q", wamp.Single), reg(2, "q", wamp.Random), reg(3, "q", wamp.RoundRobin),
		reg(3, "q", wamp.RoundRobin))
	for i, want := range []string{wamp.ErrProcedureAlreadyExists, wamp.ErrProcedureAlreadyExists, "", ""} {
		if responses[i].Err != want {
			t.Errorf("response %d is %q, want %q", i, responses[i].Err, want)
		}
	}
	if responses[2].ID != responses[3].ID {
		t.Error("one session, two registrations")
	}
	r := a.draftSnapshots[0].Dealer.Get(procedures.Key{Procedure: "q"})
	if len(r.Callees) != 2 || r.Callees[0].Session != 77 {
		t.Errorf("callees %+v: want the earlier first", r.Callees)
	}
	a.RemoteRemove(3, "other", string(wire.AppendRegistration(nil, &remote)))
	a.changes(route.Op{Kind: route.OpUnregister, Realm: "r", URI: "q", Session: 3},
		route.Op{Kind: route.OpUnregister, Realm: "r", URI: "q", Session: 3})
	if a.draftSnapshots[0].Dealer.Len() != 1 {
		t.Error("q is still registered")
	}
	if fx := a.changes(reg(9, "q", wamp.Last)); fx[0].Err != "" {
		t.Errorf("the policy is not free again: %s", fx[0].Err)
	}
}

// The hybrid clock is monotonic, follows remote clocks, and cannot be driven to overflow.
func TestOrderOfRegistrations(t *testing.T) {
	a, _ := newTables(t)
	last := uint64(0)
	for i, now := range []int64{100, 100, 50, 200, -1} {
		if got := a.advanceHybridClock(now); got <= last {
			t.Errorf("tick %d is %d, not after %d", i, got, last)
		} else {
			last = got
		}
	}
	for _, order := range []uint64{last + 1<<40, ^uint64(0)} {
		e := wire.Element{Realm: "r", URI: fmt.Sprint("p", order), Session: 1, HybridClock: order}
		if _, err := a.RemoteAdd(1, "n", string(wire.AppendRegistration(nil, &e)), nil); err != nil {
			t.Fatal(err)
		}
	}
	if got := a.advanceHybridClock(300); got != last+1<<40+1 {
		t.Errorf("after an element of %d the clock reads %d", last+1<<40, got)
	}
}

func TestElementsThatCannotBeUsed(t *testing.T) {
	a, _ := newTables(t)
	if _, err := a.RemoteAdd(1, "n", "\x02later", nil); err == nil {
		t.Error("an element of a later version is accepted")
	}
	if _, err := a.RemoteAdd(1, "n", string(wire.AppendInterest(nil, "elsewhere", wamp.Exact, "a")), nil); err != nil {
		t.Error(err)
	}
	tentative := wire.Element{Realm: "r", URI: "p", Session: 1, Tentative: true}
	if _, err := a.RemoteAdd(1, "n", string(wire.AppendRegistration(nil, &tentative)), nil); err != nil {
		t.Error(err)
	}
	a.RemoteRemove(1, "n", "\x02later")
	a.RemoteRemove(1, "n", string(wire.AppendInterest(nil, "r", wamp.Exact, "never.was")))
	if a.Unknown() != 3 || a.draftSnapshots[0].Dealer.Len() != 0 {
		t.Errorf("%d unknown, %d procedures", a.Unknown(), a.draftSnapshots[0].Dealer.Len())
	}
	if got := a.changes(route.Op{Kind: route.OpSubscribe, Realm: "not a realm", URI: "a"}); got[0].Err !=
		wamp.ErrNoSuchRealm {
		t.Errorf("unexpected response %+v", got)
	}
}

// After any sequence of edits, the snapshots match a plain set of (node, element) pairs.
func TestTablesAgainstASet(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		realms, err := route.NewRealms(route.RealmConfig{Name: "r"}, route.RealmConfig{Name: "s"})
		if err != nil {
			t.Fatal(err)
		}
		a := New(Config{NodeName: "me", Key: []byte("k"), Realms: realms})
		type own struct {
			node route.NodeSlot
			e    wire.Element
		}
		set := map[own]bool{}
		for range rapid.IntRange(0, 60).Draw(t, "steps") {
			node := route.NodeSlot(rapid.IntRange(1, 3).Draw(t, "node"))
			e := wire.Element{
				Kind:  rapid.SampledFrom([]wire.ElementKind{wire.Interest, wire.Registration}).Draw(t, "kind"),
				Realm: rapid.SampledFrom([]string{"r", "s"}).Draw(t, "realm"),
				URI:   rapid.SampledFrom([]string{"a", "a.b"}).Draw(t, "uri"),
			}
			if e.Kind == wire.Registration {
				e.Invoke, e.Session = wamp.First, uint64(node)*10+uint64(rapid.IntRange(1, 2).Draw(t, "session"))
				e.HybridClock = e.Session
			}
			switch rapid.IntRange(0, 5).Draw(t, "what") {
			case 0:
				a.HideNode(node)
				for k := range set {
					if k.node == node {
						delete(set, k)
					}
				}
			case 1, 2:
				a.RemoteRemove(node, "n", string(wire.AppendElement(nil, &e)))
				delete(set, own{node, e})
			default:
				if _, err := a.RemoteAdd(node, "n", string(wire.AppendElement(nil, &e)), nil); err != nil {
					t.Fatal(err)
				}
				set[own{node, e}] = true
			}
		}
		a.Commit()
		var got, want []string
		for _, r := range realms.All() {
			s := r.Cell.Load()
			for e := range s.Broker.All {
				for n := range e.Nodes.Each {
					got = append(got, fmt.Sprint(n, wire.Interest, r.Name, e.Topic, 0))
				}
			}
			for x := range s.Dealer.All {
				for _, c := range x.Callees {
					got = append(got, fmt.Sprint(c.Node, wire.Registration, r.Name, x.Procedure, c.Session))
				}
			}
		}
		for k := range set {
			want = append(want, fmt.Sprint(k.node, k.e.Kind, k.e.Realm, k.e.URI, k.e.Session))
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Fatalf("routed: %v\nset:    %v", got, want)
		}
		if n := realms.At(0).Cell.Load().Broker.Len() + realms.At(0).Cell.Load().Dealer.Len() +
			realms.At(1).Cell.Load().Broker.Len() + realms.At(1).Cell.Load().Dealer.Len(); n !=
			a.subscriptionsByID.Len()+len(a.registrationsByID) {
			t.Fatalf("%d entries, %d ids", n, a.subscriptionsByID.Len()+len(a.registrationsByID))
		}
	})
}

// A hidden node's registrations cause no conflicts, even before they have been removed from the
// tables.
func TestHiddenNodesRegistrationsAreFree(t *testing.T) {
	a, _ := newTables(t)
	for i, uri := range []string{"p", "q"} {
		for node := route.NodeSlot(3); node < 5; node++ {
			e := wire.Element{
				Realm:       "r",
				URI:         uri,
				Session:     uint64(node),
				Invoke:      wamp.RoundRobin,
				HybridClock: uint64(i),
			}
			if _, err := a.RemoteAdd(node, fmt.Sprint("n", node), string(wire.AppendRegistration(nil, &e)), nil); err !=
				nil {
				t.Fatal(err)
			}
		}
	}
	register := func(uri string, session uint64) string {
		return a.changes(route.Op{Kind: route.OpRegister, Realm: "r", URI: uri, Session: session})[0].Err
	}
	a.Hidden(3)
	if err := register("p", 1); err != wamp.ErrProcedureAlreadyExists {
		t.Errorf("another node that is shown holds p: %q", err)
	}
	a.Hidden(4)
	if err := register("p", 1); err != "" {
		t.Errorf("only hidden nodes hold p, but got %q", err)
	}
	a.Shown(3)
	if err := register("q", 1); err != wamp.ErrProcedureAlreadyExists {
		t.Errorf("a shown node holds q again, but got %q", err)
	}
}
