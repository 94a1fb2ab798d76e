package eventstore

import (
	"math"

	"kleeblatt/internal/route/wire"
)

// A run is a series of live events that one publisher sends to one topic in one loop iteration, with
// no other input in between. If every reader has accepted the first through TryAdmitLive, then each
// would accept the others too, until one needs a position. The store therefore only counts them,
// and updates the readers and recentSequences once, when the run ends.
//
// Invariant: while a run is open, the host calls no method that depends on those two. It calls
// EndRun before any other input. The readers also do so before they encode a position or close.

type eventRun struct {
	isOpen bool
	// readerIndexes are the indexInStore of the readers that have accepted the latest live publication
	// through TryAdmitLive. hasLostReader is set if a reader has closed since, which changes indexes.
	readerIndexes []uint32
	hasLostReader bool
	feed          *sourceFeed // may be nil

	// All events of the run agree in these.
	at                  int64
	nodeSlot            uint8
	flags               uint16
	publisher, sequence uint64

	highestSeq uint64 // the latest event's wire.OnceSequencePosition.N; 0 without a sequence
	// events and bytes follow the first event. A position is due at maxEvents or maxBytes, which are
	// unknown until the second event.
	events, bytes       int
	maxEvents, maxBytes int
	knowsLimits         bool
}

// BeginRun starts a run with the publication that was just delivered. RecordArrival must have found
// it in order. wasLive reports whether the host has called BeginLivePublication for it.
func (s *Store) BeginRun(now int64, nodeSlot uint8, f *wire.Frame, wasLive bool) {
	r := &s.run
	if !wasLive {
		r.reset(nil)
	}

	r.isOpen = !r.hasLostReader
	r.at = now
	r.nodeSlot = nodeSlot
	r.flags = f.Flags
	r.publisher = f.From.Session
	r.highestSeq = 0
	if f.Flags&wire.FlagOnceSequence != 0 {
		r.sequence = f.Once.Sequence
		r.highestSeq = f.Once.N
	}

	r.events = 0
	r.bytes = 0
	r.knowsLimits = false
}

func (r *eventRun) reset(feed *sourceFeed) {
	r.readerIndexes = r.readerIndexes[:0]
	r.hasLostReader = false
	r.feed = feed
}

// TryContinueRun adds an unfiltered publication of the run's topic to the run, and reports whether
// it could. If so, the receivers are those of the first event, and the host makes no other call for
// it.
func (s *Store) TryContinueRun(now int64, nodeSlot uint8, f *wire.Frame) bool {
	r := &s.run
	if !r.isOpen || now != r.at || nodeSlot != r.nodeSlot || f.Flags != r.flags || f.From.Session != r.publisher {
		return false
	}
	if r.feed != nil && f.Source() != r.feed.Source {
		return false
	}

	hasSequence := r.highestSeq != 0
	if o := &f.Once; hasSequence &&
		(o.Sequence != r.sequence || o.N <= r.highestSeq || acknowledgedElsewhere(o) > r.highestSeq || o.IsRepeat()) {
		return false
	}

	if !r.knowsLimits {
		s.setRunLimits()
	}
	if r.events+1 >= r.maxEvents || r.bytes+len(f.Payload.Raw) >= r.maxBytes {
		return false
	}

	r.events++
	r.bytes += len(f.Payload.Raw)
	if hasSequence {
		r.highestSeq = f.Once.N
	}
	if r.feed != nil {
		s.advanceFeed(r.feed, f.Number, false)
	}
	return true
}

func (s *Store) setRunLimits() {
	events, bytes := math.MaxInt32, math.MaxInt32
	for _, i := range s.run.readerIndexes {
		r := s.sessionReaders.all[i]
		events = min(events, r.dueEvents()-r.eventsSinceLastPosition)
		bytes = min(bytes, r.dueBytes()-r.bytesSinceLastPosition)
		if r.isCompact {
			events = min(events, eventsBetweenCompactPositions-r.eventsSinceLastPosition)
		}
	}

	s.run.maxEvents = events
	s.run.maxBytes = bytes
	s.run.knowsLimits = true
}

// EndRun ends the current run, if there is one.
func (s *Store) EndRun() {
	if s.run.isOpen {
		s.applyRun()
	}
}

func (s *Store) applyRun() {
	run := &s.run
	run.isOpen = false
	if run.events == 0 {
		return
	}

	step := sequenceStep{sequence: run.sequence, n: run.highestSeq}
	if step.n != 0 {
		s.recentSequences.advance(step.sequence, step.n)
	}

	for _, i := range run.readerIndexes {
		r := s.sessionReaders.all[i]
		r.eventsSinceLastPosition += run.events
		r.bytesSinceLastPosition += run.bytes
		if step.n != 0 {
			// The first event has made its sequence the last entry.
			r.onceSequences.tryAdvance(len(r.onceSequences.handles)-1, &step, s)
		}
	}
}
