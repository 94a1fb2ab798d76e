package eventstore

// peerClock relates another node's monotonic clock to this node's. Each page carries a reading of
// that clock from between the request and the response, which bounds the difference. Wall clocks
// play no part.
type peerClock struct {
	minOffset, maxOffset int64 // the bounds of the local time minus the peer's
	measuredAt           int64 // 0 before the first page
}

// clockDriftDivisor is the inverse of the assumed difference between the rates of two clocks.
const clockDriftDivisor = 10_000

// measure narrows the bounds with one round trip. If it contradicts them, it replaces them.
func (c *peerClock) measure(sentAt, peerTime, now int64) {
	drift := (now - c.measuredAt) / clockDriftDivisor
	low := max(sentAt-peerTime, c.minOffset-drift)
	high := min(now-peerTime, c.maxOffset+drift)
	if c.measuredAt == 0 || low > high {
		low, high = sentAt-peerTime, now-peerTime
	}

	*c = peerClock{minOffset: low, maxOffset: high, measuredAt: now}
}

// transitTime estimates how long a message from the peer takes.
func (c *peerClock) transitTime() int64 { return (c.maxOffset - c.minOffset) / 2 }

// eventTime is a time on some node's clock. It is converted only when it is compared, so that it
// benefits from later measurements.
type eventTime struct {
	clock *peerClock // nil for this node's clock
	nanos int64
}

func (t eventTime) local() int64 {
	if t.clock == nil {
		return t.nanos
	}
	return t.nanos + t.clock.minOffset + t.clock.transitTime()
}
