package worker

import (
	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// mayAddTestament reports whether the session may publish to the topic of an add_testament call.
func (w *Worker) mayAddTestament(slot uint32, m *codec.Message) bool {
	_, ok := w.testaments.authorize(slot, m)
	return ok
}

// addTestament implements wamp.session.add_testament(topic, args, kwargs; publish_options, scope).
func (w *Worker) addTestament(c *dealer.Call, m *codec.Message) {
	slot := uint32(c.Caller)
	f := &w.scratch.reparsedFrame
	scope, err, text := w.testaments.parseAddTestamentCall(f, slot, m)
	if err != "" {
		w.endCallWithError(c, err, text)
		return
	}

	if w.hooks.installedHooks != nil {
		options := codec.EncodedKeywordArgument(w.sessions.receivers[slot].serializer, m.Payload, "publish_options")
		outcome, err, text := w.hooks.runHooks(slot, hook.Testament, f.URI, options, &f.Payload)
		switch outcome {
		case hookRefused:
			w.endCallWithError(c, err, text)
			return
		case hookDropped:
			w.sendEmptyResult(c)
			return
		case hookEndedSession:
			return
		}
	}

	if err, text := w.testaments.add(slot, scope, f); err != "" {
		w.endCallWithError(c, err, text)
		return
	}

	publication, _ := w.testaments.publicationOf(slot, m)
	origin := w.authorization.rechecks.acceptGrant(slot, auth.Publish, wamp.Exact, &publication)
	w.authorization.grants.setOrigin(slot, holding{heldTestament, w.testaments.lastSortKey(slot)}, origin)
	w.sendEmptyResult(c)
	w.chargeTableChange(slot, len(f.URI)+len(f.Payload.Raw))
}

// flushTestaments implements wamp.session.flush_testaments(; scope).
func (w *Worker) flushTestaments(c *dealer.Call, m *codec.Message) {
	slot := uint32(c.Caller)
	scope, ok := readScope(w.sessions.receivers[slot].serializer, m.Payload)
	if !ok {
		w.endCallWithError(c, wamp.ErrInvalidArgument, "scope must be detached or destroyed")
		return
	}

	w.testaments.discardScope(slot, scope)
	w.sendEmptyResult(c)
}

// authorize checks the right to publish to the testament's topic. It permits a call that has no
// valid topic, because testaments.parseAddTestamentCall then rejects that call with a more specific
// error.
func (t *testaments) authorize(slot uint32, m *codec.Message) (disclose, ok bool) {
	q, hasTopic := t.publicationOf(slot, m)
	if !hasTopic {
		return false, true
	}
	return t.worker.authorize(slot, auth.Publish, wamp.Exact, &q)
}

// publicationOf returns the request that an add_testament call is authorized as, or false if the
// call has no valid topic.
func (t *testaments) publicationOf(slot uint32, m *codec.Message) (q codec.Message, ok bool) {
	w := t.worker
	serializer := w.sessions.receivers[slot].serializer
	values := codec.EncodedArguments(serializer, m.Payload)
	if len(values) == 0 {
		return q, false
	}

	topic, ok := codec.DecodeText(serializer, values[0])
	if !ok || !validURI(wamp.UnsafeBytes(topic), wamp.Exact, w.sessions.sessions[slot].realm.StrictURI) {
		return q, false
	}

	q = codec.Message{Type: m.Type, Request: m.Request, URI: wamp.UnsafeBytes(topic)}
	if b := codec.EncodedKeywordArgument(serializer, m.Payload, "publish_options"); b != nil {
		// parseAddTestamentCall reports an error.
		q.Options, q.Pass, _ = new(codec.Parser).ParsePublishOptions(serializer, b)
	}

	q.Options.Has |= codec.OptAcknowledge // a denial must get a response
	q.Options.Acknowledge = true
	return q, true
}

// proposeTestamentDue sends an OpTestamentDue to the cluster loop. Once that operation is applied,
// the worker calls publishUnlessSuperseded.
func (t *testaments) proposeTestamentDue(realm *route.Realm, op route.Op) {
	p := t.worker.openProposal(realm, proposalKey{}, op)
	t.worker.proposeTableChange(op, p.proposalID)
}

// publish delivers a testament to the subscribers on all workers and nodes. With confirm, a
// per-topic history without the option disks reports when a peer has the record.
func (t *testaments) publish(realm *route.Realm, f *wire.Frame, confirm bool) {
	w := t.worker
	to := w.matchesOf(realm, f.URI)
	w.assignSequenceNumber(f, to, confirm && to.historyDisks == 0)
	t.copies.recordArrival(w.now, f)

	w.tail.isPublishingTestament = true
	w.deliverPublication(f, realm, to, noSlot, 0)
	w.tail.isPublishingTestament = false
	w.forwardPublication(f, to, noSlot)
	w.stats.Testaments++
}
