package integration

import (
	"slices"
	"testing"
	"time"
)

const (
	day          = 24 * time.Hour
	correctClock = 56 * 365 * day
)

// newWorldAfterPowerCut returns three stopped nodes whose room has the event "before", and a
// max_age of one day.
func newWorldAfterPowerCut(t *testing.T) *diskWorld {
	w := newDiskWorld(t)
	w.Skew = map[string]time.Duration{"a": correctClock, "b": correctClock, "c": correctClock}
	w.with("a", "b", "c").publishVia(w.node("a"), "before")
	w.restartAll(correctClock)
	return w
}

// restartAll kills all nodes, sets all clocks, and starts the named nodes.
func (w *diskWorld) restartAll(clock time.Duration, names ...string) {
	w.Advance(3 * time.Second)
	for _, n := range slices.Clone(w.live) {
		w.kill(n)
	}
	for name := range w.Skew {
		w.Skew[name] = clock
	}
	w.with(names...)
}

func TestOneWrongClockWhileANodeIsAbsent(t *testing.T) {
	for name, wrongBy := range map[string]time.Duration{"behind": -2 * day, "ahead": 2 * day} {
		t.Run(name, func(t *testing.T) {
			w := newWorldAfterPowerCut(t)
			w.Skew["b"] += wrongBy
			w.with("a", "b")
			for _, n := range w.live {
				w.expectPublished(w.begin(n, n.Name()), time.Second)
				w.Advance(time.Millisecond) // the links have no delay, and random ids order the events of one instant
			}
			w.with("c").expectWhole("before", "a", "b")

			w.restartAll(correctClock+day-time.Minute, "a", "b", "c")
			w.expectWhole("before", "a", "b")
			w.Advance(time.Minute)
			w.expectWhole()
		})
	}
}

func TestMajorityOfSlowClocksDoesNotAgeStoredEvents(t *testing.T) {
	w := newWorldAfterPowerCut(t)
	w.restartAll(correctClock-2*day, "a", "b", "c")
	w.restartAll(correctClock, "a", "b", "c")
	w.expectWhole("before")
}
