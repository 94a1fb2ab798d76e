package worker

import "kleeblatt/internal/session"

// This file handles the meta API calls that end other clients' sessions and subscriptions.

// onKill sends GOODBYE to a session and waits a bounded time for the reply (SMA-08, SMA-14). The
// session ends immediately: its state is released, and all its messages except GOODBYE are ignored
// (CLS-04).
func (w *Worker) onKill(in *Input) {
	slot, ok := w.core.SessionByID(in.Session)
	if !ok {
		return
	}

	if in.On { // wamp.session.kill_all does not publish the session's testaments (TST-08)
		w.broker.DiscardTestaments(slot)
	}

	w.core.SetEndReason(session.End{Cause: session.EndKilled, Reason: in.Err, Text: in.Text, By: in.By})
	w.core.SendGoodbyeWithText(slot, in.Err, in.Text, session.StateAwaitingGoodbye)
	w.core.AwaitGoodbye(slot)
}
