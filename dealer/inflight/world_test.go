package inflight

import (
	"fmt"

	"kleeblatt/internal/wamp"
)

// world is a minimal router around the call and invocation tables, for the data-driven and the
// random tests. It has a few nodes with one worker each, and delivers frames in order between any
// two nodes. log records the messages to clients.
type world struct {
	nodes    [worldNodes]*worldNode
	sessions map[string]*worldSession
	links    [worldNodes][worldNodes][]worldFrame
	held     bool // frames are queued instead of delivered
	log      []string
	finals   map[string]int // "A 1" → the number of final responses to that CALL
}

const worldNodes = 3

// numberOf returns a node's number in the tables. It avoids 0, which means a table's own node.
// nodeOf is its inverse.
func numberOf(node uint8) uint8 { return node + 1 }
func nodeOf(number uint8) uint8 { return number - 1 }

type worldNode struct {
	calls *Calls
	invs  *Invocations
	slots map[Slot]*worldSession
	up    bool
}

type worldSession struct {
	name          string
	id            uint64
	node          uint8
	slot          Slot
	interruptible bool
	gone          bool
	limit         uint32
}

type worldFrame struct {
	kind         string // invoke, answer, refuse, cancel
	call         uint64 // Call.ID on the caller's node
	caller       uint64
	callee       *worldSession
	registration uint64
	what         string // for a response: RESULT, PROGRESS or an error
	mode         wamp.CancelMode
}

func newWorld() *world {
	w := &world{sessions: map[string]*worldSession{}, finals: map[string]int{}}
	for n := range w.nodes {
		w.start(n)
	}
	return w
}

func (w *world) start(n int) {
	w.nodes[n] = &worldNode{
		calls: NewCalls(uint64(n) << 50),
		invs:  NewInvocations(uint64(n)),
		slots: map[Slot]*worldSession{},
		up:    true,
	}
}

func (w *world) logReceived(s *worldSession, format string, args ...any) {
	if !s.gone {
		w.log = append(w.log, s.name+" < "+fmt.Sprintf(format, args...))
	}
}

// join adds a session in the lowest free slot of its node.
func (w *world) join(name string, node int, interruptible bool, limit uint32) {
	n := w.nodes[node]
	slot := Slot(0)
	for n.slots[slot] != nil {
		slot++
	}

	s := &worldSession{
		name:          name,
		id:            uint64(len(w.sessions) + 1),
		node:          uint8(node),
		slot:          slot,
		interruptible: interruptible,
		limit:         limit,
	}
	n.slots[slot] = s
	w.sessions[name] = s
}

func (w *world) send(from, to uint8, f worldFrame) {
	if w.nodes[from].up && w.nodes[to].up {
		w.links[from][to] = append(w.links[from][to], f)
	}
	if !w.held {
		w.flow()
	}
}

// flow delivers frames until there are none.
func (w *world) flow() {
	for again := true; again; {
		again = false
		for from := range w.links {
			for to := range w.links[from] {
				again = w.deliver(from, to) || again
			}
		}
	}
}

func (w *world) deliver(from, to int) bool {
	l := &w.links[from][to]
	if len(*l) == 0 {
		return false
	}

	f := (*l)[0]
	*l = (*l)[1:]
	w.receive(uint8(from), uint8(to), f)
	return true
}

func (w *world) call(s *worldSession, request uint64, callee *worldSession) {
	calls := w.nodes[s.node].calls
	c, dup := calls.Open(s.slot, request)
	if dup {
		w.log = append(w.log, s.name+": the request is under way")
		return
	}

	calls.Bind(c, numberOf(callee.node), callee.id, 7)
	w.send(s.node, callee.node, worldFrame{kind: "invoke", call: c.ID, caller: s.id, callee: callee, registration: 7})
}

func (w *world) final(s *worldSession, request uint64, what string) {
	w.finals[fmt.Sprint(s.name, " ", request)]++
	w.logReceived(s, "%s %d", what, request)
}

func (w *world) receive(from, to uint8, f worldFrame) {
	n := w.nodes[to]
	switch f.kind {
	case "invoke":
		if f.callee.gone {
			w.send(to, from, worldFrame{kind: "answer", call: f.call, what: "ERROR canceled"})
			return
		}

		origin := Origin{numberOf(from), 0, f.call, f.caller}
		v, how := n.invs.Open(f.callee.slot, origin, f.registration, f.callee.limit)
		switch how {
		case Opened:
			w.logReceived(f.callee, "INVOCATION %d", v.ID)
		case AtLimit:
			w.send(to, from, worldFrame{kind: "answer", call: f.call, what: "ERROR unavailable"})
		}

	case "answer":
		c := n.calls.FindByID(f.call)
		if c == nil {
			w.log = append(w.log, "a late answer is dropped")
			return
		}

		s := n.slots[c.Caller]
		if f.what == "PROGRESS" {
			w.logReceived(s, "PROGRESS %d", c.Request)
			return
		}

		request := c.Request
		n.calls.Close(c)
		w.final(s, request, f.what)

	case "cancel":
		v := n.invs.FindByOrigin(numberOf(from), 0, f.call)
		if v == nil {
			return
		}

		s := n.slots[v.Callee]
		was, what := n.invs.Cancel(v, f.mode, s.interruptible)
		switch what {
		case Interrupt:
			w.logReceived(s, "INTERRUPT %d %v", was.ID, f.mode)
		case AnswerCanceled:
			w.send(to, nodeOf(was.Node), worldFrame{kind: "answer", call: was.Call, what: "ERROR canceled"})
		}
	}
}

func (w *world) answer(s *worldSession, id uint64, what string) {
	invs := w.nodes[s.node].invs
	switch v, verdict := invs.Classify(s.slot, id); verdict {
	case Running:
		f := worldFrame{kind: "answer", call: v.Call, what: what}
		to := nodeOf(v.Node)
		if what != "PROGRESS" {
			invs.Close(v)
		}
		w.send(s.node, to, f)
	case Late:
		w.log = append(w.log, s.name+": discarded")
	case NotIssued:
		w.log = append(w.log, s.name+": protocol violation")
	}
}

func (w *world) cancel(s *worldSession, request uint64, mode wamp.CancelMode) {
	was, what := w.nodes[s.node].calls.Cancel(s.slot, request, mode)
	if what == NotCancelled {
		return
	}

	if what == CancelNow {
		w.final(s, request, "ERROR canceled")
	}
	w.send(s.node, nodeOf(was.Node), worldFrame{kind: "cancel", call: was.ID, mode: mode})
}

func (w *world) leave(s *worldSession) {
	n := w.nodes[s.node]
	s.gone = true

	n.calls.DropSession(s.slot, func(c Call) {
		w.send(s.node, nodeOf(c.Node), worldFrame{kind: "cancel", call: c.ID, mode: wamp.CancelKillNoWait})
	})
	n.invs.DropSession(s.slot, func(v Invocation) {
		w.send(s.node, nodeOf(v.Node), worldFrame{kind: "answer", call: v.Call, what: "ERROR canceled"})
	})

	delete(n.slots, s.slot)
}

// lose fails a node: its sessions end, frames from and to it are dropped, and the other nodes are
// notified.
func (w *world) lose(lost int) {
	w.nodes[lost].up = false
	for _, s := range w.sessions {
		if int(s.node) == lost {
			s.gone = true
		}
	}

	for n := range w.nodes {
		w.links[n][lost] = nil
		w.links[lost][n] = nil
		if n == lost || !w.nodes[n].up {
			continue
		}

		w.nodes[n].calls.DropNode(numberOf(uint8(lost)), func(c Call) {
			w.final(w.nodes[n].slots[c.Caller], c.Request, "ERROR canceled")
		})
		w.nodes[n].invs.DropNode(numberOf(uint8(lost)), func(v Invocation) {
			if s := w.nodes[n].slots[v.Callee]; s.interruptible {
				w.logReceived(s, "INTERRUPT %d killnowait", v.ID)
			}
		})
	}
}

// records returns the numbers of records on the running nodes.
func (w *world) records() (calls, invocations int) {
	for _, n := range w.nodes {
		if n.up {
			calls += n.calls.Len()
			invocations += n.invs.Len()
		}
	}
	return calls, invocations
}
