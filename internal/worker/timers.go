package worker

import "slices"

// timerKind is the purpose of a timer. For a timer that belongs to a session, timer.slot is the
// session's slot and timer.key is its connection. The constants' comments describe the other uses
// of these two fields.
type timerKind uint8

const (
	helloTimer timerKind = iota + 1 // a session's login has timed out
	// a login waits for a token issuer's keys, which may have arrived by now
	issuerKeyPollTimer
	goodbyeTimer         // a session's client has not replied to GOODBYE
	congestionPauseTimer // the pause of a congested session's senders may have timed out
	tokenExpiryTimer     // a session's token has expired
	rateLimitTimer       // a throttled session may be read again
	remotePauseTimer     // a session's pause for a receiver on another worker has timed out
	// the pause for a full link may have timed out; timer.key is the node's slot
	linkPauseTimer
	drainTimer              // a drain may have more sessions to close
	cleanupTimer            // ended sessions have more table entries to remove
	newestIntervalTimer     // a topic's x_newest interval has ended; key is in newestState.byTimer
	storeTimer              // the event store has work, or a wait for it has timed out
	heldEventsOverflowTimer // too many events are held back for a session that has not resumed
	positionTooLargeTimer   // a session's position exceeds its client's maximum message size
	// an ended session's table entries stop counting against its user; timer.key is the user, and
	// timer.slot the entries' size in bytes
	tableChargeExpiryTimer
	topicCheckTimer         // a topic is due for a check of its subscribers' values; key is in corrections.byTimer
	waitingReadTimer        // the sessions with waiting history reads have to be checked
	retainedValuesTimer     // the changes of the retained events have to be read, or checks can continue
	retainedReplayTimer     // retained events are waiting to be sent
	resultBackpressureTimer // the calls whose callees are paused for a slow caller have to be checked
	reloadRecheckTimer      // more sessions have to be checked against a reloaded configuration
	recheckStepTimer        // more grants have to be authorized again
	recheckDeadlineTimer    // a call of kleeblatt.user.recheck may have timed out
	recheckRetryTimer       // a session's grants about which the authorizer has failed to decide are due for a retry
	authorizerStallTimer    // a session may have waited for its authorizer for authorizerStallTime
	pongTimer               // the pings of such a session may pass
	signOfLifeTimer         // a paused session may be due for a sign of life
	newestCatchUpTimer      // a session with overdue x_newest events may have caught up
	subscriptionWaitTimer   // a session's requests may have waited long enough for its subscriptions
	inboxTimer              // some inboxes are ready to continue
	withheldAckTimer        // some publication may have waited too long for disks
	lossCloseTimer          // a session that has missed events is due to be closed
)

// timer is one deadline. Timers are never canceled, so each handler checks that its timer still
// applies.
type timer struct {
	dueAt int64
	key   uint64
	slot  uint32
	kind  timerKind
}

// timers is a binary min-heap, ordered by time.
type timers struct {
	heap        []timer
	wakeAt      int64 // the time of the last FxWakeAt; 0 after a tick
	pruneAtSize int   // the heap size at which prune next removes obsolete timers
}

// minTimersToPrune is the heap size below which prune does nothing.
const minTimersToPrune = 256

// removeObsolete removes the obsolete timers if the heap has doubled in size since the last
// pruning. Without it, a burst of logins would leave one timer per client in the heap.
func (t *timers) removeObsolete(isObsolete func(timer) bool) {
	if len(t.heap) < max(t.pruneAtSize, minTimersToPrune) {
		return
	}

	t.heap = slices.DeleteFunc(t.heap, isObsolete)
	t.pruneAtSize = 2 * len(t.heap)
	for i := len(t.heap)/2 - 1; i >= 0; i-- {
		t.siftDown(i, t.heap[i])
	}
}

// earliestDeadline returns the earliest deadline, or 0 if there is none.
func (t *timers) earliestDeadline() int64 {
	if len(t.heap) == 0 {
		return 0
	}
	return t.heap[0].dueAt
}

func (t *timers) add(x timer) {
	t.heap = append(t.heap, x)
	i := len(t.heap) - 1
	for i > 0 {
		parent := (i - 1) / 2
		if t.heap[parent].dueAt <= x.dueAt {
			break
		}
		t.heap[i] = t.heap[parent]
		i = parent
	}
	t.heap[i] = x
}

// popDue removes and returns the earliest timer if its deadline has passed.
func (t *timers) popDue(now int64) (timer, bool) {
	if len(t.heap) == 0 || t.heap[0].dueAt > now {
		return timer{}, false
	}

	first := t.heap[0]
	last := t.heap[len(t.heap)-1]
	t.heap = t.heap[:len(t.heap)-1]
	if len(t.heap) > 0 {
		t.siftDown(0, last)
	}
	return first, true
}

func (t *timers) siftDown(i int, x timer) {
	n := len(t.heap)
	for {
		child := 2*i + 1
		if child >= n {
			break
		}
		if child+1 < n && t.heap[child+1].dueAt < t.heap[child].dueAt {
			child++
		}
		if t.heap[child].dueAt >= x.dueAt {
			break
		}
		t.heap[i] = t.heap[child]
		i = child
	}
	t.heap[i] = x
}
