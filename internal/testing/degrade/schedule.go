package degrade

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"time"
)

// Direction is the direction of traffic through the proxy.
type Direction int

// The directions. Both is used only for outages.
const (
	There Direction = iota // from the dialer to the node behind the proxy
	Back
	Both
)

func (d Direction) String() string { return [...]string{"there", "back", "both"}[d] }

// Window is one outage or clog. Its times are relative to the start of the
// proxy.
type Window struct {
	From, To  time.Duration
	Kind      string // outage or clog
	Direction Direction
}

func (w Window) String() string {
	return fmt.Sprintf("%9.3f s  %-6s  %-5s  for %.3f s",
		w.From.Seconds(), w.Kind, w.Direction, (w.To - w.From).Seconds())
}

// Plan returns the outages and clogs that begin before until for a profile and
// seed, ordered by start time.
func Plan(p Profile, seed uint64, until time.Duration) []Window {
	var all []Window
	for _, s := range []struct {
		spell Spell
		kind  string
		d     Direction
	}{{p.Outage, "outage", Both}, {p.Clog, "clog", There}, {p.Clog, "clog", Back}} {
		w := newSchedule(s.spell, seed, s.kind, s.d)
		for w.spell != (Spell{}) {
			w.more()
			last := w.windows[len(w.windows)-1]
			if last.From >= until {
				break
			}
			all = append(all, last)
		}
	}
	slices.SortStableFunc(all, func(a, b Window) int { return cmp.Compare(a.From, b.From) })
	return all
}

// schedule generates the windows of one Spell on demand.
type schedule struct {
	spell   Spell
	rng     *rand.Rand
	windows []Window // in order; past windows are removed
	kind    string
	d       Direction
	end     time.Duration // the end of the last window
}

func newSchedule(s Spell, seed uint64, kind string, d Direction) *schedule {
	return &schedule{spell: s, rng: newRand(seed, kind, d.String()), kind: kind, d: d}
}

// newRand returns an independent random stream for each combination of seed and
// names.
func newRand(seed uint64, names ...string) *rand.Rand {
	h := fnv.New64a()
	for _, n := range names {
		h.Write(append([]byte(n), 0))
	}
	return rand.New(rand.NewPCG(seed, h.Sum64()))
}

// more draws the next window.
func (s *schedule) more() {
	from := s.end + between(s.rng, s.spell.FairMin, s.spell.FairMax)
	s.end = from + between(s.rng, s.spell.BadMin, s.spell.BadMax)
	s.windows = append(s.windows, Window{from, s.end, s.kind, s.d})
}

func between(r *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(r.Int64N(int64(most-least)+1))
}

// clearAt returns t, or the end of the window that contains t. It discards
// windows that ended before now.
func (s *schedule) clearAt(now, t time.Duration) time.Duration {
	if s.spell == (Spell{}) {
		return t
	}
	for s.end <= t {
		s.more()
	}
	for s.windows[0].To <= now {
		s.windows = slices.Delete(s.windows, 0, 1)
	}
	for _, x := range s.windows {
		if t >= x.From && t < x.To {
			return x.To
		}
	}
	return t
}
