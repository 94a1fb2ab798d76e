package inflight

import (
	"kleeblatt/internal/wamp"

	"kleeblatt/internal/base/pagedarray"
)

// Origin identifies the call that caused an invocation.
type Origin struct {
	Node   uint8  // the index that the local node assigns to the caller's node; 0 is the local node itself
	Worker uint8  // the caller's worker on that node
	Call   uint64 // the Call.ID on that worker
	Caller uint64 // the caller's session ID
}

// Invocation is the callee-side record of a call in flight. It belongs to an [Invocations] table
// and is valid until it is closed.
type Invocation struct {
	ID           uint64 // INVOCATION.Request, sequential in the callee's session; read-only
	Callee       Slot   // the callee's session; read-only
	Origin              // identifies the call and its caller; read-only
	Registration uint64 // the ID of the called registration; read-only

	Interrupted bool // the callee was interrupted with mode kill and may still respond; set by Cancel
	// These flags record whether INVOCATION.Details contains, in this order, receive_progress, the
	// procedure, the caller's identity and the timeout. The router sets them.
	ReceiveProgress, Named, Disclosed, Timed bool

	Progressive   bool // more INVOCATION messages with this ID will follow
	TakesPassthru bool // the caller supports payload passthru mode
	Yielded       bool // the callee has sent a progressive result

	// RespondsLate means that the callee responds when its handler has ended, even if the call was
	// canceled. The router sets it.
	RespondsLate bool
	// Abandoned means that the call has ended, and that the record only holds the handler's place
	// in the concurrency limit until the callee responds. The lookups by origin and by node no
	// longer find it. Cancel sets it.
	Abandoned bool

	slabIndex uint32
	// the index of this invocation's entry in Invocations.concurrencyCounters, or 0 if it has no
	// concurrency limit
	concurrencyCounterIndex uint32
}

// Plain reports whether INVOCATION.Details is empty for this invocation.
func (inv *Invocation) Plain() bool {
	return !(inv.Named || inv.Disclosed || inv.ReceiveProgress || inv.Timed || inv.Progressive)
}

// Invocations is the table of invocations in flight to one worker's sessions. It is owned by that
// worker and does not allocate in steady state. The zero value is usable, but [NewInvocations] is
// preferred because it seeds the table.
type Invocations struct {
	invocations    slab[Invocation]
	byInvocationID directMappedTable[Invocation] // finds an invocation by its Callee and ID
	// finds an invocation by the Node, Worker and Call of its Origin
	byOrigin directMappedTable[Invocation]
	sessions pagedarray.Array[calleeSession]

	concurrencyCounters      slab[inFlightCounter]
	concurrencyCounterLookup recordHashTable // finds an entry of concurrencyCounters by its callee and registration
	attachedBuffers          recordBuffers
	hashSeed                 uint64
	abandonedCount           int
	invocationsByNode        [256]recordList[Invocation]
}

type calleeSession struct {
	invocations      recordList[Invocation]
	lastInvocationID uint64 // the latest invocation ID that was issued to the session
}

// inFlightCounter counts a callee's invocations in flight for a registration with a concurrency
// limit.
type inFlightCounter struct {
	callee       Slot
	registration uint64
	count        uint32
}

// NewInvocations returns an empty table. The seed prevents clients from choosing keys that collide
// in the hash tables.
func NewInvocations(seed uint64) *Invocations { return &Invocations{hashSeed: seed} }

// Opening is the outcome of [Invocations.Open].
type Opening uint8

const (
	// Opened means that a new invocation was created.
	Opened Opening = iota + 1
	// Duplicate means that the call already has an invocation, which is returned unchanged.
	Duplicate
	// AtLimit means that the callee has reached the registration's concurrency limit. The returned
	// invocation is nil.
	AtLimit
)

// Open creates the record of an invocation and assigns it the session's next ID. limit is the
// registration's concurrency limit, or 0 for none. Only invocations that were opened with a limit
// count toward it.
func (invs *Invocations) Open(callee Slot, from Origin, registration uint64, limit uint32) (*Invocation, Opening) {
	originSlot := invs.byOrigin.slotFor(from.workerKey(), from.Call)
	if *originSlot != nil || invs.byOrigin.hasOverflow() {
		if v := invs.FindByOrigin(from.Node, from.Worker, from.Call); v != nil {
			return v, Duplicate
		}
	}

	var counted uint32
	if limit > 0 {
		var ok bool
		counted, ok = invs.acquireConcurrency(callee, registration, limit)
		if !ok {
			return nil, AtLimit
		}
	}

	cell, index := invs.invocations.allocCell()
	v := &cell.value
	*v = Invocation{}
	v.Callee = callee
	v.Origin = from
	v.Registration = registration
	v.slabIndex = index
	v.concurrencyCounterIndex = counted

	s := invs.sessions.AtOrAllocate(uint32(callee))
	s.lastInvocationID++
	v.ID = s.lastInvocationID
	s.invocations.pushBack(sessionList, cell)
	if v.Node != 0 {
		invs.invocationsByNode[v.Node].pushBack(nodeList, cell)
	}

	if slot := invs.byInvocationID.slotFor(uint64(callee), v.ID); *slot == nil {
		*slot = v
	} else {
		invs.byInvocationID.overflowTable.add(index, hashOf(invs.hashSeed, uint64(callee), v.ID))
	}
	if *originSlot == nil {
		*originSlot = v
	} else {
		invs.byOrigin.overflowTable.add(index, hashOf(invs.hashSeed, v.workerKey(), v.Call))
	}

	return v, Opened
}

// Find returns the session's invocation with the given ID, or nil if no such invocation is in
// flight.
func (invs *Invocations) Find(callee Slot, id uint64) *Invocation {
	if v := invs.byInvocationID.recordAt(uint64(callee), id); v != nil && v.Callee == callee && v.ID == id {
		return v
	}
	return invs.findInOverflow(callee, id)
}

func (invs *Invocations) findInOverflow(callee Slot, id uint64) *Invocation {
	overflow := &invs.byInvocationID.overflowTable
	hash := hashOf(invs.hashSeed, uint64(callee), id)
	for i := overflow.firstWithHash(hash); i != 0; i = overflow.nextWithSameHash(i) {
		if v := invs.invocations.recordAt(i); v.Callee == callee && v.ID == id {
			return v
		}
	}
	return nil
}

// Verdict classifies the request ID in a callee's YIELD or ERROR.
type Verdict uint8

const (
	Running   Verdict = iota + 1 // the invocation is in flight
	Late                         // the invocation has already ended, so the response is discarded
	NotIssued                    // the ID was never issued to this session
)

// Classify looks up the invocation that a callee is responding to and classifies its ID. An ID that
// was issued but is no longer in flight is [Late]: the invocation completed, was canceled, timed
// out or lost its caller. Because IDs are sequential, this requires no record of past invocations.
func (invs *Invocations) Classify(callee Slot, id uint64) (*Invocation, Verdict) {
	if v := invs.Find(callee, id); v != nil {
		return v, Running
	}
	if id >= 1 && id <= invs.Issued(callee) {
		return nil, Late
	}
	return nil, NotIssued
}

// StartAfter makes the session's invocation IDs begin at id+1 instead of 1. It has no effect after
// the session's first invocation. Classify reports the skipped IDs as [Late].
func (invs *Invocations) StartAfter(callee Slot, id uint64) {
	if s := invs.sessions.AtOrAllocate(uint32(callee)); s.lastInvocationID == 0 {
		s.lastInvocationID = id
	}
}

// Issued returns the session's latest invocation ID, or the ID after which they will begin.
func (invs *Invocations) Issued(callee Slot) uint64 {
	if s := invs.sessions.AtOrNil(uint32(callee)); s != nil {
		return s.lastInvocationID
	}
	return 0
}

// FindByOrigin returns the invocation of the given call, or nil if none is in flight. It is safe to
// pass any values.
func (invs *Invocations) FindByOrigin(node, worker uint8, call uint64) *Invocation {
	from := Origin{Node: node, Worker: worker, Call: call}
	key := from.workerKey()
	if v := invs.byOrigin.recordAt(key, call); v != nil && v.sameCall(from) {
		return v
	}

	if !invs.byOrigin.hasOverflow() {
		return nil
	}

	overflow := &invs.byOrigin.overflowTable
	for i := overflow.firstWithHash(hashOf(invs.hashSeed, key, call)); i != 0; i = overflow.nextWithSameHash(i) {
		if v := invs.invocations.recordAt(i); v.sameCall(from) {
			return v
		}
	}
	return nil
}

// workerKey combines the node and the worker into one number.
func (o Origin) workerKey() uint64 { return uint64(o.Node)<<8 | uint64(o.Worker) }

// sameCall reports whether o and x identify the same call.
func (o Origin) sameCall(x Origin) bool {
	return o.Call == x.Call && o.Node == x.Node && o.Worker == x.Worker
}

// Close removes the record of v, which must be open. v is invalid afterwards.
func (invs *Invocations) Close(v *Invocation) {
	index := v.slabIndex
	if index == 0 {
		panic("dealer: the invocation is closed")
	}

	if !invs.byInvocationID.tryRemove(uint64(v.Callee), v.ID, v) {
		invs.byInvocationID.overflowTable.remove(index)
	}
	if v.concurrencyCounterIndex != 0 {
		invs.releaseConcurrency(v.concurrencyCounterIndex)
	}
	if invs.attachedBuffers.bufferCount > 0 {
		invs.attachedBuffers.freeBuffer(index)
	}

	cell := invs.invocations.cells.At(index)
	invs.sessions.At(uint32(v.Callee)).invocations.remove(sessionList, cell)

	if v.Abandoned {
		invs.abandonedCount--
	} else {
		if !invs.byOrigin.tryRemove(v.workerKey(), v.Call, v) {
			invs.byOrigin.overflowTable.remove(index)
		}
		if v.Node != 0 {
			invs.invocationsByNode[v.Node].remove(nodeList, cell)
		}
	}

	v.slabIndex = 0
	invs.invocations.freeCell(cell, index)
}

// abandon detaches v from its call, and keeps its place in the concurrency limit.
func (invs *Invocations) abandon(v *Invocation) {
	if !invs.byOrigin.tryRemove(v.workerKey(), v.Call, v) {
		invs.byOrigin.overflowTable.remove(v.slabIndex)
	}
	if v.Node != 0 {
		invs.invocationsByNode[v.Node].remove(nodeList, invs.invocations.cells.At(v.slabIndex))
	}
	invs.Forget(v)

	v.Abandoned = true
	invs.abandonedCount++
}

// EachOfSession iterates over the session's invocations in ID order. yield may close the current
// invocation, but no other.
func (invs *Invocations) EachOfSession(callee Slot, yield func(*Invocation) bool) {
	if s := invs.sessions.AtOrNil(uint32(callee)); s != nil {
		s.invocations.forEach(sessionList, yield)
	}
}

// EachOfNode iterates over the invocations from a peer in order of arrival. Invocations from the
// local node (node 0) are not indexed. yield may close the current invocation, but no other.
func (invs *Invocations) EachOfNode(node uint8, yield func(*Invocation) bool) {
	invs.invocationsByNode[node].forEach(nodeList, yield)
}

// EachOfOrigin iterates over the invocations from one caller on a peer. It scans all invocations
// from that peer.
func (invs *Invocations) EachOfOrigin(node uint8, caller uint64, yield func(*Invocation) bool) {
	invs.EachOfNode(node, func(v *Invocation) bool { return v.Caller != caller || yield(v) })
}

// DropSession closes all invocations of a session that has ended. It passes a copy of every closed
// invocation to the callback, so that the router can send the caller an error. Invocation IDs
// restart at 1 for the next session that reuses the slot.
func (invs *Invocations) DropSession(callee Slot, each func(Invocation)) {
	if s := invs.sessions.AtOrNil(uint32(callee)); s != nil {
		invs.closeAllInList(&s.invocations, each)
		s.lastInvocationID = 0
	}
}

// DropNode closes all invocations whose caller is on a lost peer. It passes a copy of every closed
// invocation to the callback, so that the router can interrupt the callee.
func (invs *Invocations) DropNode(node uint8, each func(Invocation)) {
	invs.closeAllInList(&invs.invocationsByNode[node], each)
}

// OfNode returns the number of invocations in flight from a peer.
func (invs *Invocations) OfNode(node uint8) int { return invs.invocationsByNode[node].length }

// closeAllInList closes all invocations in the list r, and passes a copy of every closed invocation
// to the callback. The loop rereads the head of the list on each pass, so the callback may safely
// open or close other invocations.
func (invs *Invocations) closeAllInList(r *recordList[Invocation], each func(Invocation)) {
	for n := r.length; n > 0 && r.length > 0; n-- {
		v := &r.first.value
		was := *v
		invs.Close(v)
		each(was)
	}
}

// Len returns the number of invocations in flight.
func (invs *Invocations) Len() int { return invs.invocations.recordCount }

// Abandoned returns the number of abandoned invocations. Len and Pending include them.
func (invs *Invocations) Abandoned() int { return invs.abandonedCount }

// Pending returns the number of invocations in flight to one session.
func (invs *Invocations) Pending(callee Slot) int {
	if s := invs.sessions.AtOrNil(uint32(callee)); s != nil {
		return s.invocations.length
	}
	return 0
}

// Interruption is the action that the router must take on the callee's side in response to a cancel
// frame.
type Interruption uint8

const (
	NoInterrupt    Interruption = iota // the router does not need to send anything
	Interrupt                          // send INTERRUPT with the cancel mode to the callee
	AnswerCanceled                     // send ERROR canceled to the caller's side, which is waiting for it
)

// Cancel cancels an invocation because its caller canceled, left or timed out
// (advanced/rpc_call_canceling.md). It returns a copy of the record from before the cancellation,
// and the action to take.
//
// interruptible specifies whether the callee announced call_canceling. If it did not, every mode
// behaves like skip. The record stays open if an interruptible callee is canceled with mode kill,
// because it may still respond. With the other modes, it stays open as Abandoned if RespondsLate is
// set. Otherwise v is invalid afterwards. v must not be abandoned already.
func (invs *Invocations) Cancel(
	v *Invocation,
	mode wamp.CancelMode,
	interruptible bool,
) (was Invocation, action Interruption) {
	was = *v

	// Without an INTERRUPT, a handler that waits for the next chunk of its call would never end.
	waitsForever := v.Progressive && mode == wamp.CancelSkip
	switch {
	case mode == wamp.CancelKill && interruptible:
		v.Interrupted = true
	case mode != wamp.CancelKill && v.RespondsLate && !waitsForever:
		invs.abandon(v)
	default:
		invs.Close(v)
	}

	switch {
	case interruptible && mode != wamp.CancelSkip && !was.Interrupted:
		return was, Interrupt
	case mode == wamp.CancelKill && !interruptible:
		return was, AnswerCanceled
	}
	return was, NoInterrupt
}

// acquireConcurrency increments the number of a callee's invocations in flight for one
// registration, and returns the index of that counter. ok is false if the number has already
// reached limit.
func (invs *Invocations) acquireConcurrency(callee Slot, registration uint64, limit uint32) (index uint32, ok bool) {
	hash := hashOf(invs.hashSeed, uint64(callee), registration)
	lookup := &invs.concurrencyCounterLookup
	for i := lookup.firstWithHash(hash); i != 0; i = lookup.nextWithSameHash(i) {
		if t := invs.concurrencyCounters.recordAt(i); t.callee == callee && t.registration == registration {
			if t.count >= limit {
				return 0, false
			}
			t.count++
			return i, true
		}
	}

	cell, i := invs.concurrencyCounters.allocCell()
	cell.value = inFlightCounter{callee, registration, 1}
	lookup.add(i, hash)
	return i, true
}

func (invs *Invocations) releaseConcurrency(index uint32) {
	cell := invs.concurrencyCounters.cells.At(index)
	cell.value.count--
	if cell.value.count == 0 {
		invs.concurrencyCounterLookup.remove(index)
		invs.concurrencyCounters.freeCell(cell, index)
	}
}
