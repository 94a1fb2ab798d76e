package scenario

import (
	"maps"
	"slices"
	"sync"
	"time"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/testing/stats"
)

// tally collects the clients' attempts by kind.
type tally struct {
	lab *lab
	mu  sync.Mutex
	of  map[string][]try
}

// try is one scheduled attempt.
type try struct {
	at, ms float64 // the start in seconds, and the duration in milliseconds
	ok     bool
}

func (l *lab) newTally() *tally { return &tally{lab: l, of: map[string][]try{}} }

// add records an attempt and reports whether it succeeded. An attempt that
// exceeded attemptTimeout has failed, regardless of its result.
func (t *tally) add(c, node int, what string, at, ms float64, ok bool) bool {
	ok = ok && ms <= float64(attemptTimeout/time.Millisecond)
	t.lab.raw.Add(raw.Row{Kind: raw.Attempt, T: at, Client: c, Node: node, What: what, OK: ok, Ms: ms})
	t.mu.Lock()
	defer t.mu.Unlock()
	t.of[what] = append(t.of[what], try{at, ms, ok})
	return ok
}

// kinds returns the recorded kinds in sorted order.
func (t *tally) kinds() []string { return slices.Sorted(maps.Keys(t.of)) }

// fault is the kill of a node.
type fault struct {
	at float64 // seconds since the load began
}

// figures records for each kind the success rate, the latency of successes, the
// time lost per fault and the recovery times. It assumes that attempts were
// scheduled evenly over the load.
func (t *tally) figures(faults []fault) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, what := range t.kinds() {
		tries := t.of[what]
		good := 0
		var ms []float64
		for _, x := range tries {
			if x.ok {
				good++
				ms = append(ms, x.ms)
			}
		}
		t.lab.figure(what+" ok", 100*float64(good)/float64(len(tries)), "%", len(tries))
		t.lab.figure(what+" p99", stats.Quantile(ms, 0.99), "ms", len(ms))
		if len(faults) > 0 {
			t.lab.figure(what+" lost per kill", lost(tries, faults, t.lab.cell.Duration.Seconds()), "s", len(faults))
			after := recoveries(tries, faults)
			t.lab.figure(what+" back after a fault, median", stats.Quantile(after, 0.5), "s", len(after))
			t.lab.figure(what+" back after a fault, longest", stats.Quantile(after, 1), "s", len(after))
		}
	}
}

// late returns the number of attempts that timed out. Unlike a rejection, which
// is immediate, a timeout can be caused by a busy machine.
func (t *tally) late() (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, tries := range t.of {
		for _, x := range tries {
			if !x.ok && x.ms >= float64(attemptTimeout/time.Millisecond) {
				n++
			}
		}
	}
	return n
}

// goneTime is the assumed duration of an event that never arrived, and so has
// no end time. An event sent this shortly before a fault is attributed to it.
const goneTime = 100 * time.Millisecond

// culprit returns the index of the last fault before the attempt ended, or -1.
// An attempt that was in flight at a fault is thus attributed to that fault,
// and not to an earlier one.
func culprit(x try, faults []fault) int {
	end := x.at + x.ms/1e3
	if x.ms == 0 {
		end = x.at + goneTime.Seconds()
	}
	for i, f := range slices.Backward(faults) {
		if f.at <= end {
			return i
		}
	}
	return -1
}

// recoveries returns for each fault the time until the start of the last
// attempt that it caused to fail, or 0 if none failed.
func recoveries(tries []try, faults []fault) []float64 {
	all := make([]float64, len(faults))
	for _, x := range tries {
		if i := culprit(x, faults); !x.ok && i >= 0 {
			all[i] = max(all[i], x.at-faults[i].at)
		}
	}
	return all
}

// lost returns the mean outage per client and fault, in seconds. Unlike a failure rate, it does not
// depend on the time between faults. The attempts must be spread evenly across over seconds.
func lost(tries []try, faults []fault, over float64) float64 {
	failed := 0
	for _, x := range tries {
		if !x.ok && culprit(x, faults) >= 0 {
			failed++
		}
	}
	return over * float64(failed) / float64(len(tries)) / float64(len(faults))
}
