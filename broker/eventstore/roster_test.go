package eventstore

import (
	"slices"
	"testing"
)

// A node acknowledges alone during a partition. If it crashes as the link comes back, only a peer
// that has its current status may call itself a witness: the earlier status names replicas that
// lack those events.
func TestWitnessNeedsTheCurrentStatus(t *testing.T) {
	for _, c := range []struct {
		name                       string
		outage                     int64
		isNoticed, status, witness bool
	}{
		{"partition", 10 * second, true, false, false},
		{"partition, then its status", 10 * second, true, true, true},
		{"redial", 100 * millisecond, true, false, true},
		{"long stall", 10 * second, false, false, false},
		{"short stall", second, false, false, true},
	} {
		a := newTestNode(1, DefaultMaxBytes)
		b := newTestNode(2, DefaultMaxBytes)
		link := func(resumed, status bool) {
			a.roster.LinkUp(a.now, 1, 2, resumed)
			a.roster.Contact(a.now, 1, a.now)
			b.roster.LinkUp(b.now, 1, 1, resumed)
			for _, m := range a.roster.Messages() {
				if err := b.roster.Receive(b.now, 1, m.Bytes, 0); err != nil {
					t.Fatal(err)
				}
			}
			for _, m := range b.roster.Messages() {
				if status {
					if err := a.roster.Receive(a.now, 1, m.Bytes, 0); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
		link(false, true)
		for range 60 {
			a.run(second)
			a.roster.Contact(a.now, 1, a.now)
		}
		if c.isNoticed {
			a.roster.LinkDown(a.now, 1)
			a.run(c.outage)
			link(true, c.status)
		} else {
			a.run(c.outage)
			a.roster.Contact(a.now, 1, a.now)
		}
		a.roster.Ended(a.now+millisecond, 1, false, a.now)
		if got := a.roster.View().Nodes.All[1].Witnessed; got != c.witness {
			t.Errorf("%s: witnessed is %v", c.name, got)
		}
	}
}

// The workers of a node share one notice, but not one from before a subscription was added.
func TestNewSubscriptionGetsGapForEveryUnreachableNode(t *testing.T) {
	n := newTestNode(1, DefaultMaxBytes)
	nodes := *n.store.rosterView.Nodes
	nodes.All = append(slices.Clone(nodes.All),
		Node{Status: Status{ID: 2, Name: "2", Workers: 1}, DownSince: n.now},
		Node{Status: Status{ID: 3, Name: "3", Workers: 1}, DownSince: n.now})
	n.store.SetRosterView(n.now,
		&RosterView{Base: n.store.rosterView.Base, Topics: n.store.rosterView.Topics, Nodes: &nodes})
	r := n.resume(nil)
	for i := 0; len(n.gaps) == 0 && i < 60; i++ {
		n.run(second)
	}
	n.gaps = nil
	r.AddSubscription(n.now, 2, 2, n.store.RequestConfirmations(n.now, n.now+SubscriptionStartTimeout))
	for range 5 {
		n.run(100 * millisecond)
	}
	for _, name := range []string{"2", "3"} {
		if !slices.ContainsFunc(n.gaps, func(g Gap) bool {
			return g.Node == name && slices.Contains(g.Subscriptions, 2)
		}) {
			t.Errorf("no notice about node %s for the new subscription: %v", name, n.gaps)
		}
	}
}

func TestSubscriberDisconnectsBetweenTheListAndTheTables(t *testing.T) {
	a, starting := newTestNode(1, DefaultMaxBytes).roster,
		NewRoster(RosterConfig{ID: 2, Name: "2", Workers: 1, Now: second})
	deliver := func(from, to *Roster) { deliverStatuses(t, from, 1, to, 1) }
	a.LinkUp(second, 1, 2, false)
	starting.LinkUp(second, 1, 1, false)
	deliver(starting, a)
	a.KeepForWorker(second, topic, 0, false)
	for starting.TablesReceived(second, 1); starting.Greeting(); deliver(starting, a) {
		deliver(a, starting)
	}
	if starting.Topics() != 1 {
		t.Error("the node would serve without keeping the topic")
	}
}

// The starting node may have fetched the tables and the list of b before the subscriber arrived
// there.
func TestSubscriberMovesWhileANodeStarts(t *testing.T) {
	for _, overlaps := range []bool{false, true} {
		a := newTestNode(1, DefaultMaxBytes).roster
		greet := func(slot uint8, name string) *Roster {
			peer := NewRoster(RosterConfig{ID: uint64(slot), Name: name, Workers: 1, Now: second})
			a.LinkUp(second, slot, uint64(slot), false)
			for peer.LinkUp(second, 1, 1, false); peer.Greeting(); {
				deliverStatuses(t, peer, 1, a, slot)
				deliverStatuses(t, a, slot, peer, 1)
			}
			return peer
		}
		greet(2, "b")
		a.KeepForNode(second, topic.Element(), 2, overlaps)
		a.KeepForWorker(second, topic, 0, false)
		a.KeepForNode(second, topic.Element(), 2, true)
		if greet(3, "starting").Topics() != 1 {
			t.Errorf("the sessions overlap: %v; the node would serve without keeping the topic", overlaps)
		}
	}
}

// deliverStatuses passes a roster's messages for one peer to that peer, and discards the others.
func deliverStatuses(t *testing.T, from *Roster, receiverSlot uint8, to *Roster, senderSlot uint8) {
	t.Helper()
	for _, m := range from.Messages() {
		if m.Slot != receiverSlot {
			continue
		}
		if err := to.Receive(second, senderSlot, m.Bytes, 0); err != nil {
			t.Fatal(err)
		}
	}
}

// A link with a long round trip falls silent whenever it has reconnected. That is noticed late, and
// it reconnects at once.
func TestSlowlyFlappingLinkDelaysAcknowledgementsForAtMost10s(t *testing.T) {
	const step = 100 * millisecond
	for _, upTime := range []int64{4600 * millisecond, 6600 * millisecond} {
		a, b := newTestNode(1, DefaultMaxBytes).roster,
			NewRoster(RosterConfig{ID: 2, Name: "2", Workers: 1, Now: second})
		a.LinkUp(second, 1, 2, false)
		for b.LinkUp(second, 1, 1, false); b.Greeting(); deliverStatuses(t, a, 1, b, 1) {
			deliverStatuses(t, b, 1, a, 1)
		}
		a.SetServing()
		a.LinkSilent(2*second, 1)
		isAlone := false
		for waited := int64(0); waited < 10*second && !isAlone; waited += step {
			now := 2*second + step + waited
			switch waited % (upTime + step) {
			case 0:
				a.LinkUp(now, 1, 2, true)
			case upTime:
				a.LinkSilent(now, 1)
			}
			if waited > maxReplicationStall && waited%housekeepingInterval == 0 {
				a.OnReplicationStalled(now)
			}
			a.Tick(now)
			if a.Changed() {
				isAlone = a.View().Nodes.Alone
			}
		}
		if !isAlone {
			t.Errorf("up for %d ms: the node still waits for its replica", upTime/millisecond)
		}
	}
}

// A peer that has only the initial status concludes from a crash that nothing was acknowledged.
func TestNodeAcknowledgesNothingWhileAPeerMayRelyOnItsInitialStatus(t *testing.T) {
	for _, meetsAnotherPeer := range []bool{false, true} {
		r := NewRoster(RosterConfig{ID: 1, Name: "1", Workers: 1, Now: second})
		r.LinkUp(second, 2, 3, false) // this peer never responds
		if meetsAnotherPeer {
			b := newTestNode(2, DefaultMaxBytes).roster
			r.LinkUp(second, 1, 2, false)
			b.LinkUp(second, 1, 1, false)
			for range 3 {
				deliverStatuses(t, r, 1, b, 1)
				deliverStatuses(t, b, 1, r, 1)
			}
		}

		r.SetServing()
		if nodes := r.View().Nodes; nodes.Alone || len(nodes.AckFrom) > 0 {
			t.Errorf("another peer: %t: the node acknowledges while the silent peer is linked", meetsAnotherPeer)
		}

		r.LinkSilent(2*second, 2)
		var nodes *Nodes
		for nodes == nil || (!nodes.Alone && len(nodes.AckFrom) == 0) {
			if r.WakeAt() == 0 {
				t.Fatalf("another peer: %t: the node never acknowledges", meetsAnotherPeer)
			}
			r.Tick(r.WakeAt())
			if v := r.View(); v != nil {
				nodes = v.Nodes
			}
		}
		if want := 2*second + statusLease; r.now != want {
			t.Errorf("another peer: %t: the node acknowledges from %d on, want %d", meetsAnotherPeer, r.now, want)
		}
	}
}
