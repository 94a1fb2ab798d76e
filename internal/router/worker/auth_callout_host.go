package worker

import (
	"kleeblatt/dealer"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/router/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// isCallout reports whether the router itself made the call.
func (w *Worker) isCallout(c *dealer.Call) bool {
	return w.sessions.sessions[c.Caller].state == stateInternal
}

// workerCalloutHost implements calloutHost.
type workerCalloutHost struct{ worker *Worker }

func (h workerCalloutHost) currentMessage() (encoded []byte, receivedAt int64) {
	return h.worker.currentInput.encodedMessage, h.worker.currentInput.receivedAt
}

func (h workerCalloutHost) onMessage(slot uint32, msg []byte) { h.worker.onMessage(slot, msg) }

func (h workerCalloutHost) reloadGeneration() uint32 {
	return h.worker.authorization.reloadRecheck.reloadGeneration
}

func (h workerCalloutHost) applyReload(slot uint32) { h.worker.applyReload(slot) }

func (h workerCalloutHost) openInternalSession(realm *route.Realm) uint32 {
	w := h.worker
	slot := w.sessions.allocateSlot()
	w.sessions.sessions[slot] = session{id: w.newSessionID(), realm: realm, role: w.authorization.quotaOf(realm, realm.DefaultRole()), state: stateInternal}
	w.sessions.receivers[slot] = receiver{serializer: wamp.MsgPack, maxMessageBytes: route.MaxQueryBytes}
	return slot
}

func (h workerCalloutHost) routeCallout(c *dealer.Call, call callout) {
	w := h.worker
	w.outgoingCalls.Touch(c, w.now)
	f := &w.scratch.requestFrame
	*f = wire.Frame{Tried: f.Tried[:0], Filter: f.Filter}
	f.Kind, f.Call, f.Worker = wire.Invoke, c.ID, uint8(w.config.Index)
	f.Realm, f.URI = wamp.UnsafeBytes(call.realm.Name), wamp.UnsafeBytes(call.procedure)
	f.From.Session = w.sessions.sessions[c.Caller].id
	f.Serializer = wamp.MsgPack
	_, f.Payload = codec.AppendPayload(nil, wamp.MsgPack, call.args, nil)
	w.routeCall(c, f, nil, wire.RefusedCalleeGone)
}

func (h workerCalloutHost) cancelCall(c *dealer.Call) {
	closedCall := *c
	h.worker.outgoingCalls.Close(c)
	h.worker.sendCancelToCallee(&closedCall, wamp.CancelKillNoWait)
}

func (h workerCalloutHost) pauseSession(slot uint32) { h.worker.pauseSession(slot) }

func (h workerCalloutHost) unpauseSession(slot uint32) { h.worker.unpauseSession(slot, 1) }

func (h workerCalloutHost) abortSession(slot uint32, reason, message string) {
	h.worker.abortSession(slot, reason, message)
}

func (h workerCalloutHost) disconnect(slot uint32, reason End) {
	h.worker.setEndReason(reason)
	h.worker.closeConnection(slot)
}
