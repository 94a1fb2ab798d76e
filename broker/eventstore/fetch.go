package eventstore

import (
	"cmp"
	"slices"

	"kleeblatt/internal/base/machine"
)

// fetchRequest is a fetch in flight.
type fetchRequest struct {
	requestSerial uint64
	targetNode    *sourceNode
	sentAt        int64
	firstSentAt   int64  // differs from sentAt if the request was repeated
	message       []byte // the encoded request, if it is for a source on another node
	cursors       []*sourceCursor
	subscriptions []requestedSubscriptions // one entry for each cursor
	// response is set while the page is applied in slices. Each slice is removed from it and from
	// the two lists above.
	response *fetchResponsePage
}

// enqueueCursor schedules a fetch for a cursor, unless one is scheduled.
func (s *Store) enqueueCursor(c *sourceCursor) {
	f := c.sourceFeed
	if c.isQueued || f == nil {
		return
	}

	c.isQueued = true
	if c.readsBacklog() {
		f.backlogCursors = append(f.backlogCursors, c)
	} else {
		f.queuedCursors = append(f.queuedCursors, c)
	}
	s.scheduleFeed(f)
}

// delayFetch schedules a fetch for a cursor that cannot make progress now.
func (s *Store) delayFetch(c *sourceCursor) { s.delayFetchUntil(c, s.now+retryDelay) }

// delayFetchUntil is like delayFetch. The fetch is earlier if another cursor of the feed needs that.
func (s *Store) delayFetchUntil(c *sourceCursor, at int64) {
	f := c.sourceFeed
	c.isQueued = true
	f.delayedCursors = append(f.delayedCursors, c)
	f.retryAt = machine.EarlierDeadline(f.retryAt, at)

	s.scheduleFeed(f)
}

func (s *Store) requeueCursorsAwaitingSource(f *sourceFeed) {
	if len(f.cursorsAwaitingSource) > 0 {
		f.queuedCursors = append(f.queuedCursors, f.cursorsAwaitingSource...)
		f.cursorsAwaitingSource = nil
		s.scheduleFeed(f)
	}
}

func (s *Store) scheduleFeed(f *sourceFeed) {
	if !f.isScheduled {
		f.isScheduled = true
		s.scheduledFeeds = append(s.scheduledFeeds, f)
	}
	s.requestTickAt(s.now)
}

// sendFetches sends the next fetch request of each feed in Store.scheduledFeeds. A feed stays in
// that list while it waits for a deadline.
func (s *Store) sendFetches() {
	feedsToServe := s.scheduledFeeds
	s.scheduledFeeds = nil
	budget := s.NewPositionBudget()

	for _, f := range feedsToServe {
		f.isScheduled = false
		if s.nodesByID[f.Node] != f.node {
			continue
		}

		if at := s.sendNextFetch(f, budget); at != 0 {
			s.requestTickAt(at)
			if !f.isScheduled {
				f.isScheduled = true
				s.scheduledFeeds = append(s.scheduledFeeds, f)
			}
		}
	}
}

func (s *Store) sendNextFetch(f *sourceFeed, budget PositionBudget) (wakeAt int64) {
	if f.retryAt != 0 && s.now >= f.retryAt {
		f.queuedCursors = append(f.queuedCursors, f.delayedCursors...)
		f.delayedCursors = nil
		f.retryAt = 0
		f.lastFetchRefused = false
	}

	if q := f.fetchInFlight; q != nil && q.response != nil {
		s.applyPageSlice(f, q.response, budget)
	}
	s.serveBacklogs(f, budget)

	switch {
	case f.lastFetchRefused:
		// The next request waits for retryAt.
	case f.fetchInFlight != nil:
		wakeAt = s.sendOverlappingConfirmation(f)
	case f.node.Up:
		// Retry the cursors that wait for the source. A replica's late response may have added
		// some.
		f.queuedCursors = append(f.queuedCursors, f.cursorsAwaitingSource...)
		f.cursorsAwaitingSource = nil
		if cursors := s.takeCursorsForFetch(f, nil); len(cursors) > 0 || s.wantsConfirmation(f) {
			s.sendFetchRequest(f, f.node, cursors)
		}
	default:
		wakeAt = s.recoverFromReplicas(f)
	}

	return machine.EarlierDeadline(wakeAt, f.retryAt)
}

// takeCursorsForFetch takes the cursors for one fetch request from the feed's queue. If the
// function want is not nil, only the cursors for which it returns true are included. The others
// leave the queue too, so the function must itself arrange what happens to them.
func (s *Store) takeCursorsForFetch(f *sourceFeed, want func(*sourceCursor) bool) (cursors []*sourceCursor) {
	maxCursors := cmp.Or(s.config.StepLimit, maxCursorsPerFetch)
	topicCount := 0
	n := 0
	for ; n < len(f.queuedCursors) && n < maxCursors && topicCount < maxFetchTopics; n++ {
		c := f.queuedCursors[n]
		c.isQueued = false
		switch {
		case c.isRemoved || c.sourceFullyRead:
			continue
		case c.readsBacklog():
			s.enqueueCursor(c)
		case want != nil && !want(c):
			continue
		case s.host.IsCongested(c.reader):
			s.delayFetch(c)
			c.wakeMerge()
		default:
			c.isQueued = true
			cursors = append(cursors, c)
			topicCount += len(c.reader.subscriptions)
		}
	}

	clear(f.queuedCursors[:n])
	f.queuedCursors = f.queuedCursors[n:]
	if len(f.queuedCursors) == 0 {
		f.queuedCursors = nil
	} else if len(cursors) == 0 {
		s.scheduleFeed(f)
	}

	return cursors
}

// sendFetchRequest sends a request for the events after the given cursors. The recipient is either
// the source's own node or a node with a replica.
func (s *Store) sendFetchRequest(f *sourceFeed, to *sourceNode, cursors []*sourceCursor) {
	s.lastRequestSerial++
	q := &fetchRequest{requestSerial: s.lastRequestSerial, targetNode: to, sentAt: s.now, cursors: cursors}
	q.firstSentAt = s.now

	var e *messageEncoder
	if to == f.node {
		e = s.beginMessage(msgFetch, f.Worker)
		f.needsConfirmation = false
		if f.failingSince == 0 {
			f.failingSince = max(s.now, 1)
		}
	} else {
		e = s.beginMessage(msgFetchFromReplica, replicaWorker(f.Source, to))
	}

	e.writeUint(q.requestSerial)
	e.writeSource(f.Source)

	for _, c := range cursors {
		r := c.reader
		e.writeUint(c.fetchesAfter())
		e.writeUint(0) // unused, but part of the format

		e.writeCount(len(r.subscriptions))
		ids := make([]uint64, len(r.subscriptions))
		for i, sub := range r.subscriptions {
			e.writeID(sub.key)
			ids[i] = sub.id
		}
		q.subscriptions = append(q.subscriptions, requestedSubscriptions{r.subscriptionsVersion, ids})
	}

	if to == f.node && to.Slot != 0 {
		q.message = slices.Clone(e.buf)
	}

	f.fetchInFlight = q
	s.sendEncodedMessage(to.Slot, s.requestLane())
}

// retryFetch handles the timeout of the fetch in flight. A source gets the same request again, so
// that the first response still counts. Otherwise no reader could catch up while the link lags by
// more than fetchTimeout.
func (s *Store) retryFetch(f *sourceFeed) {
	if q := f.fetchInFlight; q.message != nil && q.response == nil {
		q.sentAt = s.now
		s.host.Send(Address{f.node.Slot, f.Worker}, s.requestLane(), q.message)
		return
	}

	s.abortFetch(f)
	f.replicaRecovery = replicaRecovery{}
	s.scheduleFeed(f)
}

func (s *Store) onFetchResponse(d *messageDecoder) {
	serial := d.readUint()
	source := d.readSource()
	f := s.feedOf(source)
	p := d.readPage(s.now)
	if d.hasFailed || f == nil {
		return
	}

	if p.sourceIsStarting {
		s.onSourceStarting(f, serial)
	}

	q := f.fetchInFlight
	if q == nil || q.requestSerial != serial {
		s.onOverlappingConfirmation(f, serial, &p)
		return
	}
	if q.response != nil { // the response to a repeated request
		return
	}

	if p.wasRefused {
		s.scheduleFeed(f)
		s.abortFetch(f)
		f.lastFetchRefused = true
		f.retryAt = s.now + retryDelay
		f.replicaRecovery = replicaRecovery{}
		return
	}

	f.lastPageAt = s.now
	if o := q.targetNode; o.ID != s.ownLog.source.Node {
		o.clock.measure(q.firstSentAt, p.createdAt.nanos, s.now)
		p.createdAt.clock = &o.clock
	}

	if q.targetNode == f.node {
		f.confirmedFetchSerial = max(f.confirmedFetchSerial, serial)
		f.failingSince = 0
		f.failingTooLong = false
		s.advanceFeed(f, p.latestNumber, p.sourceHasShutDown)
	}

	servedCursorCount := min(len(p.cursorResults), len(q.cursors))
	f.queuedCursors = slices.Concat(q.cursors[servedCursorCount:], f.queuedCursors)
	q.cursors = q.cursors[:servedCursorCount]

	s.applyPageSlice(f, &p, s.NewPositionBudget())
	if f.fetchInFlight == q {
		q.response = p.clone()
	}

	s.host.OnProgress()
}

// applyPageSlice serves the next cursors of the fetch in flight, and ends the fetch after the last
// one. The readers of the later slices ignore live events meanwhile, so they have to fetch again if
// any arrive.
func (s *Store) applyPageSlice(f *sourceFeed, p *fetchResponsePage, budget PositionBudget) {
	q := f.fetchInFlight
	deliveries := 0
	s.scheduleFeed(f)

	for len(q.cursors) > 0 {
		c := q.cursors[0]
		requested := q.subscriptions[0]
		result := &p.cursorResults[0]
		if deliveries > 0 && deliveries+p.deliveriesOf(result) > cmp.Or(s.config.StepLimit, maxSliceDeliveries) {
			return
		}

		deliveries += p.deliveriesOf(result)
		q.cursors = q.cursors[1:]
		q.subscriptions = q.subscriptions[1:]
		p.cursorResults = p.cursorResults[1:]

		c.reader.applyPendingUpdates()
		c.isQueued = false
		replayedBefore := s.stats.Replayed
		switch fromSource := q.targetNode == f.node; {
		case c.isRemoved:
			continue
		case c.recall.isActive:
			c.reader.recallSequences(c, p, result)
		case c.readsBacklog():
			c.applyBacklogPage()
		case requested.adaptResult(c, p, result, fromSource):
			c.reader.applyFetchResponse(c, c.fillFromBacklog(p, result, fromSource), result, fromSource)
			if fromSource {
				c.confirmBacklog()
			}
		default:
			s.enqueueCursor(c)
		}

		// The page may have released the events of other sources.
		deliveries += max(int(s.stats.Replayed-replayedBefore)-len(result.recordIndexes), 0)
		if len(q.cursors) > 0 && s.HasUsedUp(budget) {
			return
		}
	}

	f.fetchInFlight = nil
}

// abortFetch abandons the feed's fetch in flight and queues its cursors again. The response is
// ignored if it still arrives.
func (s *Store) abortFetch(f *sourceFeed) {
	f.overlapping.serials = nil // a late confirmation must not undo a reset
	if q := f.fetchInFlight; q != nil {
		f.fetchInFlight = nil
		f.queuedCursors = append(q.cursors, f.queuedCursors...)
		f.needsConfirmation = true
	}
}
