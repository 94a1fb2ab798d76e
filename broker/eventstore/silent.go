package eventstore

// A subscription starts at the last number that its worker has heard from each source. For a source
// that has gone silent, that number can be seconds old, because a worker without subscribers hears
// only the periodic heads. A replica, or the source itself when it returns, would then deliver
// events from before the subscription, long after newer ones.
//
// The first pages of such a source therefore move the start past the records that are older than
// the subscription. A record never appears older than it is, because its age omits the transit,
// and no input has a time from before its arrival (transport.Loop.Now).
// The result is an ordinary entry of skipUpTo, which positions carry.
//
// This applies only while the subscription has had no event of the source. Otherwise, skipping the
// following ones would leave a hole. A subscriber that reads the past gets its original start back,
// because the past may lack those events.

// A silentStart is a subscription's start in a source that has not confirmed it.
type silentStart struct {
	originalSkip uint64 // the entry of skipUpTo before any page
	movedTo      uint64 // the entry after the latest page that has changed it, or 0
	isFinal      bool   // a page has had a record that is not older than the subscription
}

// hasBeenSilentSince reports whether the reader has had no event of the cursor's source since a
// time.
func (c *sourceCursor) hasBeenSilentSince(at int64) bool {
	return max(c.sourceFeed.advancedAt, c.replayedAt) < at
}

func (c *sourceCursor) addSilentStart(id uint64) {
	if c.silentStarts == nil {
		c.silentStarts = map[uint64]silentStart{}
	}
	c.silentStarts[id] = silentStart{originalSkip: c.skipUpTo[id]}
}

// skipEventsBeforeSilentStarts moves the cursor's silent starts past the older records of a page.
func (r *SessionReader) skipEventsBeforeSilentStarts(c *sourceCursor, p *fetchResponsePage, result *cursorResult) {
	now := r.store.now

	for id, start := range c.silentStarts {
		startedAt := r.subscriptions[r.subscriptionIndexByID[id]].startedAt

		for i := 0; i < len(result.recordIndexes) && !start.isFinal; i++ {
			rec := &p.records[result.recordIndexes[i]]
			start.isFinal = !isOriginalBefore(startedAt, now, uint32((now-rec.timeNanos)/millisecond))

			if !start.isFinal && rec.number > c.skipUpTo[id] {
				c.setSkipUpTo(id, rec.number)
				start.movedTo = rec.number
			}
		}
		c.silentStarts[id] = start
	}
}

// undoSilentStarts gives a subscription the skipped events that its cursors have yet to pass.
func (r *SessionReader) undoSilentStarts(id uint64) {
	for _, c := range r.cursors {
		// Any later change of the entry belongs to a gap notice, and stays.
		if start := c.silentStarts[id]; start.movedTo != 0 && start.movedTo == c.skipUpTo[id] {
			delete(c.skipUpTo, id)
			c.setSkipUpTo(id, start.originalSkip)
		}
		delete(c.silentStarts, id)
	}
}
