package inflight

import (
	"kleeblatt/internal/wamp"

	"kleeblatt/internal/base/pagedarray"
)

// Slot is the index of a session in its worker's session table.
type Slot uint32

// CallState is the state of a call in flight.
type CallState uint8

const (
	Active  CallState = iota // the call is waiting for its result
	Killing                  // the caller has canceled with mode kill, so any response from the callee ends the call
)

// Call is the caller-side record of a call in flight. It belongs to a [Calls] table and is valid
// until it is closed. The router may write the exported fields unless their comments specify
// otherwise.
type Call struct {
	ID      uint64 // identifies the call in frames to and from the callee's side; never reused; read-only
	Caller  Slot   // the caller's session; read-only
	Request uint64 // the request ID of the CALL; read-only

	Node         uint8  // the index that the local node assigns to the callee's node; set by Bind
	Callee       uint64 // the callee's session ID; set by Bind
	Registration uint64 // the ID of the called registration; set by Bind
	Key          uint64 // the hash of the routing key, or 0 for none

	State           CallState // whether the caller has canceled with mode kill; set by Cancel
	PrefersLocal    bool      // the call goes to a [Callee.Preferred] first
	HasFallback     bool      // the call skips callees whose node is not responding
	ReceiveProgress bool      // the caller requested progressive results
	Progressive     bool      // the caller will send more CALL messages with this request ID
	// Offered is true while a progressive call has been sent to a callee that has not accepted it
	// yet. During that time, further chunks of the call are held in the call's buffer; see
	// [Calls.Note].
	Offered   bool
	Continued bool   // the callee has been sent more than the first chunk of this progressive call
	Waits     bool   // the router has paused reading from the caller because chunks of this call are buffered
	Kept      uint32 // the bytes of the call's buffer (see Calls.Note) that count toward the router's limits

	// Skips counts the callees that the call has skipped because they are failing. After
	// NoMoreSkips is set, it skips none.
	Skips       uint8
	NoMoreSkips bool
	Tries       uint8 // counts how often Bind has assigned the call to a callee

	Resumable bool // the caller repeats the call if it is lost, so a shutdown need not wait for it

	Timeout int64 // the call's timeout in nanoseconds, or 0 for none; Calls.Touch restarts the timeout
	// Deadline is when the call times out, on the worker's clock, or 0 for never. SetDeadline and
	// Touch set it.
	Deadline int64
	Since    int64  // when the CALL arrived, on the worker's clock, or 0 if the call is not timed
	Tag      uint64 // a value for the router's own use, which this package does not interpret

	slabIndex uint32
}

// Calls is the table of calls in flight from one worker's sessions. It is owned by that worker and
// does not allocate in steady state. The zero value is usable, but [NewCalls] is preferred because
// it seeds the table.
type Calls struct {
	calls           slab[Call]
	byRequestID     directMappedTable[Call] // finds a call by its Caller and Request
	callsBySession  pagedarray.Array[recordList[Call]]
	deadlines       deadlineHeap
	attachedBuffers recordBuffers
	hashSeed        uint64
	callsByNode     [256]recordList[Call]
}

// NewCalls returns an empty table. The seed prevents clients from choosing request IDs that collide
// in the hash table. It also determines the first values of Call.ID, so successive incarnations of
// a node are unlikely to use the same IDs.
func NewCalls(seed uint64) *Calls {
	b := &Calls{hashSeed: seed}
	// The generation, which is the upper half of a Call.ID, must start even, because an even value
	// marks a free cell. It starts below 2^31 so that it can grow for long without overflowing.
	b.calls.firstGeneration = uint32(seed>>33) &^ 1
	return b
}

// Open creates the record of a call. If the session already has a call with this request ID, Open
// returns that call unchanged and sets dup.
func (cs *Calls) Open(caller Slot, request uint64) (c *Call, dup bool) {
	slot := cs.byRequestID.slotFor(uint64(caller), request)
	if *slot != nil || cs.byRequestID.hasOverflow() {
		if c := cs.Find(caller, request); c != nil {
			return c, true
		}
	}

	cell, index := cs.calls.allocCell()
	c = &cell.value
	*c = Call{}
	c.ID = cell.id(index)
	c.Caller = caller
	c.Request = request
	c.slabIndex = index

	if *slot == nil {
		*slot = c
	} else {
		cs.byRequestID.overflowTable.add(index, hashOf(cs.hashSeed, uint64(caller), request))
	}
	cs.callsBySession.AtOrAllocate(uint32(caller)).pushBack(sessionList, cell)
	return c, false
}

// Bind assigns the call to a callee. It may be called again to reroute a call that is known not to
// have been delivered.
func (cs *Calls) Bind(c *Call, node uint8, callee, registration uint64) {
	c.Callee = callee
	c.Registration = registration
	// On overflow, skip 0, which is reserved for a call that was never assigned to a callee.
	c.Tries = max(c.Tries+1, 1)

	if c.Node != 0 || node != 0 {
		cs.moveToNode(c, node)
	}
}

// moveToNode sets the node of c's callee, and moves c to the end of that node's list. Calls to
// local callees are in no such list, because the local node cannot be lost.
func (cs *Calls) moveToNode(c *Call, node uint8) {
	cell := cs.calls.cells.At(c.slabIndex)
	if c.Node != 0 {
		cs.callsByNode[c.Node].remove(nodeList, cell)
	}
	if node != 0 {
		cs.callsByNode[node].pushBack(nodeList, cell)
	}
	c.Node = node
}

// Find returns the session's call with the given request ID, or nil if no such call is in flight.
func (cs *Calls) Find(caller Slot, request uint64) *Call {
	if c := cs.byRequestID.recordAt(uint64(caller), request); c != nil && c.Caller == caller && c.Request == request {
		return c
	}
	if !cs.byRequestID.hasOverflow() {
		return nil
	}

	overflow := &cs.byRequestID.overflowTable
	hash := hashOf(cs.hashSeed, uint64(caller), request)
	for i := overflow.firstWithHash(hash); i != 0; i = overflow.nextWithSameHash(i) {
		if c := cs.calls.recordAt(i); c.Caller == caller && c.Request == request {
			return c
		}
	}
	return nil
}

// FindByID returns the call with the given ID, or nil if no such call is in flight. It is safe to
// pass any value.
func (cs *Calls) FindByID(id uint64) *Call { return cs.calls.byID(id) }

// Close removes the record of c, which must be open. c is invalid afterwards.
func (cs *Calls) Close(c *Call) {
	index := c.slabIndex
	if index == 0 {
		panic("dealer: the call is closed")
	}

	if !cs.byRequestID.tryRemove(uint64(c.Caller), c.Request, c) {
		cs.byRequestID.overflowTable.remove(index)
	}
	if len(cs.deadlines.heap) > 0 {
		cs.deadlines.clearDeadline(index)
	}
	if cs.attachedBuffers.bufferCount > 0 {
		cs.attachedBuffers.freeBuffer(index)
	}

	cell := cs.calls.cells.At(index)
	cs.callsBySession.At(uint32(c.Caller)).remove(sessionList, cell)
	if c.Node != 0 {
		cs.callsByNode[c.Node].remove(nodeList, cell)
	}

	c.slabIndex = 0
	cs.calls.freeCell(cell, index)
}

// SetDeadline sets the call's deadline, in nanoseconds on the worker's clock. Zero clears it.
func (cs *Calls) SetDeadline(c *Call, at int64) {
	c.Deadline = at
	if at == 0 {
		cs.deadlines.clearDeadline(c.slabIndex)
	} else {
		cs.deadlines.setDeadline(c.slabIndex, at)
	}
}

// Touch restarts the call's timeout. The WAMP specification requires a restart after each
// progressive result (advanced/rpc_progressive_call_results.md).
func (cs *Calls) Touch(c *Call, now int64) {
	if c.Timeout > 0 {
		cs.SetDeadline(c, now+c.Timeout)
	}
}

// NextDeadline returns the earliest deadline. ok is false if there is none.
func (cs *Calls) NextDeadline() (at int64, ok bool) {
	if len(cs.deadlines.heap) == 0 {
		return 0, false
	}
	return cs.deadlines.heap[0].deadline, true
}

// Due returns the call with the earliest deadline if that deadline is at or before now, and nil
// otherwise. It clears the deadline, but the record remains until the router closes it.
func (cs *Calls) Due(now int64) *Call {
	if at, ok := cs.NextDeadline(); !ok || at > now {
		return nil
	}

	c := cs.calls.recordAt(cs.deadlines.heap[0].callIndex)
	cs.SetDeadline(c, 0)
	return c
}

// EachOfSession iterates over the session's calls in the order in which they were opened. yield may
// close the current call, but no other.
func (cs *Calls) EachOfSession(caller Slot, yield func(*Call) bool) {
	if r := cs.callsBySession.AtOrNil(uint32(caller)); r != nil {
		r.forEach(sessionList, yield)
	}
}

// DropSession closes all calls of a session that has ended, in the order in which they were opened.
// It passes a copy of every closed call to the callback, so that the router can interrupt the
// callee.
func (cs *Calls) DropSession(caller Slot, each func(Call)) {
	if r := cs.callsBySession.AtOrNil(uint32(caller)); r != nil {
		cs.closeAllInList(r, each)
	}
}

// DropNode closes all calls whose callee is on a lost peer, in the order in which Bind assigned
// them. It passes a copy of every closed call to the callback, so that the router can send the
// caller an error.
func (cs *Calls) DropNode(node uint8, each func(Call)) {
	cs.closeAllInList(&cs.callsByNode[node], each)
}

// OfNode returns the number of calls in flight to a peer.
func (cs *Calls) OfNode(node uint8) int { return cs.callsByNode[node].length }

// closeAllInList closes all calls in the list r, and passes a copy of every closed call to the
// callback. The loop rereads the head of the list on each pass, so the callback may safely open or
// close other calls.
func (cs *Calls) closeAllInList(r *recordList[Call], each func(Call)) {
	for n := r.length; n > 0 && r.length > 0; n-- {
		c := &r.first.value
		was := *c
		cs.Close(c)
		each(was)
	}
}

// Len returns the number of calls in flight.
func (cs *Calls) Len() int { return cs.calls.recordCount }

// Pending returns the number of calls in flight from one session.
func (cs *Calls) Pending(caller Slot) int {
	if r := cs.callsBySession.AtOrNil(uint32(caller)); r != nil {
		return r.length
	}
	return 0
}

// Cancelled is the action that the router must take on the caller's side in response to a CANCEL.
type Cancelled uint8

const (
	// NotCancelled requires no action: the call does not exist, or the caller has sent a second
	// CANCEL with mode kill.
	NotCancelled Cancelled = iota
	// CancelNow means that the record has been closed. The router sends ERROR canceled to the
	// caller and a cancel frame to the callee's side.
	CancelNow
	// CancelWait means that the record stays open. The router sends a cancel frame to the callee's
	// side and forwards the response to the caller.
	CancelWait
)

// Cancel handles a CANCEL from the caller (advanced/rpc_call_canceling.md). It returns a copy of
// the record from before the cancellation, and the action to take. Only the callee's side knows
// whether the callee can be interrupted, and it responds immediately if not (see
// [Invocations.Cancel]). After mode kill, the caller can still end the call with skip or
// killnowait.
func (cs *Calls) Cancel(caller Slot, request uint64, mode wamp.CancelMode) (was Call, action Cancelled) {
	c := cs.Find(caller, request)
	if c == nil || (mode == wamp.CancelKill && c.State == Killing) {
		return Call{}, NotCancelled
	}

	was = *c
	if mode == wamp.CancelKill {
		c.State = Killing
		return was, CancelWait
	}

	cs.Close(c)
	return was, CancelNow
}
