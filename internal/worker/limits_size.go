package worker

import (
	"errors"

	"kleeblatt/dealer"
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
	w.countCrossing(slot, crossing.Oversized)
	if !w.refuseMessage(slot, m, wamp.ErrPayloadSizeExceeded, oversizedMessageText) {
		w.dispatchMessage(slot, m)
	}
}

// onParseError aborts a session that sent a malformed message. If the only defect is a payload that
// cannot be forwarded to other clients, onParseError fails just the request or call, and the
// session continues.
func (w *Worker) onParseError(slot uint32, m *codec.Message, err error) {
	var syntax *codec.SyntaxError
	s := &w.sessions.sessions[slot]
	isRecoverable := s.state == stateOpen && errors.As(err, &syntax) && syntax.Recoverable()
	if !isRecoverable || (s.realm.Strict && !syntax.TooDeep()) || m.Request == 0 {
		w.abortForViolation(slot, err.Error())
		return
	}

	w.stats.Received[m.Type]++
	w.countCrossing(slot, crossing.Malformed)
	if w.chargeMessageToRateLimit(slot, changesTables(m)) &&
		!w.refuseMessage(slot, m, wamp.ErrInvalidArgument, err.Error()) {
		w.abortForViolation(slot, err.Error())
	}
}

// refuseMessage fails the request in m or, if m is a YIELD or ERROR, the call that m responds to.
// It returns false for message types that cannot be refused.
func (w *Worker) refuseMessage(slot uint32, m *codec.Message, uri, text string) bool {
	// Prefix the text with the operation and its URI. A PUBLISH is skipped here, because
	// failPublish adds that prefix.
	if m.Type != wamp.Publish && int(m.Type) < len(errorPrefixByMessageType) &&
		errorPrefixByMessageType[m.Type] != "" && len(m.URI) > 0 {
		text = w.textWithQuotedName(errorPrefixByMessageType[m.Type], m.URI, ": ", text)
	}

	switch m.Type {
	case wamp.Publish:
		if w.checkRequestID(slot, m) {
			w.failPublish(slot, m, m.Options.Has&codec.OptAcknowledge != 0 && m.Options.Acknowledge, uri, text)
		}
	case wamp.Call:
		w.refuseCall(slot, m, uri, text)
	case wamp.Subscribe, wamp.Register:
		if w.checkRequestID(slot, m) {
			w.tail.onRefusal(slot, m.Type, m.URI, uri, text)
			w.failRequest(slot, m.Type, m.Request, uri, text)
		}
	case wamp.Yield:
		if v := w.invocationOf(slot, m); v != nil {
			w.refuseYield(v, slot, m, uri, text)
		}
	case wamp.Error: // the caller still gets the error, without its payload
		m.Pass = codec.Passthrough{}
		m.Payload = codec.Payload{}
		if uri == wamp.ErrInvalidArgument {
			_, m.Payload = codec.AppendPayload(nil, w.sessions.receivers[slot].serializer, []any{text}, nil)
		}
		if len(m.URI) == 0 {
			m.URI = wamp.UnsafeBytes(uri)
		}
		w.dispatchMessage(slot, m)
	default:
		return false
	}

	w.stats.Oversized++
	return true
}

// refuseCall fails a new call, or the progressive call that m continues.
func (w *Worker) refuseCall(slot uint32, m *codec.Message, uri, text string) {
	if c := w.outgoingCalls.Find(dealer.Slot(slot), m.Request); c != nil && c.Progressive {
		w.abortCall(c, true, uri, text)
		return
	} else if c != nil {
		w.abortForViolation(slot, "the request id is in use by a pending call")
		return
	}

	if w.handleAsChunk(slot, m) || !w.checkRequestID(slot, m) {
		return
	}

	if s := &w.sessions.sessions[slot]; m.Options.Has&codec.OptProgress != 0 && m.Options.Progress {
		// Record the request id, so that later chunks of the refused call are dropped.
		s.lastProgressiveCallID = max(s.lastProgressiveCallID, m.Request)
	}

	w.tail.onRefusal(slot, m.Type, m.URI, uri, text)
	w.failRequest(slot, wamp.Call, m.Request, uri, text)
}

// MessageLimit returns the size of the largest message that the session of a connection may send,
// or 0 before WELCOME.
func (w *Worker) MessageLimit(c Conn) int {
	if slot, ok := w.sessions.byConn.get(uint64(c)); ok && w.sessions.sessions[slot].role != nil {
		return w.sessions.sessions[slot].role.maxRoleMessageBytes
	}
	return 0
}

// onMessageDecompressed charges the work of decompressing a session's next message to its rate
// limit.
func (w *Worker) onMessageDecompressed(in *Input) {
	slot, ok := w.sessions.byConn.get(uint64(in.Conn))
	if !ok || w.sessions.sessions[slot].state != stateOpen {
		return
	}

	s := &w.sessions.sessions[slot]
	if s.rateBucketFullAt <= w.now {
		s.rateBucketFullAt = w.now
		s.throttledSinceBucketFull = false
		delete(w.resourceUsage.throttledSince, slot)
	}
	s.rateBucketFullAt += int64(in.ID) * s.role.nanosPerMessage
}

// onTruncatedMessage refuses a compressed message whose decompression was stopped at its session's
// size limit.
func (w *Worker) onTruncatedMessage(slot uint32, prefix []byte) {
	w.fanout.batch.end()
	w.applyReload(slot)
	if w.sessions.sessions[slot].state != stateOpen {
		return
	}

	w.countCrossing(slot, crossing.Truncated)
	m := &w.currentInput.message
	if w.currentInput.parser.ParseTruncatedMessage(w.sessions.receivers[slot].serializer, prefix, m) {
		w.stats.Received[m.Type]++
		w.countReceived(slot, m.Type, len(prefix))
		if !w.chargeMessageToRateLimit(slot, changesTables(m)) ||
			w.refuseMessage(slot, m, wamp.ErrPayloadSizeExceeded, oversizedMessageText) {
			return
		}
	}

	w.stats.Oversized++
	w.abortSession(slot, wamp.ErrPayloadSizeExceeded, oversizedMessageText)
}
