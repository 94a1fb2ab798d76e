package bench

import "sync/atomic"

// sendWindow tracks a sender's messages in flight, at most one per slot. The sending goroutine
// calls hasCapacity, add and abandonOldest. Any receiving goroutine may call recordResponse.
type sendWindow struct {
	slots []sendSlot
	// the oldest unfinished sequence number, and the next one to send; only the sending goroutine
	// uses them
	oldestSeq, nextSeq uint32
	// the number of messages that the sender gave up on, and that still have no response
	abandonedCount atomic.Int64
}

// sendSlot tracks one message in flight. Its first field packs the message's sequence number into
// the upper 32 bits, and the number of outstanding responses into the lower 32 bits.
type sendSlot struct {
	seqAndPendingCount atomic.Uint64
	dueAt              atomic.Int64 // when the message was scheduled to be sent, in ns since the run began
}

func newSendWindow(n int) *sendWindow { return &sendWindow{slots: make([]sendSlot, n)} }

// hasCapacity reports whether another message may be sent.
func (w *sendWindow) hasCapacity() bool {
	for w.oldestSeq < w.nextSeq && uint32(w.slot(w.oldestSeq).seqAndPendingCount.Load()) == 0 {
		w.oldestSeq++
	}
	return w.nextSeq-w.oldestSeq < uint32(len(w.slots))
}

func (w *sendWindow) slot(seq uint32) *sendSlot { return &w.slots[seq%uint32(len(w.slots))] }

// trackNextMessage records the next message, which needs the given number of responses, and returns
// its sequence number.
func (w *sendWindow) trackNextMessage(responsesNeeded int, at int64) uint32 {
	seq := w.nextSeq
	s := w.slot(seq)
	s.dueAt.Store(at)
	s.seqAndPendingCount.Store(uint64(seq)<<32 | uint64(uint32(responsesNeeded)))
	w.nextSeq++
	return seq
}

// recordResponse counts one response to message seq, and returns when that message was scheduled.
// known is false if the message is not waiting for a response, and done is true if this was the
// last response that it needed.
func (w *sendWindow) recordResponse(seq uint32) (at int64, known, done bool) {
	s := w.slot(seq)
	at = s.dueAt.Load()
	for {
		v := s.seqAndPendingCount.Load()
		if uint32(v>>32) != seq || uint32(v) == 0 {
			return 0, false, false
		}
		if s.seqAndPendingCount.CompareAndSwap(v, v-1) {
			return at, true, uint32(v) == 1
		}
	}
}

// abandonOldest stops waiting for the oldest message, so that a lost one does not block its sender.
func (w *sendWindow) abandonOldest() {
	if w.oldestSeq == w.nextSeq {
		return
	}
	if v := w.slot(w.oldestSeq).seqAndPendingCount.Swap(uint64(w.oldestSeq) << 32); uint32(v) != 0 {
		w.abandonedCount.Add(1)
	}
}

// matchAbandonedMessage attributes an unexpected response to an abandoned message. It reports false
// if there is none.
func (w *sendWindow) matchAbandonedMessage() bool {
	for {
		n := w.abandonedCount.Load()
		if n == 0 {
			return false
		}
		if w.abandonedCount.CompareAndSwap(n, n-1) {
			return true
		}
	}
}
