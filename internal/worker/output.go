package worker

import (
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
)

// onOutboxPressure handles a report of how full a session's outbox is. If the outbox is full,
// session.Limits.SlowConsumer selects whether an event is dropped or the session ends. An urgent
// message, such as a reply, is never dropped, so it always ends the session if it does not fit.
func (w *Worker) onOutboxPressure(slot uint32, level uint8, urgent bool) {
	w.core.RecordOutboxLevel(slot, level)

	switch level {
	case session.OutboxDrained:
		w.dealer.ResumeCallees(slot)
		w.broker.OnOutboxDrained(slot)
	case session.OutboxFull:
		if w.core.Sessions.BySlot[slot].State == session.StateClosing {
			return // the queued messages are being flushed
		}
		if w.core.Limits.SlowConsumer == session.DropEvents && !urgent && w.broker.TryDropEvent(slot) {
			return
		}

		w.core.Stats.SlowClosed++
		w.core.SetEndReason(session.End{Cause: session.EndSlowConsumer})
		w.terminateSession(slot, session.StateClosing)
		w.core.EmitEffect(session.Effect{Kind: session.FxResetConnection, Conn: w.core.Sessions.Receivers[slot].Conn})
	}
}

// postprocessOutput post-processes the effects of a step, which start at Core.Effects[from]. It
// holds back the effects that must wait for a payload conversion, releases those whose conversion
// has completed, and announces large messages. Last, it applies the gates of session.HeldResponses.
func (w *Worker) postprocessOutput(in *Input, from int) {
	if w.core.Transcoding.HeldOutput.IsConverting() {
		w.core.HoldOutput(from)
		if receiver, ok := w.core.ReceiverOverLimit(); ok {
			w.pauseInputSender(in, receiver)
		}

		for w.core.IsConversionDue() {
			w.completeConversion()
		}
		w.core.StartNextConversion()
	}

	w.core.FinishOutput(from)
}

// pauseInputSender pauses the sessions whose messages caused this step, until less output is held
// for the given receiver. A result or error from another worker does not identify the callee that
// sent it, so that callee cannot be paused, and only session.Limits.HeldBytes bounds such output.
func (w *Worker) pauseInputSender(in *Input, receiver session.ReceiverKey) {
	for _, id := range w.inboxes.sendersOfIteration() {
		w.core.PauseForHeldOutput(id, receiver)
	}

	switch f := &w.core.Scratch.ReceivedFrame; {
	case in.Kind == InMessage:
		if slot, ok := w.core.Sessions.ByConn.Get(uint64(in.Conn)); ok {
			w.core.PauseForHeldOutput(w.core.Sessions.BySlot[slot].ID, receiver)
		}
	case in.Kind == InFrame && !wire.IsEventStoreMessage(in.Bytes) &&
		(f.Kind == wire.Publish || f.Kind == wire.Invoke) && f.From.Session != 0:
		w.core.PauseRemoteForHeldOutput(f.From.Session, in.Node, receiver)
	}
}

// completeConversion sends the messages of the oldest payload conversion, and releases the output
// that waited only for them. If the conversion has not run yet, it runs now, on the event loop.
func (w *Worker) completeConversion() {
	w.broker.EndBatch()
	waitingConns, notifications := w.core.ReleaseOutput(w.broker.AddGapNoticeToPosition)
	w.broker.ReportDroppedEvents()

	from := len(w.core.Effects)
	for _, conn := range waitingConns {
		if slot, ok := w.core.Sessions.ByConn.Get(uint64(conn)); ok {
			w.updateSendersAfterRelease(slot)
		}
	}
	for _, notify := range notifications {
		notify()
	}

	w.callouts.runCallbacks()
	w.broker.EndBatch()
	w.core.HoldOutput(from)
}

// updateSendersAfterRelease resumes the paused senders of a session, or extends their pause if too
// much of the session's output still waits for payload conversions.
func (w *Worker) updateSendersAfterRelease(slot uint32) {
	w.broker.RecordEventsSent(slot)
	if w.core.IsHeldOutputOverLimit(slot) {
		w.core.ExtendHeldOutputPause(slot)
		return
	}

	w.broker.ContinueReplays(slot)
	w.core.ResumeSenders(session.HeldOutputReceiverKey(slot))
	w.dealer.ResumeCallees(slot)
}
