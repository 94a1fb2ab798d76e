package worker

import (
	"errors"

	"kleeblatt/internal/session"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The transport accepts messages up to the node's limit, which the handshake announces. A role may
// have a lower limit, which its clients cannot know. Exceeding only that limit therefore fails the
// request, and the session continues. The same applies to payloads that are nested too deeply, and
// to keyword arguments whose keys cannot be converted to strings.

const oversizedMessageText = "the message exceeds this session's size limit; send a smaller message"

// refuseOversized handles a message that exceeds its role's size limit. Messages with nothing to
// pass to other clients, such as CANCEL or GOODBYE, are processed regardless of their size.
func (w *Worker) refuseOversized(slot uint32, m *codec.Message) {
	w.core.CountCrossing(slot, crossing.Oversized)
	if !w.refuseMessage(slot, m, wamp.ErrPayloadSizeExceeded, oversizedMessageText) {
		w.dispatchMessage(slot, m)
	}
}

// onParseError aborts a session that sent a malformed message. If the only defect is a payload that
// cannot be forwarded to other clients, onParseError fails just the request or call, and the
// session continues.
func (w *Worker) onParseError(slot uint32, m *codec.Message, err error) {
	var syntax *codec.SyntaxError
	s := &w.core.Sessions.BySlot[slot]
	isRecoverable := s.State == session.StateOpen && errors.As(err, &syntax) && syntax.Recoverable()
	if !isRecoverable || (s.Realm.Strict && !syntax.TooDeep()) || m.Request == 0 {
		w.core.AbortForViolation(slot, err.Error())
		return
	}

	w.core.Stats.Received[m.Type]++
	w.core.CountCrossing(slot, crossing.Malformed)
	if w.core.ChargeMessageToRateLimit(slot, session.ChangesTables(m)) &&
		!w.refuseMessage(slot, m, wamp.ErrInvalidArgument, err.Error()) {
		w.core.AbortForViolation(slot, err.Error())
	}
}

// refuseMessage fails the request in m or, if m is a YIELD or ERROR, the call that m responds to.
// It returns false for message types that cannot be refused.
func (w *Worker) refuseMessage(slot uint32, m *codec.Message, uri, text string) bool {
	// Prefix the text with the operation and its URI. A PUBLISH is skipped here, because
	// FailPublish adds that prefix.
	if m.Type != wamp.Publish && int(m.Type) < len(session.ErrorPrefixByMessageType) &&
		session.ErrorPrefixByMessageType[m.Type] != "" && len(m.URI) > 0 {
		text = w.core.TextWithQuotedName(session.ErrorPrefixByMessageType[m.Type], m.URI, ": ", text)
	}

	switch m.Type {
	case wamp.Publish:
		if w.core.CheckRequestID(slot, m) {
			w.broker.FailPublish(slot, m, m.Options.Has&codec.OptAcknowledge != 0 && m.Options.Acknowledge, uri, text)
		}
	case wamp.Call:
		w.dealer.RefuseCall(slot, m, uri, text)
	case wamp.Subscribe, wamp.Register:
		if w.core.CheckRequestID(slot, m) {
			w.core.Tail.OnRefusal(slot, m.Type, m.URI, uri, text)
			w.core.FailRequest(slot, m.Type, m.Request, uri, text)
		}
	case wamp.Yield:
		w.dealer.RefuseResult(slot, m, uri, text)
	case wamp.Error: // the caller still gets the error, without its payload
		m.Pass = codec.Passthrough{}
		m.Payload = codec.Payload{}
		if uri == wamp.ErrInvalidArgument {
			_, m.Payload = codec.AppendPayload(nil, w.core.Sessions.Receivers[slot].Serializer, []any{text}, nil)
		}
		if len(m.URI) == 0 {
			m.URI = wamp.UnsafeBytes(uri)
		}
		w.dispatchMessage(slot, m)
	default:
		return false
	}

	w.core.Stats.Oversized++
	return true
}

// MessageLimit returns the size of the largest message that the session of a connection may send,
// or 0 before WELCOME.
func (w *Worker) MessageLimit(c session.Conn) int {
	if slot, ok := w.core.Sessions.ByConn.Get(uint64(c)); ok && w.core.Sessions.BySlot[slot].Role != nil {
		return w.core.Sessions.BySlot[slot].Role.MaxRoleMessageBytes
	}
	return 0
}

// onTruncatedMessage refuses a compressed message whose decompression was stopped at its session's
// size limit.
func (w *Worker) onTruncatedMessage(slot uint32, prefix []byte) {
	w.broker.EndBatch()
	w.applyReload(slot)
	if w.core.Sessions.BySlot[slot].State != session.StateOpen {
		return
	}

	w.core.CountCrossing(slot, crossing.Truncated)
	m := &w.core.CurrentInput.Message
	if w.core.CurrentInput.Parser.ParseTruncatedMessage(w.core.Sessions.Receivers[slot].Serializer, prefix, m) {
		w.core.Stats.Received[m.Type]++
		w.core.CountReceived(slot, m.Type, len(prefix))
		if !w.core.ChargeMessageToRateLimit(slot, session.ChangesTables(m)) ||
			w.refuseMessage(slot, m, wamp.ErrPayloadSizeExceeded, oversizedMessageText) {
			return
		}
	}

	w.core.Stats.Oversized++
	w.core.AbortSession(slot, wamp.ErrPayloadSizeExceeded, oversizedMessageText)
}
