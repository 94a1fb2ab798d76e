package worker

import (
	"kleeblatt/dealer"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
)

// The clients of a node without peers have nowhere to go, so such a node closes no session until
// all calls have ended. It takes its workers through the stages below, and waits in each for the
// calls that were in flight when the stage began.

// The stages of InLoneDrain. Meta calls and the reads of resumable calls are never refused.
const (
	// LoneDrainServing accepts all calls.
	LoneDrainServing uint8 = iota
	// LoneDrainNestedCalls accepts only the calls of sessions that are handling an invocation,
	// because their handlers may need them to finish.
	LoneDrainNestedCalls
	// LoneDrainNoCalls refuses all calls.
	LoneDrainNoCalls
	// LoneDrainNoInput reads no more messages. Otherwise this worker could acknowledge an event
	// after another one has closed the event's subscribers.
	LoneDrainNoInput
	// LoneDrainClosing closes all sessions.
	LoneDrainClosing
)

// shuttingDownText explains why a draining node has refused a call.
const shuttingDownText = "this node is shutting down; reconnect and retry"

// loneDrain is a worker's part in the drain of a node without peers.
type loneDrain struct {
	stage          uint8
	stageStartedAt int64
	awaitedCallIDs []uint64
	awaitedSlots   []uint32 // the sessions whose message waits for an HTTP authorizer
}

func (d *drainState) enterLoneStage(stage uint8) {
	w := d.worker
	d.lone = loneDrain{stage: stage, stageStartedAt: w.now}
	d.isDraining = d.isDraining || stage >= LoneDrainNoInput

	// Only calls that miss the cache are checked for refusal, which keeps the common path short.
	clear(w.procedureCache[:])
	if stage == LoneDrainClosing { // the node may stop before a background conversion finishes
		w.transcoding.heldOutput.completeAllNow = len(w.transcoding.heldOutput.conversions) > 0
	}

	for i := range d.sessions.sessions {
		slot := uint32(i)
		d.awaitCallsOf(slot)

		switch state := d.sessions.sessions[slot].state; {
		case state == stateOpening && stage >= LoneDrainNoInput:
			w.closeForShutdown(slot)
		case state == stateOpen && stage == LoneDrainNoInput:
			w.pauseSession(slot, crossing.LoneDrain)
		case state == stateOpen && stage == LoneDrainClosing:
			w.queueGoodbye(slot)
		}
	}
}

// awaitCallsOf makes the current stage wait for a session's calls. It omits the reads of resumable
// calls, which continue after the restart.
func (d *drainState) awaitCallsOf(slot uint32) {
	d.calls.EachOfSession(dealer.Slot(slot), func(c *dealer.Call) bool {
		if !c.Resumable {
			d.lone.awaitedCallIDs = append(d.lone.awaitedCallIDs, c.ID)
		}
		return true
	})

	if d.worker.callouts.awaitsBackend(slot, d.lone.stageStartedAt) {
		d.lone.awaitedSlots = append(d.lone.awaitedSlots, slot)
	}
}

// HasFinishedLoneStage reports whether the calls that were in flight at the last InLoneDrain have
// ended.
func (w *Worker) HasFinishedLoneStage() bool {
	l := &w.drainState.lone
	for len(l.awaitedCallIDs) > 0 && w.outgoingCalls.FindByID(l.awaitedCallIDs[0]) == nil {
		l.awaitedCallIDs = l.awaitedCallIDs[1:]
	}
	for len(l.awaitedSlots) > 0 && !w.callouts.awaitsBackend(l.awaitedSlots[0], l.stageStartedAt) {
		l.awaitedSlots = l.awaitedSlots[1:]
	}
	return len(l.awaitedCallIDs)+len(l.awaitedSlots) == 0
}

func (d *drainState) restrictsCalls() bool { return d.lone.stage != LoneDrainServing }

// refusesCall reports whether the current stage refuses a session's call of the procedure uri.
func (d *drainState) refusesCall(slot uint32, uri []byte) bool {
	if !d.restrictsCalls() || wamp.IsReservedURI(uri) {
		return false
	}
	return d.lone.stage != LoneDrainNestedCalls || d.invocations.Pending(dealer.Slot(slot)) == 0
}

// causeOf returns the detail x_cause for an error of the router, or "".
func (d *drainState) causeOf(request wamp.MessageType, uri string) string {
	if (d.isDraining || d.restrictsCalls()) && request == wamp.Call && uri == wamp.ErrUnavailable {
		return wamp.CauseShuttingDown
	}
	return ""
}
