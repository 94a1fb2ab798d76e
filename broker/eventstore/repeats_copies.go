package eventstore

import "kleeblatt/internal/route/wire"

// A repeated publication has two copies, in different sources, and either can arrive first. A reader
// normally recognizes the second by its publisher sequence, but it remembers only
// maxSequencesPerReader of those, and a lost node causes repeats from all its publishers at once.
//
// A reader that may have forgotten sequences therefore consults its cursors too. If it has passed
// the other copy, it has delivered that, or has reported it as missing, or has subscribed later.
// Three things locate the other copy:
//
//   - A repeat names the source of its original, and the publisher's last number there (MarkRepeat).
//   - If the worker has had the original, that is not above the source's latest received number.
//   - The worker records where it has seen the repeats of each sequence.

// copyRange states that a source has a sequence's publications in (after, upTo], at or below a
// publication number.
type copyRange struct {
	wire.Source
	number      uint64
	after, upTo uint64
}

func (c *copyRange) contains(n uint64) bool { return c.after < n && n <= c.upTo }

// sequenceCopies locates the copies of a sequence's latest repeated publications.
type sequenceCopies struct {
	originals, repeats copyRange
	// withheldUpTo is the highest repeat that a reader has discarded, and has left to its original.
	withheldUpTo uint64
}

// originalOf returns the source of a repeat's original, and a publication number that is not below
// the original's. Either is zero if the repeat does not state it.
func originalOf(o *wire.OnceSequencePosition) (source wire.Source, number uint64) {
	last := len(o.After) - 1
	source = o.After[last].Source
	for _, d := range o.After[:last] {
		if d.Source == source {
			number = d.Number
		}
	}
	return source, number
}

// recordReceivedOriginals is called for a live repeat of a publication that the worker has had. x
// is the worker's record of the sequence.
func (s *Store) recordReceivedOriginals(now int64, o *wire.OnceSequencePosition, x *recentSequence) {
	source, _ := originalOf(o)
	f := s.feedOf(source)
	if f == nil || f.node.Slot != x.nodeSlot || !x.hasAdvancedFeed || x.highestRepeat >= o.N {
		return
	}

	copies, _ := s.repeatedCopies.get(o.Sequence)
	copies.originals = copyRange{Source: source, number: f.receivedUpTo, upTo: x.highestSeq}
	s.repeatedCopies.put(now, o.Sequence, copies)
}

// recordRepeat records where the current publication, which is a repeat, is.
func (s *Store) recordRepeat(o *wire.OnceSequencePosition) {
	current := &s.currentDelivery
	if current.sourceFeed == nil {
		return
	}

	copies, _ := s.repeatedCopies.get(o.Sequence)
	source := current.sourceFeed.Source
	if copies.repeats.Source == source && copies.repeats.number >= current.publicationNumber {
		return
	}

	copies.repeats = copyRange{source, current.publicationNumber, acknowledgedElsewhere(o), o.N}
	s.repeatedCopies.put(s.now, o.Sequence, copies)
}

// recordWithheldRepeat keeps a repeat from counting as delivered, because a reader that lacks the
// event has discarded it.
func (s *Store) recordWithheldRepeat(o *wire.OnceSequencePosition) {
	copies, _ := s.repeatedCopies.get(o.Sequence)
	copies.withheldUpTo = max(copies.withheldUpTo, o.N)
	s.repeatedCopies.put(s.now, o.Sequence, copies)
}

// mayBeRepeated reports whether a publication is a repeat, or may be the original of one.
func (s *Store) mayBeRepeated(o *wire.OnceSequencePosition) bool {
	return o.IsRepeat() || (!s.repeatedCopies.isEmpty() && s.hasSeenRepeatOf(o))
}

func (s *Store) hasSeenRepeatOf(o *wire.OnceSequencePosition) bool {
	copies, _ := s.repeatedCopies.get(o.Sequence)
	return copies.repeats.contains(o.N)
}

// needsNoCopy reports whether a subscription must not get the current publication, although its
// sequence has accepted it.
func (r *SessionReader) needsNoCopy(f *wire.Frame, id uint64) bool {
	s := r.store
	i, ok := r.subscriptionIndexByID[id]
	if !ok {
		return false
	}

	sub := &r.subscriptions[i]
	age := originalAgeOf(&f.Once)
	repeatedAt := s.now
	if c := s.currentDelivery.replayCursor; c != nil {
		repeatedAt = c.reachedTime
	}
	if isOriginalBefore(sub.startedAt, repeatedAt, age) {
		r.RecordSkippedEvent() // the next session would otherwise take the original for overtaken
		return true
	}

	if !r.hasPartialSequences && r.onceSequences.count < maxSequencesPerReader {
		return false
	}

	// A cursor has also passed the events from before its subscription, which a past may lack.
	isStored := f.Flags&(wire.FlagRetain|wire.FlagRecordedInHistory) != 0
	mayBeLacking := isStored && sub.startedAt == 0 &&
		isOriginalBefore(r.starts.pastReaderAt, repeatedAt-maxStatusTransit, age)
	return !mayBeLacking && r.hasPassedOtherCopy(sub, &f.Once)
}

func (r *SessionReader) hasPassedOtherCopy(sub *subscription, o *wire.OnceSequencePosition) bool {
	copies, _ := r.store.repeatedCopies.get(o.Sequence)
	if c := &copies.repeats; c.contains(o.N) && o.N > copies.withheldUpTo && r.hasPassed(sub, c.Source, c.number) {
		return true
	}
	if !o.IsRepeat() {
		return false
	}

	source, number := originalOf(o)
	if c := &copies.originals; c.Source == source && c.contains(o.N) && r.hasPassed(sub, source, c.number) {
		return true
	}
	return r.hasPassed(sub, source, number)
}

// hasPassed reports whether a subscription has read a source up to a number, which is 0 if unknown.
func (r *SessionReader) hasPassed(sub *subscription, source wire.Source, number uint64) bool {
	if number == 0 {
		return false
	}

	if c := r.cursors[source]; c != nil {
		isUnconfirmed := c.startIsUnconfirmed && sub.addedAtVersion > c.confirmedVersion
		return c.publicationNumber >= number && !isUnconfirmed
	}
	f := r.store.feedOf(source)
	return f != nil && f.receivedUpTo >= number
}
