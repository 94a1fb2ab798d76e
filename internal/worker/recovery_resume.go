package worker

import (
	"slices"
	"strings"

	"kleeblatt/broker"
	"kleeblatt/broker/eventstore"
	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A session that subscribes to kleeblatt.session.on_position is resumable. Its events are held back
// until it calls kleeblatt.session.resume. From then on, an eventstore.Reader decides which events
// of its kept subscriptions are sent.

// resumableFlag is a receiver flag: the session is resumable.
const resumableFlag = usesNewestFlag << 1

const (
	// maxHeldUntilResumeBytes limits the events of ordinary subscriptions that are held back until
	// a session calls kleeblatt.session.resume. Beyond it, the session is closed.
	maxHeldUntilResumeBytes = 1 << 20
	// maxResumeArgumentBytes limits the size of the arguments of kleeblatt.session.resume. It
	// allows for the largest position, 65,536 subscription ids, and the list of publications that
	// the client has seen.
	maxResumeArgumentBytes = 3 * eventstore.MaxPositionBytes
	// maxSeenPublications limits the (subscription, publication) pairs that a client may list as
	// already received when it calls kleeblatt.session.resume. A client lists only the events since
	// its last position, and positions are sent at least every 1,024 events. The limit therefore
	// suffices even if the client also lists the events of ordinary subscriptions.
	maxSeenPublications = 1 << 14
)

// resumableSession is the state of a resumable session.
type resumableSession struct {
	storeReader     *eventstore.SessionReader // the session's reader in the event store; nil until it has resumed
	resumeCallID    uint64                    // the id of the session's resume call; 0 until it makes one
	pendingResume   *pendingResume            // the arguments of the resume call, while it waits for the cluster loop
	lastEventSentAt int64                     // when the session was last sent an event of a kept subscription

	// usesKeepOption is set if the client marks each of its kept subscriptions with x_keep. The
	// events of its other subscriptions then need not wait for the resume call.
	usesKeepOption             bool
	resumeNeedsOwnConfirmation bool // a SUBSCRIBE had waitingRequest.needsOwnConfirmation
	isAddingSubscriptions      bool // the new subscriptions of the resume call wait for the sources
	heldEvents                 []heldEvent
	heldBytes                  int
	// the limit for held events was exceeded, so the session is about to be closed
	heldEventsOverflowed bool
	// the subscriptions whose retained events are not sent until the session resumes
	retainedSubscriptionsAwaitingResume []uint64
	// retainedSubscriptionsAwaitingReplay lists the resumed subscriptions whose retained events
	// must wait until the missed events have been replayed, so that the client gets the older
	// events first.
	retainedSubscriptionsAwaitingReplay []uint64
	// wasOrdinary holds the subscriptions that could get events before the resume call. That call
	// may still make them kept.
	wasOrdinary map[uint64]bool

	early earlyStarts
}

func (rs *resumableSession) markAsOrdinary(id uint64) {
	if rs.wasOrdinary == nil {
		rs.wasOrdinary = map[uint64]bool{}
	}
	rs.wasOrdinary[id] = true
}

type pendingResume struct {
	eventstore.Resume
	listedSubscriptionIDs []uint64 // the subscription ids that the client has listed in its resume call, sorted
}

// heldEvent is an event that is held back because the session's resume call may still declare its
// subscription as kept.
type heldEvent struct {
	subscriptionID uint64
	frame          []byte
}

func (w *Worker) resumableSessionOf(slot uint32) *resumableSession {
	if w.sessions.receivers[slot].flags&resumableFlag == 0 {
		return nil
	}
	return w.eventRecovery.resumableSessions[slot]
}

func (w *Worker) storeReaderOf(slot uint32) *eventstore.SessionReader {
	if x := w.resumableSessionOf(slot); x != nil {
		return x.storeReader
	}
	return nil
}

func (w *Worker) becomeResumable(slot uint32, declared bool) {
	if w.resumableSessionOf(slot) != nil {
		return
	}

	for int(slot) >= len(w.eventRecovery.resumableSessions) {
		w.eventRecovery.resumableSessions = append(w.eventRecovery.resumableSessions, nil)
	}

	x := &resumableSession{usesKeepOption: declared}
	w.subscribers.EachHeld(broker.Slot(slot), func(id uint64) bool {
		x.markAsOrdinary(id)
		return true
	})

	w.eventRecovery.resumableSessions[slot] = x
	w.sessions.receivers[slot].flags |= resumableFlag
}

// endResumable turns a resumable session into an ordinary one. It reports whether the session was
// resumable.
func (w *Worker) endResumable(slot uint32) bool {
	x := w.resumableSessionOf(slot)
	if x == nil {
		return false
	}

	if x.storeReader != nil {
		x.storeReader.Close()
	}
	if w.sessions.sessions[slot].state == stateOpen {
		if c := w.outgoingCalls.FindByID(x.resumeCallID); c != nil {
			w.endCallWithError(c, wamp.ErrCanceled, "the session has unsubscribed from "+wamp.TopicPosition)
		}
		w.sendEventsHeldForResume(slot, x)
		w.sendDeferredRetained(slot)
	}

	w.discardEventsHeldForResume(slot, x)
	w.eventRecovery.resumableSessions[slot] = nil
	w.sessions.receivers[slot].flags &^= resumableFlag
	return true
}

// admitResumableEvent reports whether a resumable session gets an event of a kept subscription now.
// The second result is false if the subscription is not kept, in which case the caller must apply
// the ordinary checks.
func (w *Worker) admitResumableEvent(slot uint32, f *wire.Frame, id uint64) (admitted, decided bool) {
	r := w.eventRecovery.resumableSessions[slot].storeReader
	if r == nil || !r.HasSubscription(id) {
		// A kept subscription gets no live events until it has been added to the session's
		// eventstore.Reader.
		return false, w.isKept(slot, id)
	}

	if w.limits.SlowConsumer == DropEvents && w.pauses.waitRule.isLeftBehind(slot) {
		r.SuspendLiveDelivery()
	}
	if q := &w.authorization.quarantine; q.affects(slot) && q.isDelaying() && !q.isFromLocalSource(f) {
		r.SuspendLiveDelivery()
	}

	return w.admitKeptEvent(r, f, id), true
}

// admitKeptEvent reports whether a session gets an event of a kept subscription. It applies
// exclude_me and the publication's filters to the client, including its earlier sessions, and then
// lets the session's eventstore.Reader decide.
func (w *Worker) admitKeptEvent(r *eventstore.SessionReader, f *wire.Frame, id uint64) bool {
	if f.Flags&wire.FlagRetain != 0 {
		w.retainedValues.onSeenEvent(r, id, f)
	}

	switch {
	case f.Flags&wire.FlagExcludeMe != 0 && r.OwnsSession(f.From.Session):
		w.diagnostics.recordMissByKey(w.now, r.SessionSlot,
			missedEventKey(id, w.subscriptionsByID.get(id).match, f.URI), MissOwnPublication)
	case f.Filter.Has != 0 && !w.clientPassesFilter(&f.Filter, r, r.SessionIDs()):
		w.diagnostics.recordMissByKey(w.now, r.SessionSlot,
			missedEventKey(id, w.subscriptionsByID.get(id).match, f.URI), MissExcludedByFilter)
		ids := r.UnverifiedSessionIDs()
		if len(ids) > 0 && !f.IsVolatile() && w.clientPassesFilter(&f.Filter, r, ids) && r.AdmitEvent(f, id) {
			r.RecordUnverifiedRecipient(id)
		}
	case !r.AdmitEvent(f, id):
	// The reader withholds the event.
	case f.Kind == wire.PublishTestament && !w.testaments.admit(r.SessionSlot, id, f):
		r.RecordSkippedEvent()
	case f.Flags&wire.FlagRetain != 0 && w.retainedReplays.skipsLiveEvent(r.SessionSlot, id, f):
		r.RecordSkippedEvent()
	case f.Flags&(wire.FlagOnceSequence|wire.FlagRecordedInHistory) != 0 && r.SkipsHiddenEvent(f, id):
	// The reader skips the event.
	case w.authorization.quarantine.affects(r.SessionSlot) &&
		w.authorization.quarantine.coversKeptEvent(r.SessionSlot, f, id):
		w.diagnostics.recordMissByKey(w.now, r.SessionSlot,
			missedEventKey(id, w.subscriptionsByID.get(id).match, f.URI), MissQuarantined)
		w.stats.EventsQuarantined++
		if !f.IsVolatile() {
			r.RecordDroppedEvent(w.now, id)
		}
	default:
		if f.Flags&wire.FlagRetain != 0 {
			w.retainedValues.onValueSent(r, id, f.URI)
		}
		w.eventRecovery.resumableSessions[r.SessionSlot].lastEventSentAt = w.now
		return true
	}

	r.RecordWithheldEvent()
	return false
}

// recordSkippedOwnEvent records that the publisher in slot does not get its own event. It is not
// inlined, so that the caller's loop stays small.
//
//go:noinline
func (w *Worker) recordSkippedOwnEvent(slot uint32, e *topics.Entry, f *wire.Frame) {
	w.diagnostics.recordMissByKey(w.now, slot, missedEventKey(e.ID, e.Match, f.URI), MissOwnPublication)
	if w.retainedValues.live.isTracked {
		w.retainedValues.onOwnValue(slot, e, f)
	}
	if f.Flags&wire.FlagInReplayBuffer == 0 {
		return
	}
	if x := w.resumableSessionOf(slot); x != nil && x.storeReader != nil && x.storeReader.HasSubscription(e.ID) {
		x.storeReader.RecordWithheldEvent()
	}
}

// clientPassesFilter reports whether a filter admits the reader's client, if the client's sessions
// are sessionIDs.
func (w *Worker) clientPassesFilter(f *topics.Filter, r *eventstore.SessionReader, sessionIDs []uint64) bool {
	s := &w.sessions.sessions[r.SessionSlot]
	if f.Has&topics.HasExclude != 0 && r.IsExcludedBy(f.Exclude) {
		return false
	}

	sessionID := s.id
	for _, id := range sessionIDs {
		if f.Has&topics.HasEligible != 0 && slices.Contains(f.Eligible, id) {
			sessionID = id
		}
	}
	return f.Admits(sessionID, s.authID, s.authRole)
}

// holdUntilResume queues an event if the session has yet to resume and may still declare the
// subscription as kept. It reports whether the event is withheld.
func (w *Worker) holdUntilResume(slot uint32, f *wire.Frame, id uint64) bool {
	x := w.eventRecovery.resumableSessions[slot]
	if x.storeReader != nil || x.usesKeepOption {
		return false
	}
	if x.heldEventsOverflowed {
		return true
	}

	frame := wire.AppendFrame(nil, f)
	if x.heldBytes+len(frame) > maxHeldUntilResumeBytes ||
		!w.chargeDelayedEvent(w.sessions.sessions[slot].poolOwner(), len(frame)) {
		x.heldEventsOverflowed = true
		w.timers.add(timer{
			dueAt: max(w.now, 1),
			kind:  heldEventsOverflowTimer,
			slot:  slot,
			key:   uint64(w.sessions.receivers[slot].conn),
		})
		return true
	}

	x.heldEvents = append(x.heldEvents, heldEvent{id, frame})
	x.heldBytes += len(frame)
	return true
}

func (w *Worker) sendEventsHeldForResume(slot uint32, x *resumableSession) {
	f := &w.scratch.reparsedFrame
	for _, h := range x.heldEvents {
		if w.subscribers.Has(h.subscriptionID, broker.Slot(slot)) && !w.isKept(slot, h.subscriptionID) &&
			f.Parse(h.frame) == nil {
			w.transcoding.clearEventCache()
			w.sendEventTo(slot, f, &topics.Entry{
				Key: topics.Key{Match: w.subscriptionsByID.get(h.subscriptionID).match},
				ID:  h.subscriptionID,
			})
		}
	}

	w.discardEventsHeldForResume(slot, x)
}

func (w *Worker) discardEventsHeldForResume(slot uint32, x *resumableSession) {
	if x.heldBytes > 0 {
		w.resourceUsage.delayedEventPool.Release(w.sessions.sessions[slot].poolOwner(), int64(x.heldBytes))
	}
	x.heldEvents = nil
	x.heldBytes = 0
}

// sendOrDeferRetained sends the retained events of a new subscription. If the session's events are
// held back until it resumes, the retained events are sent then.
func (w *Worker) sendOrDeferRetained(slot uint32, id uint64, added bool) {
	if x := w.resumableSessionOf(slot); x != nil && x.storeReader == nil && (!x.usesKeepOption || w.isKept(slot, id)) {
		if added || !slices.Contains(x.retainedSubscriptionsAwaitingResume, id) {
			x.retainedSubscriptionsAwaitingResume = append(x.retainedSubscriptionsAwaitingResume, id)
		}
		return
	}
	w.startRetainedReplay(slot, id, added)
}

func (w *Worker) sendDeferredRetained(slot uint32) {
	if x := w.resumableSessionOf(slot); x != nil {
		for _, id := range x.retainedSubscriptionsAwaitingResume {
			if w.subscribers.Has(id, broker.Slot(slot)) {
				w.startRetainedReplay(slot, id, true)
			}
		}
		x.retainedSubscriptionsAwaitingResume = nil
	}
}

// reportUnsentEvent records that a session could not be sent an event. If the subscription is kept,
// the client also gets a gap notice, unless the event is volatile.
func (w *Worker) reportUnsentEvent(conn Conn, e *topics.Entry, f *wire.Frame, cause MissCause) {
	slot, isOpen := w.sessions.byConn.get(uint64(conn))
	if isOpen {
		w.diagnostics.recordEventMiss(w.now, slot, e, f, cause)
	}
	if f.IsVolatile() {
		return
	}

	// After background transcoding, a position that includes this event may already be queued; see
	// transcode_heldgaps.go.
	if w.transcoding.backgroundResult != nil {
		h := &w.transcoding.heldOutput
		h.connsThatMissedEvent = append(h.connsThatMissedEvent, conn)
	} else if isOpen {
		if r := w.storeReaderOf(slot); r != nil && r.HasSubscription(e.ID) {
			r.RecordDroppedEvent(w.now, e.ID)
		}
	}
}

// mustEndAfterOutboxDrop reports whether a session must end because its full outbox has refused an
// event. Normally the session's reader stops live delivery before the outbox is full. But if a
// single step fills the outbox, the client may get a position that counts the dropped event as
// received, and would then never learn of the loss.
func (w *Worker) mustEndAfterOutboxDrop(slot uint32) (mustEnd bool) {
	x := w.resumableSessionOf(slot)
	return x != nil && x.storeReader != nil && x.lastEventSentAt == w.now
}

// onResume handles kleeblatt.session.resume. The call has the positional arguments "position",
// "seen" and "subscriptions", and the keyword argument "was".
func (w *Worker) onResume(c *dealer.Call, m *codec.Message) {
	slot := uint32(c.Caller)
	x := w.resumableSessionOf(slot)

	var p *pendingResume
	var reason string
	switch {
	case x == nil:
		reason = "subscribe to " + wamp.TopicPosition + " first"
	case x.resumeCallID != 0:
		reason = "this session has already resumed; use x_keep for further subscriptions"
	default:
		p, reason = w.readResumeArguments(slot, m)
	}
	if reason != "" {
		w.endCallWithError(c, wamp.ErrInvalidArgument,
			w.textWithQuotedName(errorPrefixByMessageType[wamp.Call], m.URI, ": ", reason))
		return
	}

	if !w.keptSubscriptionFitsTableBudget(slot, p.listedSubscriptionIDs) {
		w.endCallWithError(c, wamp.ErrUnavailable,
			w.textWithQuotedName(errorPrefixByMessageType[wamp.Call], m.URI, ": ", tablesFullText))
		return
	}

	w.outgoingCalls.Bind(c, 0, 0, 0)
	x.resumeCallID = c.ID
	x.pendingResume = p

	mustWait := w.eventRecovery.keptSubscriptions.pendingResumes > 0
	for _, id := range p.listedSubscriptionIDs {
		if w.subscribers.Has(id, broker.Slot(slot)) {
			mustWait = w.markSubscriptionKept(slot, id) || mustWait
		}
	}
	if !mustWait {
		w.startStoreReader(slot)
		return
	}

	w.eventRecovery.keptSubscriptions.pendingResumes++
	proposal := w.openProposal(w.sessions.sessions[slot].realm, proposalKey{},
		route.Op{Kind: route.OpAwaitKeptSubscriptionsApplied})
	proposal.waitingRequests = append(proposal.waitingRequests,
		waitingRequest{slot: slot, sessionID: w.sessions.sessions[slot].id})
	w.proposeTableChange(proposal.op, proposal.proposalID)
}

func (w *Worker) onResumeSubscriptionsKept(q *waitingRequest) {
	w.eventRecovery.keptSubscriptions.pendingResumes--
	if w.isSessionOpen(q) {
		w.startStoreReader(q.slot)
	}
}

// readResumeArguments reads the arguments of kleeblatt.session.resume, or returns the reason why
// they are invalid.
func (w *Worker) readResumeArguments(slot uint32, m *codec.Message) (p *pendingResume, reason string) {
	s := &w.sessions.sessions[slot]
	args, kwargs := codec.ReadPayload(w.sessions.receivers[slot].serializer, m.Payload)
	hasOtherKeyword := slices.ContainsFunc(kwargs, func(k codec.DictEntry) bool { return k.Key != "was" })
	if len(args) == 0 || len(args) > 3 || hasOtherKeyword {
		return nil, "pass position, seen and subscriptions as positional arguments; the only keyword is was"
	}

	args = append(args, nil, nil)
	p = &pendingResume{
		Resume: eventstore.Resume{SessionSlot: slot, SessionID: s.id, SignatureScope: s.identityScope(true)},
	}
	p.CompactPositions = w.sessions.ofBridge.has(slot)

	if args[0] != nil {
		text, ok := args[0].(string)
		if !ok || len(text) > eventstore.MaxPositionBytes {
			return nil, "the position must be null, or the string from the last " + wamp.TopicPosition + " event"
		}
		var err error
		p.Position, err = w.eventRecovery.store.ParsePosition(w.now, p.SignatureScope, wamp.UnsafeBytes(text))
		if err != nil {
			return nil, err.Error() + "; resume with null, and treat earlier events as missed"
		}
	}

	pairs, ok := args[1].([]any)
	ok = (ok || args[1] == nil) && len(pairs) <= maxSeenPublications
	for i := 0; ok && i < len(pairs); i++ {
		pair, _ := readIDs(pairs[i], 2)
		ok = len(pair) == 2
		if ok {
			p.SeenEvents = append(p.SeenEvents, eventstore.SeenEvent{Subscription: pair[0], Publication: pair[1]})
		}
	}
	if !ok {
		return nil, "seen must be a list of at most 16384 [subscription id, publication id] pairs"
	}

	p.listedSubscriptionIDs, ok = readIDs(args[2], maxResumeArgumentBytes)
	if !ok && args[2] != nil {
		return nil, "subscriptions must be a list of subscription ids"
	}
	slices.Sort(p.listedSubscriptionIDs)

	newest := w.newestSubscriptions.bySlot[slot]
	usesNewest := func(id uint64) bool { return newest.intervalsBySubscription[id] != 0 }
	if newest != nil && slices.ContainsFunc(p.listedSubscriptionIDs, usesNewest) {
		return nil, "a subscription with x_newest skips events, so it cannot be resumed; leave it out of the list"
	}

	for _, k := range kwargs {
		if k.Value != nil {
			p.EarlierSessions, ok = readIDs(k.Value, eventstore.MaxSessionIDsInPosition)
			if !ok {
				return nil, "was must be a list of at most 16 session ids"
			}
		}
	}
	return p, ""
}

// startStoreReader creates a session's event store reader, once the subscriptions in its resume
// call have been marked as kept.
func (w *Worker) startStoreReader(slot uint32) {
	x := w.resumableSessionOf(slot)
	if x == nil || x.pendingResume == nil {
		return
	}

	p := x.pendingResume
	p.KeptSubscriptions = make([]eventstore.ResumingSubscription, 0, w.subscribers.Held(broker.Slot(slot)))
	w.subscribers.EachHeld(broker.Slot(slot), func(id uint64) bool {
		if key, kept := w.eventRecovery.keptSubscriptions.storeKeys[slotSubscription{id, slot}]; kept {
			_, listed := slices.BinarySearch(p.listedSubscriptionIDs, id)
			p.KeptSubscriptions = append(p.KeptSubscriptions, eventstore.ResumingSubscription{
				ID:                 id,
				Key:                key,
				ListedInResumeCall: listed,
				IsResubscribed:     x.usesKeepOption && !listed,
			})
		}
		return true
	})

	p.MissingSubscriptionIDs = w.subscriptionsNotResumed(slot, p)

	w.retainedValues.onResume(slot, &p.Resume)
	var added []eventstore.ResumingSubscription
	x.storeReader, added = w.eventRecovery.store.Resume(w.now, &p.Resume)
	x.pendingResume = nil

	for _, id := range x.retainedSubscriptionsAwaitingResume {
		if x.storeReader.HasSubscription(id) {
			x.retainedSubscriptionsAwaitingReplay = append(x.retainedSubscriptionsAwaitingReplay, id)
		}
	}
	x.retainedSubscriptionsAwaitingResume = slices.DeleteFunc(x.retainedSubscriptionsAwaitingResume,
		x.storeReader.HasSubscription)

	w.sendEventsHeldForResume(slot, x)
	w.inboxes.wake(slot)
	if len(added) > 0 {
		x.isAddingSubscriptions = true
		w.eventRecovery.keptStarts.add(keptStart{
			waitingRequest: waitingRequest{
				slot:                 slot,
				sessionID:            w.sessions.sessions[slot].id,
				needsOwnConfirmation: x.resumeNeedsOwnConfirmation,
			},
			addedByResume: added,
		})
	} else {
		x.wasOrdinary = nil
		w.sendDeferredRetained(slot)
	}
}

// subscriptionsNotResumed returns the subscriptions for which a resume reports not_resumed. It
// overwrites p.listedSubscriptionIDs.
func (w *Worker) subscriptionsNotResumed(slot uint32, p *pendingResume) []uint64 {
	ids := slices.DeleteFunc(p.listedSubscriptionIDs, func(id uint64) bool {
		return w.isKept(slot, id) || id == positionSubscriptionID
	})
	if p.Position == nil { // the client's first session has missed nothing
		return ids
	}

	// Each node creates meta events for its current subscribers, so no replay buffer has them.
	for _, kept := range p.KeptSubscriptions {
		if !kept.IsResubscribed && w.subscriptionsByID.get(kept.ID).isForMetaEvents() {
			ids = append(ids, kept.ID)
		}
	}
	return ids
}

// isForMetaEvents reports whether a subscription selects meta events. A pattern for all topics does
// not count, because its subscriber follows the application's events, and those can be resumed.
func (s subscription) isForMetaEvents() bool {
	if s.match == wamp.Exact {
		return wamp.IsReservedURI(wamp.UnsafeBytes(s.topic))
	}

	isCatchAll := strings.Trim(s.topic, ".") == ""
	return !isCatchAll && slices.ContainsFunc(wamp.MetaTopics[:], func(topic string) bool {
		return auth.Matches(s.match, s.topic, topic)
	})
}

// onResumeLimitTimer ends a resumable session that has too many events held back, or whose position
// is too large for its client.
func (w *Worker) onResumeLimitTimer(t timer) {
	switch {
	case w.sessions.sessions[t.slot].state != stateOpen:
		return
	case t.kind == heldEventsOverflowTimer:
		w.abortSession(t.slot, wamp.ErrUnavailable,
			"too many events are waiting (1 MiB, or less at the node's limit of delayed events) "+
				"because this session has subscribed to "+wamp.TopicPosition+
				" and has not called "+wamp.ProcedureResume+"; call it right after subscribing")
	default:
		w.abortSession(t.slot, wamp.ErrPayloadSizeExceeded,
			"the position of this session is larger than the messages that its "+
				"client accepts; accept larger messages, or keep fewer subscriptions")
	}
}

// readIDs reads a list of at most limit ids.
func readIDs(v any, limit int) (ids []uint64, ok bool) {
	list, ok := v.([]any)
	if !ok || len(list) > limit {
		return nil, false
	}

	for _, v := range list {
		id, isNumber := v.(uint64)
		if !isNumber || !wamp.ValidID(id) {
			return nil, false
		}
		ids = append(ids, id)
	}
	return ids, true
}
