package node

import (
	"time"

	"kleeblatt/internal/session"
	"kleeblatt/internal/worker"
)

// Nobody is served between the moment at which the only node closes its port and the start of its
// next run. A node without peers therefore waits first, and closes everything at the end.

const (
	// maxLastCallsPeriod is the most of drain_timeout that is reserved for the calls that have
	// started after the signal, in case an earlier call never ends.
	maxLastCallsPeriod = time.Second
	// lastRequestsTimeout limits each wait for requests that normally take milliseconds.
	lastRequestsTimeout = 200 * time.Millisecond
	// mailboxRounds is how often each loop must read its mailbox until all events have reached
	// their subscribers: to handle its last input, to have sent its batches, and to receive those
	// of the others.
	mailboxRounds = 3
)

// isAlone reports whether the node has no peers, not even unreachable ones or silent seeds.
func (n *Node) isAlone() (isAlone bool) {
	n.clusterExecutor.runAndWait(func() { isAlone = !n.cluster.HasPeers() })
	return isAlone && (n.swim == nil || n.swim.ExpectedPeers() == 0)
}

// servesClients is the result of the health check on the client ports.
func (n *Node) servesClients() bool {
	return n.reportedReadiness().Ready || n.servesWhileLeaving.Load()
}

// serveUntilCallsEnd serves normally for the delay, and until the calls in flight have ended. It
// then refuses new calls and waits for the rest. It returns false as soon as a peer has joined.
func (n *Node) serveUntilCallsEnd(delay time.Duration, callsDeadline time.Time) (isAlone bool) {
	isAlone = true
	stageHasEnded := func() bool {
		isAlone = isAlone && n.isAlone()
		return !isAlone || n.holdsForAllWorkers((*worker.Worker).HasFinishedLoneStage)
	}

	n.enterLoneStage(session.LoneDrainServing)
	n.system.Sleep(delay)
	lastCallsPeriod := min(n.timeUntil(callsDeadline)/4, maxLastCallsPeriod)
	n.waitUntil(callsDeadline.Add(-lastCallsPeriod), stageHasEnded)

	for _, stage := range []uint8{session.LoneDrainNestedCalls, session.LoneDrainNoCalls} {
		if isAlone {
			n.enterLoneStage(stage)
			n.waitUntil(callsDeadline, stageHasEnded)
		}
	}

	if !stageHasEnded() {
		n.log.Warn(drainExpiredMessage, "clients", n.countOpenClients())
	}
	if !isAlone { // the gradual drain refuses calls by its own rules
		n.enterLoneStage(session.LoneDrainServing)
	}
	return isAlone
}

// deliverLastEvents stops accepting requests, and waits until the events of the earlier ones are
// queued for their subscribers.
func (n *Node) deliverLastEvents(callsDeadline time.Time) {
	waitBriefly := func(done func() bool) {
		n.waitUntil(n.system.Now().Add(min(lastRequestsTimeout, n.timeUntil(callsDeadline))), done)
	}

	n.stopBridge()
	n.enterLoneStage(session.LoneDrainNoInput)
	waitBriefly(func() bool { return n.holdsForAllWorkers((*worker.Worker).HasFinishedLoneStage) })
	for range mailboxRounds {
		for _, h := range n.executors {
			h.runAndWait(func() {})
		}
	}

	// A client that uses long polling needs the port to fetch its last events.
	waitBriefly(func() bool { return !n.webHandlers.hasLongPollClients() })
	n.awaitLastPolls(callsDeadline)
}

// closeSessionsTogether closes all sessions, and waits for the clients that are still reading.
func (n *Node) closeSessionsTogether(callsDeadline time.Time) {
	end := callsDeadline.Add(drainMargin - goodbyeMargin)
	n.system.ExtendLinger(n.timeUntil(end))
	hasActiveClients := n.system.WatchClosingClients()
	waitForClients := func() {
		n.waitUntil(end, func() bool {
			hasClosedSessions := n.holdsForAllWorkers(func(w *worker.Worker) bool {
				return w.Sessions() <= w.Postponed()
			})
			return hasClosedSessions && (n.countOpenClients() <= n.countPostponedSessions() || !hasActiveClients())
		})
	}

	// See closeSessionsGradually for the reason why some sessions are closed last.
	n.postToAllWorkers(worker.Input{Kind: worker.InPostponeDrainClose, On: true})
	n.enterLoneStage(session.LoneDrainClosing)
	waitForClients()

	n.postToAllWorkers(worker.Input{Kind: worker.InPostponeDrainClose})
	waitForClients()

	// Close must not wait for the remaining clients again.
	n.postToAllWorkers(worker.Input{Kind: worker.InDrain})
	n.shutdownDeadline.Store(new(n.system.Now()))
}

func (n *Node) enterLoneStage(stage uint8) {
	n.postToAllWorkers(worker.Input{Kind: worker.InLoneDrain, Level: stage})
}

func (n *Node) holdsForAllWorkers(condition func(*worker.Worker) bool) bool {
	holds := true
	for _, h := range n.executors {
		h.runAndWait(func() { holds = holds && condition(h.worker) })
	}
	return holds
}
