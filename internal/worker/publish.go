package worker

import (
	"kleeblatt/broker/eventstore"
	"kleeblatt/broker/history"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// noSlot is the slot of a session that is not on this worker.
const noSlot = ^uint32(0)

// onPublish routes one publication. It delivers the event to this worker's subscribers, and sends
// one copy to each other worker and node that has subscribers.
//
// Not every publication passes through here: publishInBatch bypasses onPublish for all but the
// first of a publishBatch. A check of the payload, or a count of publications, belongs in both.
func (w *Worker) onPublish(slot uint32, m *codec.Message) {
	s := &w.sessions.sessions[slot]
	o := &m.Options

	// A publisher must announce payload passthru in HELLO before it uses it (PPT-02).
	if usesPassthru(o) && s.wampRoles.PublisherFeatures&wamp.FeaturePayloadPassthru == 0 {
		w.abortForViolation(slot, passthruUnannouncedText)
		return
	}

	acknowledge := wantsAck(m)
	var sequence *eventstore.OnceSequence
	// These options are handled before validation, so that x_after takes effect even if the
	// publication is refused.
	if o.Has&(codec.OptOnce|codec.OptAfter) != 0 {
		var reason string
		sequence, reason = w.onceSequenceOf(slot, o)
		if reason != "" {
			w.failPublish(slot, m, acknowledge, wamp.ErrInvalidArgument, reason)
			return
		}
	}

	x := w.topicMatchCache.realmCacheOf(s.realm)
	to := w.topicMatchCache.cachedMatches(x, m.URI)
	if to == nil && (!validURI(m.URI, wamp.Exact, s.realm.StrictURI) || wamp.IsReservedURI(m.URI)) {
		w.failPublish(slot, m, acknowledge, wamp.ErrInvalidURI, w.invalidTopicText(m.URI, s.realm))
		return
	}

	roleDisclosesPublisher, permitted := w.authorize(slot, auth.Publish, wamp.Exact, m)
	if !permitted {
		return
	}

	if to == nil {
		to = w.topicMatchCache.computeMatches(x, m.URI)
	}

	disclose, allowed := s.decideDisclosure(o)
	if !allowed {
		w.failPublish(slot, m, acknowledge, wamp.ErrDiscloseMeDisallowed, "")
		return
	}

	if w.hooks.installedHooks != nil && !w.runPublishHooks(slot, m, acknowledge) {
		return
	}

	f := &w.scratch.requestFrame
	f.Kind = wire.Publish
	f.Flags = wire.PublishFlags(o, disclose || roleDisclosesPublisher)
	f.Realm = wamp.UnsafeBytes(s.realm.Name)
	f.URI = m.URI
	f.ID = w.randomID()
	f.From = s.publisherIdentity(f.Flags)
	f.Serializer = w.sessions.receivers[slot].serializer
	f.Pass = m.Pass
	f.Payload = m.Payload
	f.Filter.Has = 0
	if o.Has&(codec.OptFilters|codec.OptVolatile) != 0 {
		f.Filter = wire.FilterOf(o)

		// Subscribers rely on the replay for the order of a sequence, and for a retained value that
		// they have missed.
		if o.Volatile && sequence == nil && f.Flags&wire.FlagRetain == 0 {
			f.MakeVolatile()
		}
	}

	if sequence != nil {
		sequence.AssignPublicationID(w.now, f, o.OnceNumber)
		if s.authSource == route.AuthRelay &&
			!w.eventRecovery.onceSequencesBySlot[slot].admitFromRelay(w, slot, m, f, to) {
			return
		}
	}
	if to.historyDisks != 0 && !w.eventRecovery.withheldAcks.admit(slot, m, f, to.historyLimits, w.now) {
		return
	}
	if f.Flags&wire.FlagRetain != 0 {
		f.SetVersion(w.versionOf(f, s.realm))
		if o.RetainRequired {
			w.retainBeforeDelivery(slot, m, f, sequence)
			return
		}
	}

	if s.paceFlags&sendsBurstFlag != 0 {
		w.pauses.bursts.markPublication(slot, f)
	}

	tooLarge := w.assignSequenceNumber(f, to, acknowledge)
	w.stats.Published++
	s.countPublication(to, len(m.Payload.Raw))

	// Start a publish batch, in which later publications skip authorization. That is not possible
	// with an authorizer or hooks, which may decide differently about each message.
	if w.deliverPublication(f, s.realm, to, slot, 0) && hasNoPublishOptions(m) && s.role.Authorizer == nil &&
		w.hooks.installedHooks == nil {
		w.fanout.batch.begin(slot, s.realm, x, m.URI, to)
	}

	if to.needsFrame(w.selfWorkerSet) { // this check is inlined, and saves the call
		w.forwardPublication(f, to, slot)
	}
	if f.Flags&wire.FlagRetain != 0 {
		w.submitRetainedEvent(f, s.realm, o)
		w.chargeTableChange(slot, len(f.URI)+len(f.Payload.Raw))
	}

	if acknowledge {
		w.acknowledgePublication(slot, m.Request, f, to, sequence, tooLarge)
	}
}

// assignSequenceNumber gives a publication this worker's next sequence number. The encoded frame
// includes the number only if the topic has a kept subscription or a per-topic history. In the
// latter case, the publication is also added to that history. For a history without per_topic, it
// gets a date. The acknowledge parameter is true if the publisher has requested PUBLISHED. The
// result is true if the publication is too large for the per-topic history.
func (w *Worker) assignSequenceNumber(f *wire.Frame, to *topicMatches, acknowledge bool) (tooLarge bool) {
	f.Number = w.eventRecovery.store.NextPublicationNumber()
	if to.isStored {
		return w.attachSequenceNumber(f, to, acknowledge)
	}
	return false
}

func (w *Worker) attachSequenceNumber(f *wire.Frame, to *topicMatches, acknowledge bool) (tooLarge bool) {
	source := w.eventRecovery.store.Source()
	f.Node = source.Node
	f.Worker = source.Worker
	if len(to.keptSubscriptionKeys) > 0 {
		f.Flags |= wire.FlagInReplayBuffer
	}

	if to.hasSharedHistory && !history.FiltersBySessionID(&f.Filter) {
		f.Flags |= wire.FlagDated
		f.Date = w.config.Realms.HistoryClock().NextDate(w.now)
	}

	// An event for chosen sessions is not meant for later readers, unlike one that excludes some.
	if !to.hasHistory || f.Filter.Has&topics.HasEligible != 0 {
		return false
	}

	f.Flags |= wire.FlagRecordedInHistory
	at := len(w.arena)
	w.arena = history.AppendRecordFrame(w.arena, f)
	frame := w.arena[at:]
	w.arena = w.arena[:at]
	if size := history.CheckRecordSize(f, len(frame), to.historyLimits); size.TooLarge() {
		f.Flags &^= wire.FlagRecordedInHistory
		w.fanout.oversizedEvents.report(w, &w.stats.HistoryTooLarge, w.now, f, size)
		return true
	}

	op := route.Op{Kind: route.OpRecordInHistory, Element: string(frame)}
	switch {
	case !acknowledge:
	// The publisher does not wait for the record.
	case to.historyDisks != 0:
		op.SyncTicket = w.eventRecovery.withheldAcks.issueTicket(f.Number, len(frame))
	default:
		op.PublisherAwaitsRecord = true
		w.eventRecovery.ackQueues.historyConfirmationsRequested++
	}
	w.notifyTables(op)
	return false
}

// forwardPublication encodes a publication of this worker once, appends it to the replay buffers,
// and sends it to the other workers and nodes that have subscribers.
func (w *Worker) forwardPublication(f *wire.Frame, to *topicMatches, slot uint32) {
	if !to.needsFrame(w.selfWorkerSet) {
		return
	}

	frame := w.encodeFrame(f)
	if len(to.keptSubscriptionKeys) > 0 && !f.IsVolatile() {
		w.appendToReplayBuffers(f, frame, to.keptSubscriptionKeys)
	}

	for i := range (to.workers &^ w.selfWorkerSet).Each {
		w.postToWorker(i, frame)
	}

	if to.nodes.Empty() {
		return
	}
	if slot != noSlot && !w.limits.SkipSlowLinks {
		for n := range to.nodes.Each {
			if w.peers.nodesWithFullLink.Has(n) {
				w.chargePublication(slot, n, to, len(frame))
			}
		}
	}
	w.forwardToNodes(to.nodes, frame)
}

// needsFrame reports whether a publication goes to a replay buffer, or to receivers outside the
// given worker.
func (t *topicMatches) needsFrame(self topics.WorkerSet) bool {
	return t.workers&^self != 0 || !t.nodes.Empty() || len(t.keptSubscriptionKeys) > 0
}

// appendToReplayBuffers appends a publication to the replay buffers. A publication that is too
// large is stored without its payload. The earlier events then stay available, and only subscribers
// that missed this one get a gap notice.
func (w *Worker) appendToReplayBuffers(f *wire.Frame, frame []byte, keys []uint64) {
	if len(frame) > eventstore.MaxEventBytes {
		withoutPayload := *f
		withoutPayload.Flags = f.Flags | wire.FlagTombstone
		withoutPayload.Pass = codec.Passthrough{}
		withoutPayload.Payload = codec.Payload{}
		frame = w.encodeFrame(&withoutPayload)
	}
	w.eventRecovery.store.BufferPublication(w.now, frame, keys)
}

// failPublish sends an ERROR if the PUBLISH requested an acknowledgement. Other publications fail
// silently (PUB-04).
func (w *Worker) failPublish(slot uint32, m *codec.Message, acknowledge bool, uri, text string) {
	if acknowledge {
		w.denyRequest(slot, m, uri, text)
	} else {
		w.tail.onRefusal(slot, m.Type, m.URI, uri, text)
	}
}

// onPublishFrame delivers a publication from another worker to this worker's subscribers.
func (w *Worker) onPublishFrame(node route.NodeSlot, f *wire.Frame) {
	if w.fanout.batch.tryContinueWithFrame(f) {
		w.sendToReceiverGroups(f, w.fanout.batch.realm, w.fanout.batch.matches, false)
		w.pauses.publisherLimit.count(f, node, &w.fanout)
		return
	}

	realm := w.config.Realms.Get(wamp.UnsafeString(f.Realm))
	if realm == nil {
		return
	}

	x := w.topicMatchCache.realmCacheOf(realm)
	to := w.topicMatchCache.cachedMatches(x, f.URI)
	if to == nil {
		if !realm.Served() {
			return
		}
		if !validURI(f.URI, wamp.Exact, realm.StrictURI) {
			w.stats.BadFrames++
			return
		}
		to = w.topicMatchCache.computeMatches(x, f.URI)
	}

	if w.deliverPublication(f, realm, to, noSlot, node) && needsNoSubscriberChecks(f) {
		w.fanout.batch.begin(noSlot, realm, x, f.URI, to)
	}
}

// decideDisclosure reports whether the session's identity is disclosed to receivers, and whether
// the realm allows its option disclose_me.
func (s *session) decideDisclosure(o *codec.Options) (disclose, allowed bool) {
	requested := o.Has&codec.OptDiscloseMe != 0 && o.DiscloseMe
	switch s.realm.Disclosure {
	case route.DiscloseAlways:
		return true, true
	case route.DiscloseNever:
		return false, !requested
	case route.DiscloseByRules:
		return false, true
	}
	return requested, true
}

// publisherIdentity returns the identity for a publication's frame. It includes the authid and
// authrole only if they are disclosed.
func (s *session) publisherIdentity(flags uint16) wire.Identity {
	i := s.identity()
	if flags&wire.FlagDisclose == 0 {
		i.AuthID = nil
		i.AuthRole = nil
	}
	return i
}

func (s *session) identity() wire.Identity {
	return wire.Identity{
		Session:  s.id,
		AuthID:   wamp.UnsafeBytes(s.authID),
		AuthRole: wamp.UnsafeBytes(s.authRole),
		Trust:    s.role.trustLevelPlusOne,
	}
}
