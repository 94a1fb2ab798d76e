package worker

import (
	"bytes"

	"kleeblatt/broker"
	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// Tests and the simulator use these functions to check the invariants of a node.

// Owed returns the number of EVENTs that the worker must send for the publication in the frame b.
// That is one for each subscription that matches the topic, unless the publication's lists exclude
// the session, the subscription has already received it as a retained or past event, or it is a
// duplicate under x_once or of a testament. The second result counts the EVENTs that may or may not
// be sent now, because the subscription is kept, its session has yet to resume, or a retained event
// is late. Both results are 0 for other frames. Owed is independent of the routing code: it visits
// every subscription of every session, and compares URIs component by component.
func (w *Worker) Owed(b []byte) (n, optional int) {
	var f wire.Frame
	if !wire.IsEvent(b) || f.Parse(b) != nil {
		return 0, 0
	}

	// A further copy of a testament is optional, because the step may find its record expired.
	isKnownTestament := f.Kind == wire.PublishTestament && w.testaments.copies.byID.Get(f.ID).serial != 0

	var arrival eventstore.Arrival
	if f.Flags&wire.FlagOnceSequence != 0 {
		arrival = w.eventRecovery.store.PeekArrival(&f.Once)
	}

	for i := range w.sessions.sessions {
		s := &w.sessions.sessions[i]
		slot := uint32(i)
		if s.state != stateOpen || s.realm.Name != string(f.Realm) {
			continue
		}

		x := w.resumableSessionOf(slot)
		w.subscribers.EachHeld(broker.Slot(slot), func(id uint64) bool {
			switch t := w.subscriptionsByID.get(id); {
			case !t.matchesTopic(f.URI):
				return true
			case x != nil && (w.isKept(slot, id) || (x.storeReader == nil && !x.usesKeepOption)):
				optional++
			case arrival.IsRepeat && !w.eventRecovery.awaitedRetries.has(w.eventRecovery.store, slot, id, &f, arrival):
				return true
			case f.Filter.Has != 0 && !w.passesFilter(&f, slot), w.alreadyReceived(slot, id, &f):
				return true
			case w.testaments.isPrematureFor(slot, &f):
				return true
			case isKnownTestament &&
				(f.Flags&wire.FlagLocalCopy != 0 || w.testaments.copies.wasDelivered(s.id, id, f.ID)):
				optional++
			case f.Flags&wire.FlagRetain != 0 && (arrival.IsLate() || hasLaterRetainedEvent(w, slot, id, &f)):
				optional++
			default:
				n++
			}
			return true
		})
	}
	return n, optional
}

// matchesTopic reports whether the subscription's topic or pattern matches a URI.
func (s *subscription) matchesTopic(uri []byte) bool {
	switch s.match {
	case wamp.Prefix:
		return bytes.HasPrefix(uri, []byte(s.topic))
	case wamp.Wildcard:
		want := bytes.Split([]byte(s.topic), []byte("."))
		got := bytes.Split(uri, []byte("."))
		for i := range want {
			if len(want) != len(got) || (len(want[i]) > 0 && !bytes.Equal(want[i], got[i])) {
				return false
			}
		}
		return true
	}
	return string(uri) == s.topic
}

// CheckPositions returns an error if a session of w has used a subscription or source that its last
// position lacks.
func (w *Worker) CheckPositions() error { return w.eventRecovery.store.CheckPositions() }

// Pending returns the number of calls, invocations and proposals in flight.
func (w *Worker) Pending() int {
	return w.outgoingCalls.Len() + w.openInvocations.Len() + len(w.proposals.byID)
}

// Empty reports whether the worker holds no state of any session.
func (w *Worker) Empty() bool {
	stateEntryCount := w.sessions.byConn.entryCount + w.sessions.byID.entryCount + w.subscribers.Len() +
		w.subscriptionsByID.len() + len(w.registrations.indexByKey) + len(w.testaments.bySlot) +
		len(w.authorization.grants.bySlot) + len(w.authorization.rechecks.bySlot) + w.retainedReplays.unfinishedCount +
		len(w.pauses.pausedSenders) + len(w.pauses.recordsByReceiver)
	stateEntryCount += w.registrations.failing.suspectCount + len(w.registrations.failing.skipped)
	stateEntryCount += w.openInvocations.Abandoned()
	stateEntryCount += len(w.retainedValues.followersBySlot) + len(w.retainedValues.followerCounts)
	stateEntryCount += len(w.near.responses.byConn) + w.near.responses.totalBytes
	inboxes := w.inboxes
	stateEntryCount += len(inboxes.bySlot) + len(inboxes.early.countByEntry) + int(inboxes.bytes.Used()) +
		w.eventRecovery.awaitedRetries.entryCount

	return w.Sessions() == 0 && stateEntryCount == 0 && w.eventRecovery.store.Floors().IsEmpty() &&
		w.presence.bySlot == nil && len(w.transcoding.heldOutput.conversions) == 0
}
