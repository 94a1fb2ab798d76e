package worker

import (
	"bytes"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// queuedMessageOverhead is the estimated memory of a queuedMessage without its bytes.
const queuedMessageOverhead = 104

// queuedKind is what an inbox needs to know about a message before its turn.
type queuedKind uint8

const (
	queuedOther queuedKind = iota // that includes a message that will be refused
	queuedCall
	queuedPublish
	queuedUnsubscribe
	queuedUnregister
	queuedSubscriptionQuery // a call of a meta procedure that reads or changes the subscriptions
	queuedRegistrationQuery // the same for the registrations
	queuedResponse          // YIELD or ERROR
	queuedTruncated         // the start of an oversized message
	queuedLast              // it may end the session, so nothing is read after it

	// The following concern only their own session.
	queuedSubscribe
	queuedRegister
	queuedPing
	queuedRenewal
	queuedHandled // only its request id is left
)

// outlivesConnection reports whether a message may concern other sessions.
func (k queuedKind) outlivesConnection() bool { return k < queuedSubscribe }

func queuedKindOf(m *codec.Message) queuedKind {
	switch {
	case m.Type == wamp.Goodbye || m.Type == wamp.Abort:
		return queuedLast
	case m.Type == wamp.Subscribe:
		return queuedSubscribe
	case m.Type == wamp.Register:
		return queuedRegister
	case m.Type == wamp.Unsubscribe && session.IsPingID(m.ID):
		return queuedPing
	case m.Type == wamp.Unsubscribe:
		return queuedUnsubscribe
	case m.Type == wamp.Unregister:
		return queuedUnregister
	case m.Type == wamp.Call && bytes.HasPrefix(m.URI, []byte("wamp.registration.")):
		return queuedRegistrationQuery
	case m.Type == wamp.Call && bytes.HasPrefix(m.URI, []byte("wamp.subscription.")) && string(m.URI) != wamp.ProcedureGetEvents:
		return queuedSubscriptionQuery
	case m.Type == wamp.Call && string(m.URI) == wamp.ProcedureRenew && m.Options.Has&codec.OptProgress == 0:
		return queuedRenewal
	case m.Type == wamp.Call && !wamp.IsReservedURI(m.URI):
		return queuedCall
	case m.Type == wamp.Publish && !wamp.IsReservedURI(m.URI):
		return queuedPublish
	}
	return queuedOther
}

// queuedMessage is a message in an inbox.
type queuedMessage struct {
	encoded   []byte
	kind      queuedKind
	mayPass   bool // it is a SUBSCRIBE that no other session can observe
	requestID uint64
	entryID   uint64 // of a queuedUnsubscribe or queuedUnregister
	// permission is set for a queuedPublish or queuedCall, and for a queuedSubscribe that is valid.
	permission session.Permission
	// waitLimit is the value of subscriptionWait.waitedTime at which it stops waiting, or 0.
	waitLimit int64
	early     *earlyDecision // of a queuedSubscribe; may be nil
	renewal   *tokenRenewal  // of a queuedRenewal that has tried to overtake, but changes the claims
}

func (m *queuedMessage) size() int { return len(m.encoded) + queuedMessageOverhead }

// kindOf parses a message into inboxes.parsed, and returns its kind.
func (ib *inboxes) kindOf(slot uint32, encoded []byte) queuedKind {
	s := ib.session(slot)
	m := &ib.parsed
	err := ib.parser.Parse(ib.worker.core.Sessions.Receivers[slot].Serializer, encoded, m)

	switch {
	case m.Type == wamp.Yield || m.Type == wamp.Error: // even its refusal ends a call
		return queuedResponse
	case err != nil || s.State != session.StateOpen || len(encoded) > s.Role.MaxRoleMessageBytes,
		s.Realm.Strict && ib.parser.CheckStrict(m.Type) != nil:
		return queuedOther
	}
	return queuedKindOf(m)
}

// classify returns the entry for a message. The entry keeps the slice.
func (ib *inboxes) classify(slot uint32, encoded []byte) *queuedMessage {
	queued := &queuedMessage{encoded: encoded, kind: ib.kindOf(slot, encoded)}
	m := &ib.parsed
	queued.requestID = m.Request

	switch queued.kind {
	case queuedUnsubscribe, queuedUnregister:
		queued.entryID = m.ID
	case queuedCall:
		queued.permission = session.Permission{Action: auth.Call, Match: wamp.Exact, URI: string(m.URI)}
	case queuedPublish:
		queued.permission = session.Permission{Action: auth.Publish, Match: wamp.Exact, URI: string(m.URI)}
	case queuedSubscribe:
		if match, ok := session.ParseMatch(&m.Options); ok &&
			session.ValidURI(m.URI, match, ib.session(slot).Realm.StrictURI) {
			queued.permission = session.Permission{Action: auth.Subscribe, Match: match, URI: string(m.URI)}
			queued.mayPass = m.Options.Has&codec.OptPresence == 0 && !wamp.IsReservedURI(m.URI)
		}
	}
	return queued
}
