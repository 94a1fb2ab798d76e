package telemetry

import "time"

// latenessWindow is the least time for which a late iteration is reported. The most is twice that.
const latenessWindow = int64(10 * time.Second)

// Lateness tracks by how much an event loop misses its deadlines. It belongs to that loop.
type Lateness struct {
	Deadline int64 // of the next iteration, or 0

	start             int64 // of the current window
	current, previous int64 // the worst of each window
}

// Observe notes an iteration.
func (l *Lateness) Observe(now int64) {
	if l.rotate(now); l.Deadline != 0 {
		l.current = max(l.current, now-l.Deadline)
	}
}

// Worst returns the longest recent delay.
func (l *Lateness) Worst(now int64) time.Duration {
	l.rotate(now)
	return time.Duration(max(l.current, l.previous))
}

func (l *Lateness) rotate(now int64) {
	switch age := now - l.start; {
	case age >= 2*latenessWindow:
		l.start, l.current, l.previous = now, 0, 0
	case age >= latenessWindow:
		l.start, l.current, l.previous = now, 0, l.current
	}
}
