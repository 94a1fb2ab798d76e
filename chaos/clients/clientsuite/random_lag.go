package clientsuite

import (
	"context"
	"sync/atomic"
	"time"

	"kleeblatt/internal/testing/task"
)

const (
	lagProbeInterval = 250 * time.Millisecond
	// While a probe is overdue by pausingLag, the runs add no further work.
	pausingLag = 300 * time.Millisecond
	// Above starvingLag, a machine counts as starved. Nodes and clients have timeouts of 2 s, which
	// then expire without a fault.
	starvingLag = time.Second
)

// A lagMeter measures the delay of a periodic timer and of the adapters' replies after it. It is
// safe for concurrent use.
type lagMeter struct {
	probeDue   atomic.Pointer[time.Time]
	longestLag atomic.Int64
}

// watch measures until ctx ends.
func (m *lagMeter) watch(ctx context.Context, processes []*adapterProcess) {
	for {
		due := time.Now().Add(lagProbeInterval)
		m.probeDue.Store(&due)
		if task.Pause(ctx, lagProbeInterval) != nil {
			return
		}
		task.Each(len(processes), func(i int) error {
			// An adapter replies to this command without using its library.
			_, _, err := (&Driver{processes[i]}).Do(ctx, Fields{"op": "return", "ref": "none"}, nil)
			return err
		})
		m.longestLag.Store(int64(max(m.longest(), time.Since(due))))
	}
}

// longest returns the longest delay of a finished probe. An adapter that hangs for good therefore
// fails its runs.
func (m *lagMeter) longest() time.Duration { return time.Duration(m.longestLag.Load()) }

// starvedFor returns the longest delay if that is long enough to cause problems, and otherwise 0.
func (m *lagMeter) starvedFor() time.Duration {
	if longest := m.longest(); longest > starvingLag {
		return longest
	}
	return 0
}

// WatchLag measures the delays of this process and of some adapters until ctx ends. The function
// that it returns has the value for [RandomResult.StarvedFor].
func WatchLag(ctx context.Context, drivers ...*Driver) (starvedFor func() time.Duration) {
	var processes []*adapterProcess
	for _, d := range drivers {
		processes = append(processes, d.process)
	}

	meter := new(lagMeter)
	go meter.watch(ctx, processes)
	return meter.starvedFor
}

// isBehind reports whether the current probe is overdue, but for less than the timeout.
func (m *lagMeter) isBehind(timeout time.Duration) bool {
	due := m.probeDue.Load()
	return due != nil && time.Since(*due) > pausingLag && time.Since(*due) < timeout
}
