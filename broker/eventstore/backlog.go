package eventstore

import (
	"math"
	"slices"
	"sort"

	"kleeblatt/internal/route/wire"
)

// A reader with a cursor cannot deliver live events yet, but an ordinary subscription gets them. So
// the cursor holds them in a backlog, and does not depend on the source's replay buffers for them.
// The backlog fills the holes in the source's pages. Once the cursor has reached the point from
// which the backlog is complete, it takes its pages from there, without a round trip.
//
// A backlog only provides what a larger replay buffer would have provided. It may therefore be
// discarded at any moment, which happens if frames are lost or the worker holds too much.

// unknownNumber is above every publication number.
const unknownNumber = math.MaxUint64

// backlog holds the live events of one source that a session has not been sent.
type backlog struct {
	feed        *sourceFeed
	frameLosses uint32 // sourceFeed.frameLosses when the backlog began
	events      []*backlogEvent

	// The backlog has all events above startsAfter, except those of the subscriptions from the
	// version firstLateVersion on. It has their events above completeAfter.
	startsAfter, completeAfter uint64
	firstLateVersion           uint64

	isForMove bool // see overlap.go
}

// backlogEvent is a copy of a live publication, which all backlogs that hold it share.
type backlogEvent struct {
	pageRecord
	holderCount int
}

func (e *backlogEvent) memoryBytes() int { return cap(e.frame) + recordOverheadBytes }

// newBacklog returns a backlog for the events that arrive from now on.
func newBacklog(f *sourceFeed) *backlog {
	return &backlog{
		feed:             f,
		frameLosses:      f.frameLosses,
		startsAfter:      f.receivedUpTo,
		completeAfter:    f.receivedUpTo,
		firstLateVersion: math.MaxUint64,
	}
}

func (b *backlog) isIntact() bool { return b.frameLosses == b.feed.frameLosses }

// tryHold adds the current live publication, and returns false if the backlog has to be discarded.
func (b *backlog) tryHold(s *Store, f *wire.Frame) bool {
	o := &s.currentDelivery
	isHeld := len(b.events) > 0 && b.events[len(b.events)-1].number >= o.publicationNumber
	if isHeld || (f.IsVolatile() && !b.isForMove) {
		return true
	}

	// Clients that are slow to catch up must leave memory for planned moves.
	limit := s.config.BacklogBytes
	if !b.isForMove {
		limit /= 2
	}
	if !b.isIntact() || s.stats.BacklogBytes > limit {
		return false
	}

	if o.backlogEvent == nil {
		o.backlogEvent = &backlogEvent{pageRecord: s.copyLiveEvent(f)}
		s.stats.BacklogBytes += o.backlogEvent.memoryBytes()
	}
	o.backlogEvent.holderCount++
	b.events = append(b.events, o.backlogEvent)
	s.stats.BacklogBytes += heldReferenceBytes
	return true
}

// releaseUpTo removes the events up to a publication number.
func (b *backlog) releaseUpTo(s *Store, number uint64) {
	for len(b.events) > 0 && b.events[0].number <= number {
		e := b.events[0]
		b.events[0] = nil
		b.events = b.events[1:]
		s.stats.BacklogBytes -= heldReferenceBytes

		e.holderCount--
		if e.holderCount == 0 {
			s.stats.BacklogBytes -= e.memoryBytes()
		}
	}
}

// startOf returns the number above which the backlog has all events of a subscription.
func (b *backlog) startOf(sub *subscription) uint64 {
	if sub.addedAtVersion < b.firstLateVersion {
		return b.startsAfter
	}
	return b.completeAfter
}

// holdInBacklog is called for a live publication that the cursor keeps from its reader.
func (c *sourceCursor) holdInBacklog(f *wire.Frame) {
	if b := c.backlog; b != nil && !b.tryHold(c.reader.store, f) {
		c.refusesBacklog = b.isIntact() // otherwise it would fill the memory again
		c.discardBacklog()
	}
}

func (c *sourceCursor) discardBacklog() {
	if c.backlog != nil {
		c.backlog.releaseUpTo(c.reader.store, unknownNumber)
		c.backlog = nil
	}
}

// intactBacklog returns the cursor's backlog without the events that the cursor has passed, or nil.
func (c *sourceCursor) intactBacklog() *backlog {
	switch b := c.backlog; {
	case b == nil:
	case b.isIntact():
		b.releaseUpTo(c.reader.store, c.publicationNumber)
	default:
		c.discardBacklog()
	}
	return c.backlog
}

// excludeFromBacklog records that the source may not forward the events of the subscription that
// was added at a version.
func (c *sourceCursor) excludeFromBacklog(version uint64) {
	if b := c.backlog; b != nil {
		b.firstLateVersion = min(b.firstLateVersion, version)
		b.completeAfter = unknownNumber
	}
}

// confirmBacklog is called after a page from the source, which from then on forwards the events of
// all subscriptions.
func (c *sourceCursor) confirmBacklog() {
	isInMergeToTheEnd := c.mergeInput != nil && c.mergeInput.followsLiveEvents()
	if c.isRemoved || c.startIsUnconfirmed || c.refusesBacklog || isInMergeToTheEnd {
		return
	}

	if b := c.intactBacklog(); b == nil {
		c.backlog = newBacklog(c.sourceFeed)
	} else if b.completeAfter == unknownNumber {
		b.completeAfter = c.sourceFeed.receivedUpTo
	}
}

// readsBacklog reports whether the cursor needs nothing but its backlog.
func (c *sourceCursor) readsBacklog() bool {
	b := c.intactBacklog()
	if b == nil || c.publicationNumber < b.completeAfter {
		return false
	}

	// Only a response since the resume shows that the feed is not behind the client's last node.
	f := c.sourceFeed
	isFeedCurrent := f.sourceHasShutDown || f.hasConfirmed(c.reader.oldestUsableTicket)
	needsSource := c.startIsUnconfirmed || c.outageReported || c.recall.isActive || c.skipsUntilSourceResponds()

	// A history or a replica can have put the reader ahead of the feed.
	isAhead := c.publicationNumber > f.receivedUpTo || (len(b.events) == 0 && c.skipsLaterEvents())

	// A merge does not end the cursor of a source that has ended. The replicas' response does.
	isUsedUp := f.node.Ended && c.publicationNumber == f.receivedUpTo
	return isFeedCurrent && !needsSource && !isAhead && !isUsedUp
}

// applyBacklogPage delivers the next events of a cursor for which readsBacklog is true.
func (c *sourceCursor) applyBacklogPage() {
	f := c.sourceFeed
	p := &fetchResponsePage{
		latestNumber:      f.receivedUpTo,
		sourceHasShutDown: f.sourceHasShutDown,
		createdAt:         eventTime{nanos: c.reader.store.now - f.node.clock.transitTime()},
	}
	result := &cursorResult{readUpToNumber: f.receivedUpTo}

	c.reader.applyFetchResponse(c, c.addBacklogEvents(p, result), result, true)
}

// fillFromBacklog removes the losses that the cursor's backlog makes up for from a result. It
// returns the page to which the result then refers.
func (c *sourceCursor) fillFromBacklog(p *fetchResponsePage, result *cursorResult, fromSource bool) *fetchResponsePage {
	// A replica can have events that never arrived live.
	b := c.intactBacklog()
	if b == nil || (!fromSource && !b.feed.sourceHasShutDown) || c.skipsUntilSourceResponds() {
		return p
	}

	subscriptions := c.reader.subscriptions
	for i := range result.lostEvents {
		if l := &result.lostEvents[i]; l.subscriptionIndex < len(subscriptions) {
			l.number = min(l.number, b.startOf(&subscriptions[l.subscriptionIndex]))
		}
	}

	if len(b.events) == 0 || b.events[0].number > result.readUpToNumber {
		return p
	}
	return c.addBacklogEvents(p, result)
}

// addBacklogEvents returns a page with the records of a result and the backlog's events in the same
// range. It makes the result refer to that page, and shortens it to what one step delivers.
func (c *sourceCursor) addBacklogEvents(p *fetchResponsePage, result *cursorResult) *fetchResponsePage {
	held := c.backlog.events
	held = held[:sort.Search(len(held), func(i int) bool { return held[i].number > result.readUpToNumber })]
	fetched := result.recordIndexes
	clockOffset := p.createdAt.nanos - p.createdAt.local()

	page := *p
	page.records = nil
	result.recordIndexes = nil
	for bytes := 0; len(held)+len(fetched) > 0; {
		if bytes > c.reader.store.config.ReplayBytes || len(page.records) == maxPageEvents {
			result.readUpToNumber = page.records[len(page.records)-1].number
			break
		}

		var next pageRecord
		if len(held) == 0 || (len(fetched) > 0 && p.records[fetched[0]].number < held[0].number) {
			next = p.records[fetched[0]]
		} else {
			next = held[0].pageRecord // the page may have only its placeholder
			next.publishedAt.nanos += clockOffset
			held = held[1:]
		}
		if len(fetched) > 0 && p.records[fetched[0]].number == next.number {
			fetched = fetched[1:]
		}

		bytes += len(next.frame)
		result.recordIndexes = append(result.recordIndexes, len(page.records))
		page.records = append(page.records, next)
	}
	return &page
}

// serveBacklogs gives each cursor in sourceFeed.backlogCursors a page, as far as one tick allows.
func (s *Store) serveBacklogs(f *sourceFeed, budget PositionBudget) {
	cursors := f.backlogCursors
	f.backlogCursors = nil

	for deliveries := 0; len(cursors) > 0 && deliveries < maxSliceDeliveries && !s.HasUsedUp(budget); {
		c := cursors[0]
		cursors = cursors[1:]
		c.reader.applyPendingUpdates()
		c.isQueued = false

		switch {
		case c.isRemoved:
		case !c.readsBacklog():
			s.enqueueCursor(c)
		case s.host.IsCongested(c.reader):
			s.delayFetch(c)
			c.wakeMerge()
		default:
			replayedBefore := s.stats.Replayed
			if len(c.backlog.events) > 0 {
				deliveries += len(c.backlog.events[0].frame) / bytesPerDelivery
			}
			c.applyBacklogPage()
			deliveries += 1 + int(s.stats.Replayed-replayedBefore)
		}
	}

	if len(cursors) > 0 {
		f.backlogCursors = slices.Concat(cursors, f.backlogCursors)
		s.scheduleFeed(f)
	}
}

// ContinueBacklogs is called when the session's outbox has drained. The backlogs refill it at once,
// because they would otherwise grow faster than they shrink.
func (r *SessionReader) ContinueBacklogs(now int64) {
	if len(r.cursors) == 0 {
		return
	}

	r.store.now = now
	for f := range r.store.allFeeds {
		if c := r.cursors[f.Source]; c != nil && c.backlog != nil && f.retryAt > now {
			f.retryAt = now
			r.store.scheduleFeed(f)
		}
	}
}

// copyLiveEvent returns a copy of the current live publication.
func (s *Store) copyLiveEvent(f *wire.Frame) pageRecord {
	o := &s.currentDelivery
	return pageRecord{
		timedPublicationNumber: timedPublicationNumber{o.publicationNumber, s.now},
		frame:                  wire.AppendFrame(nil, f),
		publishedAt:            eventTime{nanos: s.now - o.sourceFeed.node.clock.transitTime()},
	}
}
