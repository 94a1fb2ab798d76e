package worker

import (
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/crossing"
)

// The clients of a node without peers have nowhere to go, so such a node closes no session until
// all calls have ended. It takes its workers through the stages below, and waits in each for the
// calls that were in flight when the stage began.

// loneDrain is a worker's part in the drain of a node without peers.
type loneDrain struct {
	stageStartedAt int64
	awaitedCallIDs []uint64
	awaitedSlots   []uint32 // the sessions whose message waits for an HTTP authorizer
}

func (d *drainState) enterLoneStage(stage uint8) {
	w := d.worker
	w.core.Shutdown.LoneStage = stage
	d.lone = loneDrain{stageStartedAt: w.core.Now}
	w.core.Shutdown.IsDraining = w.core.Shutdown.IsDraining || stage >= session.LoneDrainNoInput

	// Only calls that miss the cache are checked for refusal, which keeps the common path short.
	w.dealer.ClearProcedureCache()
	if stage == session.LoneDrainClosing { // the node may stop before a background conversion finishes
		w.core.Transcoding.HeldOutput.Hurry()
	}

	for i := range d.sessions.BySlot {
		slot := uint32(i)
		d.awaitCallsOf(slot)

		switch state := d.sessions.BySlot[slot].State; {
		case state == session.StateOpening && stage >= session.LoneDrainNoInput:
			w.closeForShutdown(slot)
		case state == session.StateOpen && stage == session.LoneDrainNoInput:
			w.core.PauseSession(slot, crossing.LoneDrain)
		case state == session.StateOpen && stage == session.LoneDrainClosing:
			w.queueGoodbye(slot)
		}
	}
}

// awaitCallsOf makes the current stage wait for a session's calls. It omits the reads of resumable
// calls, which continue after the restart.
func (d *drainState) awaitCallsOf(slot uint32) {
	d.lone.awaitedCallIDs = append(d.lone.awaitedCallIDs, d.worker.dealer.CallIDsOf(slot, false)...)

	if d.worker.callouts.awaitsBackend(slot, d.lone.stageStartedAt) {
		d.lone.awaitedSlots = append(d.lone.awaitedSlots, slot)
	}
}

// HasFinishedLoneStage reports whether the calls that were in flight at the last InLoneDrain have
// ended.
func (w *Worker) HasFinishedLoneStage() bool {
	l := &w.drainState.lone
	for len(l.awaitedCallIDs) > 0 && !w.dealer.IsCallPending(l.awaitedCallIDs[0]) {
		l.awaitedCallIDs = l.awaitedCallIDs[1:]
	}
	for len(l.awaitedSlots) > 0 && !w.callouts.awaitsBackend(l.awaitedSlots[0], l.stageStartedAt) {
		l.awaitedSlots = l.awaitedSlots[1:]
	}
	return len(l.awaitedCallIDs)+len(l.awaitedSlots) == 0
}
