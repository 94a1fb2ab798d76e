package broker

import (
	"slices"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// AddTestament implements wamp.session.add_testament(topic, args, kwargs; publish_options, scope).
func (b *Broker) AddTestament(slot uint32, callID uint64, m *codec.Message) {
	f := &b.core.Scratch.ReparsedFrame
	scope, err, text := b.testaments.parseAddTestamentCall(f, slot, m)
	if err != "" {
		b.calls.FailCall(callID, err, text)
		return
	}

	if b.core.HasHooks {
		options := codec.EncodedKeywordArgument(b.core.Sessions.Receivers[slot].Serializer, m.Payload,
			"publish_options")
		outcome, err, text := b.host.RunHooks(slot, hook.Testament, f.URI, options, &f.Payload)
		switch outcome {
		case session.HookRefused:
			b.calls.FailCall(callID, err, text)
			return
		case session.HookDropped:
			b.calls.Reply(callID)
			return
		case session.HookEndedSession:
			return
		}
	}

	if err, text := b.testaments.add(slot, scope, f); err != "" {
		b.calls.FailCall(callID, err, text)
		return
	}

	publication, _ := b.testaments.publicationOf(slot, m)
	origin := b.host.AcceptGrant(slot, auth.Publish, wamp.Exact, &publication)
	b.host.RecordGrant(slot, session.Holding{Kind: session.HeldTestament, ID: b.testaments.lastSortKey(slot)}, origin)
	if f.Flags&wire.FlagRetain != 0 {
		b.replyAfterCommit(slot, callID)
	} else {
		b.calls.Reply(callID)
	}
	b.core.ChargeTableChange(slot, len(f.URI)+len(f.Payload.Raw))
}

// FlushTestaments implements wamp.session.flush_testaments(; scope).
func (b *Broker) FlushTestaments(slot uint32, callID uint64, m *codec.Message) {
	scope, ok := readScope(b.core.Sessions.Receivers[slot].Serializer, m.Payload)
	if !ok {
		b.calls.FailCall(callID, wamp.ErrInvalidArgument, "scope must be detached or destroyed")
		return
	}

	hadRetained := b.testaments.hasRetained(slot, scope)
	b.testaments.discardScope(slot, scope)
	if hadRetained {
		b.replyAfterCommit(slot, callID)
	} else {
		b.calls.Reply(callID)
	}
}

// hasRetained reports whether a session has a testament with the option retain in a scope. A
// durable realm stores those.
func (t *testaments) hasRetained(slot uint32, scope wire.Scope) bool {
	list := t.bySlot[slot]
	return list != nil && slices.ContainsFunc(list.elementsByScope[scope], func(element string) bool {
		f, _ := t.parse(element)
		return f.Flags&wire.FlagRetain != 0
	})
}

// authorize checks the right to publish to the testament's topic. It permits a call that has no
// valid topic, because testaments.parseAddTestamentCall then rejects that call with a more specific
// error.
func (t *testaments) authorize(slot uint32, m *codec.Message) (disclose, ok bool) {
	q, hasTopic := t.publicationOf(slot, m)
	if !hasTopic {
		return false, true
	}
	return t.broker.host.Authorize(slot, auth.Publish, wamp.Exact, &q)
}

// AuthorizeTestament reports whether a session may publish the testament that it wants to add.
func (b *Broker) AuthorizeTestament(slot uint32, m *codec.Message) bool {
	_, ok := b.testaments.authorize(slot, m)
	return ok
}

// publicationOf returns the request that an add_testament call is authorized as, or false if the
// call has no valid topic.
func (t *testaments) publicationOf(slot uint32, m *codec.Message) (q codec.Message, ok bool) {
	b := t.broker
	serializer := b.core.Sessions.Receivers[slot].Serializer
	values := codec.EncodedArguments(serializer, m.Payload)
	if len(values) == 0 {
		return q, false
	}

	topic, ok := codec.DecodeText(serializer, values[0])
	if !ok || !session.ValidURI(wamp.UnsafeBytes(topic), wamp.Exact, b.core.Sessions.BySlot[slot].Realm.StrictURI) {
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
	p := t.broker.core.OpenProposal(realm, session.ProposalKey{}, op)
	t.broker.core.ProposeTableChange(op, p.ProposalID)
}

// publish delivers a testament to the subscribers on all workers and nodes. With confirm, a
// per-topic history without the option disks reports when a peer has the record.
func (t *testaments) publish(realm *route.Realm, f *wire.Frame, confirm bool) {
	b := t.broker
	to := b.matchesOf(realm, f.URI)
	b.assignSequenceNumber(f, to, confirm && to.historyDisks == 0)
	t.copies.recordArrival(b.core.Now, f)

	b.fanout.isPublishingTestament = true
	b.deliverPublication(f, realm, to, session.NoSlot, 0)
	b.fanout.isPublishingTestament = false
	b.forwardPublication(f, to, session.NoSlot)
	b.core.Stats.Testaments++
}
