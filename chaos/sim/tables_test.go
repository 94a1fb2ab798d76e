package sim

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/crdt"
	"kleeblatt/gossip"
)

// watchedWorld returns a world for testing the tables checker, with one process and the status of
// its replica of a peer's OR-Set at version 2.
func watchedWorld() (w *World, p *process, x gossip.PartStatus) {
	w = NewWorld(Options{Seed: 1, Nodes: 3, Calm: true, Deserted: true})
	p = &process{id: 1, site: w.sites[0]}
	w.sites[0].process = p

	incarnation := gossip.Incarnation{Epoch: 5, Nonce: 7}
	w.tablesChecker.setHistories[incarnationKey{"n01", incarnation}] = &setHistory{
		rebuiltSet:    crdt.NewPart(incarnation),
		hashByVersion: []crdt.Hash{{}, {1}, {2}},
	}
	return w, p,
		gossip.PartStatus{
			Owner:       "n01",
			Incarnation: incarnation,
			Version:     2,
			Hash:        crdt.Hash{2},
			State:       gossip.Reachable,
		}
}

// The tables checker reports each invalid transition of a replica.
func TestTablesFindEachFlaw(t *testing.T) {
	grace := func(w *World) time.Duration { return w.params.leaveGrace }
	for _, c := range []struct {
		name, text string
		then       func(w *World, x *gossip.PartStatus, check func())
	}{
		{"nothing", "", func(w *World, x *gossip.PartStatus, check func()) {
			check()
			x.State = gossip.Hidden
			check()

			w.now += int64(grace(w))
			x.State = gossip.Gone
			check()

			x.State = gossip.Purged
			x.Version = 0
			x.Hash = crdt.Hash{}
			check()
		}},
		{"declared gone too early", "declares n01 gone", func(w *World, x *gossip.PartStatus, check func()) {
			x.State = gossip.Hidden
			check()

			w.now += int64(grace(w)) - 1
			x.State = gossip.Gone
			check()
		}},
		{"hidden too early", "hides n01", func(w *World, x *gossip.PartStatus, check func()) {
			*w.membership.beliefOf(w.sites[0], "n01") = memberBelief{
				isKnown:   true,
				isAlive:   true,
				changedAt: w.now - int64(time.Minute),
			}
			check()
			x.State = gossip.Suspect
			check()

			w.now += int64(w.params.hidePeerAfter) - 1
			x.State = gossip.Hidden
			check()
		}},
		{"hidden when a dial was refused", "", func(w *World, x *gossip.PartStatus, check func()) {
			*w.membership.beliefOf(w.sites[0], "n01") = memberBelief{
				isKnown:   true,
				isAlive:   true,
				changedAt: w.now - int64(time.Minute),
			}
			check()
			x.State = gossip.Suspect
			check()

			w.tablesChecker.recordRefusedDial(w.sites[0].process, "n01")
			x.State = gossip.Hidden
			check()
		}},
		{"back to an earlier version", "goes back from version 2", func(w *World, x *gossip.PartStatus, check func()) {
			check()
			x.Version = 1
			x.Hash = crdt.Hash{1}
			check()
		}},
		{"evicted and recreated", "", func(w *World, x *gossip.PartStatus, check func()) {
			check()
			x.State = gossip.Hidden
			check()

			w.now += int64(w.params.leaveGrace)
			x.State = gossip.Gone
			check()

			x.State = gossip.Hidden
			x.Version = 0
			x.Hash = crdt.Hash{}
			x.Entries = 0
			check()
		}},
		{"empty before it is gone", "goes back from version 2", func(w *World, x *gossip.PartStatus, check func()) {
			check()
			x.State = gossip.Hidden
			check()

			x.Version = 0
			x.Hash = crdt.Hash{}
			check()
		}},
		{"another set at the same version", "differs from the owner's set",
			func(w *World, x *gossip.PartStatus, check func()) {
				x.Hash = crdt.Hash{3}
				check()
			}},
		{"an unknown version", "whose latest is", func(w *World, x *gossip.PartStatus, check func()) {
			x.Version = 3
			check()
		}},
		{"an unknown incarnation", "unknown incarnation", func(w *World, x *gossip.PartStatus, check func()) {
			x.Incarnation.Nonce++
			check()
		}},
		{"routed to after the tombstone", "routes to a tombstoned incarnation",
			func(w *World, x *gossip.PartStatus, check func()) {
				x.State = gossip.Tombstoned
				x.Version = 0
				x.Hash = crdt.Hash{}
				check()

				x.State = gossip.Reachable
				x.Version = 2
				x.Hash = crdt.Hash{2}
				check()
			}},
		{"kept after the tombstone", "entries of a tombstoned incarnation",
			func(w *World, x *gossip.PartStatus, check func()) {
				x.State = gossip.Tombstoned
				x.Entries = 2
				check()
			}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, p, x := watchedWorld()

			c.then(w, &x, func() {
				y := x
				w.tablesChecker.checkReplica(p, &y)
			})

			got := strings.Join(w.violations, "\n")
			if c.text == "" && got != "" {
				t.Errorf("valid transitions caused the violations %q, want none", got)
			}
			if !strings.Contains(got, c.text) {
				t.Errorf("the transitions caused the violations %q, want one with %q", got, c.text)
			}
		})
	}
}

// The checker records when a node declares a peer gone, because that excuses missing meta events.
func TestGivenUpIsNoted(t *testing.T) {
	w, p, x := watchedWorld()
	tr := newWorkload(w)
	check := func() {
		y := x
		w.tablesChecker.checkReplica(p, &y)
	}

	check()
	x.State = gossip.Hidden
	check()
	if tr.declaredGone(0, 1, 0, w.now) {
		t.Error("a hidden peer counts as declared gone")
	}

	w.now += int64(w.params.leaveGrace)
	x.State = gossip.Gone
	check()
	if !tr.declaredGone(0, 1, w.now, w.now) {
		t.Error("n01 does not count as declared gone at the time of that transition")
	}
	if tr.declaredGone(0, 2, 0, w.now) {
		t.Error("n02 counts as declared gone, although only n01 was")
	}
	if tr.declaredGone(0, 1, w.now+1, w.now+2) {
		t.Error("n01 counts as declared gone in a period after that transition")
	}
}

// The checker records even a brief loss of a peer's OR-Set, because events published in that time
// may be lost.
func TestForgottenForAMoment(t *testing.T) {
	w, p, x := watchedWorld()
	check := func() {
		y := x
		w.tablesChecker.checkReplica(p, &y)
	}
	forgot := func(site int) bool {
		w.healthHistory.growToSiteCount(len(w.sites))
		return w.healthHistory.lastLinkStates[0][site].droppedPeerSet
	}

	check()
	x.State = gossip.Hidden
	check()
	w.now += int64(w.params.leaveGrace)
	x.State = gossip.Gone
	check()
	if forgot(1) {
		t.Error("the set of a gone peer counts as dropped")
	}

	x.State = gossip.Purged
	x.Version = 0
	x.Hash = crdt.Hash{}
	x.Entries = 0
	check()
	x.State = gossip.Hidden
	check()
	if !forgot(1) {
		t.Error("the set of n01 does not count as dropped, although it was forgotten for a moment")
	}
	if forgot(2) {
		t.Error("the set of n02 counts as dropped, although only n01 was forgotten")
	}
}
