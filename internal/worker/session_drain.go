package worker

import (
	"slices"
	"time"

	"kleeblatt/dealer"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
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
	conn Conn
	// pendingCallIDs holds the ids of the calls that the session had in flight when the drain
	// started to close it. Once these calls and the session's invocations have ended, it may start
	// only meta calls, and GOODBYE waits for just the calls that are in flight at that time.
	pendingCallIDs []uint64
}

// drainState is the progress of a node's shutdown.
type drainState struct {
	worker      *Worker
	sessions    *sessionTable
	calls       *dealer.Calls
	invocations *dealer.Invocations

	isDraining            bool // the node is draining and refuses new sessions; never reset
	schedule              drainSchedule
	sessionsAwaitingCalls []drainingSession // sessions whose GOODBYE waits for calls in flight
	postponedCloses       postponedCloses
	lone                  loneDrain
}

// start begins to close all sessions. The parameter within is the time, in nanoseconds, over which
// the closes are spread.
func (d *drainState) start(now, within int64) {
	d.isDraining = true
	for slot := range d.sessions.sessions {
		if d.sessions.sessions[slot].state == stateOpening {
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

	for ; t.closesStarted < due && t.nextSlot < len(d.sessions.sessions); t.nextSlot++ {
		slot := uint32(t.nextSlot)
		if d.sessions.sessions[slot].state != stateOpen {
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
	x := drainingSession{slot: slot, conn: d.sessions.receivers[slot].conn, pendingCallIDs: d.callIDsOf(slot)}
	d.worker.overrideQuota(slot, func(q *roleQuota) { q.Invocations = 0 })
	d.sessionsAwaitingCalls = append(d.sessionsAwaitingCalls, x)
}

func (d *drainState) callIDsOf(slot uint32) (ids []uint64) {
	d.calls.EachOfSession(dealer.Slot(slot), func(c *dealer.Call) bool {
		ids = append(ids, c.ID)
		return true
	})
	return ids
}

// advance closes the sessions that the drain's schedule has reached, and those in
// sessionsAwaitingCalls whose calls have ended.
func (d *drainState) advance(now int64) {
	d.drainDueSessions(now)
	d.sessionsAwaitingCalls = slices.DeleteFunc(d.sessionsAwaitingCalls, func(x drainingSession) bool {
		return d.sessions.sessions[x.slot].state != stateOpen || d.sessions.receivers[x.slot].conn != x.conn
	})

	remaining := d.sessionsAwaitingCalls[:0]
	for _, x := range d.sessionsAwaitingCalls {
		x.pendingCallIDs = slices.DeleteFunc(x.pendingCallIDs, func(id uint64) bool {
			return d.calls.FindByID(id) == nil
		})
		switch {
		case len(x.pendingCallIDs) > 0 || d.invocations.Pending(dealer.Slot(x.slot)) > 0:
		// The session keeps waiting for its calls and invocations.
		case d.hasWorkInFlight(x.slot) && d.sessions.sessions[x.slot].role.Calls > 0:
			// Without this restriction, a client that calls continuously would never become idle.
			d.worker.overrideQuota(x.slot, (*roleQuota).allowOnlyMetaCalls)
			x.pendingCallIDs = d.callIDsOf(x.slot)
		case !d.awaitsOutputOrBackend(x.slot):
			d.worker.queueGoodbye(x.slot)
			continue
		}
		remaining = append(remaining, x)
	}

	clear(d.sessionsAwaitingCalls[len(remaining):])
	d.sessionsAwaitingCalls = remaining

	if len(remaining) > 0 || d.schedule.nextSlot < len(d.sessions.sessions) {
		d.worker.timers.add(timer{dueAt: now + drainPollInterval, kind: drainTimer})
	}
}

// Some client libraries reconnect after a lost connection, but treat GOODBYE and ABORT as final. A
// draining node closes their connections without either message, or every rolling restart would
// disconnect their users for good.

// DrainClose selects the clients that a draining worker disconnects without GOODBYE or ABORT.
type DrainClose uint8

const (
	// DrainCloseNone selects no client, so all clients get GOODBYE or ABORT.
	DrainCloseNone DrainClose = iota
	// DrainCloseKnownLibraries selects the clients that take GOODBYE as final (except in strict
	// realms), and clients that have not sent HELLO.
	DrainCloseKnownLibraries
	// DrainCloseAll selects all clients except the HTTP bridge.
	DrainCloseAll
)

// appliesToClient reports whether the client that sent this HELLO is to be disconnected without
// GOODBYE.
func (d DrainClose) appliesToClient(inStrictRealm bool, h *codec.Hello) bool {
	if d != DrainCloseKnownLibraries || inStrictRealm {
		// The HTTP bridge needs GOODBYE, which it passes on to its event streams.
		return d == DrainCloseAll && string(h.Agent) != wamp.BridgeAgent
	}
	return h.TakesGoodbyeAsFinal()
}

// postponedCloses holds the sessions whose close has to wait until the node's other clients have
// left.
type postponedCloses struct {
	isEnabled bool
	sessions  []drainingSession
}

// postponeClose reports whether a drain must leave an idle session open until the node's other
// clients have left, and records the session if so. The session may make only meta calls meanwhile.
func (d *drainState) postponeClose(slot uint32) bool {
	r := &d.sessions.receivers[slot]
	if !d.postponedCloses.isEnabled || !r.drainWithoutGoodbye {
		return false
	}

	d.worker.overrideQuota(slot, (*roleQuota).allowOnlyMetaCalls)
	d.postponedCloses.sessions = append(d.postponedCloses.sessions, drainingSession{slot: slot, conn: r.conn})
	return true
}

func (d *drainState) setPostponeCloses(enabled bool) {
	waiting := d.postponedCloses.sessions
	d.postponedCloses = postponedCloses{isEnabled: enabled}
	for _, x := range waiting {
		if d.sessions.sessions[x.slot].state == stateOpen && d.sessions.receivers[x.slot].conn == x.conn {
			d.worker.queueGoodbye(x.slot)
		}
	}
}

// Postponed returns the number of sessions whose close a drain has postponed until the node's other
// clients have left. The number includes sessions that have ended since.
func (w *Worker) Postponed() int { return len(w.drainState.postponedCloses.sessions) }

// overrideQuota gives one session a modified copy of its role's quota.
func (w *Worker) overrideQuota(slot uint32, change func(*roleQuota)) {
	q := *w.sessions.sessions[slot].role
	change(&q)
	w.sessions.sessions[slot].role = &q
}

// closeForShutdown ends a session or a login, because the node is shutting down.
func (w *Worker) closeForShutdown(slot uint32) {
	w.newestSubscriptions.flushSession(slot)
	switch {
	case w.sessions.receivers[slot].drainWithoutGoodbye:
		w.closeWithoutGoodbye(slot, wamp.CloseSystemShutdown, "")
	case w.sessions.sessions[slot].state == stateOpening:
		w.abortSession(slot, wamp.CloseSystemShutdown, "this router is shutting down")
	default:
		w.sendGoodbye(slot, wamp.CloseSystemShutdown, stateAwaitingGoodbye)
		w.awaitGoodbye(slot)
	}
}

// closeWithoutGoodbye disconnects a client that would not return after GOODBYE. The reason and the
// text are for the log.
func (w *Worker) closeWithoutGoodbye(slot uint32, reason, text string) {
	w.setEndReason(End{Cause: EndByRouter, Reason: reason, Text: text})
	w.terminateSession(slot, stateClosing)
	w.emitEffect(Effect{Kind: FxClose, Conn: w.sessions.receivers[slot].conn, GoingAway: true})
}

func (d *drainState) hasWorkInFlight(slot uint32) bool {
	return d.calls.Pending(dealer.Slot(slot))+d.invocations.Pending(dealer.Slot(slot)) > 0 ||
		d.awaitsOutputOrBackend(slot)
}

func (d *drainState) awaitsOutputOrBackend(slot uint32) bool {
	w := d.worker
	b := w.inboxes.bySlot[slot]
	hasRequests := b != nil && len(b.messages) > 0 && !b.awaitsAuthorizer // that wait has its own rule
	return w.transcoding.heldOutput.hasOutputFor(d.sessions.receivers[slot].conn) || hasRequests ||
		w.callouts.awaitsBackend(slot, d.schedule.startedAt)
}
