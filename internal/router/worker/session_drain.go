package worker

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"kleeblatt/dealer"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A draining node closes its sessions gradually, so that their clients do not all reconnect to the other nodes at once.
// When a session is due, it gets GOODBYE if it has no call in flight. Otherwise it gets GOODBYE once its calls, as
// caller or callee, have ended and their responses have arrived. Meanwhile a callee gets no new calls: its worker
// refuses them as if the callee were busy, and the caller's worker tries the next callee. A second InDrain input closes
// all remaining sessions at once.

const (
	// drainPollInterval is how often a draining worker checks which sessions are due to be closed, and whether their
	// calls have ended. The interval is far shorter than a client takes to reconnect.
	drainPollInterval = int64(5 * time.Millisecond)
	// sessionsClosedAtDrainStart is how many of a worker's sessions a drain starts to close immediately. The number is small
	// enough that the clients' reconnects do not burden the other nodes.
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
	// pendingCallIDs holds the ids of the calls that the session had in flight when the drain started to close it. Once
	// these calls and the session's invocations have ended, the session may start no new calls.
	pendingCallIDs []uint64
}

// drainState is the progress of a node's shutdown.
type drainState struct {
	isDraining            bool // the node is draining and refuses new sessions; never reset
	schedule              drainSchedule
	sessionsAwaitingCalls []drainingSession // sessions whose GOODBYE waits for calls in flight
	postponedCloses       postponedCloses
}

// startGradualDrain starts to close all sessions. The parameter within is the time, in nanoseconds, over which the
// closes are spread.
func (w *Worker) startGradualDrain(within int64) {
	w.drainState.isDraining = true
	for slot := range w.sessions.sessions {
		if w.sessions.sessions[slot].state == stateOpening {
			w.closeForShutdown(uint32(slot))
		}
	}
	w.drainState.schedule = drainSchedule{startedAt: w.now, durationNanos: max(within, 1), totalSessions: int64(w.Sessions())}
	w.continueDrain()
}

// drainDueSessions starts to close as many sessions as the drain's schedule requires by now. That is at least one per
// poll interval, so that a node with few clients does not wait for the whole duration.
func (w *Worker) drainDueSessions() {
	t := &w.drainState.schedule
	elapsed := w.now - t.startedAt
	due := sessionsClosedAtDrainStart + max(elapsed/drainPollInterval, t.totalSessions*elapsed/t.durationNanos)
	for ; t.closesStarted < due && t.nextSlot < len(w.sessions.sessions); t.nextSlot++ {
		slot := uint32(t.nextSlot)
		if w.sessions.sessions[slot].state != stateOpen {
			continue
		}
		t.closesStarted++
		if w.hasWorkInFlight(slot) {
			w.drainAfterCalls(slot)
		} else {
			w.queueGoodbye(slot)
		}
	}
}

// hasWorkInFlight reports whether the session has a call in flight, or output that waits for a payload conversion.
func (w *Worker) hasWorkInFlight(slot uint32) bool {
	return w.outgoingCalls.Pending(dealer.Slot(slot))+w.openInvocations.Pending(dealer.Slot(slot)) > 0 || w.transcoding.heldOutput.hasOutputFor(w.sessions.receivers[slot].conn)
}

// drainAfterCalls lets a session finish its calls. It gets no new invocations, but may make new calls, because its
// current work may need them.
func (w *Worker) drainAfterCalls(slot uint32) {
	x := drainingSession{slot: slot, conn: w.sessions.receivers[slot].conn}
	w.outgoingCalls.EachOfSession(dealer.Slot(slot), func(c *dealer.Call) bool {
		x.pendingCallIDs = append(x.pendingCallIDs, c.ID)
		return true
	})
	w.overrideQuota(slot, func(q *roleQuota) { q.Invocations = 0 })
	w.drainState.sessionsAwaitingCalls = append(w.drainState.sessionsAwaitingCalls, x)
}

// overrideQuota gives one session a modified copy of its role's quota.
func (w *Worker) overrideQuota(slot uint32, change func(*roleQuota)) {
	q := *w.sessions.sessions[slot].role
	change(&q)
	w.sessions.sessions[slot].role = &q
}

// continueDrain closes the sessions that the drain's schedule has reached, and those in sessionsAwaitingCalls whose
// calls have ended.
func (w *Worker) continueDrain() {
	w.drainDueSessions()
	w.drainState.sessionsAwaitingCalls = slices.DeleteFunc(w.drainState.sessionsAwaitingCalls, func(x drainingSession) bool {
		return w.sessions.sessions[x.slot].state != stateOpen || w.sessions.receivers[x.slot].conn != x.conn
	})
	remaining := w.drainState.sessionsAwaitingCalls[:0]
	for _, x := range w.drainState.sessionsAwaitingCalls {
		x.pendingCallIDs = slices.DeleteFunc(x.pendingCallIDs, func(id uint64) bool { return w.outgoingCalls.FindByID(id) == nil })
		switch {
		case !w.hasWorkInFlight(x.slot):
			w.queueGoodbye(x.slot)
			continue
		case len(x.pendingCallIDs) == 0 && w.openInvocations.Pending(dealer.Slot(x.slot)) == 0:
			if w.sessions.sessions[x.slot].role.Calls > 0 { // forbid new calls, or a client that calls continuously would never become idle
				w.overrideQuota(x.slot, func(q *roleQuota) { q.Calls = 0 })
			}
		}
		remaining = append(remaining, x)
	}
	clear(w.drainState.sessionsAwaitingCalls[len(remaining):])
	w.drainState.sessionsAwaitingCalls = remaining
	if len(remaining) > 0 || w.drainState.schedule.nextSlot < len(w.sessions.sessions) {
		w.timers.add(timer{dueAt: w.now + drainPollInterval, kind: drainTimer})
	}
}

// Some client libraries reconnect after a lost connection, but treat GOODBYE and ABORT as final. A draining node closes
// their connections without either message, or every rolling restart would disconnect their users for good.

// DrainClose selects the clients that a draining worker disconnects without GOODBYE or ABORT.
type DrainClose uint8

const (
	// DrainCloseNone selects no client, so all clients get GOODBYE or ABORT.
	DrainCloseNone DrainClose = iota
	// DrainCloseKnownLibraries selects the clients in nonReconnectingLibraries (except in strict realms), and clients that have
	// not sent HELLO.
	DrainCloseKnownLibraries
	// DrainCloseAll selects all clients except the HTTP bridge.
	DrainCloseAll
)

// autobahnFeatures is the feature list of autobahn-js 0.9, which its later versions and thruway.js extend.
const autobahnFeatures = `caller.caller_identification caller.progressive_call_results
	callee.caller_identification callee.pattern_based_registration callee.shared_registration
	callee.progressive_call_results callee.registration_revocation
	publisher.publisher_identification publisher.subscriber_blackwhite_listing publisher.publisher_exclusion
	subscriber.publisher_identification subscriber.pattern_based_subscription subscriber.subscription_revocation `

// nonReconnectingLibraries lists the libraries that do not reconnect after GOODBYE. Each is recognised by the prefix of
// its agent, ignoring case, or by its exact feature list if it sends no agent.
var nonReconnectingLibraries = [...]struct {
	agent    string
	features codec.FeatureChecksum
}{
	{agent: "Wampy.js"},
	{agent: "Jawampa"},
	{features: featureDigest(autobahnFeatures)}, // autobahn-js 0.9
	{features: featureDigest(autobahnFeatures + "caller.call_canceling")},                       // autobahn-js 18 to 26
	{features: featureDigest(autobahnFeatures + "caller.call_canceling callee.call_canceling")}, // thruway.js 2
}

func featureDigest(features string) (digest codec.FeatureChecksum) {
	for f := range strings.FieldsSeq(features) {
		role, name, _ := strings.Cut(f, ".")
		digest.Add(role, []byte(name))
	}
	return digest
}

// appliesToClient reports whether the client that sent this HELLO is to be disconnected without GOODBYE.
func (d DrainClose) appliesToClient(inStrictRealm bool, h *codec.Hello) bool {
	if d != DrainCloseKnownLibraries || inStrictRealm {
		return d == DrainCloseAll && string(h.Agent) != wamp.BridgeAgent // the HTTP bridge needs GOODBYE, which it passes on to its event streams
	}
	for _, library := range nonReconnectingLibraries {
		n := len(library.agent)
		if n == 0 && library.features == h.FeatureChecksum || n > 0 && len(h.Agent) >= n && bytes.EqualFold(h.Agent[:n], []byte(library.agent)) {
			return true
		}
	}
	return false
}

// postponedCloses holds the sessions whose close has to wait until the node's other clients have left.
type postponedCloses struct {
	isEnabled bool
	sessions  []drainingSession
}

// postponeClose reports whether a drain must leave an idle session open until the node's other clients have left, and
// records the session if so. The session may make no new calls meanwhile.
func (w *Worker) postponeClose(slot uint32) bool {
	r := &w.sessions.receivers[slot]
	if !w.drainState.postponedCloses.isEnabled || !r.drainWithoutGoodbye {
		return false
	}
	w.overrideQuota(slot, func(q *roleQuota) { q.Calls = 0 })
	w.drainState.postponedCloses.sessions = append(w.drainState.postponedCloses.sessions, drainingSession{slot: slot, conn: r.conn})
	return true
}

// Postponed returns the number of sessions whose close a drain has postponed until the node's other clients have left.
// The number includes sessions that have ended since.
func (w *Worker) Postponed() int { return len(w.drainState.postponedCloses.sessions) }

func (w *Worker) setPostponeCloses(enabled bool) {
	waiting := w.drainState.postponedCloses.sessions
	w.drainState.postponedCloses = postponedCloses{isEnabled: enabled}
	for _, x := range waiting {
		if w.sessions.sessions[x.slot].state == stateOpen && w.sessions.receivers[x.slot].conn == x.conn {
			w.queueGoodbye(x.slot)
		}
	}
}

// closeForShutdown ends a session or a login, because the node is shutting down.
func (w *Worker) closeForShutdown(slot uint32) {
	switch r := &w.sessions.receivers[slot]; {
	case r.drainWithoutGoodbye:
		w.setEndReason(End{Cause: EndByRouter, Reason: wamp.CloseSystemShutdown})
		w.terminateSession(slot, stateClosing)
		w.emitEffect(Effect{Kind: FxClose, Conn: r.conn, GoingAway: true})
	case w.sessions.sessions[slot].state == stateOpening:
		w.abortSession(slot, wamp.CloseSystemShutdown, "this router is shutting down")
	default:
		w.sendGoodbye(slot, wamp.CloseSystemShutdown, stateAwaitingGoodbye)
		w.awaitGoodbye(slot)
	}
}
