package worker

import (
	"math"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// recoveryState connects the sessions to the worker's event store. The store holds the events; the
// other fields hold the sessions' options and the responses that wait for the store.
type recoveryState struct {
	store *eventstore.Store
	host  storeHost
	// the state of each resumable session, by slot; nil for other sessions
	resumableSessions []*resumableSession
	// the publisher sequences of each open session that uses them, by slot
	onceSequencesBySlot map[uint32]*publisherSequences

	historyReads   historyReads
	awaitedRetries awaitedRetries
	readScheduler  readScheduler

	ackQueues         ackQueues
	withheldAcks      withheldAcks
	lossCloses        lossCloses
	keptSubscriptions keptSubscriptions
	keptStarts        keptStarts
}

// storeHost connects the event store to the worker: it implements the store's callbacks.
type storeHost struct {
	worker *Worker
	// storeHasAdvanced is set when the store has advanced, so that queued acknowledgements or
	// pending kept subscriptions may be ready. The worker checks them after the store has returned.
	storeHasAdvanced bool
	wakeAt           int64 // the earliest time for which scheduleStoreTick has set a timer; 0 if there is none
	nodeIsLeaving    bool  // the node is about to exit
	// the cluster loop has been notified that the event store is ready for the node's shutdown
	shutdownReadyReported bool
	replayedFrame         wire.Frame
}

func (w *Worker) initEventStore() {
	c := &w.config
	w.eventRecovery.withheldAcks.init(w, &w.config.Realms.SyncedHistories)
	w.eventRecovery.readScheduler.init(w, w.outgoingCalls, c)
	w.eventRecovery.host.worker = w
	w.eventRecovery.keptStarts.worker = w

	bytes := c.KeptBytes
	if bytes == 0 {
		bytes = eventstore.DefaultMaxBytes
	}
	replayPageBytes := maxResumeReplayPageBytes
	if c.OutboxBytes > 0 {
		replayPageBytes = min(replayPageBytes, c.OutboxBytes/4)
	}

	w.eventRecovery.store = eventstore.New(eventstore.Config{
		WorkerIndex:           c.Index,
		MaxBytes:              bytes / c.Count,
		ReplayBytes:           replayPageBytes,
		PageBytes:             c.PageBytes,
		SigningKey:            c.Key,
		BufferBytes:           c.KeptTopicBytes,
		ReadersPerBatch:       c.ReaderBatch,
		ResumeGrace:           c.resumeGrace(),
		StepLimit:             c.StepLimit,
		BytesBetweenPositions: c.BytesBetweenPositions,
		NodeMemory:            &c.Realms.ReplayBuffers,
		NodeMaxBytes:          bytes,
	}, &w.eventRecovery.host)
	w.eventRecovery.historyReads.init(w, w.eventRecovery.store, &w.stats, c)
}

// maxResumeReplayPageBytes limits the bytes that one page of replayed events adds to a session's
// outbox when the session's subscriptions overlap.
const maxResumeReplayPageBytes = 512 << 10

func (w *Worker) onEventStoreView(v *eventstore.RosterView) {
	if c := &w.topicMatchCache; c.keptTopics != v.Topics {
		c.keptTopics = v.Topics
		c.keptVersion++
	}

	w.eventRecovery.host.nodeIsLeaving = v.Nodes.All[0].Leaving
	w.eventRecovery.store.SetRosterView(w.now, v)
	w.handleStoreProgress()
}

func (w *Worker) onStoreMessage(node route.NodeSlot, msg []byte) {
	if int(node) >= topics.MaxNodes || w.eventRecovery.store.Receive(w.now, uint8(node), msg) != nil {
		w.stats.BadFrames++
	}
	w.handleStoreProgress()
}

func (w *Worker) tickStore() {
	if w.now >= w.eventRecovery.host.wakeAt {
		w.eventRecovery.host.wakeAt = 0
	}
	w.eventRecovery.host.storeHasAdvanced = true
	w.eventRecovery.store.Tick(w.now)
	w.handleStoreProgress()
}

// scheduleStoreTick schedules a call of tickStore for the given time, unless an earlier call is
// scheduled.
func (w *Worker) scheduleStoreTick(at int64) {
	at = max(at, 1)
	if w.eventRecovery.host.wakeAt == 0 || at < w.eventRecovery.host.wakeAt {
		w.eventRecovery.host.wakeAt = at
		w.timers.add(timer{dueAt: at, kind: storeTimer})
	}
}

func (w *Worker) handleStoreProgress() {
	h := &w.eventRecovery.host
	if !h.storeHasAdvanced {
		return
	}

	h.storeHasAdvanced = false
	w.near.advance()
	w.eventRecovery.keptStarts.advance()
	w.eventRecovery.historyReads.advanceLastEventsCalls(w.now)
	w.sendReadyAcks()

	if w.eventRecovery.store.TakeReplicationStall() {
		w.notifyTables(route.Op{Kind: route.OpReplicationStalled})
	}
	if !h.shutdownReadyReported && w.eventRecovery.store.ReadyForShutdown() {
		h.shutdownReadyReported = true
		w.notifyTables(route.Op{Kind: route.OpEventStoreSealed})
	}
}

func (h *storeHost) Send(to eventstore.Address, lane uint64, msg []byte) {
	w := h.worker
	at := len(w.arena)
	w.arena = append(w.arena, msg...)
	frame := w.arena[at:len(w.arena):len(w.arena)]

	if to.Slot != 0 {
		e := w.newEffect(FxForward)
		e.Nodes.Add(to.Slot)
		e.Lane = lane
		e.Bytes = frame
		return
	}

	for i := range (eventstore.AddressedWorkers(msg, w.config.Count) &^ w.selfWorkerSet).Each {
		e := w.newEffect(FxPostToWorker)
		e.Worker = uint8(i)
		e.Bytes = frame
	}
}

func (h *storeHost) WakeAt(at int64) { h.worker.timers.add(timer{dueAt: at, kind: storeTimer}) }

func (h *storeHost) OnProgress() { h.storeHasAdvanced = true }

func (h *storeHost) IsCongested(r *eventstore.SessionReader) bool {
	w := h.worker
	slot := r.SessionSlot
	q := &w.authorization.quarantine
	return w.isBackedUp(slot) || (q.affects(slot) && q.isDelaying())
}

func (h *storeHost) ReplayPublication(r *eventstore.SessionReader, frame []byte) {
	w := h.worker
	f := &h.replayedFrame
	realm := w.sessions.sessions[r.SessionSlot].realm
	if f.Parse(frame) != nil || !f.Kind.Publishes() || wamp.UnsafeString(f.Realm) != realm.Name {
		w.stats.BadFrames++
		return
	}

	f.Filter.Sort()
	w.transcoding.clearEventCache()
	for _, e := range w.matchesOf(realm, f.URI).entries {
		if r.HasSubscription(e.ID) && w.admitKeptEvent(r, f, e.ID) {
			w.sendEventTo(r.SessionSlot, f, e)
			if f.Flags&wire.FlagRecordedInHistory != 0 {
				w.eventRecovery.historyReads.recordReplayedEvent(w.sessions.sessions[r.SessionSlot].id, e.ID, f)
			}
			if f.Flags&wire.FlagRetain != 0 {
				w.retainedValues.onReplayed(r.SessionSlot, e.ID, f)
			}
		}
	}
}

// sendEventTo sends a publication to one session. The caller must first call
// transcodingState.clearEventCache, once per publication.
func (w *Worker) sendEventTo(slot uint32, f *wire.Frame, e *topics.Entry) {
	r := &w.sessions.receivers[slot]
	w.fanout.receiverConnsBuffer = append(w.fanout.receiverConnsBuffer, r.conn)
	w.sendEvents(f, w.sessions.sessions[slot].realm, &receiverGroup{
		entry:           e,
		conns:           w.fanout.receiverConnsBuffer[len(w.fanout.receiverConnsBuffer)-1:],
		maxMessageBytes: r.maxMessageBytes,
		serializer:      r.serializer,
	})
}

func gapNotice(g eventstore.Gap) codec.Dict {
	return codec.Dict{
		{Key: "reason", Value: g.Reason.String()},
		{Key: "subscriptions", Value: g.Subscriptions},
		{Key: "node", Value: g.Node},
		{Key: "complete", Value: g.Reason.LosesNoAcknowledgedEvents()},
	}
}

func (h *storeHost) SendPosition(r *eventstore.SessionReader, position []byte, gaps []eventstore.Gap) {
	w := h.worker
	msg := h.encodePositionEvent(r.SessionSlot, wamp.UnsafeString(position), gaps)
	if len(msg) <= int(min(w.sessions.receivers[r.SessionSlot].maxMessageBytes, math.MaxInt32)) {
		w.sendBytes(r.SessionSlot, msg, true)
		w.effects[len(w.effects)-1].MayWait = true
	} else {
		w.onPositionTooLarge(r)
	}
}

func (h *storeHost) UnsettledValues(r *eventstore.SessionReader) []eventstore.LastValue {
	return h.worker.retainedValues.unsettledValues(r)
}

// encodePositionEvent allocates only for gap notices.
func (h *storeHost) encodePositionEvent(slot uint32, position string, gaps []eventstore.Gap) []byte {
	w := h.worker
	if len(gaps) == 0 {
		at := len(w.arena)
		s := w.sessions.receivers[slot].serializer
		w.arena = codec.AppendPositionEvent(w.arena, s, positionSubscriptionID, w.randomID(), position)
		return w.arena[at:len(w.arena):len(w.arena)]
	}

	list := make([]any, len(gaps))
	for i, g := range gaps {
		list[i] = gapNotice(g)
	}
	return w.encodeSessionTopicEvent(slot, positionSubscriptionID, position, list)
}

// onPositionTooLarge handles a position that exceeds the client's maximum message size. It stops
// the session's reader now, and ends the session in a later step, because ending it now would
// publish its testaments in the middle of another publication.
func (w *Worker) onPositionTooLarge(r *eventstore.SessionReader) {
	w.timers.add(timer{
		dueAt: max(w.now, 1),
		kind:  positionTooLargeTimer,
		slot:  r.SessionSlot,
		key:   uint64(w.sessions.receivers[r.SessionSlot].conn),
	})
	r.Close()
}

func (h *storeHost) CompleteResume(r *eventstore.SessionReader, result eventstore.Result) {
	w := h.worker

	x := w.resumableSessionOf(r.SessionSlot)
	for _, id := range x.retainedSubscriptionsAwaitingReplay {
		if r.HasSubscription(id) {
			w.startRetainedReplay(r.SessionSlot, id, false)
		}
	}
	x.retainedSubscriptionsAwaitingReplay = nil

	if c := w.outgoingCalls.FindByID(x.resumeCallID); c != nil {
		w.sendResultValues(c, codec.Dict{
			{Key: "replayed", Value: result.ReplayedEvents},
			{Key: "complete", Value: result.Complete},
			{Key: "pending", Value: result.HasPendingSources},
		})
	}
}
