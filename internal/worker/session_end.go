package worker

// The worker reports why each session ends, for the log. Code that ends a session calls
// setEndReason just before terminateSession.

// EndCause classifies why a session ended. The comment of each cause lists the fields of End that
// it sets.
type EndCause uint8

const (
	EndConnectionLost EndCause = iota + 1 // the connection was closed or lost; sets End.Lost
	EndClientGoodbye                      // the client sent GOODBYE; sets End.Reason
	EndAborted                            // the client sent ABORT; sets End.Reason
	EndByRouter                           // the router ended the session; sets End.Reason and End.Text
	EndSlowConsumer                       // the client did not read, and its outbox was full
	// an authorized client or an operator killed the session; sets End.By, End.Reason and End.Text
	EndKilled
	EndReloaded // a new configuration, key file or token, or a recheck, no longer allows the session; sets End.Text
)

// End describes why a session ended or, if Session is 0, why a login failed. Some of its strings
// come from clients.
type End struct {
	Cause         EndCause
	Session       uint64
	Realm, AuthID string // the session's realm and authid, each empty if unknown
	Reason        string // the reason URI, as in GOODBYE or ABORT
	Text          string // a human-readable explanation
	Untold        bool   // true if Text is only logged, and not sent to the client
	By            string // a human-readable name of the requester of a kill
	Lost          error  // why the connection was lost; nil if the client closed it normally
	TimedOut      bool   // the connection was lost because the client did not respond
}

// setEndReason records why a session ends, for the next call of Worker.terminateSession. If it is
// called several times, the first reason is used, because that is the most specific one.
func (w *Worker) setEndReason(e End) {
	if w.sessions.pendingEndReason.Cause == 0 {
		w.sessions.pendingEndReason = e
	}
}

// reportSessionEnd emits FxLogSessionEnd for an open session or a failed login. It does not report
// a client that only disconnects before it has joined.
func (w *Worker) reportSessionEnd(slot uint32) {
	s := &w.sessions.sessions[slot]
	e := w.sessions.pendingEndReason
	w.sessions.pendingEndReason = End{}
	if s.state != stateOpen && (s.state != stateOpening || e.Reason == "") {
		return
	}

	if e.Cause == 0 {
		e.Cause = EndConnectionLost
	}
	e.Session = s.id
	e.AuthID = s.authID
	if s.realm != nil {
		e.Realm = s.realm.Name
	}

	w.diagnostics.recordSessionEnd(w.now, slot, &e)
	w.tail.onSessionEnd(slot, &e)
	reported := e // a copy, so that e itself does not escape to the heap
	w.emitEffect(Effect{Kind: FxLogSessionEnd, Conn: w.sessions.receivers[slot].conn, End: &reported})
}
