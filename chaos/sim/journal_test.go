package sim

import (
	"testing"
	"time"

	"kleeblatt/gossip"
)

// A node that knows a peer by the address of its duplicate dials that address, so the path is lossy
// until membership reports the original again.
func TestTwinAddressIsLossyUntilCorrected(t *testing.T) {
	w := NewWorld(Options{Seed: 1, Nodes: 3, Calm: true, Deserted: true})
	a := w.sites[0]
	b := w.sites[1]
	twin := &site{world: w, index: len(w.sites), name: b.name, addr: "elsewhere", isDuplicateNode: true}
	w.sites = append(w.sites, twin)

	o := w.membership.beliefOf(a, b.name)
	know := func(s *site) {
		w.membership.setBelief(a, b.name, o, s, gossip.Incarnation{Epoch: uint64(s.index)}, true)
		w.faultJournal.recordMembershipBelief(s, a, true)
	}
	want := func(when string, want faultLevel) {
		t.Helper()
		w.now += int64(time.Minute)
		if got := w.faultJournal.faultLevel(a.index, b.index, w.now, w.now); got != want {
			t.Errorf("with the peer %s, the path has the fault level %v, want %v", when, got, want)
		}
	}

	a.process = &process{id: 1, site: a, hasExited: true} // receives no membership events
	w.faultJournal.recordSiteUp(a)
	w.faultJournal.recordSiteUp(b)
	w.faultJournal.recordProcessStart(b)
	know(b)
	want("known", faultLevelHealthy)

	know(twin)
	want("known by the duplicate's address", faultLevelLossy)

	know(b)
	want("known again", faultLevelHealthy)
}

// If a paused node is declared dead, the path to it stays lossy after the pause, until membership
// reports it alive.
func TestFailureReportOutlastsPause(t *testing.T) {
	w := NewWorld(Options{Seed: 1, Nodes: 3, Calm: true, Deserted: true})
	a := w.sites[0]
	b := w.sites[1]
	want := func(when string, want faultLevel) {
		t.Helper()
		w.now += int64(time.Minute)
		if got := w.faultJournal.faultLevel(a.index, b.index, w.now, w.now); got != want {
			t.Errorf("%s: the path has the fault level %v, want %v", when, got, want)
		}
	}

	w.faultJournal.recordSiteUp(a)
	w.faultJournal.recordSiteUp(b)
	w.faultJournal.recordProcessStart(b)
	w.faultJournal.recordMembershipBelief(a, b, true)
	w.faultJournal.recordMembershipBelief(b, a, true)
	want("known to each other", faultLevelHealthy)

	w.faultJournal.recordPause(a, true)
	w.now += int64(w.params.linkDownAfter)
	w.faultJournal.recordMembershipBelief(b, a, false)
	w.faultJournal.recordPause(a, false)
	want("declared dead", faultLevelLossy)

	w.faultJournal.recordMembershipBelief(b, a, true)
	want("reported alive", faultLevelHealthy)
}

// A partition and a pause that follows it directly count as one outage. Each is shorter than the
// link timeout, but their sum is longer.
func TestPartitionAndPauseAreOneOutage(t *testing.T) {
	for pause, want := range map[time.Duration]faultLevel{0: faultLevelLossy, 20 * time.Second: faultLevelDegraded} {
		w := NewWorld(Options{Seed: 1, Nodes: 3, Calm: true, Deserted: true})
		w.params.linkDownAfter = 30 * time.Second
		a := w.sites[0]
		b := w.sites[1]
		w.faultJournal.recordSiteUp(a)
		w.faultJournal.recordSiteUp(b)
		w.now += int64(time.Minute)

		began := w.now
		w.faultJournal.recordPartition(a, b, true)
		w.now += int64(17 * time.Second)
		w.faultJournal.recordPartition(a, b, false)
		w.now += int64(pause)
		w.faultJournal.recordPause(b, true)
		w.now += int64(14 * time.Second)
		w.faultJournal.recordPause(b, false)

		if got := w.faultJournal.faultLevel(a.index, b.index, began, began+int64(time.Second)); got != want {
			t.Errorf("a partition and a pause that are %v apart have the fault level %v, want %v", pause, got, want)
		}
	}
}

// A foreign node hides a crash only if it takes the address before a peer's dial is refused.
func TestForeignNodeHidesOnlyUnconfirmedCrash(t *testing.T) {
	for delay, want := range map[time.Duration]faultSeverity{0: severeFault, 2 * time.Second: crashWithClosedSockets} {
		w := NewWorld(Options{Seed: 1, Nodes: 3, Calm: true, Deserted: true, Duration: time.Minute})
		s := w.sites[0]

		var crash *faultIncident
		w.scheduleAfter(15*time.Second, func() {
			s.crashAndRestart(false, 8*time.Second)
			crash = w.faultJournal.incidents[len(w.faultJournal.incidents)-1]
			w.scheduleAfter(delay, s.startForeignNode)
		})
		w.Run()

		if got := crash.faultSeverity; got != want {
			t.Errorf("with a foreign node after %v, the fault is %v, want %v", delay, got, want)
		}
	}
}
