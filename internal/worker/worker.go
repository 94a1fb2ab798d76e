package worker

import (
	"kleeblatt/broker"
	"kleeblatt/dealer"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/session"
)

// Worker passes the messages of one event loop's sessions to its broker and its dealer. It is a
// state machine that its owner drives with Step.
type Worker struct {
	core   *session.Core
	broker *broker.Broker
	dealer *dealer.Dealer

	inboxes       *inboxes
	logins        loginState
	authorization authorizationState
	callouts      calloutState
	hooks         hookRunner
	cleanupQueue  cleanupQueue
	drainState    drainState
}

// NewWorker returns a worker without sessions.
func NewWorker(c session.Config) *Worker {
	if c.Count < 1 || c.Count > topics.MaxWorkers || c.Index < 0 || c.Index >= c.Count {
		panic("worker: no such worker")
	}

	w := new(Worker)
	w.core = session.NewCore(c, host{w})
	w.dealer = dealer.New(w.core, host{w})
	w.broker = broker.New(w.core, host{w}, w.dealer)
	c.Realms.HistoryClock().SetWall(0, c.Epoch) // until the cluster loop sets the cluster's time

	w.inboxes = newInboxes(w)
	w.logins.init(&w.core.Limits)
	w.authorization.init(w)
	w.callouts.init(w, &w.core.Sessions, &w.core.Stats, &w.core.Limits)
	w.hooks = hookRunner{worker: w, sessions: &w.core.Sessions}
	w.drainState = drainState{worker: w, sessions: &w.core.Sessions}
	w.SetHooks(c.Hooks)
	return w
}

// Step handles one input and appends its effects to out. The effects alias the worker's memory
// until the next Step.
func (w *Worker) Step(in *Input, out []session.Effect) []session.Effect {
	w.core.BeginStep(in.Now, out)
	w.broker.ResetFanout()
	w.hooks.clearReports()

	switch in.Kind {
	case InMessage:
		if !w.core.Sessions.IsLastSender(in.Conn) && !w.core.Sessions.FindSender(in.Conn) {
			break
		}
		if slot := w.core.Sessions.LastSenderSlot; w.core.Sessions.BySlot[slot].OrderFlags == 0 {
			w.onMessage(slot, in.Bytes)
		} else {
			w.inboxes.onArrival(slot, in.Bytes)
		}
	case InFrame:
		w.onFrame(in.Node, in.Bytes)
	default:
		w.broker.EndBatch()
		w.onControlInput(in)
		w.broker.EndBatch() // the input may have released queued messages
	}

	if len(w.callouts.finishedCallouts) > 0 {
		w.broker.EndBatch()
		w.callouts.runCallbacks()
		w.broker.EndBatch()
	}
	if w.core.NeedsPostprocessing() {
		w.postprocessOutput(in, len(out))
	}

	// For most messages no deadline has changed, so ScheduleWake is skipped.
	if at, callsDue := w.dealer.NextCallDeadline(); callsDue || w.core.Timers.HasChanged() {
		w.core.ScheduleWake(at)
	}

	out = w.core.Effects
	w.core.Effects = nil
	return out
}
