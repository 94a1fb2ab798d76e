package safety

import (
	"slices"
	"time"
)

const (
	// TaskTimeout is how long a caller waits for a SharedTask. The run continues, so a repeated
	// check has less to do.
	TaskTimeout = 10 * time.Second
	// maxWaitingChecks bounds the callers that wait for one SharedTask.
	maxWaitingChecks = 256
)

// SharedTask runs one instance of a task at a time. Callers that arrive during a run share the next
// one, because the current one may miss changes that precede their call.
type SharedTask struct {
	Run     func(done func(obstacles []Finding))
	Overdue Finding // the result for a caller that has waited for TaskTimeout

	waiters   []waiter // oldest first
	runCount  uint64
	isRunning bool
}

type waiter struct {
	run      uint64
	deadline int64
	done     func([]Finding)
}

// Await calls done once, possibly before it returns, with the result of a run that has not begun
// before the call.
func (t *SharedTask) Await(now int64, done func(obstacles []Finding)) {
	if len(t.waiters) >= maxWaitingChecks {
		done([]Finding{{Kind: Pending, Text: "too many checks are running"}})
		return
	}

	t.waiters = append(t.waiters, waiter{t.runCount + 1, now + int64(TaskTimeout), done})
	t.startIfAwaited()
}

func (t *SharedTask) startIfAwaited() {
	if t.isRunning || len(t.waiters) == 0 {
		return
	}

	t.isRunning = true
	t.runCount++
	t.Run(func(obstacles []Finding) {
		t.release(obstacles, func(w waiter) bool { return w.run == t.runCount })
		t.isRunning = false
		t.startIfAwaited()
	})
}

func (t *SharedTask) release(result []Finding, isDue func(waiter) bool) {
	for len(t.waiters) > 0 && isDue(t.waiters[0]) {
		done := t.waiters[0].done
		t.waiters = slices.Delete(t.waiters, 0, 1)
		done(result)
	}
}

// Tick ends the waits that have timed out.
func (t *SharedTask) Tick(now int64) {
	t.release([]Finding{t.Overdue}, func(w waiter) bool { return now >= w.deadline })
}

// WakeAt returns when Tick is due, or 0.
func (t *SharedTask) WakeAt() int64 {
	if len(t.waiters) == 0 {
		return 0
	}
	return t.waiters[0].deadline
}
