package eventstore

import "kleeblatt/internal/route/wire"

// Nearly every event is in order, and nearly every reader is live. The store therefore examines a
// live event once, and leaves each reader only the checks of its own state. A reader that fails any
// of them gets the full decision of AdmitEvent.

// liveEvent is the part of the decision about the current publication that all readers of one
// subscription share.
type liveEvent struct {
	subscriptionID  uint64
	excludedSession uint64 // the publisher's session if it does not get its own event, or 0
	excludedBit     uint64 // the sessionBit of excludedSession, or 0
	payloadBytes    int
	mayHaveFloor    bool // a floor may hide the event from some readers
	step            sequenceStep
}

// PrepareLiveAdmission reports whether the host may use SessionReader.TryAdmitLive for the current
// live publication and the subscription with this id.
func (s *Store) PrepareLiveAdmission(f *wire.Frame, id uint64) bool {
	isOrdinary := f.Kind == wire.Publish && f.Filter.Has == 0 && f.Flags&wire.FlagRetain == 0
	if !isOrdinary || s.currentDelivery.sourceFeed == nil || s.sessionReaders.pendingUpdates.laggingReaderCount > 0 {
		return false
	}

	e := &s.liveEvent
	*e = liveEvent{subscriptionID: id, payloadBytes: len(f.Payload.Raw)}
	e.mayHaveFloor = s.floors.size > 0 && !s.floors.isAboveAllFloors(id, f)
	if f.Flags&wire.FlagExcludeMe != 0 {
		e.excludedSession = f.From.Session
		e.excludedBit = sessionBit(f.From.Session)
	}
	if f.Flags&wire.FlagOnceSequence != 0 {
		if s.mayBeRepeated(&f.Once) {
			return false
		}
		e.step = sequenceStep{sequence: f.Once.Sequence, n: f.Once.N, predecessor: acknowledgedElsewhere(&f.Once)}
	}
	return true
}

// TryAdmitLive accepts the event of PrepareLiveAdmission if nothing can speak against it, which
// includes the host's checks of exclude_me and of floors. Otherwise it changes nothing, and the host
// must use AdmitEvent.
func (r *SessionReader) TryAdmitLive() bool {
	s := r.store
	e := &s.liveEvent
	sequences := &r.onceSequences
	serial := s.currentDelivery.deliverySerial

	switch {
	case r.cursors != nil, r.receivedEvents.unmatchedCount > 0, !r.HasSubscription(e.subscriptionID):
		return false
	case sequences.cachedVerdictSerial == serial: // another of the reader's subscriptions has matched
		return false
	case r.sessionBits&e.excludedBit != 0 && r.OwnsSession(e.excludedSession):
		return false
	case e.mayHaveFloor && s.floors.bySubscriber[r.subscriber(e.subscriptionID)] != nil:
		return false
	case e.step.n != 0 && !sequences.tryAdvance(sequences.indexOfCurrent(e.step.sequence, s), &e.step, s):
		return false
	}

	sequences.cachedVerdictSerial = serial
	sequences.cachedVerdict = deliver
	s.run.readerIndexes = append(s.run.readerIndexes, uint32(r.indexInStore))
	if r.countEvent(e.payloadBytes) || r.isPeriodEnding() {
		s.sessionReaders.readersNeedingPosition = append(s.sessionReaders.readersNeedingPosition, r)
	}
	return true
}

// sessionBit returns one of 64 bits. It ignores the low bits of the id, which select the worker.
func sessionBit(id uint64) uint64 { return 1 << (id >> 16 % 64) }

// sequenceStep advances a publisher sequence to the number n in the lists of many readers.
type sequenceStep struct {
	sequence, n uint64
	predecessor uint64 // a reader must have had this number; see acknowledgedElsewhere
	// The step has turned the shared state from into the shared state to, unless that is noState. It
	// does the same for the other readers that hold from.
	from, to stateHandle
}

// tryAdvance takes a step if it is in order. Otherwise it changes nothing. i is the index of the
// step's sequence, or -1.
func (l *sequenceList) tryAdvance(i int, step *sequenceStep, s *Store) bool {
	t := &s.sequenceStates
	old := noState
	var highest uint64
	if i >= 0 {
		old = l.handles[i]
		highest = t.get(old).highestDeliveredSeq
	}
	if step.n <= highest || step.predecessor > highest {
		return false
	}

	shares := l.count >= s.minSequencesToShare()
	switch {
	case !shares && i >= 0 && !t.states[old].isShared && t.get(old).id == step.sequence:
		t.get(old).highestDeliveredSeq = step.n
		l.moveToEnd(i, s)
		l.markChanged(len(l.handles) - 1)
	case shares && old == step.from && step.to != noState:
		l.replaceWithShared(i, step.to, s)
	default:
		x := l.edit(i, step.sequence, s)
		x.highestDeliveredSeq = step.n
		l.commit(len(l.handles)-1, x, s)
		if shares {
			step.from = old
			step.to = l.handles[len(l.handles)-1]
		}
	}

	// A new state can get the handle of a released one.
	if step.from != noState && t.states[step.from] == nil {
		step.to = noState
	}
	return true
}
