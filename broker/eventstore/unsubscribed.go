package eventstore

import "slices"

// A reader without subscriptions has nothing to replay, but its client has had events, and the next
// subscription must not get those or earlier ones. That subscription starts at the feeds, which can
// be behind the client's previous node, above all on the other side of a partition. So the reader
// keeps its publisher sequences, and a cursor for each such feed until the source has responded.
// Positions carry both.
//
// The reader also keeps its cursors for unknown nodes, but only as a start. Such a node may be
// behind a partition, or it may have ended in a restart of the whole cluster, which must not cause a
// notice for each later subscription. The source therefore counts as ended and reported until its
// node becomes known. The cursor expires like that of an ended source (hasExpired), long after
// the events that precede it.

// restoreWithoutSubscriptions restores what a position shows of the client's earlier events, if no
// subscription is resumed.
func (r *SessionReader) restoreWithoutSubscriptions(p *Position) {
	s := r.store
	r.onceSequences.restore(p, s)

	for _, c := range p.cursors {
		c.createdByResume = true
		if f := s.feedOf(c.Source); f == nil {
			c.reduceToStart(s.now)
			r.restoreCursor(c, s.now)
		} else if r.cursors[c.Source] == nil {
			r.stayAheadOfFeed(f, c)
		}
	}
}

// keepOnlyCursorsAhead is called when the last subscription has ended.
func (r *SessionReader) keepOnlyCursorsAhead() {
	previous := r.cursors
	ofUnknownNodes := r.unknownNodeCursors
	r.dropCursors()

	for f := range r.store.allFeeds {
		if c := previous[f.Source]; c != nil {
			r.stayAheadOfFeed(f, c)
		}
	}

	for _, c := range ofUnknownNodes {
		if r.store.nodesByID[c.Node] == nil {
			c.isRemoved = false
			c.reduceToStart(r.store.now)
			r.addCursor(c)
			r.unknownNodeCursors = append(r.unknownNodeCursors, c)
		}
	}
}

// stayAheadOfNewNode is called when a node becomes known while the reader has no subscription.
func (r *SessionReader) stayAheadOfNewNode(o *sourceNode) {
	r.unknownNodeCursors = slices.DeleteFunc(r.unknownNodeCursors, func(c *sourceCursor) bool {
		if c.Node != o.ID {
			return false
		}

		r.dropCursor(c)
		if int(c.Worker) < len(o.feedsByWorker) {
			r.stayAheadOfFeed(o.feedsByWorker[c.Worker], c)
		}
		return true
	})
}

// reduceToStart makes the cursor for an unknown node cause no notice.
func (c *sourceCursor) reduceToStart(now int64) {
	c.skipUpTo = nil
	c.earlyUpTo = nil
	if c.sourceFullyRead {
		return
	}

	if !c.sourceHasEnded {
		c.sourceHasEnded = true
		c.endedAt = now
	}
	c.isOnlyStart = true
	c.outageReported = true
	c.startIsUnconfirmed = true
	c.confirmedVersion = 0
}

// reopenAtStart undoes reduceToStart, because the cursor's node has become known. The reader then
// treats it like any new node, but does not read it from its beginning.
func (c *sourceCursor) reopenAtStart() {
	if c.isOnlyStart {
		c.isOnlyStart = false
		c.sourceHasEnded = false
		c.outageReported = false
	}
}

// stayAheadOfFeed gives the reader a cursor if the client may have events that the feed lacks.
// previous is the client's last cursor for the source.
func (r *SessionReader) stayAheadOfFeed(f *sourceFeed, previous *sourceCursor) {
	// The events that the client has reported as seen lie at an unknown distance after its cursors.
	// Only a response since the resume shows that the feed has passed them.
	hasUnknownLead := previous.createdByResume && r.receivedEvents.unmatchedCount > 0 &&
		!f.hasConfirmed(r.oldestUsableTicket)
	isAhead := previous.publicationNumber > f.receivedUpTo || hasUnknownLead
	if !isAhead || f.sourceHasShutDown {
		return
	}

	c := r.newCursor(f, max(previous.publicationNumber, f.receivedUpTo))
	c.createdByResume = previous.createdByResume
	if f.node.Ended { // as in cursorOf, because that end precedes the next subscription
		c.outageReported = true
		c.startIsUnconfirmed = true
		return
	}
	r.store.enqueueCursor(c)
}
