package worker

import (
	"math"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The table change that retains a publication can arrive before that publication, and before
// earlier ones. The worker therefore records the retained events that it has sent to new
// subscribers, and skips those live events (P15). They normally arrive within milliseconds.

// replayKey identifies a retained event that a subscriber has got.
type replayKey struct{ session, subscription, publication uint64 }

// startKey identifies a follower by its startedAt, and a topic by its hash.
type startKey struct{ follower, topic uint64 }

// startValue is the retained event with which a follower has begun on a topic.
type startValue struct{ version, publisher uint64 }

// wasReplayed reports whether the session has been sent this publication as a retained event of the
// subscription.
func (w *Worker) wasReplayed(slot uint32, subscription, publication uint64) bool {
	return w.retainedReplays.sentEvents.Get(replayKey{w.sessions.sessions[slot].id, subscription, publication})
}

// skipsLiveEvent reports whether a subscriber has already had a live event as a retained event, or
// has begun with a newer one.
func (s *retainedReplaySet) skipsLiveEvent(slot uint32, id uint64, f *wire.Frame) bool {
	w := s.worker
	if w.wasReplayed(slot, id, f.ID) {
		return true
	}

	version := f.KnownVersion()
	follower := w.retainedValues.followersBySlot[slot][id]
	if version == 0 || follower == nil || version >= follower.highestStartVersion {
		return false
	}

	// Another publisher's event can be concurrent, and a kept subscription must not miss it.
	start := s.startValues.Get(startKey{follower.startedAt, topics.Hash(wamp.UnsafeString(f.URI))})
	return version < start.version && (f.From.Session == start.publisher || !w.isKept(slot, id))
}

// startRetainedReplay sends the matching retained events to a subscriber, after SUBSCRIBED
// (RET-07). The parameter added is true for a new subscriber, which must not get these events again
// as live events. It is false for a repeated SUBSCRIBE, because the client's earlier listeners
// still need the live events that are in flight.
func (w *Worker) startRetainedReplay(slot uint32, id uint64, added bool) {
	s := &w.sessions.sessions[slot]
	f := w.retainedValues.followersBySlot[slot][id]
	r := &retainedReplay{
		subscription:       w.subscriptionsByID.get(id),
		subscriptionID:     id,
		sessionID:          s.id,
		authID:             s.authID,
		authRole:           s.authRole,
		slot:               slot,
		suppressLiveCopies: added,
		includesOwnEvents:  f != nil && f.wantsStored,
		maxStartVersion:    math.MaxUint64,
	}
	w.retainedReplays.start(r, w.now)
}

// latestOf returns the event of one topic that the replay sends, or nil.
func (r *retainedReplay) latestOf(events *topics.TopicEvents) *topics.RetainedEvent {
	if !r.includesOwnEvents {
		return events.LatestFor(r.sessionID, r.authID, r.authRole)
	}

	e := events.Find(r.sessionID, nil, r.authID, func(e *topics.RetainedEvent) bool {
		return e.Filter.Admits(r.sessionID, r.authID, r.authRole)
	})
	if e == nil || e.Void {
		return nil
	}
	return e
}

// retainedCause is the reason for which a subscriber gets a retained event.
type retainedCause uint8

const (
	sentInReplay retainedCause = iota
	sentAheadOfReplay
	sentAsCorrection
)

// sendRetained sends one event of a replay, and returns its size. isAhead is set if the replay has
// not reached its topic.
func (w *Worker) sendRetained(to *retainedReplay, e *topics.RetainedEvent, isAhead bool) int {
	f := &w.scratch.retainedEventFrame
	if route.ParseRetainedEvent(f, e) != nil {
		w.stats.BadFrames++
		return 0
	}

	if to.suppressLiveCopies {
		w.retainedReplays.sentEvents.Put(replayKey{to.sessionID, to.subscriptionID, e.ID}, true)
	}
	x := w.retainedValues.followersBySlot[to.slot][to.subscriptionID]
	if to.suppressLiveCopies && x != nil && x.isCreator {
		start := startValue{min(e.Clock, to.maxStartVersion), e.Publisher}
		w.retainedReplays.startValues.Put(startKey{x.startedAt, topics.Hash(e.Topic)}, start)
		x.highestStartVersion = max(x.highestStartVersion, start.version)
	}
	w.retainedValues.onRetainedSent(to, e)

	cause := sentInReplay
	if isAhead {
		cause = sentAheadOfReplay
	}
	return w.sendRetainedFrame(to.slot, to.subscriptionID, to.match, f, cause)
}

// sendRetainedFrame sends an EVENT with the detail retained, and returns its size.
func (w *Worker) sendRetainedFrame(slot uint32, id uint64, match wamp.Match, f *wire.Frame, cause retainedCause) int {
	r := &w.sessions.receivers[slot]
	p, pass, err := w.transcoding.transcodeFrame(f, r.serializer, codec.LossUseNearest)
	if err != nil {
		w.stats.EventsUncarriable++
		w.logUnrepresentable(f, err)
		return len(f.Payload.Raw)
	}
	if cause == sentAheadOfReplay && r.serializer == wamp.JSON && w.sessions.ofBridge.has(slot) {
		pass = codec.WithAheadMark(pass)
	}

	w.setEventDetails(f, id, match)
	w.fanout.eventDetails.Retained = true
	w.fanout.eventDetails.Correction = cause == sentAsCorrection
	w.fanout.eventDetails.Cleared = f.Flags&wire.FlagTombstone != 0
	w.fanout.eventDetails.Passthrough = pass
	at := len(w.arena)
	w.arena = codec.AppendEvent(w.arena, r.serializer, id, f.ID, &w.fanout.eventDetails, p)
	size := len(w.arena) - at

	if uint64(size) > uint64(r.maxMessageBytes) {
		w.arena = w.arena[:at]
		w.stats.EventsTooLarge++
		return size
	}

	// Another client may discard the event, because it has had its id before.
	if x := w.retainedValues.followersBySlot[slot][id]; x != nil && x.wantsStored {
		w.retainedValues.onValueSent(w.storeReaderOf(slot), id, f.URI)
	}

	w.stats.Events++
	w.stats.EventsRetained++
	w.realmStatsOf(w.sessions.sessions[slot].realm).Events++
	w.send(slot, at, w.limits.SlowConsumer == DropEvents) // see retained_overflow.go
	if r.flags&usesNewestFlag != 0 {
		w.newestSubscriptions.startInterval(w.now, slot, id, match, f)
	}
	return size
}

func (w *Worker) confirmRepeatedSubscribe(r *retainedReplay, response subscribeResponse) {
	w.removePendingRequest(r.slot, route.OpSubscribe, 0)
	w.sendSubscribeResponse(r.slot, r.subscriptionID, response)
}

func (w *Worker) scheduleReplayTick(after int64) {
	w.timers.add(timer{dueAt: max(w.now+after, 1), kind: retainedReplayTimer})
}

// submitRetainedEvent passes a publication to the cluster loop as a retained event.
func (w *Worker) submitRetainedEvent(f *wire.Frame, realm *route.Realm, o *codec.Options) {
	w.notifyTables(w.newRetainOp(f, realm, o))
}

func (w *Worker) newRetainOp(f *wire.Frame, realm *route.Realm, o *codec.Options) route.Op {
	at := len(w.arena)
	w.arena = wire.AppendWithoutSequenceFields(w.arena, f)
	op := route.Op{
		Kind:      route.OpRetain,
		Realm:     realm.Name,
		Session:   f.From.Session,
		Element:   string(w.arena[at:]),
		RetainFor: int64(min(o.RetainFor, math.MaxInt64)),
		Version:   f.Version,
		User:      w.userChargedForRetained(f.From.Session),
	}

	if f.Flags&wire.FlagOnceSequence != 0 {
		if predecessors, ok := w.eventRecovery.store.PredecessorsOf(&f.Once); ok {
			op.Predecessors = predecessors
		}
	}
	return op
}
