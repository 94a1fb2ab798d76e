package worker

import (
	"slices"
	"time"

	"kleeblatt/dealer"
)

// The end of a node's work. Its sessions have their turns one after the other, so that they do not all come to
// the other nodes at once. A session without a call under way gets GOODBYE then. A session with a call, as
// caller or as callee, gets it when the call is over and the answer has arrived. Meanwhile a callee gets no new
// call. Its worker refuses the call as if the callee were busy, and the caller's worker tries the next one. The
// owner ends the waiting by a second InDrain.

const (
	// drainLook is how often the worker looks whose turn it is, and whether the calls of those who stay are
	// over: far below what a client takes to connect elsewhere.
	drainLook = int64(5 * time.Millisecond)
	// leaveAtOnce is how many sessions of a worker have their turn at the beginning. No other node minds them.
	leaveAtOnce = 32
)

// turns say whose turn it is in a worker that drains.
type turns struct {
	since  int64 // when the first ones had theirs
	within int64 // the time until the last one has it
	all    int64 // sessions that there were
	had    int64 // how many have had it
	next   int   // the slot to go on at
}

// stayer is a session that has calls under way in a worker that drains.
type stayer struct {
	slot uint32
	conn Conn
	// its own, as they were when its turn came; those that it adds keep it only once these are over
	calls []uint64
}

// drainState is the progress of a node's shutdown.
type drainState struct {
	active    bool // new sessions are refused; never reset
	turns     turns
	stayers   []stayer // sessions whose GOODBYE waits for calls in flight
	postponed postponed
}

// finish lets all sessions leave within that time.
func (w *Worker) finish(within int64) {
	w.drain.active = true
	for slot := range w.slots.sessions {
		if w.slots.sessions[slot].state == stateOpening {
			w.sayShutdown(uint32(slot))
		}
	}
	w.drain.turns = turns{since: w.now, within: max(within, 1), all: int64(w.Sessions())}
	w.finishOn()
}

// takeTurns gives those their turn who have it by now: one at each look at least, so that few clients hold no
// node up.
func (w *Worker) takeTurns() {
	t := &w.drain.turns
	took := w.now - t.since
	due := leaveAtOnce + max(took/drainLook, t.all*took/t.within)
	for ; t.had < due && t.next < len(w.slots.sessions); t.next++ {
		slot := uint32(t.next)
		if w.slots.sessions[slot].state != stateOpen {
			continue
		}
		t.had++
		if w.atWork(slot) {
			w.stay(slot)
		} else {
			w.dismiss(slot)
		}
	}
}

// atWork says whether the session has a call under way.
func (w *Worker) atWork(slot uint32) bool {
	return w.caller.Pending(dealer.Slot(slot))+w.callee.Pending(dealer.Slot(slot)) > 0
}

// stay lets a session finish its calls. It gets no new one to answer, but may make some: what it is at may
// need them.
func (w *Worker) stay(slot uint32) {
	x := stayer{slot: slot, conn: w.slots.receivers[slot].conn}
	w.caller.EachOfSession(dealer.Slot(slot), func(c *dealer.Call) bool {
		x.calls = append(x.calls, c.ID)
		return true
	})
	w.narrow(slot, func(q *quota) { q.Invocations = 0 })
	w.drain.stayers = append(w.drain.stayers, x)
}

// narrow gives one session bounds of its own.
func (w *Worker) narrow(slot uint32, change func(*quota)) {
	q := *w.slots.sessions[slot].role
	change(&q)
	w.slots.sessions[slot].role = &q
}

// finishOn says GOODBYE to those whose turn it is, and to those whose calls are over since they had theirs.
func (w *Worker) finishOn() {
	w.takeTurns()
	w.drain.stayers = slices.DeleteFunc(w.drain.stayers, func(x stayer) bool {
		return w.slots.sessions[x.slot].state != stateOpen || w.slots.receivers[x.slot].conn != x.conn
	})
	left := w.drain.stayers[:0]
	for _, x := range w.drain.stayers {
		x.calls = slices.DeleteFunc(x.calls, func(id uint64) bool { return w.caller.FindByID(id) == nil })
		switch {
		case !w.atWork(x.slot):
			w.dismiss(x.slot)
			continue
		case len(x.calls) == 0 && w.callee.Pending(dealer.Slot(x.slot)) == 0:
			if w.slots.sessions[x.slot].role.Calls > 0 { // or who calls without a pause would stay for ever
				w.narrow(x.slot, func(q *quota) { q.Calls = 0 })
			}
		}
		left = append(left, x)
	}
	clear(w.drain.stayers[len(left):])
	if w.drain.stayers = left; len(left) > 0 || w.drain.turns.next < len(w.slots.sessions) {
		w.timers.add(timer{at: w.now + drainLook, kind: drainTimer})
	}
}
