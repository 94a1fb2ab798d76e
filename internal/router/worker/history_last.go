package worker

import (
	"slices"
	"time"

	"kleeblatt/broker"
	"kleeblatt/dealer"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/router/wire"
	"kleeblatt/internal/store/eventstore"
	"kleeblatt/internal/store/history"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The procedure kleeblatt.session.last returns the most recent events of a subscription, up to the point at which the
// session receives the RESULT. The delivery of live events continues unchanged during the call, which has these steps:
//
//  1. The worker starts to collect the topic's live publications in a liveEventsDuringRead.
//  2. Every source confirms the subscription with the sequence number from which its publications arrive here.
//  3. The cluster loop fetches the topic's history, which then has every earlier publication.
//  4. In one step the worker merges both lists, omits the events still in flight, and sends the RESULT.

const (
	// sourceConfirmTimeout is how long kleeblatt.session.last waits for all sources to confirm the subscription. After that,
	// the result is marked as incomplete. The timeout allows for a node that is starting, busy or behind a slow link.
	// If a node fails, the loss of its link ends the wait earlier.
	sourceConfirmTimeout = int64(5 * time.Second)
	// lastEventsDedupeTime is how long the worker suppresses the live copy of an event that kleeblatt.session.last has already
	// returned. It exceeds the time for which a link buffers its frames.
	lastEventsDedupeTime = int64(time.Minute)
	// maxDedupeKeys limits how many publications a worker remembers in order to suppress their live copies.
	maxDedupeKeys = 1 << 20
)

// lastEventsCalls is the state of the calls of kleeblatt.session.last.
type lastEventsCalls struct {
	calls                    map[uint64]*lastEventsCall       // the calls that wait for the cluster loop's response, by call id
	awaitingSources          []*lastEventsCall                // the calls that wait for the sources' confirmations, oldest first
	liveEventsBySubscription map[uint64]*liveEventsDuringRead // the live publications that have arrived since the calls began, by subscription id

	returnedBySubscriber  map[subscriber]*returnedEvents
	returnedInExpiryOrder []*returnedEvents // the entries of returnedBySubscriber, in the order in which they expire
	returnedKeyCount      int
}

type lastEventsCall struct {
	callID              uint64
	query               *route.Query
	firstLiveEventIndex int // the position in the liveEventsDuringRead at which the call began
	// identifies the request to the sources to confirm the subscription
	confirmationTicket eventstore.ConfirmationSerial
	deadline           int64
	sourcesConfirmed   bool // every reachable source has confirmed in time
}

// liveEventsDuringRead collects a topic's live publications while calls of kleeblatt.session.last wait for its history.
type liveEventsDuringRead struct {
	history.LiveEventBuffer
	limits    route.TopicLimits
	callCount int
}

type subscriber struct{ session, subscription uint64 }

// returnedEvents lists the publications that kleeblatt.session.last has returned to a subscriber, and that may still
// arrive as live events.
type returnedEvents struct {
	subscriber
	keys      []wire.PublicationKey // the keys of the returned publications, sorted
	expiresAt int64
}

// historySubscriber adapts a session's subscription to the interface history.Subscriber.
type historySubscriber struct {
	store          *eventstore.Store
	storeReader    *eventstore.SessionReader // nil unless the subscription is kept
	subscriptionID uint64
	ticket         eventstore.ConfirmationSerial
}

func (d historySubscriber) ConfirmationSerial() eventstore.ConfirmationSerial { return d.ticket }

func (d historySubscriber) ProgressOf(source wire.Source) eventstore.DeliveryProgress {
	return d.store.ProgressOf(d.storeReader, d.subscriptionID, source, d.ticket)
}

func (d historySubscriber) HasSeen(publication uint64) bool {
	return d.storeReader != nil && d.storeReader.AlreadyReceived(d.subscriptionID, publication)
}

func readLastEventsArguments(q *route.Query, args []any, _ codec.Dict) (err, text string) {
	err, text = readIDArgument(q, args, nil)
	if err != "" {
		return err, text
	}
	var n uint64
	if err, _ = readUintArgument(&n, args, 1, ""); err != "" || n == 0 {
		return argumentError(args, 1, "a positive number of events")
	}
	q.History.Limit = int(min(n, route.MaxTopicHistoryEvents))
	return "", ""
}

// subscribedTopic returns the topic of an exact subscription that the session holds, or "".
func (w *Worker) subscribedTopic(slot uint32, id uint64) string {
	if t := w.subscriptionsByID.get(id); t.match == wamp.Exact && w.subscribers.Has(id, broker.Slot(slot)) {
		return t.topic
	}
	return ""
}

// validateLastEventsCall returns the limits of the history that a call of kleeblatt.session.last reads, or the error
// URI and text if the call cannot be served now.
func (w *Worker) validateLastEventsCall(slot uint32, id uint64) (limits route.TopicLimits, err, text string) {
	if !w.subscribers.Has(id, broker.Slot(slot)) {
		return limits, wamp.ErrNoSuchSubscription, w.textWithNumber("this session has no subscription ", int64(id), "; subscribe first")
	}
	t, x, newest := w.subscriptionsByID.get(id), w.resumableSessionOf(slot), w.newestSubscriptions.bySlot[slot]
	limits, ok := w.config.Realms.Policy().TopicHistories(t.realm.Name).Limits(t.topic)
	switch {
	case t.match != wamp.Exact:
		return limits, wamp.ErrInvalidArgument, "the last events can be read for one topic, but not for the pattern " + wamp.Quoted(t.topic)
	case !ok:
		return limits, wamp.ErrNoHistory, "topic " + wamp.Quoted(t.topic) + " has no history in realm " + wamp.Quoted(t.realm.Name) +
			"; add an entry with per_topic to the setting history"
	case newest != nil && newest.intervalsBySubscription[id] != 0:
		return limits, wamp.ErrInvalidArgument, "a subscription with x_newest skips events, so they cannot be joined to its history"
	case x != nil && (x.storeReader == nil && !x.usesKeepOption || w.isKept(slot, id) && (x.storeReader == nil || !x.storeReader.HasSubscription(id))):
		return limits, wamp.ErrUnavailable, "the session has not resumed yet; wait for the result of " + wamp.ProcedureResume
	}
	return limits, "", ""
}

func (w *Worker) beginLastEventsCall(c *dealer.Call, q *route.Query) {
	limits, err, text := w.validateLastEventsCall(uint32(c.Caller), q.ID)
	if err != "" {
		w.endCallWithError(c, err, text)
		return
	}
	if !w.beginHistoryRead(c, q) {
		return
	}
	x := &w.eventRecovery.lastEventsCalls
	if x.calls == nil {
		x.calls, x.liveEventsBySubscription, x.returnedBySubscriber = map[uint64]*lastEventsCall{}, map[uint64]*liveEventsDuringRead{}, map[subscriber]*returnedEvents{}
	}
	t := x.liveEventsBySubscription[q.ID]
	if t == nil {
		t = &liveEventsDuringRead{limits: limits}
		x.liveEventsBySubscription[q.ID] = t
	}
	t.callCount++
	call := &lastEventsCall{callID: c.ID, query: q, firstLiveEventIndex: t.NextIndex(), deadline: w.now + sourceConfirmTimeout}
	call.confirmationTicket = w.eventRecovery.store.RequestConfirmations(w.now, call.deadline)
	x.calls[c.ID], x.awaitingSources = call, append(x.awaitingSources, call)
	w.scheduleStoreTick(w.now)
}

// recordLiveEventDuringRead adds a live publication to the liveEventsDuringRead of its topic, if a call of kleeblatt.session.last
// is collecting that topic's publications.
func (w *Worker) recordLiveEventDuringRead(f *wire.Frame, to *topicMatches) {
	for _, e := range to.entries {
		if t := w.eventRecovery.lastEventsCalls.liveEventsBySubscription[e.ID]; t != nil {
			t.Add(w.config.Epoch+w.now/1e6, f, w.eventRecovery.store.FirstUnconfirmedSerial(f.Source()), t.limits)
		}
	}
}

// advanceLastEventsCalls requests the history for each call of kleeblatt.session.last whose sources have all confirmed
// the subscription, or whose wait has timed out. It also deletes the expired records of returned events.
func (w *Worker) advanceLastEventsCalls() {
	x := &w.eventRecovery.lastEventsCalls
	for len(x.awaitingSources) > 0 {
		call := x.awaitingSources[0]
		call.sourcesConfirmed = w.eventRecovery.store.SourcesConfirmed(call.confirmationTicket)
		if !call.sourcesConfirmed && w.now < call.deadline {
			w.scheduleStoreTick(call.deadline)
			break
		}
		x.awaitingSources[0], x.awaitingSources = nil, x.awaitingSources[1:]
		w.emitEffect(Effect{Kind: FxQuery, Query: call.query, Token: call.callID})
	}
	for len(x.returnedInExpiryOrder) > 0 {
		g := x.returnedInExpiryOrder[0]
		if w.now < g.expiresAt && x.returnedKeyCount <= maxDedupeKeys {
			w.scheduleStoreTick(g.expiresAt)
			break
		}
		if x.returnedBySubscriber[g.subscriber] == g {
			delete(x.returnedBySubscriber, g.subscriber)
		}
		x.returnedInExpiryOrder[0] = nil
		x.returnedInExpiryOrder = x.returnedInExpiryOrder[1:]
		x.returnedKeyCount -= len(g.keys)
	}
}

// finishLastEventsCall turns the fetched history into the result of a call. c is nil if the history is not needed.
func (w *Worker) finishLastEventsCall(call *lastEventsCall, c *dealer.Call, fetched *route.Response) *route.Response {
	x, q := &w.eventRecovery.lastEventsCalls, call.query
	t := x.liveEventsBySubscription[q.ID]
	delete(x.calls, call.callID)
	t.callCount--
	if t.callCount == 0 {
		delete(x.liveEventsBySubscription, q.ID)
	}
	if c == nil || fetched.Err != "" {
		return fetched
	}
	slot := uint32(c.Caller)
	if _, err, text := w.validateLastEventsCall(slot, q.ID); err != "" {
		return &route.Response{Err: err, Text: text}
	}
	r := w.storeReaderOf(slot)
	if r != nil && !r.HasSubscription(q.ID) {
		r = nil
	}
	joined := t.MergeWithStored(call.firstLiveEventIndex, fetched.Records, fetched.Truncation, &q.History, historySubscriber{w.eventRecovery.store, r, q.ID, call.confirmationTicket})
	a := joined.Respond(q)
	a.Incomplete = a.Incomplete || fetched.Incomplete || !call.sourcesConfirmed
	if a.Err != "" {
		return &a
	}
	for _, d := range joined.UnreachableSourceLastNumbers {
		if r != nil {
			r.SkipReplayUpTo(w.now, q.ID, d.Source, d.Number)
		}
	}
	if len(joined.PossibleDuplicates) > 0 {
		slices.SortFunc(joined.PossibleDuplicates, wire.PublicationKey.Compare)
		g := &returnedEvents{subscriber{q.Caller, q.ID}, joined.PossibleDuplicates, w.now + lastEventsDedupeTime}
		x.returnedBySubscriber[g.subscriber] = g
		x.returnedInExpiryOrder = append(x.returnedInExpiryOrder, g)
		x.returnedKeyCount += len(g.keys)
		w.scheduleStoreTick(w.now)
	}
	return &a
}

// alreadyReceived reports whether the session has already received a publication that is now arriving as a live event:
// either as a retained event, or in the result of kleeblatt.session.last.
func (w *Worker) alreadyReceived(slot uint32, subscription uint64, f *wire.Frame) bool {
	if f.Flags&wire.FlagRetain != 0 && w.wasReplayed(slot, subscription, f.ID) {
		return true
	}
	g := w.eventRecovery.lastEventsCalls.returnedBySubscriber[subscriber{w.sessions.sessions[slot].id, subscription}]
	if g == nil {
		return false
	}
	_, found := slices.BinarySearchFunc(g.keys, f.Key(), wire.PublicationKey.Compare)
	return found
}
