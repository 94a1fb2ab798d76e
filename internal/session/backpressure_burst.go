package session

import (
	"math"
	"time"

	"kleeblatt/internal/route/wire"
)

// The first subscriber that a burst congests pauses the publisher. The outboxes of the others then
// fill at that subscriber's pace, which looks like a live feed. So the publisher's worker marks the
// rest of the burst with wire.FlagInBurst.

const (
	// burstHoldTime is how long a burst lasts after its publisher has been resumed.
	burstHoldTime = int64(time.Second)
	// untilResumed is the end of a burst whose publisher is paused.
	untilResumed = math.MaxInt64
)

// BurstTracker records which of a worker's publishers are in a burst.
type BurstTracker struct {
	core *Core
	// An entry is valid while its session has SendsBurstFlag.
	endsBySlot map[uint32]int64
}

// onPaused records that a publisher waits for a subscriber that a burst has congested.
func (b *BurstTracker) onPaused(slot uint32) {
	b.core.Sessions.BySlot[slot].PaceFlags |= SendsBurstFlag
	b.endsBySlot[slot] = untilResumed
}

func (b *BurstTracker) onResumed(slot uint32) {
	if b.endsBySlot[slot] == untilResumed {
		b.endsBySlot[slot] = b.core.Now + burstHoldTime
	}
}

// MarkPublication marks the publication f of a session with SendsBurstFlag, or ends the burst.
func (b *BurstTracker) MarkPublication(slot uint32, f *wire.Frame) {
	c := b.core
	if c.Now < b.endsBySlot[slot] && c.Pauses.WaitRule.ServesOneTopic(slot) {
		f.Flags |= wire.FlagInBurst
		return
	}

	c.Sessions.BySlot[slot].PaceFlags &^= SendsBurstFlag
	delete(b.endsBySlot, slot)
}
