package worker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// encodeFrame appends a frame to the arena and returns its bytes.
func (w *Worker) encodeFrame(f *wire.Frame) []byte {
	at := len(w.arena)
	w.arena = wire.AppendFrame(w.arena, f)
	return w.arena[at:len(w.arena):len(w.arena)]
}

func (w *Worker) postToWorker(worker int, frame []byte) {
	w.stats.Posts++
	e := w.newEffect(FxPostToWorker)
	e.Worker = uint8(worker)
	e.Bytes = frame
}

// forwardToNode sends a frame to another node.
func (w *Worker) forwardToNode(node uint8, frame []byte) {
	var to topics.NodeSet
	to.Add(node)
	w.forwardToNodes(to, frame)
}

// forwardToNodes sends the same frame to several nodes. All frames of a worker use one lane, so its
// publications arrive in the order of their sequence numbers, and a session's calls stay in order
// with its publications.
func (w *Worker) forwardToNodes(nodes topics.NodeSet, frame []byte) {
	e := w.newEffect(FxForward)
	e.Nodes = nodes
	e.Lane = wire.LaneOf(w.config.Index)
	e.Bytes = frame
}

// onFrame handles a frame that another worker of this node, or another node, sent.
func (w *Worker) onFrame(node route.NodeSlot, frame []byte) {
	w.fanout.batch.onNextInput()
	f := &w.scratch.receivedFrame
	if err := f.Parse(frame); err != nil {
		if wire.IsEventStoreMessage(frame) {
			w.onStoreMessage(node, frame)
		} else {
			w.stats.BadFrames++
		}
		return
	}

	w.peers.unreachableNodes.Remove(uint8(node)) // a frame shows that the node is reachable
	switch f.Kind {
	case wire.Publish, wire.PublishTestament:
		if f.Kind == wire.PublishTestament && !w.testaments.copies.recordArrival(w.now, f) {
			return
		}
		f.Filter.Sort()
		w.onPublishFrame(node, f)
	case wire.Invoke:
		w.onInvokeFrame(node, f, frame)
	case wire.Reply:
		w.onReplyFrame(f, node)
	case wire.Error:
		w.onErrorFrame(f, node)
	case wire.Cancel:
		w.onCancelFrame(f, node)
	case wire.Backpressure:
		if f.Call != 0 {
			w.pauses.resultBackpressure.pausedCallees.onPressureFrame(f, node)
		} else {
			w.onPressureFrame(f, node)
		}
	case wire.RefuseCall:
		w.onRefuseFrame(f, node)
	case wire.AcceptProgressiveCall:
		w.onAcceptFrame(f, node)
	}
}

// onInvokeFrame starts an invocation, or returns the whole frame if the callee cannot take it. The
// caller's worker therefore need not store calls in order to retry them.
func (w *Worker) onInvokeFrame(node route.NodeSlot, f *wire.Frame, frame []byte) {
	if node == 0 && int(f.Worker) >= w.config.Count {
		w.stats.BadFrames++
		return
	}
	if f.Flags&wire.FlagContinuation != 0 {
		w.sendChunkInvocation(f, node)
		return
	}

	reason, done := w.invokeLocalCallee(f, node, frame)
	if !done {
		reason, done = w.queueEarlyCall(f, node, reason)
		if done {
			return
		}
	}

	r := &w.scratch.replyFrame
	switch {
	case !done:
		r.Kind = wire.RefuseCall
		r.Session = f.From.Session
		r.Call = f.Call
		r.Level = reason
		r.Rest = frame
	case f.Flags&wire.FlagMoreChunks != 0:
		r.Kind = wire.AcceptProgressiveCall
		r.Session = f.From.Session
		r.Call = f.Call
	default:
		return
	}

	w.replyToCallerWorker(node, f.Worker, r)
}

// replyToCallerWorker sends the outcome of an Invoke frame to the caller's worker.
func (w *Worker) replyToCallerWorker(node route.NodeSlot, worker uint8, r *wire.Frame) {
	switch {
	case node != 0:
		w.forwardToNode(uint8(node), w.encodeFrame(r))
	case int(worker) != w.config.Index:
		w.postToWorker(int(worker), w.encodeFrame(r))
	case r.Kind == wire.RefuseCall:
		w.onRefuseFrame(r, 0)
	case r.Kind == wire.AcceptProgressiveCall:
		w.onAcceptFrame(r, 0)
	default:
		w.onErrorFrame(r, 0)
	}
}
