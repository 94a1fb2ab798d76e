package session

import "slices"

// TimerKind is the purpose of a timer. For a timer that belongs to a session, Timer.Slot is the
// session's slot and Timer.Key is its connection. The constants' comments describe the other uses
// of these two fields.
type TimerKind uint8

const (
	HelloTimer TimerKind = iota + 1 // a session's login has timed out
	// a login waits for a token issuer's keys, which may have arrived by now
	IssuerKeyPollTimer
	GoodbyeTimer         // a session's client has not replied to GOODBYE
	CongestionPauseTimer // the pause of a congested session's senders may have timed out
	TokenExpiryTimer     // a session's token has expired
	RateLimitTimer       // a throttled session may be read again
	RemotePauseTimer     // a session's pause for a receiver on another worker has timed out
	// the pause for a full link may have timed out; Timer.Key is the node's slot
	LinkPauseTimer
	DrainTimer              // a drain may have more sessions to close
	CleanupTimer            // ended sessions have more table entries to remove
	NewestIntervalTimer     // a topic's x_newest interval has ended; key is in newestState.byTimer
	StoreTimer              // the event store has work, or a wait for it has timed out
	HeldEventsOverflowTimer // too many events are held back for a session that has not resumed
	PositionTooLargeTimer   // a session's position exceeds its client's maximum message size
	// an ended session's table entries stop counting against its user; Timer.Key is the user, and
	// Timer.Slot the entries' size in bytes
	TableChargeExpiryTimer
	// a topic is due for a check of its subscribers' values; key is in broker.corrections.byTimer
	TopicCheckTimer
	WaitingReadTimer        // the sessions with waiting history reads have to be checked
	RetainedValuesTimer     // the changes of the retained events have to be read, or checks can continue
	RetainedReplayTimer     // retained events are waiting to be sent
	ResultBackpressureTimer // the calls whose callees are paused for a slow caller have to be checked
	ReloadRecheckTimer      // more sessions have to be checked against a reloaded configuration
	RecheckStepTimer        // more grants have to be authorized again
	RecheckDeadlineTimer    // a call of kleeblatt.user.recheck may have timed out
	RecheckRetryTimer       // a session's grants about which the authorizer has failed to decide are due for a retry
	AuthorizerStallTimer    // a session may have waited for its authorizer for authorizerStallTime
	PongTimer               // the pings of such a session may pass
	SignOfLifeTimer         // a paused session may be due for a sign of life
	NewestCatchUpTimer      // a session with overdue x_newest events may have caught up
	SubscriptionWaitTimer   // a session's requests may have waited long enough for its subscriptions
	InboxTimer              // some inboxes are ready to continue
	WithheldAckTimer        // some publication may have waited too long for disks
	LossCloseTimer          // a session that has missed events is due to be closed
)

// Timer is one deadline. Timers are never canceled, so each handler checks that its timer still
// applies.
type Timer struct {
	DueAt int64
	Key   uint64
	Slot  uint32
	Kind  TimerKind
}

// Timers is a binary min-heap, ordered by time.
type Timers struct {
	heap        []Timer
	WakeAt      int64 // the time of the last FxWakeAt; 0 after a tick
	pruneAtSize int   // the heap size at which prune next removes obsolete timers
	StoreTickAt int64 // the earliest time for which ScheduleStoreTick has set a timer; 0 if there is none
}

// minTimersToPrune is the heap size below which prune does nothing.
const minTimersToPrune = 256

// RemoveObsolete removes the obsolete timers if the heap has doubled in size since the last
// pruning. Without it, a burst of logins would leave one timer per client in the heap.
func (t *Timers) RemoveObsolete(isObsolete func(Timer) bool) {
	if len(t.heap) < max(t.pruneAtSize, minTimersToPrune) {
		return
	}

	t.heap = slices.DeleteFunc(t.heap, isObsolete)
	t.pruneAtSize = 2 * len(t.heap)
	for i := len(t.heap)/2 - 1; i >= 0; i-- {
		t.siftDown(i, t.heap[i])
	}
}

// EarliestDeadline returns the earliest deadline, or 0 if there is none.
func (t *Timers) EarliestDeadline() int64 {
	if len(t.heap) == 0 {
		return 0
	}
	return t.heap[0].DueAt
}

// HasChanged reports whether the earliest deadline is not the one of the last FxWakeAt.
func (t *Timers) HasChanged() bool { return t.EarliestDeadline() != t.WakeAt }

func (t *Timers) Add(x Timer) {
	t.heap = append(t.heap, x)
	i := len(t.heap) - 1
	for i > 0 {
		parent := (i - 1) / 2
		if t.heap[parent].DueAt <= x.DueAt {
			break
		}
		t.heap[i] = t.heap[parent]
		i = parent
	}
	t.heap[i] = x
}

// PopDue removes and returns the earliest timer if its deadline has passed.
func (t *Timers) PopDue(now int64) (Timer, bool) {
	if len(t.heap) == 0 || t.heap[0].DueAt > now {
		return Timer{}, false
	}

	first := t.heap[0]
	last := t.heap[len(t.heap)-1]
	t.heap = t.heap[:len(t.heap)-1]
	if len(t.heap) > 0 {
		t.siftDown(0, last)
	}
	return first, true
}

func (t *Timers) siftDown(i int, x Timer) {
	n := len(t.heap)
	for {
		child := 2*i + 1
		if child >= n {
			break
		}
		if child+1 < n && t.heap[child+1].DueAt < t.heap[child].DueAt {
			child++
		}
		if t.heap[child].DueAt >= x.DueAt {
			break
		}
		t.heap[i] = t.heap[child]
		i = child
	}
	t.heap[i] = x
}

// ScheduleStoreTick schedules a call of tickStore for the given time, unless an earlier call is
// scheduled.
func (c *Core) ScheduleStoreTick(at int64) {
	at = max(at, 1)
	if c.Timers.StoreTickAt == 0 || at < c.Timers.StoreTickAt {
		c.Timers.StoreTickAt = at
		c.Timers.Add(Timer{DueAt: at, Kind: StoreTimer})
	}
}

// isHelloTimerObsolete reports whether t is a HelloTimer whose login has finished or whose
// connection has closed.
func (c *Core) isHelloTimerObsolete(t Timer) bool {
	return t.Kind == HelloTimer &&
		(uint64(c.Sessions.Receivers[t.Slot].Conn) != t.Key || c.Sessions.BySlot[t.Slot].State != StateOpening)
}

// ScheduleWake requests an InTick at the earliest deadline, unless an earlier one is already
// requested.
func (c *Core) ScheduleWake(callsDueAt int64) {
	next := c.Timers.EarliestDeadline()
	if callsDueAt != 0 && (next == 0 || callsDueAt < next) {
		next = callsDueAt
	}

	if next != 0 && (c.Timers.WakeAt == 0 || next < c.Timers.WakeAt) {
		c.Timers.WakeAt = next
		c.EmitEffect(Effect{Kind: FxWakeAt, N: next})
	}
}
