package worker

import (
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// onTick handles the calls and timers that are due.
func (w *Worker) onTick() {
	w.core.Timers.WakeAt = 0
	w.dealer.ExpireCalls()

	// These parts tick once, after all timers, so that any work that they defer waits for the next
	// loop iteration.
	var inboxesDue, reviewDue bool
	for t, ok := w.core.Timers.PopDue(w.core.Now); ok; t, ok = w.core.Timers.PopDue(w.core.Now) {
		switch t.Kind {
		case session.InboxTimer:
			inboxesDue = true
		case session.ReloadRecheckTimer:
			reviewDue = true
		default:
			w.onTimer(t)
		}
	}

	if inboxesDue {
		w.inboxes.tick()
	}
	w.broker.SendDueEvents()
	if reviewDue {
		w.continueReloadRecheck()
	}
	w.broker.SendDueRetained()
}

func (w *Worker) onTimer(t session.Timer) {
	switch t.Kind {
	case session.StoreTimer, session.RetainedReplayTimer, session.RetainedValuesTimer, session.TopicCheckTimer,
		session.WaitingReadTimer, session.NewestIntervalTimer, session.WithheldAckTimer, session.LossCloseTimer:
		w.broker.OnTimer(t)
	case session.LinkPauseTimer:
		w.core.OnLinkPauseTimer(uint8(t.Key))
	case session.DrainTimer:
		w.drainState.advance(w.core.Now)
	case session.TableChargeExpiryTimer:
		w.core.ResourceUsage.TableMemory.ReleaseExpiredCharge(t)
	case session.ResultBackpressureTimer:
		w.dealer.CheckPausedCalls()
	case session.CleanupTimer:
		w.continueCleanup()
	case session.RecheckStepTimer:
		w.authorization.rechecks.onStepTimer()
	case session.RecheckDeadlineTimer:
		w.authorization.rechecks.onDeadlineTimer()
	default:
		// The slot may have been reused.
		if int(t.Slot) < len(w.core.Sessions.BySlot) && uint64(w.core.Sessions.Receivers[t.Slot].Conn) == t.Key {
			w.onSessionTimer(t)
		}
	}
}

func (w *Worker) onSessionTimer(t session.Timer) {
	switch t.Kind {
	case session.HelloTimer:
		if w.core.Sessions.BySlot[t.Slot].State == session.StateOpening {
			w.core.AbortSession(t.Slot, wamp.ErrTimeout, "timed out waiting for HELLO or AUTHENTICATE")
		}
	case session.IssuerKeyPollTimer:
		w.onIssuerKeyTimer(t)
	case session.GoodbyeTimer:
		if w.core.Sessions.BySlot[t.Slot].State == session.StateAwaitingGoodbye {
			w.core.CloseConnection(t.Slot)
		}
	case session.TokenExpiryTimer:
		w.onTokenExpiry(t)
	case session.AuthorizerStallTimer:
		w.inboxes.onStallTimer(t.Slot)
	case session.SubscriptionWaitTimer:
		w.inboxes.onSubscriptionWaitTimer(t.Slot)
	case session.PongTimer:
		w.inboxes.onPongTimer(t.Slot)
	case session.RecheckRetryTimer:
		w.authorization.rechecks.onRetryTimer(t)
	case session.CongestionPauseTimer:
		w.core.OnPauseTimer(t.Slot)
	case session.SignOfLifeTimer:
		w.core.Pauses.PausedSessions.OnSignOfLifeTimer(t.Slot)
	case session.RateLimitTimer:
		w.core.OnRateTimer(t.Slot)
	case session.RemotePauseTimer:
		w.core.OnRemotePauseTimer(t.Slot)
	case session.NewestCatchUpTimer, session.HeldEventsOverflowTimer, session.PositionTooLargeTimer:
		w.broker.OnTimer(t)
	}
}
