package eventstore

// A reader without subscriptions has nothing to replay, but its client has had events, and the next
// subscription must not get those or earlier ones. That subscription starts at the feeds, which can
// be behind the client's previous node, above all on the other side of a partition. So the reader
// keeps its publisher sequences, and a cursor for each such feed until the source has responded.
// Positions carry both.

// restoreWithoutSubscriptions restores what a position shows of the client's earlier events, if no
// subscription is resumed.
func (r *SessionReader) restoreWithoutSubscriptions(p *Position) {
	s := r.store
	r.onceSequences.restore(p, s)

	for _, c := range p.cursors {
		c.createdByResume = true
		if f := s.feedOf(c.Source); f != nil && r.cursors[c.Source] == nil {
			r.stayAheadOfFeed(f, c)
		}
	}

	if len(r.resume.idsMissingFromPosition) > 0 {
		r.restoreCursorsOfUnknownNodes(p)
	}
}

// keepOnlyCursorsAhead is called when the last subscription has ended.
func (r *SessionReader) keepOnlyCursorsAhead() {
	previous := r.cursors
	r.dropCursors()

	for f := range r.store.allFeeds {
		if c := previous[f.Source]; c != nil {
			r.stayAheadOfFeed(f, c)
		}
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
	cannotReturn := f.sourceHasShutDown || (f.node.Ended && f.node.Witnessed)
	if !isAhead || cannotReturn {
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
