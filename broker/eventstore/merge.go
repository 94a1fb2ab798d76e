package eventstore

import (
	"cmp"
	"math"
	"slices"

	"kleeblatt/internal/route/wire"
)

// A resume reads every source, and the pages arrive in any order. So the reader holds their events,
// and delivers the earliest one when no other source can have an earlier one. A cursor that has
// reached its source's head collects that source's live events too, and becomes live when the merge
// ends.
//
// The merge only chooses which cursor advances next, so no invariant depends on the times. It may
// end at any moment, and may discard what it holds, because the cursor then fetches that again.
// merge_wait.go limits the waits, and merge_held.go the memory.

// replayMerge is the state of a reader whose replays are being merged.
type replayMerge struct {
	inputs []mergeInput
	mergeWait
}

// mergeInput is a cursor's part of a replayMerge.
type mergeInput struct {
	cursor *sourceCursor
	// completeUpTo is the time before which the source has no events beyond those of its pages.
	completeUpTo eventTime
	awaitedSince int64 // when the last page was used up or discarded
	isLate       bool  // a wait for this input has ended by a limit, so there is no further one
	heldPage
}

// heldPage is what remains to be delivered of a cursor's page.
type heldPage struct {
	events            []*heldEvent
	readUpToNumber    uint64
	liveInterruptions uint32 // sourceFeed.liveInterruptions when the page arrived
	isHeld            bool
	fromSource        bool
	reachesLiveEvents bool // the reader could have become live after the page
	isBlocked         bool // the first event waits for an x_once predecessor
}

// unknownTime is the mergeInput.completeUpTo of an input without a page.
const unknownTime = math.MinInt64

// startMerge merges the replays that a resume has started.
func (r *SessionReader) startMerge() {
	if len(r.cursors) < 2 {
		return
	}

	inputs := make([]mergeInput, 0, len(r.cursors))
	for f := range r.store.allFeeds {
		if c := r.cursors[f.Source]; c != nil {
			inputs = append(inputs, mergeInput{cursor: c, completeUpTo: eventTime{nanos: unknownTime}})
			c.mergeInput = &inputs[len(inputs)-1]
		}
	}
	r.merge = &replayMerge{inputs: inputs}
}

// holdPage takes the events of a page for the merge.
func (r *SessionReader) holdPage(c *sourceCursor, p *fetchResponsePage, result *cursorResult, fromSource bool) {
	s := r.store
	in := c.mergeInput
	reachesEnd := result.readUpToNumber == p.latestNumber

	c.isQueued = true
	in.heldPage = heldPage{
		events:            make([]*heldEvent, 0, len(result.recordIndexes)),
		readUpToNumber:    result.readUpToNumber,
		liveInterruptions: c.sourceFeed.liveInterruptions,
		isHeld:            true,
		fromSource:        fromSource,
		reachesLiveEvents: fromSource && reachesEnd && c.sourceFeed.receivedUpTo <= p.latestNumber,
	}

	for _, i := range result.recordIndexes {
		if rec := &p.records[i]; rec.number > c.publicationNumber {
			if rec.held == nil {
				rec.held = &heldEvent{pageRecord: *rec}
				rec.held.frame = slices.Clone(rec.frame)
				rec.held.publishedAt.clock = p.createdAt.clock
			}
			in.hold(rec.held)
			in.completeUpTo = rec.held.publishedAt
		}
	}
	if reachesEnd {
		in.completeUpTo = p.createdAt
	}

	r.merge.startWaiting(s.now)
	if s.holdsTooMuch() {
		r.merge.exceedsMemory = true
	}

	in.skipToNextEvent()
	r.advanceMerge()
}

// holdLiveEvent appends the current live publication to a page that it directly follows.
func (in *mergeInput) holdLiveEvent(f *wire.Frame) {
	r := in.cursor.reader
	s := r.store
	o := &s.currentDelivery
	if !in.followsLiveEvents() || o.publicationNumber <= in.readUpToNumber {
		return
	}
	if s.holdsTooMuch() {
		in.reachesLiveEvents = false
		r.merge.exceedsMemory = true
		r.queueResumeCheck()
		return
	}

	if o.held == nil {
		o.held = &heldEvent{pageRecord: s.copyLiveEvent(f)}
	}
	in.hold(o.held)
	in.readUpToNumber = o.publicationNumber
}

// followsLiveEvents reports whether the input holds all that a live reader would have received.
func (in *mergeInput) followsLiveEvents() bool {
	c := in.cursor
	return in.reachesLiveEvents && in.liveInterruptions == c.sourceFeed.liveInterruptions &&
		!c.startIsUnconfirmed && !c.sourceFeed.node.Ended
}

// releasePage discards what the input holds, and reports whether its cursor needs a new place.
func (in *mergeInput) releasePage() bool {
	if !in.isHeld {
		return false
	}
	for len(in.events) > 0 {
		in.releaseFirstEvent()
	}

	in.heldPage = heldPage{}
	in.awaitedSince = in.cursor.reader.store.now
	in.cursor.isQueued = false
	return !in.cursor.isRemoved
}

// skipToNextEvent advances the cursor past the publications on other topics, because an x_once
// publication may depend on one of them. It fetches the next page if this one is used up.
func (in *mergeInput) skipToNextEvent() {
	if !in.isHeld {
		return
	}

	switch c := in.cursor; {
	case c.isRemoved:
		in.releasePage()
	case len(in.events) > 0:
		c.advanceTo(in.events[0].number-1, in.fromSource)
	case in.followsLiveEvents():
		in.readUpToNumber = max(in.readUpToNumber, c.sourceFeed.receivedUpTo)
		c.advanceTo(in.readUpToNumber, true)
	default:
		page := in.heldPage
		in.releasePage()
		// Only the end of the merge may make the cursor live, so this page never counts as the
		// last.
		c.reader.finishPage(c, page.readUpToNumber, math.MaxUint64, page.fromSource)
	}
}

// horizon returns the time up to which the merge has the events of all sources that it waits for.
func (m *replayMerge) horizon() int64 {
	horizon := int64(math.MaxInt64)
	for i := range m.inputs {
		in := &m.inputs[i]
		in.skipToNextEvent()
		if !m.awaits(in) {
			continue
		}

		horizon = min(horizon, in.completeUpTo.local())
		if in.completeUpTo.nanos == unknownTime {
			m.inputWithoutPage = in
		}
	}
	return horizon
}

// earliestInput returns the input with the earliest event that is neither blocked nor after the
// horizon, or nil.
func (m *replayMerge) earliestInput(horizon int64) (earliest *mergeInput) {
	for i := range m.inputs {
		if in := &m.inputs[i]; len(in.events) > 0 && !in.isBlocked {
			if at := in.events[0].publishedAt.local(); at < horizon || (at == horizon && earliest == nil) {
				earliest, horizon = in, at
			}
		}
	}
	return earliest
}

func (m *replayMerge) unblockInputs() {
	for i := range m.inputs {
		m.inputs[i].isBlocked = false
	}
}

// advanceMerge delivers the held events that are due, and ends the merge if it waits for nothing.
func (r *SessionReader) advanceMerge() {
	s := r.store
	r.applyPendingUpdates()
	m := r.merge
	if m == nil || !m.hasStarted {
		return
	}
	if s.host.IsCongested(r) {
		r.pauseMerge()
		return
	}
	if in := m.inputWithoutPage; in != nil && in.completeUpTo.nanos == unknownTime && m.awaits(in) {
		return
	}

	m.unblockInputs()
	hasBlockedInput := false
	remainingBytes := cmp.Or(s.config.StepLimit*mergeBytesPerStep, s.config.ReplayBytes)
	horizon := m.horizon()

	for in := m.earliestInput(horizon); in != nil; in = m.earliestInput(horizon) {
		if s.host.IsCongested(r) {
			r.pauseMerge()
			return
		}
		if remainingBytes <= 0 {
			s.stats.MergeSlices++
			s.scheduleReaderCheck(r, s.now+millisecond)
			return
		}

		bytes, waits := r.replayRecord(in.cursor, &in.events[0].pageRecord, in.fromSource)
		if r.merge == nil { // the session has ended
			return
		}
		if waits {
			in.isBlocked = true
			hasBlockedInput = true
			continue
		}

		remainingBytes -= bytes
		if hasBlockedInput {
			m.unblockInputs()
			hasBlockedInput = false
		}

		in.releaseFirstEvent()
		in.skipToNextEvent()
		if !in.isHeld {
			horizon = m.horizon()
		}
	}

	if horizon == math.MaxInt64 {
		r.endMerge()
	}
}

// wakeMerge is called when the cursor's next page is postponed, so that its merge does not wait for
// that.
func (c *sourceCursor) wakeMerge() {
	if c.mergeInput != nil {
		c.reader.queueResumeCheck()
	}
}

// pauseMerge holds nothing for a client that does not read. That wait is no source's fault, so the
// waits start again with the next page.
func (r *SessionReader) pauseMerge() {
	r.refetchHeldPages()
	r.merge.hasStarted = false
	r.merge.exceedsMemory = false
	r.store.stats.MergePauses++
}

// refetchHeldPages discards all held pages.
func (r *SessionReader) refetchHeldPages() {
	if r.merge == nil {
		return
	}

	for i := range r.merge.inputs {
		if in := &r.merge.inputs[i]; in.releasePage() {
			in.completeUpTo = eventTime{nanos: unknownTime}
			r.store.enqueueCursor(in.cursor)
		}
	}
}

// endMerge lets each cursor continue by itself.
func (r *SessionReader) endMerge() {
	m := r.merge
	if m == nil {
		return
	}

	r.merge = nil
	for i := range m.inputs {
		in := &m.inputs[i]
		c := in.cursor
		c.mergeInput = nil

		isCurrent := len(in.events) == 0 && in.followsLiveEvents()
		head := max(in.readUpToNumber, c.sourceFeed.receivedUpTo)
		switch {
		case !in.releasePage():
			// The cursor is already queued for a fetch, or needs none.
		case isCurrent:
			r.finishPage(c, head, head, true)
		default:
			r.store.delayFetch(c)
		}
	}
}

// holdsAllWithout reports whether the input, which may be nil, holds the rest of its cursor's
// replay, and that has no publication of a publisher sequence below a number.
func (in *mergeInput) holdsAllWithout(sequence, below uint64) bool {
	if in == nil || !in.isHeld {
		return false
	}

	f := in.cursor.sourceFeed
	endsReplica := !f.node.Up && f.lastQuery != nil && in.readUpToNumber >= f.lastQuery.longestReplicaLatestNumber
	if !endsReplica && !in.followsLiveEvents() {
		return false
	}

	return !slices.ContainsFunc(in.events, func(e *heldEvent) bool {
		key := e.publicationKey()
		return key.Sequence == sequence && key.N < below
	})
}
