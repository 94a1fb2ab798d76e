package eventstore

import "kleeblatt/internal/wire"

// offer is the publication that readers are being asked about.
type offer struct {
	serial uint64 // distinguishes offers
	feed   *feed  // nil if the publication is not numbered, or its source is unknown or over
	number uint64
	cursor *cursor // set for a replay
	// unsequenced is set for an event that no source buffers, so it is delivered when it arrives.
	unsequenced bool

	stalled bool // the replay has to wait for another source
	events  int  // that the replay has admitted
}

// Arrived starts the delivery of a live publication from the node in slot. The host then calls Admit for the readers
// that it matches, sends the events, and calls Delivered. A host without readers may skip all of that.
func (s *Store) Arrived(now int64, slot uint8, f *wire.Frame) {
	s.now = now
	s.offer = offer{serial: s.offer.serial + 1}
	if f.Flags&wire.FlagNumbered == 0 {
		// A publication of a source is unnumbered only while that source has not confirmed the subscription.
		s.offer.unsequenced = f.From.Session == 0 || f.Kind == wire.PublishTestament || s.isLegacy(slot)
	} else if feed := s.feedOf(f.Source()); feed != nil && !feed.over() {
		s.offer.feed, s.offer.number = feed, f.Number
	}
}

func (s *Store) isLegacy(slot uint8) bool {
	for _, o := range s.order {
		if o.Slot == slot && o.Up {
			return o.legacy()
		}
	}
	return false
}

// Delivered completes what Arrived began, and sends the positions that have become due.
func (s *Store) Delivered() {
	if f := s.offer.feed; f != nil {
		s.advance(f, s.offer.number, false)
	}
	s.offer = offer{serial: s.offer.serial}
	for i, r := range s.readers.full {
		s.readers.full[i] = nil
		r.sendIfDue()
	}
	s.readers.full = s.readers.full[:0]
}

// Admit reports whether the offered publication is to be sent for a subscription of the reader. The host has applied
// the publication's filters before.
func (r *Reader) Admit(f *wire.Frame, id uint64) bool {
	s := r.store
	o := &s.offer
	if s.readers.changes.behind > 0 {
		r.applyChanges()
	}
	switch {
	case o.unsequenced:
	case o.feed == nil:
		return false
	case o.cursor != nil:
		if o.number <= o.cursor.floors[id] {
			return false
		}
	case len(r.cursors) > 0 && r.cursors[o.feed.Source] != nil:
		return false // a later page has it
	}
	verdict := deliver
	if f.Flags&wire.FlagOnce != 0 && o.feed != nil {
		if verdict = r.judge(f); verdict == wait {
			r.stall()
			return false
		}
	}
	if r.seen.live > 0 && r.seen.match(id, f.ID, o.unsequenced) {
		return false
	}
	switch verdict {
	case duplicate:
		return false
	case late:
		r.gap(OutOfOrder, o.feed.origin.Name, id)
		r.sendSoon(positionDelay)
		return false
	}
	if o.cursor != nil && f.Flags&wire.FlagVoid != 0 {
		r.gap(Evicted, o.feed.origin.Name, id)
		r.events = maxPositionEvents // the notice precedes the next event
		return false
	}
	if o.unsequenced && f.Kind == wire.PublishTestament {
		r.seen.add(id, f.ID, s.now) // each node publishes the testaments of a dead node, at a time of its own
	}
	due := r.count(len(f.Payload.Raw))
	if o.cursor != nil {
		o.events++
		s.stats.Replayed++
		if r.resume != nil {
			r.resume.replayed++
		}
	} else if due {
		s.readers.full = append(s.readers.full, r)
	}
	return true
}

// Skipped notes that an admitted event was not sent because the client has it already, as a retained event. The
// client will not list it as seen, so the next position has to pass it soon.
func (r *Reader) Skipped() { r.sendSoon(0) }

// Withheld notes that a publication on one of the reader's subscriptions is not sent to it. A position has to pass it before
// it leaves the buffer, or a resume would report it as evicted.
func (r *Reader) Withheld() { r.moved = true }

// stall makes the reader fetch the offered publication again later.
func (r *Reader) stall() {
	s := r.store
	if o := &s.offer; o.cursor != nil {
		o.stalled = true
	} else {
		s.delay(r.newCursor(o.feed, o.feed.at))
	}
}

// Defer takes the reader off the live delivery of the offered publication's source, because the session's outbox is
// filling up. It catches up by fetching once it has room.
func (r *Reader) Defer() {
	r.applyChanges()
	if o := &r.store.offer; o.feed != nil && o.cursor == nil && r.cursors[o.feed.Source] == nil {
		r.stall()
	}
}

// HasReaders reports whether any session reads from the store.
func (s *Store) HasReaders() bool { return len(s.readers.all) > 0 }
