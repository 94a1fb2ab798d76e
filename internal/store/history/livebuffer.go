package history

import (
	"slices"

	"kleeblatt/internal/router/route"
	"kleeblatt/internal/router/wire"
	"kleeblatt/internal/store/eventstore"
	"kleeblatt/internal/wamp"
)

// LiveEventBuffer collects the live publications to one topic that reach a worker while the topic's history is being fetched. All
// calls that wait for that topic share it.
type LiveEventBuffer struct {
	records  []wire.HistoryRecord
	arrivals []liveArrival // one for each record

	bytes                  int // the size of all records
	retryCount, retryBytes int // the number and size of the records that are retries
	droppedCount           int // how many of the oldest records were dropped because of the limits
	// droppedAttempts identifies the latest maxDroppedAttempts of the dropped records, oldest first.
	droppedAttempts []publishAttempt
	// lastDroppedByStream holds the highest number among the dropped records of up to maxDroppedStreams x_once streams.
	lastDroppedByStream map[uint64]uint64
}

const (
	maxDroppedStreams  = 256
	maxDroppedAttempts = 1024
)

// publishAttempt identifies one attempt of a publication. A retry has the same key, but another source or number.
type publishAttempt struct {
	publicationKey    wire.PublicationKey
	source            wire.Source
	publicationNumber uint64
}

// liveArrival describes how a record of a LiveEventBuffer arrived.
type liveArrival struct {
	publishAttempt
	// firstUnconfirmedSerial is the serial of the first eventstore.Store.RequestConfirmations call that the record's
	// source had not confirmed.
	firstUnconfirmedSerial eventstore.ConfirmationSerial
	isRetry                bool // the buffer already had a copy of this x_once publication
}

// retryAllowanceFactor is the room that a LiveEventBuffer has for retries, as a multiple of the history's limits.
const retryAllowanceFactor = 3

// NextIndex returns the index that the next publication will have, counting dropped ones. Pass it to MergeWithStored.
func (t *LiveEventBuffer) NextIndex() int { return t.droppedCount + len(t.records) }

// Add appends a publication. The time at is in Unix milliseconds. pending is the result of
// eventstore.Store.FirstUnconfirmedSerial for the publication's source.
func (t *LiveEventBuffer) Add(at int64, f *wire.Frame, pending eventstore.ConfirmationSerial, limits route.TopicLimits) {
	frame := AppendRecordFrame(nil, f)
	if !limits.Fits(len(frame)) {
		return
	}
	key := f.Key()
	isRetry := key.Stream != 0 && slices.ContainsFunc(t.records, func(r wire.HistoryRecord) bool { return r.Key == key })
	if !isRetry && t.hasDropped(key) {
		return
	}
	t.records = append(t.records, wire.HistoryRecord{At: at, ID: f.ID, Key: key, Frame: wamp.UnsafeString(frame)})
	t.arrivals = append(t.arrivals, liveArrival{publishAttempt{key, f.Source(), f.Number}, pending, isRetry})
	t.bytes += len(frame)
	if isRetry {
		t.retryCount++
		t.retryBytes += len(frame)
	}
	for t.exceedsLimits(limits) {
		t.dropOldest()
	}
}

// exceedsLimits reports whether the buffer has to drop a record. Retries are counted separately, because the history
// stores a publication only once, so they displace none of its events.
func (t *LiveEventBuffer) exceedsLimits(limits route.TopicLimits) bool {
	tooManyEvents := len(t.records)-t.retryCount > limits.Events || t.bytes-t.retryBytes > limits.Bytes
	tooManyRetries := t.retryCount > retryAllowanceFactor*limits.Events || t.retryBytes/retryAllowanceFactor > limits.Bytes
	return tooManyEvents || tooManyRetries
}

func (t *LiveEventBuffer) dropOldest() {
	size := len(t.records[0].Frame)
	t.bytes -= size
	if t.arrivals[0].isRetry {
		t.retryCount--
		t.retryBytes -= size
	}
	t.rememberDropped(t.records[0].Key)
	if len(t.droppedAttempts) == maxDroppedAttempts {
		t.droppedAttempts = t.droppedAttempts[1:]
	}
	t.droppedAttempts = append(t.droppedAttempts, t.arrivals[0].publishAttempt)
	t.records[0] = wire.HistoryRecord{}
	t.records = t.records[1:]
	t.arrivals = t.arrivals[1:]
	t.droppedCount++
}

// hasDropped reports whether an x_once publication, or a later one of its stream, has left the buffer. Any further copy is
// a late one.
func (t *LiveEventBuffer) hasDropped(k wire.PublicationKey) bool {
	return k.Stream != 0 && k.N <= t.lastDroppedByStream[k.Stream]
}

func (t *LiveEventBuffer) rememberDropped(k wire.PublicationKey) {
	last, known := t.lastDroppedByStream[k.Stream]
	if k.Stream == 0 || !known && len(t.lastDroppedByStream) >= maxDroppedStreams {
		return
	}
	if t.lastDroppedByStream == nil {
		t.lastDroppedByStream = map[uint64]uint64{}
	}
	t.lastDroppedByStream[k.Stream] = max(last, k.N)
}

// findGap reports whether the buffer has dropped a publication since startIndex that the fetched history neither has nor
// has dropped. That publication is then missing between the stored and the buffered events. findGap also returns the
// attempts that the buffer has dropped after it.
//
// It finds no gap if a buffered publication arrived before its source had confirmed the subscription, whose confirmation
// serial is ticket. After a partition or on a slow link, such a publication can be older than the stored events.
func (t *LiveEventBuffer) findGap(startIndex int, ticket eventstore.ConfirmationSerial, stored []parsedRecord, truncation wire.HistoryTruncation) (hasGap bool, afterGap []publishAttempt) {
	count := t.droppedCount - startIndex
	if count <= 0 || slices.ContainsFunc(t.arrivals, func(a liveArrival) bool { return a.firstUnconfirmedSerial <= ticket }) {
		return false, nil
	}
	isStored := make(map[wire.PublicationKey]bool, len(stored))
	for _, e := range stored {
		isStored[e.publicationKey] = true
	}
	dropped := t.droppedAttempts[max(len(t.droppedAttempts)-count, 0):]
	for i, a := range slices.Backward(dropped) {
		if !isStored[a.publicationKey] && !truncation.HasDropped(a.publicationKey) {
			return true, dropped[i+1:]
		}
	}
	return len(dropped) < count, dropped
}
