package worker

import (
	"math"

	"kleeblatt/broker"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// storeHost is the worker as its event store sees it.
type storeHost struct {
	w *Worker
	// progress is set when acknowledgements or starts may be complete. They are looked at once the store has returned.
	progress bool
	wakeAt   int64 // of the worker's own deadlines for them; 0: none is set
	leaving  bool  // the node is about to exit
	sealed   bool  // the cluster loop has been told that the store is sealed
	frame    wire.Frame
}

func (w *Worker) newStore() {
	c := &w.config
	w.host.w = w
	bytes := c.KeptBytes
	if bytes == 0 {
		bytes = eventstore.DefaultMaxBytes
	}
	replay := maxReplayBytes
	if c.OutboxBytes > 0 {
		replay = min(replay, c.OutboxBytes/4)
	}
	w.store = eventstore.New(eventstore.Config{
		Worker: c.Index, MaxBytes: bytes / c.Count, ReplayBytes: replay, PageBytes: c.PageBytes, Key: c.Key,
	}, &w.host)
}

// maxReplayBytes bounds what one page adds to a session's outbox when its subscriptions overlap.
const maxReplayBytes = 512 << 10

func (w *Worker) onView(v *eventstore.View) {
	w.cache.kept, w.host.leaving = v.Topics, v.Nodes.All[0].Leaving
	w.store.SetView(w.now, v)
	w.afterStore()
}

func (w *Worker) onStoreMessage(node route.NodeSlot, msg []byte) {
	if w.store.Receive(w.now, uint8(node), msg) != nil {
		w.stats.BadFrames++
	}
	w.afterStore()
}

func (w *Worker) tickStore() {
	if w.now >= w.host.wakeAt {
		w.host.wakeAt = 0
	}
	w.host.progress = true
	w.store.Tick(w.now)
	w.afterStore()
}

// wakeStore asks for tickStore at a time.
func (w *Worker) wakeStore(at int64) {
	if at = max(at, 1); w.host.wakeAt == 0 || at < w.host.wakeAt {
		w.host.wakeAt = at
		w.timers.add(timer{at: at, kind: storeTimer})
	}
}

func (w *Worker) afterStore() {
	h := &w.host
	if !h.progress {
		return
	}
	h.progress = false
	w.finishStarts()
	w.releaseAcks()
	if !h.sealed && w.store.Sealed() {
		h.sealed = true
		w.proposeSession(route.Op{Kind: route.OpSealed})
	}
}

func (h *storeHost) Send(to eventstore.Address, lane uint64, msg []byte) {
	w := h.w
	at := len(w.arena)
	w.arena = append(w.arena, msg...)
	frame := w.arena[at:len(w.arena):len(w.arena)]
	if to.Slot != 0 {
		e := w.effect(FxForward)
		e.Nodes.Add(to.Slot)
		e.Lane, e.Bytes = lane, frame
		return
	}
	for i := range (eventstore.Workers(msg, w.config.Count) &^ w.me).Each {
		e := w.effect(FxPost)
		e.Worker, e.Bytes = uint8(i), frame
	}
}

func (h *storeHost) WakeAt(at int64) { h.w.timers.add(timer{at: at, kind: storeTimer}) }

func (h *storeHost) Progress() { h.progress = true }

func (h *storeHost) Congested(r *eventstore.Reader) bool {
	return h.w.receivers[r.Slot].flags&congested != 0
}

func (h *storeHost) Replay(r *eventstore.Reader, frame []byte) {
	w, f := h.w, &h.frame
	realm := w.sessions[r.Slot].realm
	if f.Parse(frame) != nil || !f.Kind.Publishes() || wamp.Text(f.Realm) != realm.Name {
		w.stats.BadFrames++
		return
	}
	f.Filter.Sort()
	w.formed = 0
	for _, e := range w.matchesOf(realm, f.URI).entries {
		if r.Has(e.ID) && w.readerTakes(r, f, e.ID) {
			w.sendEventTo(r.Slot, f, e)
		}
	}
}

// sendEventTo sends a publication to one session. The caller resets w.formed for each publication.
func (w *Worker) sendEventTo(slot uint32, f *wire.Frame, e *broker.Entry) {
	r := &w.receivers[slot]
	w.conns = append(w.conns, r.conn)
	w.sendEvents(f, w.sessions[slot].realm, &audience{e, w.conns[len(w.conns)-1:], r.maxMessage, r.serializer})
}

func (h *storeHost) Position(r *eventstore.Reader, position []byte, gaps []eventstore.Gap) {
	w := h.w
	list := make([]any, len(gaps))
	for i, g := range gaps {
		list[i] = codec.Dict{
			{Key: "reason", Value: g.Reason.String()}, {Key: "subscriptions", Value: g.Subscriptions},
			{Key: "node", Value: g.Node}, {Key: "complete", Value: g.Reason.Complete()},
		}
	}
	if msg := w.sessionEvent(r.Slot, positionSubscription, wamp.Text(position), list); len(msg) <= int(min(w.receivers[r.Slot].maxMessage, math.MaxInt32)) {
		w.sendBytes(r.Slot, msg, true)
	} else {
		// Ending the session here would publish its testaments in the middle of another publication.
		w.timers.add(timer{at: max(w.now, 1), kind: positionTimer, slot: r.Slot, key: uint64(w.receivers[r.Slot].conn)})
		r.Close()
	}
}

func (h *storeHost) Resumed(r *eventstore.Reader, result eventstore.Result) {
	w := h.w
	if q, ok := w.queries[r]; ok {
		delete(w.queries, r)
		w.answerQuery(q, result)
		return
	}
	x := w.resumableOf(r.Slot)
	for _, id := range x.afterReplay {
		if r.Has(id) {
			w.replay(r.Slot, id, false)
		}
	}
	x.afterReplay = nil
	if c := w.caller.FindByID(x.call); c != nil {
		w.returnValues(c, codec.Dict{
			{Key: "replayed", Value: result.Replayed}, {Key: "complete", Value: result.Complete}, {Key: "pending", Value: result.Pending},
		})
	}
}
