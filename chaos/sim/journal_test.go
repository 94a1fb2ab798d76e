package sim

import (
	"testing"
	"time"

	"kleeblatt/gossip"
)

// TestLookedForAtItsRivals: who holds a second process for a node looks for the node there, also when that
// process has given way, until membership tells of the first one again.
func TestLookedForAtItsRivals(t *testing.T) {
	w := NewWorld(Options{Seed: 1, Nodes: 3, Calm: true, Deserted: true})
	a, b := w.sites[0], w.sites[1]
	twin := &site{w: w, index: len(w.sites), name: b.name, addr: "elsewhere", twin: true}
	w.sites = append(w.sites, twin)
	o := w.members.of(a, b.name)
	know := func(s *site) {
		w.members.opine(a, b.name, o, s, gossip.Life{Epoch: uint64(s.index)}, true)
		w.journal.opinion(s, a, true)
	}
	want := func(when string, want trouble) {
		t.Helper()
		w.now += int64(time.Minute)
		if got := w.journal.trouble(a.index, b.index, w.now, w.now); got != want {
			t.Errorf("%s: %v, want %v", when, got, want)
		}
	}
	a.p = &process{id: 1, site: a, dead: true} // whom nobody need tell
	w.journal.up(a)
	w.journal.up(b)
	w.journal.began(b)
	know(b)
	want("known", calm)
	know(twin)
	want("another taken for it", torn)
	know(b)
	want("known again", calm)
}

// TestDoubtOutlastsAStop: two nodes of which one was stopped, and is held dead since, do not look for each
// other until membership knows better.
func TestDoubtOutlastsAStop(t *testing.T) {
	w := NewWorld(Options{Seed: 1, Nodes: 3, Calm: true, Deserted: true})
	a, b := w.sites[0], w.sites[1]
	want := func(when string, want trouble) {
		t.Helper()
		w.now += int64(time.Minute)
		if got := w.journal.trouble(a.index, b.index, w.now, w.now); got != want {
			t.Errorf("%s: %v, want %v", when, got, want)
		}
	}
	w.journal.up(a)
	w.journal.up(b)
	w.journal.began(b)
	w.journal.opinion(a, b, true)
	w.journal.opinion(b, a, true)
	want("known to each other", calm)
	w.journal.paused(a, true)
	w.now += int64(w.draw.downAfter)
	w.journal.opinion(b, a, false)
	w.journal.paused(a, false)
	want("held dead", torn)
	w.journal.opinion(b, a, true)
	want("held alive", calm)
}

// TestACutAndAStopAreOneOutage: each is shorter than a link keeps its frames, and together they are longer.
func TestACutAndAStopAreOneOutage(t *testing.T) {
	for pause, want := range map[time.Duration]trouble{0: torn, 20 * time.Second: shaken} {
		w := NewWorld(Options{Seed: 1, Nodes: 3, Calm: true, Deserted: true})
		w.draw.downAfter = 30 * time.Second
		a, b := w.sites[0], w.sites[1]
		w.journal.up(a)
		w.journal.up(b)
		w.now += int64(time.Minute)
		began := w.now
		w.journal.cut(a, b, true)
		w.now += int64(17 * time.Second)
		w.journal.cut(a, b, false)
		w.now += int64(pause)
		w.journal.paused(b, true)
		w.now += int64(14 * time.Second)
		w.journal.paused(b, false)
		if got := w.journal.trouble(a.index, b.index, began, began+int64(time.Second)); got != want {
			t.Errorf("with %v between them: %v, want %v", pause, got, want)
		}
	}
}
