package history

import (
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

const (
	// A LiveEventBuffer is larger than the history, because retries and delayed events may not
	// count towards the history. It holds twice the history's events plus spareLiveEvents, and
	// liveBytesFactor times its bytes.
	spareLiveEvents = 256
	liveBytesFactor = 4

	maxDroppedSequences = 256
	maxDroppedArrivals  = 1024
)

// LiveEventBuffer collects the live publications to one topic that reach a worker while the topic's
// history is being fetched. All calls that wait for that topic share it.
type LiveEventBuffer struct {
	records     []wire.HistoryRecord
	arrivals    []liveArrival          // one for each record
	bytes       int                    // the size of all records
	arrivedUpTo map[wire.Source]uint64 // the highest publication number of each source, including dropped records
	released    wire.ReleaseSet        // the effect of the held copies, which are not among the records

	// omittedCount counts the publications that were too large for the history. nextIndexAtOmission
	// is the result of NextIndex when the latest one arrived.
	omittedCount, nextIndexAtOmission int

	droppedCount    int           // how many of the oldest records were dropped because of the limits
	droppedArrivals []liveArrival // the latest maxDroppedArrivals of them, oldest first
	// lastDroppedBySequence holds the highest number among the dropped records of up to
	// maxDroppedSequences publisher sequences.
	lastDroppedBySequence map[uint64]uint64
}

// publishAttempt identifies one attempt of a publication. A retry has the same key, but another
// source or number.
type publishAttempt struct {
	publicationKey    wire.PublicationKey
	source            wire.Source
	publicationNumber uint64
}

// liveArrival describes how a record of a LiveEventBuffer arrived.
type liveArrival struct {
	publishAttempt
	// firstUnconfirmedSerial is the serial of the first eventstore.Store.RequestConfirmations call
	// that the record's source had not confirmed.
	firstUnconfirmedSerial wire.ConfirmationSerial
}

// NextIndex returns the index that the next publication will have, counting dropped ones. Pass it
// to MergeWithStored.
func (b *LiveEventBuffer) NextIndex() int { return b.droppedCount + len(b.records) }

// Add appends a publication. The time at is in Unix milliseconds. pending is the result of
// eventstore.Store.FirstUnconfirmedSerial for the publication's source.
func (b *LiveEventBuffer) Add(
	at int64,
	f *wire.Frame,
	pending wire.ConfirmationSerial,
	limits route.TopicLimits,
) {
	if b.arrivedUpTo == nil {
		b.arrivedUpTo = map[wire.Source]uint64{}
	}
	b.arrivedUpTo[f.Source()] = max(b.arrivedUpTo[f.Source()], f.Number)

	if f.IsHeldCopy() {
		b.released.Add(f.ImpliedRelease())
		return
	}

	frame := AppendRecordFrame(nil, f)
	if !limits.Fits(len(frame) - f.Filter.TemporaryBytes()) {
		b.AddOmission()
		return
	}

	key := f.Key()
	if b.hasDropped(key) {
		return
	}

	b.records = append(b.records, wire.HistoryRecord{At: at, ID: f.ID, Key: key, Frame: wamp.UnsafeString(frame)})
	b.arrivals = append(b.arrivals, liveArrival{publishAttempt{key, f.Source(), f.Number}, pending})
	b.bytes += b.records[len(b.records)-1].LimitedBytes()

	for len(b.records) > 2*limits.Events+spareLiveEvents || b.bytes/liveBytesFactor > limits.Bytes {
		b.dropOldest()
	}
}

// AddOmission records the arrival of a publication that is too large for the history.
func (b *LiveEventBuffer) AddOmission() {
	b.omittedCount++
	b.nextIndexAtOmission = b.NextIndex()
}

// OmittedCount returns the number of publications that were too large for the history.
func (b *LiveEventBuffer) OmittedCount() int { return b.omittedCount }

// SpansOmission reports whether a past of up to limit events reaches back to such a publication
// that has arrived since OmittedCount returned since. The fetch may have come too early for its mark.
func (b *LiveEventBuffer) SpansOmission(since, limit int, past *PastEvents) bool {
	if b.omittedCount == since {
		return false
	}

	later := b.records[max(b.nextIndexAtOmission-b.droppedCount, 0):]
	return len(past.Events) < limit ||
		!slices.ContainsFunc(later, func(r wire.HistoryRecord) bool { return r.ID == past.Events[0].ID })
}

// IsStoredUpTo reports whether stored has every publication that arrived from startIndex until its
// source confirmed ticket.
func (b *LiveEventBuffer) IsStoredUpTo(
	startIndex int,
	ticket wire.ConfirmationSerial,
	stored []wire.HistoryRecord,
) bool {
	if b.droppedCount > startIndex {
		return false
	}

	missing := map[wire.PublicationKey]bool{}
	for _, a := range b.arrivals[startIndex-b.droppedCount:] {
		if a.firstUnconfirmedSerial <= ticket {
			missing[a.publicationKey] = true
		}
	}

	for i := range stored {
		delete(missing, stored[i].Key)
	}
	return len(missing) == 0
}

// HasAll reports whether each of the publications is in the buffer or in stored.
func (b *LiveEventBuffer) HasAll(keys []wire.PublicationKey, stored []wire.HistoryRecord) bool {
	return ContainsAll(keys, stored, b.records)
}

// ContainsAll reports whether each of the publications is in one of the lists.
func ContainsAll(keys []wire.PublicationKey, lists ...[]wire.HistoryRecord) bool {
	if len(keys) == 0 {
		return true
	}

	missing := make(map[wire.PublicationKey]bool, len(keys))
	for _, k := range keys {
		missing[k] = true
	}

	for _, records := range lists {
		for i := range records {
			delete(missing, records[i].Key)
		}
	}
	return len(missing) == 0
}

func (b *LiveEventBuffer) dropOldest() {
	b.bytes -= b.records[0].LimitedBytes()
	b.rememberDropped(b.arrivals[0])
	b.records[0] = wire.HistoryRecord{}
	b.records = b.records[1:]
	b.arrivals = b.arrivals[1:]
	b.droppedCount++
}

// hasDropped reports whether an x_once publication, or a later one of its sequence, has left the
// buffer. Any further copy is a late one.
func (b *LiveEventBuffer) hasDropped(k wire.PublicationKey) bool {
	return k.Sequence != 0 && k.N <= b.lastDroppedBySequence[k.Sequence]
}

func (b *LiveEventBuffer) rememberDropped(a liveArrival) {
	if len(b.droppedArrivals) == maxDroppedArrivals {
		b.droppedArrivals = b.droppedArrivals[1:]
	}
	b.droppedArrivals = append(b.droppedArrivals, a)

	k := a.publicationKey
	last, known := b.lastDroppedBySequence[k.Sequence]
	if k.Sequence == 0 || (!known && len(b.lastDroppedBySequence) >= maxDroppedSequences) {
		return
	}
	if b.lastDroppedBySequence == nil {
		b.lastDroppedBySequence = map[uint64]uint64{}
	}
	b.lastDroppedBySequence[k.Sequence] = max(last, k.N)
}

// attemptsAfterGap looks for a gap: the latest publication that the buffer has dropped since
// startIndex, and for which isCovered is false. It returns the attempts that have arrived after the
// gap, or nil if there is none.
func (b *LiveEventBuffer) attemptsAfterGap(startIndex int, isCovered func(liveArrival) bool) map[publishAttempt]bool {
	count := max(b.droppedCount-startIndex, 0)
	dropped := b.droppedArrivals[max(len(b.droppedArrivals)-count, 0):]
	first := len(dropped)
	for first > 0 && isCovered(dropped[first-1]) {
		first--
	}
	if first == 0 && len(dropped) == count {
		return nil
	}

	attempts := map[publishAttempt]bool{}
	for _, a := range slices.Concat(dropped[first:], b.arrivals) {
		attempts[a.publishAttempt] = true
	}
	return attempts
}
