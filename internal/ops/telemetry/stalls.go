package telemetry

import (
	"slices"
	"sync"
	"time"

	"kleeblatt/internal/ops/alarm"
)

const (
	// minStall is how late a timer must fire to show that the process was not running.
	minStall = 300 * time.Millisecond
	// Probes are rare until one finds a stall, so that an idle node stays asleep. Their interval is
	// no round number, because periodic stalls could otherwise always fall between them.
	calmProbeInterval  = 2618 * time.Millisecond
	alertProbeInterval = 50 * time.Millisecond
)

// stallWatch records the periods in which the process did not run. It waits for nothing but timers,
// so a slow disk or a busy event loop is no stall.
type stallWatch struct {
	mu     sync.Mutex
	recent []stall // oldest first
}

type stall struct{ from, to time.Time }

func (w *stallWatch) run(stop <-chan struct{}) {
	for {
		now := time.Now()
		interval := calmProbeInterval
		if count, _ := w.summarize(now); count > 0 {
			interval = alertProbeInterval
		}

		select {
		case <-time.After(interval):
			w.observe(now.Add(interval), time.Now())
		case <-stop:
			return
		}
	}
}

// observe records that a goroutine, which should have woken by dueAt, has woken now.
func (w *stallWatch) observe(dueAt, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()

	// Two goroutines can observe the same stall.
	if n := len(w.recent); n > 0 && dueAt.Before(w.recent[n-1].to) {
		dueAt = w.recent[n-1].to
	}
	if now.Sub(dueAt) >= minStall {
		w.recent = append(w.recent, stall{dueAt, now})
	}
}

// summarize returns the number and total length of the stalls that ended within alarm.StallPeriod.
func (w *stallWatch) summarize(now time.Time) (count int, total time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.recent = slices.DeleteFunc(w.recent, func(s stall) bool { return now.Sub(s.to) > alarm.StallPeriod })
	for _, s := range w.recent {
		total += s.to.Sub(s.from)
	}
	return len(w.recent), total
}
