package worker

import (
	"time"

	"kleeblatt/internal/session"
)

// Reading ahead can reveal a close before its turn. The session then outlasts its connection until
// it has handled the messages that concern other sessions. It stops being a callee at once.

const (
	// maxUnreadBytes replaces inboxPauseBytes once a connection is reset, because its messages can
	// no longer wait in the socket.
	maxUnreadBytes = 512 << 10
	// closedSessionTimeout is how long a session without a connection keeps calling an authorizer
	// that makes no decision.
	closedSessionTimeout = int64(30 * time.Second)
)

// tryPostponeClose keeps a session open after InClosed if it was read ahead and has messages left
// that concern other sessions. It reports whether it did.
func (ib *inboxes) tryPostponeClose(slot uint32, in *Input) bool {
	w := ib.worker
	b := ib.bySlot[slot]
	if b == nil || !b.hasReadAhead {
		return false
	}

	isNeeded := b.awaitsAuthorizer && b.waiting.kind.outlivesConnection()
	for _, m := range b.messages {
		if m.kind.outlivesConnection() {
			isNeeded = true
		} else if m.kind == queuedSubscribe || m.kind == queuedRegister {
			ib.markHandled(b, m)
		}
	}
	if !isNeeded {
		return false
	}

	b.postponedClose = new(*in)
	b.givesUpAt = w.core.Now + closedSessionTimeout
	b.endSubscriptionWaits()
	w.onOutboxPressure(slot, session.OutboxDrained, false)
	ib.advance(slot)

	if ib.bySlot[slot] == b {
		w.dealer.UnregisterAll(slot)
		ib.failUnansweredInvocations(b)
	}
	return true
}

// failUnansweredInvocations ends the invocations of a closed session for which its inbox has no
// response.
func (ib *inboxes) failUnansweredInvocations(b *inbox) {
	w := ib.worker
	hasResponse := map[uint64]bool{}
	for _, m := range b.messages {
		if m.kind == queuedResponse {
			hasResponse[m.requestID] = true
		}
	}

	w.dealer.FailInvocationsExcept(b.slot, hasResponse)
}

// QueueUnreadMessages takes the messages that a connection had not delivered when it was reset.
// InClosed must follow. A session that is suspended or has queued messages handles them as if it
// had read them ahead. The result counts the messages that concern other sessions and are dropped:
// all from the first that does not fit, or all if the session is only paused.
func (w *Worker) QueueUnreadMessages(c session.Conn, messages [][]byte) (dropped int) {
	slot, found := w.core.Sessions.ByConn.Get(uint64(c))
	if !found || w.core.Sessions.BySlot[slot].State != session.StateOpen {
		return 0
	}

	ib := w.inboxes
	b := ib.bySlot[slot]
	fits := ib.session(slot).IsQueuing()
	if fits {
		b.hasReadAhead = true
	}

	for _, encoded := range messages {
		m := ib.classify(slot, encoded)
		fits = fits && b.bytes < maxUnreadBytes && ib.bytes.Fits(b.owner, int64(m.size()))
		if fits {
			ib.push(b, m)
		} else if m.kind.outlivesConnection() && m.kind != queuedLast {
			dropped++
		}
	}

	w.core.Stats.UnreadDropped += uint64(dropped)
	return dropped
}

// HasSession reports whether the worker has a session for a connection. After InClosed, that means
// that the session still has messages to handle, and that FxLogSessionEnd will report its
// end.
func (w *Worker) HasSession(c session.Conn) bool {
	_, found := w.core.Sessions.ByConn.Get(uint64(c))
	return found
}
