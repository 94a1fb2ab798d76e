package broker

import (
	"slices"
	"time"

	"kleeblatt/broker/eventstore"
	"kleeblatt/broker/history"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// The procedure kleeblatt.session.last returns the most recent events of a subscription, up to the
// point at which the session receives the RESULT. The delivery of live events continues unchanged
// during the call, which has these steps:
//
//  1. The worker starts to collect the topic's live publications in a liveEventsDuringRead.
//  2. Every source confirms the subscription with the sequence number from which its publications
//     arrive here.
//  3. The cluster loop fetches the topic's history, which then has every earlier publication.
//  4. In one step the worker merges both lists, omits the events still in flight, and sends the
//     RESULT.
//
// Steps 2 and 3 can overlap (history_early.go). Step 3 is repeated if the session has to finish a
// replay first (history_replay.go). Step 4 can wait for an event that its successor has overtaken
// (history_overtaken.go), and for the position that precedes the RESULT (history_position.go).
//
// The client discards the events that precede the RESULT. Unless the result has a notice, every
// recorded publication within the limits must therefore be in the result or be delivered after it.
// Step 4 may omit an event only if it has followed its source's confirmation and the subscription
// will accept it. An event that was delivered during the call must be in one of the two lists.
// Afterwards, eventstore.Floors keeps the result's events from arriving again.
// An event that a lost node has not recorded follows with its retry (history_retries.go), or a kept
// subscription gets a notice then.

const (
	// sourceConfirmTimeout is how long kleeblatt.session.last waits for all sources to confirm the
	// subscription. After that, the result is marked as incomplete. The timeout allows for a node
	// that is starting, busy or behind a slow link. If a node fails, the loss of its link ends the
	// wait earlier.
	sourceConfirmTimeout = int64(5 * time.Second)
)

// lastEventsCalls is the state of the calls of kleeblatt.session.last.
type lastEventsCalls struct {
	// the calls that wait for the cluster loop's response, by call id
	calls map[uint64]*lastEventsCall
	// the calls that wait for the sources' confirmations, oldest first
	awaitingSources       []*lastEventsCall
	locallyConfirmedCount int // how many of them startEarlyReads has handled
	// the live publications that have arrived since the calls began, by subscription id
	liveEventsBySubscription map[uint64]*liveEventsDuringRead
	fetched                  *history.FetchedHistory // the history of the call that has finished last
	recentArrivals           history.RecentArrivals

	awaitingReplay    []*lastEventsCall // the calls that wait for their session's replay
	nextReplayCheckAt int64
	awaitingOvertaken []overtakenEventWait
	awaitingPosition  positionWaits
}

type lastEventsCall struct {
	callID              uint64
	query               *route.Query
	firstLiveEventIndex int // the position in the liveEventsDuringRead at which the call began
	omittedCountAtStart int // its OmittedCount at that time

	// identifies the request to the sources to confirm the subscription
	confirmationTicket wire.ConfirmationSerial
	deadline           int64
	sourcesConfirmed   bool       // every reachable source has confirmed in time
	earlyRead          *earlyRead // may be nil

	// the publications that the session's replay has delivered since the history was last
	// requested, up to maxReplayedKeys
	replayedKeys []wire.PublicationKey

	hasAwaitedOvertakenEvents bool
}

// liveEventsDuringRead collects a topic's live publications while calls of kleeblatt.session.last
// wait for its history.
type liveEventsDuringRead struct {
	history.LiveEventBuffer
	limits    route.TopicLimits
	callCount int
}

func subscriberOf(slot uint32, subscription uint64) eventstore.Subscriber {
	return eventstore.Subscriber{Subscription: subscription, SessionSlot: slot}
}

// historySubscriber adapts a session's subscription to the interface history.Subscriber.
type historySubscriber struct {
	store       *eventstore.Store
	storeReader *eventstore.SessionReader // nil unless the subscription is kept
	eventstore.Subscriber
	ticket wire.ConfirmationSerial
}

func (s historySubscriber) ConfirmationSerial() wire.ConfirmationSerial { return s.ticket }

func (s historySubscriber) ProgressOf(source wire.Source) eventstore.DeliveryProgress {
	return s.store.ProgressOf(s.storeReader, s.Subscription, source, s.ticket)
}

func (s historySubscriber) HasSeen(publication uint64) bool {
	return s.storeReader != nil && s.storeReader.AlreadyReceived(s.Subscription, publication)
}

func (s historySubscriber) HasPassed(k wire.PublicationKey) bool {
	return s.store.HasPassed(s.storeReader, k) || s.store.Floors().Covers(s.Subscriber, k)
}

func (h *historyReads) beginLastEventsCall(now int64, slot uint32, callID uint64, q *route.Query) {
	limits, err, text := h.broker.validateLastEventsCall(slot, q.ID)
	if err != "" {
		h.broker.calls.FailCall(callID, err, text)
		return
	}
	if !h.begin(callID, q) {
		return
	}

	x := &h.lastEvents
	if x.calls == nil {
		x.fetched = new(history.FetchedHistory)
		x.calls = map[uint64]*lastEventsCall{}
		x.liveEventsBySubscription = map[uint64]*liveEventsDuringRead{}
	}

	t := x.liveEventsBySubscription[q.ID]
	if t == nil {
		t = &liveEventsDuringRead{limits: limits}
		x.liveEventsBySubscription[q.ID] = t
	}
	t.callCount++

	call := &lastEventsCall{
		callID:              callID,
		query:               q,
		firstLiveEventIndex: t.NextIndex(),
		omittedCountAtStart: t.OmittedCount(),
		deadline:            now + sourceConfirmTimeout,
	}
	call.confirmationTicket = h.store.RequestConfirmations(now, call.deadline)
	x.calls[callID] = call
	x.awaitingSources = append(x.awaitingSources, call)
	h.broker.core.ScheduleStoreTick(now)
}

// recordLiveEvent adds a live publication to the liveEventsDuringRead of its topic, if a call of
// kleeblatt.session.last is collecting that topic's publications.
func (h *historyReads) recordLiveEvent(now int64, f *wire.Frame, to *topicMatches) {
	h.lastEvents.recentArrivals.Add(h.epoch+now/1e6, f)
	for _, e := range to.entries {
		if t := h.lastEvents.liveEventsBySubscription[e.ID]; t != nil {
			t.Add(h.epoch+now/1e6, f, h.store.FirstUnconfirmedSerial(f.Source()), t.limits)
		}
	}
}

// advanceLastEventsCalls requests the history for each call of kleeblatt.session.last whose sources
// have all confirmed the subscription, or whose wait has timed out.
func (h *historyReads) advanceLastEventsCalls(now int64) {
	x := &h.lastEvents
	positions := h.store.NewPositionBudget()
	for len(x.awaitingSources) > 0 && !h.yieldsAfter(now, positions) {
		call := x.awaitingSources[0]
		call.sourcesConfirmed = h.store.SourcesConfirmed(call.confirmationTicket)
		if !call.sourcesConfirmed && now < call.deadline && !h.store.AwaitedSourcesConfirmed(call.confirmationTicket) {
			h.startEarlyReads()
			h.broker.core.ScheduleStoreTick(call.deadline)
			break
		}

		x.awaitingSources[0] = nil
		x.awaitingSources = x.awaitingSources[1:]
		x.locallyConfirmedCount = max(x.locallyConfirmedCount-1, 0)
		h.continueAfterConfirmations(call)
	}

	h.continueAfterReplays(now)
	h.continueAfterOvertakenEvents(now)
	h.continueAfterPositionWaits(now)
}

// postponesResponse reports whether a response is for a call of kleeblatt.session.last that cannot
// finish yet.
func (h *historyReads) postponesResponse(now int64, callID uint64, fetched *route.Response) bool {
	return h.postponeResult(callID, fetched) || h.postponeForReplay(now, callID, fetched) ||
		h.postponeForOvertakenEvent(now, callID, fetched)
}

// finishLastEventsCall turns the fetched history into the result of a call of
// kleeblatt.session.last. For any other call it returns fetched. slot is session.NoSlot if the
// history is not needed. The result's payload is valid until the next call.
func (h *historyReads) finishLastEventsCall(
	now int64,
	callID uint64,
	slot uint32,
	fetched *route.Response,
) *route.Response {
	call := h.lastEvents.calls[callID]
	if call == nil {
		return fetched
	}

	x := &h.lastEvents
	q := call.query
	t := x.liveEventsBySubscription[q.ID]

	delete(x.calls, call.callID)
	if len(x.calls) == 0 {
		defer x.fetched.Release()
	}
	t.callCount--
	if t.callCount == 0 {
		delete(x.liveEventsBySubscription, q.ID)
	}

	if slot == session.NoSlot || fetched.Err != "" {
		return fetched
	}

	if _, err, text := h.broker.validateLastEventsCall(slot, q.ID); err != "" {
		return &route.Response{Err: err, Text: text}
	}

	r := h.broker.storeReaderOf(slot)
	if r != nil && !r.HasSubscription(q.ID) {
		r = nil
	}

	x.fetched.Load(fetched.Records)
	reader := historySubscriber{h.store, r, subscriberOf(slot, q.ID), call.confirmationTicket}
	joined := t.MergeWithStored(call.firstLiveEventIndex, x.fetched, fetched.Truncation, &q.History, reader)
	a := x.fetched.Respond(q, &joined)
	a.Evicted = a.Evicted || t.SpansOmission(call.omittedCountAtStart, q.History.Limit, &joined)
	a.Incomplete = a.Incomplete || fetched.Incomplete || !call.sourcesConfirmed || call.lacksReplayedEvent(t, fetched)
	a.Incomplete = a.Incomplete ||
		(!a.Evicted && h.lacksUnrecordedEvent(h.epoch+now/1e6, call, reader, t.limits, fetched))
	if a.Err != "" {
		return &a
	}

	if !a.Incomplete && !a.Evicted {
		covered := func() []wire.PublicationKey { return t.LatestBySequence(x.fetched, fetched.Truncation, &q.History) }
		if r != nil {
			r.ReportOrphanedRetries(now, q.ID, covered)
		} else {
			a.Incomplete = !h.broker.eventRecovery.awaitedRetries.add(h.store, slot, q.ID, covered)
		}
	}

	h.store.Floors().RecordPast(now, reader.Subscriber, r, eventstore.Past{
		Events:             joined.PossibleDuplicates,
		UnreachableSources: joined.UnreachableSourceLastNumbers,
		IsIncomplete:       a.Incomplete,
		NowMillis:          fetched.WallMillis,
	})
	return &a
}

// lacksUnrecordedEvent reports whether a lost node has recently delivered an event that the history
// lacks. A live copy is not enough, because the unrecorded events before it may never have reached
// this worker.
func (h *historyReads) lacksUnrecordedEvent(
	nowMillis int64,
	call *lastEventsCall,
	s historySubscriber,
	limits route.TopicLimits,
	fetched *route.Response,
) bool {
	var since int64 // the history's limits explain the absence of earlier events
	if limits.MaxAge > 0 {
		since = nowMillis - limits.MaxAge.Milliseconds()
	}
	if fetched.Truncation.Truncated && len(fetched.Records) >= max(limits.Events, 1) {
		since = max(since, fetched.Records[0].At-1)
	}
	if fetched.Truncation.EvictedUpToStamp != 0 { // an eviction can erase the record of the dropped sequences
		calledAt := h.epoch + (call.deadline-sourceConfirmTimeout)/1e6
		since = max(since, calledAt-1)
	}

	t := h.broker.subscriptionsByID.get(s.Subscription)
	keys := h.lastEvents.recentArrivals.FromLostSources(nowMillis, since, wamp.UnsafeBytes(t.realm.Name),
		wamp.UnsafeBytes(t.topic), h.store.IsLost)
	keys = slices.DeleteFunc(keys, func(k wire.PublicationKey) bool {
		return !s.HasPassed(k) || fetched.Truncation.HasDropped(k)
	})
	return !history.ContainsAll(keys, fetched.Records)
}
