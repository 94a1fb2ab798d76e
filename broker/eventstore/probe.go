package eventstore

import (
	"math"
	"slices"

	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// confirmationState tracks the requested round trips to all sources. Callers that wait at the same
// time share one round trip.
type confirmationState struct {
	latestRequestedSerial wire.ConfirmationSerial // the latest serial that RequestConfirmations has returned
	oldestUsableTicket    wire.ConfirmationSerial // see outdateConfirmations
	retryDeadline         int64
	skippedNodes          topics.NodeSet // see Store.SetSkippedNodes
}

// RequestConfirmations requests a confirmation from every source (a publishing worker) that the
// source buffers and forwards events for this worker's current subscriptions. Refused requests are
// repeated until the deadline.
func (s *Store) RequestConfirmations(now, deadline int64) wire.ConfirmationSerial {
	s.now = now
	t := wire.ConfirmationSerial(s.lastRequestSerial)
	if t != s.confirmations.latestRequestedSerial || now >= s.confirmations.retryDeadline {
		s.confirmations.latestRequestedSerial = t
		for f := range s.allFeeds {
			if !f.hasEnded() {
				s.scheduleFeed(f)
			}
		}
	}

	s.confirmations.retryDeadline = max(s.confirmations.retryDeadline, deadline)
	return s.confirmations.latestRequestedSerial
}

func (s *Store) wantsConfirmation(f *sourceFeed) bool {
	return f.needsConfirmation ||
		(!f.hasConfirmed(s.confirmations.latestRequestedSerial) &&
			s.now < s.confirmations.retryDeadline &&
			!f.sourceHasShutDown)
}

// overlappingConfirmations are the fetches without cursors that a feed has sent while another fetch
// was in flight.
type overlappingConfirmations struct {
	serials    []uint64 // ascending
	lastSentAt int64
}

// sendOverlappingConfirmation requests a confirmation without waiting for the fetch in flight. It
// needs no retry, because the next regular fetch confirms the same subscriptions.
func (s *Store) sendOverlappingConfirmation(f *sourceFeed) (wakeAt int64) {
	q := f.fetchInFlight
	x := &f.overlapping
	wanted := uint64(s.confirmations.latestRequestedSerial)
	isRequested := max(q.requestSerial, f.confirmedFetchSerial) > wanted ||
		(len(x.serials) > 0 && x.serials[len(x.serials)-1] > wanted)
	if isRequested || q.targetNode != f.node || len(x.serials) >= maxOverlappingRequests || !s.wantsConfirmation(f) {
		return 0
	}

	if at := max(q.sentAt, x.lastSentAt) + overlapDelay; s.now < at {
		return at
	}

	s.lastRequestSerial++
	x.serials = append(x.serials, s.lastRequestSerial)
	x.lastSentAt = s.now

	e := s.beginMessage(msgFetch, f.Worker)
	e.writeUint(s.lastRequestSerial)
	e.writeSource(f.Source)
	s.sendEncodedMessage(f.node.Slot, s.requestLane())
	return 0
}

func (s *Store) onOverlappingConfirmation(f *sourceFeed, serial uint64, p *fetchResponsePage) {
	i := slices.Index(f.overlapping.serials, serial)
	f.overlapping.serials = slices.Delete(f.overlapping.serials, 0, i+1)
	if i >= 0 && !p.wasRefused {
		f.confirmedFetchSerial = serial
		s.advanceFeed(f, p.latestNumber, p.sourceHasShutDown)
		s.host.OnProgress()
	}
}

// outdateConfirmations makes IsLive require a new confirmation, because a feed may be far behind
// its source.
func (s *Store) outdateConfirmations() {
	s.confirmations.oldestUsableTicket = wire.ConfirmationSerial(s.lastRequestSerial)
}

// IsLive reports whether the reader gets the events of all running sources as they arrive, and all
// of them have confirmed t. A subscription that the worker has kept since t can then start without
// another confirmation.
func (r *SessionReader) IsLive(t wire.ConfirmationSerial) bool {
	r.applyPendingUpdates()
	t = max(t, r.oldestUsableTicket, r.store.confirmations.oldestUsableTicket)

	for f := range r.store.allFeeds {
		if !f.hasEnded() && (!f.node.Up || !f.hasConfirmed(t)) {
			return false
		}
	}

	for _, c := range r.cursors {
		hasEnded := (c.sourceFeed == nil && c.sourceHasEnded) || (c.sourceFeed != nil && c.sourceFeed.hasEnded())
		if !hasEnded || (!c.sourceFullyRead && !c.outageReported) {
			return false
		}
	}
	return true
}

// Interruptions returns how often the reader has had to start fetching the events of a source.
func (r *SessionReader) Interruptions() uint32 {
	r.applyPendingUpdates()
	return r.interruptions
}

func (f *sourceFeed) hasConfirmed(t wire.ConfirmationSerial) bool {
	return f.confirmedFetchSerial > uint64(t)
}

// FirstUnconfirmedSerial returns the serial of the first RequestConfirmations call that a source
// has not confirmed. It returns the maximum value for an unknown source, such as a node of release
// 0.2, which sends no confirmations.
func (s *Store) FirstUnconfirmedSerial(source wire.Source) wire.ConfirmationSerial {
	f := s.feedOf(source)
	if f == nil {
		return math.MaxUint64
	}
	return wire.ConfirmationSerial(f.confirmedFetchSerial)
}

// owesConfirmation reports whether a wait for t concerns the source. One that was still starting
// after t is like one that joins later.
func (f *sourceFeed) owesConfirmation(t wire.ConfirmationSerial) bool {
	return f.node.Up && !f.sourceHasShutDown && !f.hasConfirmed(t) && f.startingFetchSerial <= uint64(t)
}

// SourcesConfirmed reports whether every reachable source that may have published has sent a
// confirmation since RequestConfirmations returned t.
func (s *Store) SourcesConfirmed(t wire.ConfirmationSerial) bool {
	for f := range s.allFeeds {
		if f.owesConfirmation(t) {
			return false
		}
	}
	return true
}

// IsNodeDown reports whether the peer in a slot may be running, but is left out by
// SourcesConfirmed.
func (s *Store) IsNodeDown(slot uint8) bool {
	return slices.ContainsFunc(s.nodeList, func(o *sourceNode) bool { return o.Slot == slot && !o.Up && !o.Ended })
}

// IsAnyNodeDown is like IsNodeDown for all peers.
func (s *Store) IsAnyNodeDown() bool {
	return slices.ContainsFunc(s.nodeList, func(o *sourceNode) bool { return !o.Up && !o.Ended })
}

// LocalSourcesConfirmed is like SourcesConfirmed for the workers of this node.
func (s *Store) LocalSourcesConfirmed(t wire.ConfirmationSerial) bool {
	return len(s.nodeList) == 0 || !slices.ContainsFunc(s.nodeList[0].feedsByWorker, func(f *sourceFeed) bool {
		return !f.sourceHasShutDown && !f.hasConfirmed(t)
	})
}
