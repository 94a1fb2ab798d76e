package node

import (
	"kleeblatt/broker"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wire"
	"kleeblatt/internal/worker"
)

// downlink is an executor's state for the frames that arrive on detached lanes.
type downlink struct {
	dispatcher cluster.Dispatcher
	received   []*frameBatch    // by worker
	toWake     broker.WorkerSet // at the end of the iteration, because Dispatched is called with a link locked

	// Worker 0 gets these frames through a separate mailbox, which the cluster loop can read ahead of its other mail.
	box      mailbox
	mails    []mail
	catching bool
}

// Dispatch implements mesh.LaneExecutor.
func (h *executor) Dispatch(from uint8, frame []byte, early bool) {
	d := &h.down
	frame, to, err := d.dispatcher.Dispatch(frame, early)
	if err != nil {
		h.n.log.Error("cannot decode a forwarded frame", "err", err)
		return
	}
	add := func(worker int, a frameAddr) {
		if d.received[worker] == nil {
			d.received[worker] = h.n.pool.Get()
		}
		d.received[worker].Append(a, frame)
	}
	if wire.Kind(frame[1]) == wire.PublishTestament {
		add(0, frameAddr{From: from, Testament: true})
	}
	for i := range to.Each {
		add(i, frameAddr{From: from})
	}
}

// Dispatched implements mesh.LaneExecutor.
func (h *executor) Dispatched() {
	for i, b := range h.down.received {
		if b == nil {
			continue
		}
		h.down.received[i] = nil
		to, l := h.n.executors[i], mail{kind: mailFrames, batch: b}
		if i > 0 {
			to.box.put(l)
		} else {
			to.box.bytes.Add(l.weight())
			to.down.box.put(l)
		}
		h.down.toWake.Add(i)
		h.limitBacklog(to, 0) // the lane's connection is the source
	}
}

func (h *executor) wakeReceivers() {
	for i := range h.down.toWake.Each {
		h.n.executors[i].loop.Wake()
	}
	h.down.toWake = 0
}

// catchUp feeds worker 0 what the other loops have received for it.
func (h *executor) catchUp() {
	d := &h.down
	if d.catching || d.box.bytes.Load() == 0 {
		return
	}
	d.catching, d.mails = true, d.box.take(d.mails[:0])
	for _, l := range d.mails {
		l.batch.Each(func(a *frameAddr, frame []byte) {
			if a.Testament {
				h.cluster.TestamentPublished(a.From, frame)
			} else {
				h.Step(worker.Input{Kind: worker.InFrame, Node: route.NodeSlot(a.From), Bytes: h.driver.Retain(frame)})
			}
		})
		d.box.bytes.Add(-l.weight())
		h.box.done(&h.n.pool, l.batch)
	}
	clear(d.mails)
	d.catching = false
}
