package worker

import (
	"math"
	"math/bits"

	"kleeblatt/broker"
	"kleeblatt/broker/eventstore"
	"kleeblatt/broker/history"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// receiverGroup is a group of receivers that get the same EVENT, because they share a subscription
// and a serializer.
type receiverGroup struct {
	entry           *topics.Entry
	conns           []Conn
	maxMessageBytes uint32 // the smallest maximum message size among the receivers, in bytes
	serializer      wamp.Serializer
}

// fanoutState is the state of delivering a publication to this worker's subscribers.
type fanoutState struct {
	// the backing array for the connection lists of this step's EVENTs (receiverGroup.conns,
	// FxFanout)
	receiverConnsBuffer []Conn
	// the backing array for the connection lists from which filterBySize has removed receivers
	filteredConns  []Conn
	receiverGroups []receiverGroup  // the receivers of the last publication, which a publish batch reuses
	sharedPayloads []*sharedPayload // the payloads that several EVENTs of this step share

	batch        publishBatch
	arrival      eventstore.Arrival // whether this x_once publication is a repeat, or late
	valueOrder   valueOrder
	eventDetails codec.EventDetails

	skippedEventLogLimiter logLimiter // limits the log messages about events that cannot be transcoded
	oversizedEvents        oversizedEventReporter
}

func (f *fanoutState) reset() {
	f.receiverConnsBuffer = f.receiverConnsBuffer[:0]
	f.filteredConns = f.filteredConns[:0]
}

// deliverPublication sends the publication f to this worker's subscribers. slot is the publisher's
// slot. If the publisher is on another worker, slot is noSlot and node is the publisher's node. The
// result reports whether the next publication to the topic would have the same receivers, so that a
// publish batch can reuse them.
func (w *Worker) deliverPublication(
	f *wire.Frame,
	realm *route.Realm,
	to *topicMatches,
	slot uint32,
	node route.NodeSlot,
) (reusable bool) {
	w.fanout.receiverGroups = w.fanout.receiverGroups[:0]
	reusable = true
	w.fanout.arrival = eventstore.Arrival{}
	w.fanout.valueOrder = valueOrder{}

	if f.Flags&(wire.FlagOnceSequence|wire.FlagRecordedInHistory|wire.FlagRetain|wire.FlagDated) != 0 {
		if f.Flags&wire.FlagDated != 0 {
			reusable = false // each publication needs its own date
			w.config.Realms.HistoryClock().Observe(w.now, f.Date)
		}
		if f.Flags&wire.FlagOnceSequence != 0 {
			w.fanout.arrival = w.eventRecovery.store.RecordArrival(w.now, &f.Once, uint8(node))
		}
		if f.Flags&wire.FlagRecordedInHistory != 0 {
			reusable = false
			w.eventRecovery.historyReads.recordLiveEvent(w.now, f, to)
		}
		if f.Flags&wire.FlagRetain != 0 {
			w.config.Realms.HybridClock().Observe(f.KnownVersion())
			w.retainedValues.beginLive(f, realm, to.entries)
		}
	}

	if w.retainedReplays.unfinishedCount > 0 {
		w.retainedReplays.beforeLiveEvent(f, realm, to.entries, w.fanout.arrival.IsRepeat || w.fanout.arrival.IsLate())
	}

	hasReaders := w.eventRecovery.store.HasSessionReaders()
	if hasReaders {
		w.eventRecovery.store.BeginLivePublication(w.now, uint8(node), f)
		// A publish batch would bypass the event store, which must see every sequence number
		// because new subscriptions start from the latest one.
		reusable = reusable && f.Flags&wire.FlagInReplayBuffer == 0
	}

	for _, e := range to.entries {
		if e.Workers&w.selfWorkerSet == 0 {
			continue
		}
		all := w.subscribers.Subscribers(e.ID)
		if len(all) == 0 {
			continue
		}

		// Each pass collects the subscribers that use one serializer. Usually all use the same, so
		// there is only one pass.
		s := w.sessions.receivers[all[0]].serializer
		var done serializerSet
		for s < wamp.SerializerBound {
			others, checked := w.collectReceiverGroup(f, e, all, s, slot, node)
			reusable = reusable && !checked
			done = done | 1<<s
			s = wamp.Serializer(bits.TrailingZeros8(uint8(others &^ done)))
		}
	}

	w.sendToReceiverGroups(f, realm, to, slot != noSlot)
	if w.retainedValues.live.isTracked {
		w.retainedValues.finishLive(f, realm, node)
	}
	if hasReaders {
		w.eventRecovery.store.FinishLivePublication()
	}
	w.pauses.publisherLimit.count(f, node, &w.fanout)
	return reusable
}

// collectReceiverGroup adds one audience (a group of receivers of the same EVENT) to
// fanoutState.receiverGroups: the subscribers that use serializer s and get the event. It returns
// the set of the other serializers among the subscribers, and whether any subscriber needed an
// individual check.
func (w *Worker) collectReceiverGroup(
	f *wire.Frame,
	e *topics.Entry,
	all []broker.Slot,
	s wamp.Serializer,
	slot uint32,
	node route.NodeSlot,
) (others serializerSet, checked bool) {
	excludedSlot := slot
	if f.Flags&wire.FlagExcludeMe == 0 {
		excludedSlot = noSlot
	}

	conns := w.fanout.receiverConnsBuffer
	limit := uint32(math.MaxUint32)
	plain := needsNoSubscriberChecks(f)
	for _, at := range all {
		if uint(at) >= uint(len(w.sessions.receivers)) {
			continue
		}
		if uint32(at) == excludedSlot {
			w.recordSkippedOwnEvent(excludedSlot, e, f)
			continue
		}

		r := &w.sessions.receivers[at]
		if r.serializer != s {
			others |= 1 << r.serializer
			continue
		}

		if !plain || r.flags != 0 {
			checked = true
			isAdmitted := w.admitEventForSubscriber(uint32(at), f, e, slot, node)
			if w.retainedValues.live.isTracked {
				w.retainedValues.live.record(uint32(at), e.ID, isAdmitted)
			}
			if !isAdmitted {
				continue
			}
		}

		conns = append(conns, r.conn)
		limit = min(limit, r.maxMessageBytes)
	}

	if len(conns) > len(w.fanout.receiverConnsBuffer) {
		w.fanout.receiverGroups = append(w.fanout.receiverGroups,
			receiverGroup{e, conns[len(w.fanout.receiverConnsBuffer):], limit, s})
		w.fanout.receiverConnsBuffer = conns
	}
	return others, checked
}

// sendToReceiverGroups sends the publication f to each group of receivers in
// fanoutState.receiverGroups, and records it in the matching histories. It transcodes the payload
// once per serializer, and encodes each EVENT once. published is true if the publisher is on this
// worker.
func (w *Worker) sendToReceiverGroups(f *wire.Frame, realm *route.Realm, to *topicMatches, published bool) {
	w.transcoding.clearEventCache()
	eventCountBefore := w.stats.Events
	for i := range w.fanout.receiverGroups {
		w.sendEvents(f, realm, &w.fanout.receiverGroups[i])
	}

	if deliveries := w.stats.Events - eventCountBefore; to.trafficCounters.IsValid() {
		c := to.trafficCounters.CountsForNewEvent()
		c.Deliveries += deliveries
		if published {
			c.Published(len(f.Payload.Raw))
			to.trafficCounters.SetLastPublisher(f.From.Session)
		}
	} else {
		to.trafficCounters = w.countEventTraffic(f, realm, to, published, deliveries)
	}

	if w.histories.Recording() > 0 && !w.fanout.arrival.IsRepeat && to.workers&w.selfWorkerSet != 0 {
		if !w.histories.Record(w.config.Realms.HistoryClock().WallMicros(w.now)/1e3, f, to.entries) {
			bytes, limit := w.histories.LastSkipped()
			size := history.Oversize{Bytes: bytes, Limit: limit}
			w.fanout.oversizedEvents.report(w, &w.stats.HistoryTooLarge, w.now, f, size)
		}
	}
}

// admitEventForSubscriber reports whether one subscriber gets an event now, and pauses the
// publisher if that subscriber is congested. It is the slow path of delivery, for subscribers with
// receiver flags and for publications that need per-subscriber checks.
func (w *Worker) admitEventForSubscriber(
	at uint32,
	f *wire.Frame,
	e *topics.Entry,
	slot uint32,
	node route.NodeSlot,
) bool {
	flags := w.sessions.receivers[at].flags
	if flags&resumableFlag != 0 {
		if admitted, decided := w.admitResumableEvent(at, f, e.ID); decided {
			if admitted && flags&outboxCongestedFlag != 0 {
				w.applyBackpressure(at, f, slot, node)
			}
			return admitted
		}
	}

	switch {
	case w.fanout.arrival.IsRepeat &&
		!w.eventRecovery.awaitedRetries.has(w.eventRecovery.store, at, e.ID, f, w.fanout.arrival):
		return false
	case f.Filter.Has != 0 && !w.passesFilter(f, at):
		w.diagnostics.recordEventMiss(w.now, at, e, f, MissExcludedByFilter)
	case f.Flags&(wire.FlagRetain|wire.FlagRecordedInHistory) != 0 && w.alreadyReceived(at, e.ID, f):
		return false
	case flags&quarantineFlags != 0 && !isFromLocalClient(f, node) &&
		w.authorization.quarantine.coversSubscription(at, e.ID):
		// A session never gets its own testament, so it does not miss it.
		if !w.testaments.isPrematureFor(at, f) {
			w.diagnostics.recordEventMiss(w.now, at, e, f, MissQuarantined)
			w.stats.EventsQuarantined++
		}
	case (f.Flags&wire.FlagRetain != 0 || flags&usesNewestFlag != 0) &&
		!w.fanout.valueOrder.admit(w, at, e.ID, f, node):
		return false
	case flags&resumableFlag != 0 && w.holdUntilResume(at, f, e.ID):
		w.retainedValues.live.isDelayed = true
		return false
	case f.Kind == wire.PublishTestament && !w.testaments.admit(at, e.ID, f):
		return false
	default:
		if f.Flags&wire.FlagOnceSequence != 0 {
			w.eventRecovery.recordOrdinaryDelivery(w.now, at, e.ID, f, w.fanout.arrival)
		}
		if flags&usesNewestFlag != 0 && w.newestSubscriptions.delay(w.now, at, e, f) {
			w.retainedValues.live.isDelayed = true
			return false
		}
		w.applyBackpressure(at, f, slot, node)
		return !w.retainedValues.tryDropValue(at, f, e)
	}
	return false
}

// passesFilter reports whether the publication's exclude and eligible lists admit the session. The
// check runs on the subscriber's worker, because that worker knows the subscriber's identity
// (BWL-09).
func (w *Worker) passesFilter(f *wire.Frame, slot uint32) bool {
	s := &w.sessions.sessions[slot]
	return f.Filter.Admits(s.id, s.authID, s.authRole)
}

// sendEvents encodes one EVENT and sends it to all receivers in a. If their serializer cannot
// represent the payload, they are skipped and counted. That does not affect other receivers or the
// publisher.
func (w *Worker) sendEvents(f *wire.Frame, realm *route.Realm, a *receiverGroup) {
	e := a.entry
	conns := a.conns
	p := &f.Payload
	pass := &f.Pass

	if a.serializer != f.Serializer {
		x := w.transcoding.backgroundResult
		if x == nil {
			if w.needsBackgroundConversion(f, a.serializer) {
				w.sendEventsAfterConversion(f, realm, a)
				return
			}
			x = w.transcoding.transcodeEvent(f, a.serializer)
		}

		if x.err != nil {
			w.stats.EventsUncarriable += uint64(len(conns))
			w.logUnrepresentable(f, x.err)
			for _, c := range conns {
				w.reportUnsentEvent(c, e, f, MissUnrepresentable)
			}
			return
		}
		p = &x.payload
		pass = &x.passthruOptions
	}

	at := len(w.arena)
	if at > maxUnsharedEventBytes && len(p.Raw) >= minSharedPayloadBytes {
		w.sendSharedEvents(f, realm, a, p, pass)
		return
	}

	hasNoDetails := e.Match == wamp.Exact && f.Flags&(wire.FlagDisclose|wire.FlagRetain) == 0 && f.From.Trust == 0 &&
		pass.N == 0
	if hasNoDetails && a.serializer == wamp.MsgPack {
		w.arena = codec.AppendMsgPackEventFast(w.arena, e.ID, f.ID, p)
	} else if hasNoDetails && a.serializer == wamp.JSON {
		w.arena = codec.AppendJSONEventFast(w.arena, e.ID, f.ID, p)
	} else {
		w.setEventDetails(f, e.ID, e.Match)
		w.fanout.eventDetails.Passthrough = *pass
		w.arena = codec.AppendEvent(w.arena, a.serializer, e.ID, f.ID, &w.fanout.eventDetails, *p)
	}

	msg := w.arena[at:len(w.arena):len(w.arena)]
	if uint64(len(msg)) > uint64(a.maxMessageBytes) {
		conns = w.filterBySize(conns, len(msg), e, f)
		if len(conns) == 0 {
			return
		}
	}

	w.countSentEvents(realm, len(conns))
	x := w.newEffect(FxFanout)
	x.Conns = conns
	x.Bytes = msg
	x.Urgent = !hasNoDetails && w.retainedValues.isUrgentValue(f, e)
	if !w.trafficMeter.SkipsEvent() {
		w.countSampledEvent(conns, w.subscribers.Subscribers(e.ID), len(msg))
	}
}

// countSentEvents counts EVENTs that are passed to connections.
func (w *Worker) countSentEvents(realm *route.Realm, n int) {
	w.stats.Events += uint64(n)
	w.stats.Sent += uint64(n)
	w.realmStatsOf(realm).Events += uint64(n)
}

// setEventDetails fills fanoutState.eventDetails with the EVENT details of a publication, for the
// subscription with that id and match policy.
func (w *Worker) setEventDetails(f *wire.Frame, id uint64, match wamp.Match) {
	d := &w.fanout.eventDetails
	*d = codec.EventDetails{TrustLevelPlusOne: uint64(f.From.Trust)}
	if match != wamp.Exact { // subscribers of a pattern get the topic (PBS-06)
		d.Topic = f.URI
	}
	if f.Flags&wire.FlagRetain != 0 && w.retainedValues.versionReaderCounts[id] > 0 {
		d.Version, d.Original = w.subscriptionsByID.get(id).realm.VersionDetails(f)
	}
	if f.Flags&wire.FlagDisclose != 0 {
		d.Publisher = f.From.Session
		d.PublisherAuthID = wamp.UnsafeString(f.From.AuthID)
		d.PublisherAuthRole = wamp.UnsafeString(f.From.AuthRole)
	}
}

// filterBySize returns the connections whose clients accept a message of that size (PUB-09), and
// counts the others.
func (w *Worker) filterBySize(conns []Conn, size int, e *topics.Entry, f *wire.Frame) []Conn {
	from := len(w.fanout.filteredConns)
	for _, c := range conns {
		slot, ok := w.sessions.byConn.get(uint64(c))
		if ok && uint64(size) <= uint64(w.sessions.receivers[slot].maxMessageBytes) {
			w.fanout.filteredConns = append(w.fanout.filteredConns, c)
		} else {
			w.stats.EventsTooLarge++
			w.reportUnsentEvent(c, e, f, MissTooLarge)
		}
	}
	return w.fanout.filteredConns[from:]
}
