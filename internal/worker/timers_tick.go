package worker

import "kleeblatt/internal/wamp"

// onTick handles the calls and timers that are due.
func (w *Worker) onTick() {
	w.timers.wakeAt = 0
	for c := w.outgoingCalls.Due(w.now); c != nil; c = w.outgoingCalls.Due(w.now) {
		w.callTimedOut(c)
	}

	// These parts tick once, after all timers, so that any work that they defer waits for the next
	// loop iteration.
	var inboxesDue, storeDue, reviewDue, correctionsDue, replayDue bool
	for t, ok := w.timers.popDue(w.now); ok; t, ok = w.timers.popDue(w.now) {
		switch t.kind {
		case inboxTimer:
			inboxesDue = true
		case storeTimer:
			storeDue = true
		case reloadRecheckTimer:
			reviewDue = true
		case retainedReplayTimer:
			replayDue = true
		case retainedValuesTimer:
			correctionsDue = true
		case topicCheckTimer:
			w.retainedValues.corrections.onCheckTimer(t.key)
			correctionsDue = true
		default:
			w.onTimer(t)
		}
	}

	if inboxesDue {
		w.inboxes.tick()
	}
	if len(w.newestSubscriptions.dueTopics) > 0 {
		w.newestSubscriptions.sendDueEvents()
	}
	if storeDue {
		w.tickStore()
	}
	if reviewDue {
		w.continueReloadRecheck()
	}
	if correctionsDue {
		w.retainedValues.corrections.tick(w.now)
	}
	if replayDue {
		w.retainedReplays.tick(w.now)
	}
}

func (w *Worker) onTimer(t timer) {
	switch t.kind {
	case waitingReadTimer:
		w.eventRecovery.readScheduler.onTimer()
	case newestIntervalTimer:
		w.newestSubscriptions.onTimer(w.now, t.key)
	case linkPauseTimer:
		w.onLinkPauseTimer(uint8(t.key))
	case withheldAckTimer:
		w.eventRecovery.withheldAcks.onTimer(w.now)
	case lossCloseTimer:
		w.eventRecovery.lossCloses.closeDueSessions(w)
	case drainTimer:
		w.drainState.advance(w.now)
	case tableChargeExpiryTimer:
		w.resourceUsage.tableMemory.releaseExpiredCharge(t)
	case resultBackpressureTimer:
		w.pauses.resultBackpressure.onTimer(w)
	case cleanupTimer:
		w.continueCleanup()
	case recheckStepTimer:
		w.authorization.rechecks.onStepTimer()
	case recheckDeadlineTimer:
		w.authorization.rechecks.onDeadlineTimer()
	default:
		// The slot may have been reused.
		if int(t.slot) < len(w.sessions.sessions) && uint64(w.sessions.receivers[t.slot].conn) == t.key {
			w.onSessionTimer(t)
		}
	}
}

func (w *Worker) onSessionTimer(t timer) {
	switch t.kind {
	case helloTimer:
		if w.sessions.sessions[t.slot].state == stateOpening {
			w.abortSession(t.slot, wamp.ErrTimeout, "timed out waiting for HELLO or AUTHENTICATE")
		}
	case issuerKeyPollTimer:
		w.onIssuerKeyTimer(t)
	case goodbyeTimer:
		if w.sessions.sessions[t.slot].state == stateAwaitingGoodbye {
			w.closeConnection(t.slot)
		}
	case tokenExpiryTimer:
		w.onTokenExpiry(t)
	case authorizerStallTimer:
		w.inboxes.onStallTimer(t.slot)
	case subscriptionWaitTimer:
		w.inboxes.onSubscriptionWaitTimer(t.slot)
	case pongTimer:
		w.inboxes.onPongTimer(t.slot)
	case recheckRetryTimer:
		w.authorization.rechecks.onRetryTimer(t)
	case congestionPauseTimer:
		w.onPauseTimer(t.slot)
	case signOfLifeTimer:
		w.pauses.pausedSessions.onSignOfLifeTimer(t.slot)
	case newestCatchUpTimer:
		w.newestSubscriptions.onCatchUpTimer(w.now, t)
	case rateLimitTimer:
		w.onRateTimer(t.slot)
	case remotePauseTimer:
		w.onRemotePauseTimer(t.slot)
	case heldEventsOverflowTimer, positionTooLargeTimer:
		w.onResumeLimitTimer(t)
	}
}
