package eventstore

import (
	"slices"

	"kleeblatt/internal/route/wire"
)

// In a planned move, the client's old and new session overlap, so the move needs no replay buffer:
//
//  1. The new session's SUBSCRIBED waits until the sources have confirmed the subscription. From
//     then on, its Overlap holds the live events.
//  2. The client calls flush on the old session. The result follows the events that were published
//     before, and a position that lies after them.
//  3. The client resumes from that position. Each cursor starts within its backlog.
//
// Without step 2, the replay buffers have to provide the events between the position and step 1.

// Overlap holds the live events of a session's kept subscriptions until the session resumes.
type Overlap struct {
	store    *Store
	backlogs map[*sourceFeed]*backlog
}

// IsPeerLeaving reports whether another node is shutting down, so that its clients are moving.
func (s *Store) IsPeerLeaving() bool {
	return slices.ContainsFunc(s.nodeList, func(o *sourceNode) bool { return o.Slot != 0 && o.Up && o.Leaving })
}

// PeersHaveStatus reports whether every reachable peer has confirmed this node's latest status.
// After Leave, they then give its moving clients an Overlap.
func (r *Roster) PeersHaveStatus() bool {
	version := r.localNodeRecord().Version
	return !slices.ContainsFunc(r.nodeRecords[1:], func(m *nodeRecord) bool {
		return m.Up && m.confirmedStatusVersion < version
	})
}

// NewOverlap returns an overlap without subscriptions. The host must end it with Discard or
// HandOver.
func (s *Store) NewOverlap() *Overlap {
	if !s.HasSessionReaders() {
		s.outdateConfirmations() // without readers, live events do not advance the feeds
	}
	s.sessionReaders.overlapCount++
	return &Overlap{store: s, backlogs: map[*sourceFeed]*backlog{}}
}

// AddSubscription is called when the session gets a further kept subscription. ticket is as for
// SessionReader.AddSubscription. The backlogs start again, because they lack its earlier events.
func (o *Overlap) AddSubscription(ticket wire.ConfirmationSerial) {
	for f := range o.store.allFeeds {
		b := o.backlogs[f]
		isConfirmed := f.hasConfirmed(ticket)
		if b != nil && b.isIntact() && isConfirmed && b.startsAfter == f.receivedUpTo {
			continue
		}

		o.discardBacklog(f)
		if isConfirmed {
			b = newBacklog(f)
			b.isForMove = true
			o.backlogs[f] = b
		}
	}
}

// HoldLiveEvent holds the current live publication, which matches a kept subscription.
func (o *Overlap) HoldLiveEvent(f *wire.Frame) {
	feed := o.store.currentDelivery.sourceFeed
	if b := o.backlogs[feed]; b != nil && !b.tryHold(o.store, f) {
		o.discardBacklog(feed)
	}
}

func (o *Overlap) discardBacklog(f *sourceFeed) {
	if b := o.backlogs[f]; b != nil {
		b.releaseUpTo(o.store, unknownNumber)
		delete(o.backlogs, f)
	}
}

// HandOver ends the overlap, and gives its events to the reader that Store.Resume has just returned.
func (o *Overlap) HandOver(r *SessionReader) {
	for f, b := range o.backlogs {
		if c := r.cursors[f.Source]; c != nil && c.sourceFeed == f && !c.sourceFullyRead {
			c.backlog = b
			delete(o.backlogs, f)
		}
	}
	o.Discard()
}

// Discard ends the overlap.
func (o *Overlap) Discard() {
	for f := range o.backlogs {
		o.discardBacklog(f)
	}
	o.store.sessionReaders.overlapCount--
}

// IsMoving reports whether the current live publication waits in a backlog from a planned move. Its
// publisher then has to wait for the session as if the event had been sent.
func (r *SessionReader) IsMoving() bool {
	f := r.store.currentDelivery.sourceFeed
	if f == nil {
		return false
	}
	c := r.cursors[f.Source]
	return c != nil && c.backlog != nil && c.backlog.isForMove
}

// HasScheduledPosition reports whether the reader has a change that the client is about to get.
func (r *SessionReader) HasScheduledPosition() bool { return r.nextPositionAt != 0 }

// SendPositionForMove sends a position that lies after all events so far.
func (r *SessionReader) SendPositionForMove(now int64) {
	r.store.now = now
	r.sendPosition()
}
