package route

import "sync/atomic"

const (
	// HybridClockCounterBits is how many bits of a hybrid clock count events within one
	// millisecond.
	HybridClockCounterBits = 16
	// maxHybridClock is larger than any real hybrid clock value. If another node sends a value this
	// large, the value is used in comparisons, but the local clock is not advanced to it and so
	// cannot overflow.
	maxHybridClock = 1 << 63
	// versionStepBits is the number of low bits in which the versions of one node never differ.
	// Clients get a version without them, because it has to fit a WAMP integer.
	versionStepBits = 6
)

// HybridClock orders registrations, testaments and retained events. Its values are wall-clock
// milliseconds << HybridClockCounterBits | counter, and never decrease. The workers and the cluster
// loop of a node share it.
type HybridClock struct{ latest atomic.Uint64 }

// HybridClock returns the clock of a node.
func (r *Realms) HybridClock() *HybridClock { return &r.hybridClock }

// Latest returns the greatest value that the node has issued or observed.
func (c *HybridClock) Latest() uint64 { return c.latest.Load() }

// Next returns a value that exceeds all earlier ones, and is at least the wall clock.
func (c *HybridClock) Next(wallMillis int64) uint64 {
	return c.advance(uint64(max(wallMillis, 0))<<HybridClockCounterBits, 0)
}

// advance returns the next multiple of 1<<stepBits, or wall if that is greater.
func (c *HybridClock) advance(wall uint64, stepBits int) uint64 {
	for {
		latest := c.latest.Load()
		next := max((latest>>stepBits+1)<<stepBits, wall)
		if c.latest.CompareAndSwap(latest, next) {
			return next
		}
	}
}

// Observe makes the following values exceed one from another node.
func (c *HybridClock) Observe(value uint64) {
	for value < maxHybridClock {
		latest := c.latest.Load()
		if value <= latest || c.latest.CompareAndSwap(latest, value) {
			return
		}
	}
}
