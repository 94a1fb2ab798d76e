package worker

import (
	"slices"
	"time"

	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// A draining node closes its sessions gradually, so that their clients do not all reconnect to the
// other nodes at once. When a session is due, it gets GOODBYE if it has no call in flight.
// Otherwise it gets GOODBYE once its calls, as caller or callee, have ended and their responses
// have arrived. Meanwhile a callee gets no new calls: its worker refuses them as if the callee were
// busy, and the caller's worker tries the next callee. A second InDrain input closes all remaining
// sessions at once.

const (
	// drainPollInterval is how often a draining worker checks which sessions are due to be closed,
	// and whether their calls have ended. The interval is far shorter than a client takes to
	// reconnect.
	drainPollInterval = int64(5 * time.Millisecond)
	// sessionsClosedAtDrainStart is how many of a worker's sessions a drain starts to close
	// immediately. The number is small enough that the clients' reconnects do not burden the other
	// nodes.
	sessionsClosedAtDrainStart = 32
)

// drainSchedule spreads the closing of a worker's sessions over time.
type drainSchedule struct {
	startedAt     int64 // when the drain began
	durationNanos int64 // the nanoseconds from the start until the last session is to be closed
	totalSessions int64 // the number of sessions that were open when the drain began
	closesStarted int64 // the number of sessions that the drain has started to close
	nextSlot      int   // the slot to visit next
}

// drainingSession is a session of a draining worker whose close has to wait.
type drainingSession struct {
	slot uint32
	conn session.Conn
	// pendingCallIDs holds the ids of the calls that the session had in flight when the drain
	// started to close it. Once these calls and the session's invocations have ended, it may start
	// only meta calls, and GOODBYE waits for just the calls that are in flight at that time.
	pendingCallIDs []uint64
}

// drainState is the progress of a node's shutdown.
type drainState struct {
	worker   *Worker
	sessions *session.Table

	schedule              drainSchedule
	sessionsAwaitingCalls []drainingSession // sessions whose GOODBYE waits for calls in flight
	postponedCloses       postponedCloses
	lone                  loneDrain
}

// start begins to close all sessions. The parameter within is the time, in nanoseconds, over which
// the closes are spread.
func (d *drainState) start(now, within int64) {
	d.worker.core.Shutdown.IsDraining = true
	for slot := range d.sessions.BySlot {
		if d.sessions.BySlot[slot].State == session.StateOpening {
			d.worker.closeForShutdown(uint32(slot))
		}
	}

	d.schedule = drainSchedule{startedAt: now, durationNanos: max(within, 1), totalSessions: int64(d.worker.Sessions())}
	d.advance(now)
}

// drainDueSessions starts to close as many sessions as the drain's schedule requires by now. That
// is at least one per poll interval, so that a node with few clients does not wait for the whole
// duration.
func (d *drainState) drainDueSessions(now int64) {
	t := &d.schedule
	elapsed := now - t.startedAt
	due := sessionsClosedAtDrainStart + max(elapsed/drainPollInterval, t.totalSessions*elapsed/t.durationNanos)

	for ; t.closesStarted < due && t.nextSlot < len(d.sessions.BySlot); t.nextSlot++ {
		slot := uint32(t.nextSlot)
		if d.sessions.BySlot[slot].State != session.StateOpen {
			continue
		}

		t.closesStarted++
		if d.hasWorkInFlight(slot) {
			d.drainAfterCalls(slot)
		} else {
			d.worker.queueGoodbye(slot)
		}
	}
}

// drainAfterCalls lets a session finish its calls. It gets no new invocations, but may make new
// calls, because its current work may need them.
func (d *drainState) drainAfterCalls(slot uint32) {
	x := drainingSession{
		slot:           slot,
		conn:           d.sessions.Receivers[slot].Conn,
		pendingCallIDs: d.worker.dealer.CallIDsOf(slot, true),
	}
	d.worker.core.OverrideQuota(slot, func(q *session.RoleQuota) { q.Invocations = 0 })
	d.sessionsAwaitingCalls = append(d.sessionsAwaitingCalls, x)
}

// advance closes the sessions that the drain's schedule has reached, and those in
// sessionsAwaitingCalls whose calls have ended.
func (d *drainState) advance(now int64) {
	d.drainDueSessions(now)
	d.sessionsAwaitingCalls = slices.DeleteFunc(d.sessionsAwaitingCalls, func(x drainingSession) bool {
		return d.sessions.BySlot[x.slot].State != session.StateOpen || d.sessions.Receivers[x.slot].Conn != x.conn
	})

	remaining := d.sessionsAwaitingCalls[:0]
	for _, x := range d.sessionsAwaitingCalls {
		x.pendingCallIDs = slices.DeleteFunc(x.pendingCallIDs, func(id uint64) bool {
			return !d.worker.dealer.IsCallPending(id)
		})
		switch {
		case len(x.pendingCallIDs) > 0 || d.worker.dealer.HasInvocations(x.slot):
		// The session keeps waiting for its calls and invocations.
		case d.hasWorkInFlight(x.slot) && d.sessions.BySlot[x.slot].Role.Calls > 0:
			// Without this restriction, a client that calls continuously would never become idle.
			d.worker.core.OverrideQuota(x.slot, (*session.RoleQuota).AllowOnlyMetaCalls)
			x.pendingCallIDs = d.worker.dealer.CallIDsOf(x.slot, true)
		case !d.awaitsOutputOrBackend(x.slot):
			d.worker.queueGoodbye(x.slot)
			continue
		}
		remaining = append(remaining, x)
	}

	clear(d.sessionsAwaitingCalls[len(remaining):])
	d.sessionsAwaitingCalls = remaining

	if len(remaining) > 0 || d.schedule.nextSlot < len(d.sessions.BySlot) {
		d.worker.core.Timers.Add(session.Timer{DueAt: now + drainPollInterval, Kind: session.DrainTimer})
	}
}

// Some client libraries reconnect after a lost connection, but treat GOODBYE and ABORT as final. A
// draining node closes their connections without either message, or every rolling restart would
// disconnect their users for good.

// postponedCloses holds the sessions whose close has to wait until the node's other clients have
// left.
type postponedCloses struct {
	isEnabled bool
	sessions  []drainingSession
}

// postponeClose reports whether a drain must leave an idle session open until the node's other
// clients have left, and records the session if so. The session may make only meta calls meanwhile.
func (d *drainState) postponeClose(slot uint32) bool {
	r := &d.sessions.Receivers[slot]
	if !d.postponedCloses.isEnabled || !r.DrainWithoutGoodbye {
		return false
	}

	d.worker.core.OverrideQuota(slot, (*session.RoleQuota).AllowOnlyMetaCalls)
	d.postponedCloses.sessions = append(d.postponedCloses.sessions, drainingSession{slot: slot, conn: r.Conn})
	return true
}

func (d *drainState) setPostponeCloses(enabled bool) {
	waiting := d.postponedCloses.sessions
	d.postponedCloses = postponedCloses{isEnabled: enabled}
	for _, x := range waiting {
		if d.sessions.BySlot[x.slot].State == session.StateOpen && d.sessions.Receivers[x.slot].Conn == x.conn {
			d.worker.queueGoodbye(x.slot)
		}
	}
}

// Postponed returns the number of sessions whose close a drain has postponed until the node's other
// clients have left. The number includes sessions that have ended since.
func (w *Worker) Postponed() int { return len(w.drainState.postponedCloses.sessions) }

// closeForShutdown ends a session or a login, because the node is shutting down.
func (w *Worker) closeForShutdown(slot uint32) {
	w.broker.FlushNewest(slot)
	switch {
	case w.core.Sessions.Receivers[slot].DrainWithoutGoodbye:
		w.core.CloseWithoutGoodbye(slot, wamp.CloseSystemShutdown, "")
	case w.core.Sessions.BySlot[slot].State == session.StateOpening:
		w.core.AbortSession(slot, wamp.CloseSystemShutdown, "this router is shutting down")
	default:
		w.core.SendGoodbye(slot, wamp.CloseSystemShutdown, session.StateAwaitingGoodbye)
		w.core.AwaitGoodbye(slot)
	}
}

func (d *drainState) hasWorkInFlight(slot uint32) bool {
	return d.worker.dealer.HasCalls(slot) ||
		d.awaitsOutputOrBackend(slot)
}

func (d *drainState) awaitsOutputOrBackend(slot uint32) bool {
	w := d.worker
	b := w.inboxes.bySlot[slot]
	hasRequests := b != nil && len(b.messages) > 0 && !b.awaitsAuthorizer // that wait has its own rule
	return w.core.Transcoding.HeldOutput.HasOutputFor(d.sessions.Receivers[slot].Conn) || hasRequests ||
		w.callouts.awaitsBackend(slot, d.schedule.startedAt)
}

// queueGoodbye ends a session of a draining node once the other nodes have received the session's
// publications.
func (w *Worker) queueGoodbye(slot uint32) {
	w.core.OverrideQuota(slot, func(q *session.RoleQuota) { q.Invocations = 0 })
	if w.drainState.postponeClose(slot) {
		return
	}

	w.broker.CloseAfterSync(slot)
}
