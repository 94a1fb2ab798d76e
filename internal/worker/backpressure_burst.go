package worker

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

// burstTracker records which of a worker's publishers are in a burst.
type burstTracker struct {
	worker *Worker
	// An entry is valid while its session has sendsBurstFlag.
	endsBySlot map[uint32]int64
}

// onPaused records that a publisher waits for a subscriber that a burst has congested.
func (b *burstTracker) onPaused(slot uint32) {
	b.worker.sessions.sessions[slot].paceFlags |= sendsBurstFlag
	b.endsBySlot[slot] = untilResumed
}

func (b *burstTracker) onResumed(slot uint32) {
	if b.endsBySlot[slot] == untilResumed {
		b.endsBySlot[slot] = b.worker.now + burstHoldTime
	}
}

// markPublication marks the publication f of a session with sendsBurstFlag, or ends the burst.
func (b *burstTracker) markPublication(slot uint32, f *wire.Frame) {
	w := b.worker
	if w.now < b.endsBySlot[slot] && w.pauses.waitRule.servesOneTopic(slot) {
		f.Flags |= wire.FlagInBurst
		return
	}

	w.sessions.sessions[slot].paceFlags &^= sendsBurstFlag
	delete(b.endsBySlot, slot)
}
