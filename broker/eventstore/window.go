package eventstore

import "slices"

// batchWindow paces the batches of one log to one replica. It starts at one page, and grows only
// while more data in flight does not delay the responses. A distant replica thus gets many batches
// per round trip, but the workers of a node do not fill a slow link with their windows.
type batchWindow struct {
	inFlight      []sentBatch // oldest first
	inFlightBytes int
	extraBytes    int   // the size of the window beyond one page
	baseDelay     int64 // the response time without earlier batches in the way

	isFull      bool // the next batch has to wait for a response
	nextBatchAt int64
}

type sentBatch struct {
	serial, upTo  uint64
	sentAt        int64
	bytes         int
	bytesAhead    int // the bytes that were already in flight
	reportsLosses bool
}

func (w *batchWindow) add(b sentBatch, pageBytes int) {
	b.bytesAhead = w.inFlightBytes
	w.inFlight = append(w.inFlight, b)
	w.inFlightBytes += b.bytes
	w.planNextBatch(pageBytes)
}

// take removes the batch that the replica has responded to, and all earlier ones.
func (w *batchWindow) take(now int64, serial uint64, pageBytes int) (b sentBatch, ok bool) {
	i := slices.IndexFunc(w.inFlight, func(b sentBatch) bool { return b.serial == serial })
	if i < 0 {
		return b, false
	}

	w.resize(&w.inFlight[i], now-w.inFlight[i].sentAt, pageBytes)

	for _, b = range w.inFlight[:i+1] {
		w.inFlightBytes -= b.bytes
	}
	w.inFlight = slices.Delete(w.inFlight, 0, i+1)

	w.planNextBatch(pageBytes)
	return b, true
}

func (w *batchWindow) resize(b *sentBatch, delay int64, pageBytes int) {
	isUnloaded := b.bytesAhead+b.bytes < pageBytes/4
	if isUnloaded || delay < w.baseDelay || w.baseDelay == 0 {
		w.baseDelay = max(delay, 1)
	}

	switch {
	case delay > 2*w.baseDelay:
		w.extraBytes = max(w.extraBytes-b.bytes/2, 0)
	case 2*w.inFlightBytes >= pageBytes+w.extraBytes:
		w.extraBytes = min(w.extraBytes+b.bytes, (maxWindowPages-1)*pageBytes)
	}
}

// planNextBatch lets nothing follow an unconfirmed report of losses. If the link dropped that, the
// replica could accept the next batch and consider its copy complete.
func (w *batchWindow) planNextBatch(pageBytes int) {
	w.isFull = false
	w.nextBatchAt = 0
	if n := len(w.inFlight); n > 0 {
		last := &w.inFlight[n-1]
		w.isFull = last.reportsLosses || n >= maxOverlappingRequests || w.inFlightBytes >= pageBytes+w.extraBytes
		w.nextBatchAt = last.sentAt + overlapDelay
	}
}
