package simnode

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/worker"
)

// Frame reports how a worker has handled the forward frame of a publication.
type Frame struct {
	Worker      int
	Node        route.NodeSlot // the node that sent the frame; 0 for another worker of this node
	Publication uint64
	// the publisher's session id if it uses x_once, whose retries have the same publication id;
	// otherwise 0
	Repeater uint64
	// the frame is the testament of a lost node, which several survivors may publish
	IsOrphaned bool
	// the number of EVENTs that the worker must send, counted by a walk over all its subscriptions
	Owed     int
	Optional int    // the number of further EVENTs that resumable sessions may get
	Events   uint64 // the number of EVENTs handed to connections, or waiting for their payload to be transcoded
	// the number of EVENTs that were too large for their receiver, not representable in its
	// serializer, quarantined, or values that slow_consumer: drop has dropped
	Withheld uint64
	PassedOn int // the number of frames with the same publication that the worker has sent on
}

// observeStep wraps the worker's Step, and calls report after each forward frame of a publication.
func observeStep(
	w *worker.Worker,
	index int,
	report func(Frame),
) func(*worker.Input, []session.Effect) []session.Effect {
	var frame wire.Frame
	return func(in *worker.Input, out []session.Effect) []session.Effect {
		id := uint64(0)
		ok := in.Kind == worker.InFrame
		if ok {
			id, ok = wire.PublicationID(in.Bytes)
		}
		if !ok {
			return w.Step(in, out)
		}
		f := Frame{Worker: index, Node: in.Node, Publication: id}
		f.Owed, f.Optional = w.Owed(in.Bytes)
		if frame.Parse(in.Bytes) == nil && frame.Flags&wire.FlagOnceSequence != 0 {
			f.Repeater = frame.From.Session

			// A repeat is withheld from the sessions that began after its original.
			if after := frame.Once.After; len(after) > 0 && after[len(after)-1].N == 0 {
				f.Optional += f.Owed
				f.Owed = 0
			}
		}
		f.IsOrphaned = frame.IsOrphanedTestament()
		before := w.Stats()
		at := len(out)
		out = w.Step(in, out)
		after := w.Stats()
		f.Events = after.Events + after.EventsDeferred - before.Events - before.EventsDeferred
		// a pending replay sends these ahead of the publication
		f.Events -= after.EventsRetained - before.EventsRetained
		f.Withheld = after.EventsTooLarge + after.EventsUncarriable - before.EventsTooLarge - before.EventsUncarriable
		f.Withheld += after.EventsQuarantined - before.EventsQuarantined
		if frame.Flags&wire.FlagRetain != 0 { // other events are dropped later, by the outbox
			f.Withheld += after.EventsDropped - before.EventsDropped
		}
		for i := range out[at:] {
			e := &out[at+i]
			to := 1
			switch e.Kind {
			case session.FxPostToWorker:
			case session.FxForward:
				to = e.Nodes.Len()
			default:
				continue
			}
			if other, _ := wire.PublicationID(e.Bytes); other == id {
				f.PassedOn += to
			}
		}
		report(f)
		return out
	}
}
