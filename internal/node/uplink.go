package node

import "slices"

// A worker's frames for other nodes go to the cluster loop or, if its lane to a peer is detached, straight to that
// lane's connection. A frame is stamped with the version of this node's tables, so it may only go directly once
// the cluster loop has announced all changes that were requested before it. Otherwise it waits for a barrier: a round
// trip through the cluster loop, during which the executor hands over nothing else.

// uplink is an executor's way to the cluster loop and to the peers.
type uplink struct {
	upstream *executor // the cluster loop or, on a large machine, the executor whose lane this one shares
	queue    []mail    // in order, and ahead of forward
	bytes    int64     // of queue and held
	charged  int64     // what they count for in the executor's own mailbox

	waiting bool          // a barrier is in flight
	held    []*frameBatch // until it returns
	jobs    []job         // for the next barrier
}

type job struct{ onCluster, then func() }

// Synchronize implements mesh.LaneExecutor.
func (h *executor) Synchronize(onCluster, then func()) {
	h.up.jobs = append(h.up.jobs, job{onCluster, then})
}

func (u *uplink) add(l mail) {
	u.queue = append(u.queue, l)
	u.bytes += l.weight()
}

// sendUp hands over what is queued for the cluster loop and the peers, unless a barrier is in flight.
func (h *executor) sendUp() {
	u := &h.up
	if h.forward != nil {
		u.add(mail{kind: mailForward, from: h.index, batch: h.forward})
		h.forward = nil
	}
	if !u.waiting {
		for i := range u.queue {
			if l := &u.queue[i]; l.kind == mailForward && h.lanes != nil && h.lanes.Sending() {
				u.held = append(u.held, l.batch)
			} else {
				u.bytes -= l.weight()
				h.passUp(*l)
			}
		}
		clear(u.queue)
		if u.queue = u.queue[:0]; len(u.held) > 0 && h.n.unannounced.Load() == 0 {
			h.sendHeld()
		}
	}
}

func (h *executor) passUp(l mail) {
	if l.edits() && h.up.upstream == h.n.home {
		h.n.unannounced.Add(1)
	}
	h.up.upstream.deliver(l)
}

// startBarrier charges the waiting mail to the mailbox, and starts a barrier if frames or jobs need one.
func (h *executor) startBarrier() {
	u := &h.up
	if u.bytes != u.charged { // so that the sessions that add to it are paused
		h.box.bytes.Add(u.bytes - u.charged)
		u.charged = u.bytes
	}
	if u.waiting || len(u.held)+len(u.jobs) == 0 {
		return
	}
	jobs := u.jobs
	u.waiting, u.jobs = true, nil
	h.n.home.deliver(mail{kind: mailBarrier, do: func() {
		for _, j := range jobs {
			j.onCluster()
		}
		h.Later(func() {
			for _, j := range jobs {
				if j.then != nil {
					j.then()
				}
			}
			u.waiting = false
			h.sendHeld()
		})
	}})
}

// sendHeld puts the held frames on the detached lanes, and passes the rest to the cluster loop.
func (h *executor) sendHeld() {
	u := &h.up
	var rest *frameBatch
	for _, b := range u.held {
		b.Each(func(a *frameAddr, frame []byte) {
			if h.lanes.Send(&a.To, frame); a.To.Empty() {
				return
			}
			if rest == nil {
				rest = h.n.pool.Get()
			}
			rest.Append(*a, frame)
		})
		u.bytes -= int64(b.Bytes())
		h.n.pool.Put(b)
	}
	if len(u.held) > 0 {
		h.lanes.Sent()
	}
	if u.held = slices.Delete(u.held, 0, len(u.held)); rest != nil {
		h.passUp(mail{kind: mailForward, from: h.index, batch: rest})
	}
}

// announcements is the cluster loop's record of the current iteration.
type announcements struct {
	edits    int64 // the share of Node.unannounced that it has handled
	barriers []func()
}

// announced is called on the cluster loop when the links stamp frames with the version of all changes so far.
func (h *executor) announced() {
	a := &h.announcements
	if a.edits > 0 {
		h.n.unannounced.Add(-a.edits)
		a.edits = 0
	}
	for _, f := range a.barriers {
		f()
	}
	a.barriers = slices.Delete(a.barriers, 0, len(a.barriers))
}
