package worker

// sessionTable stores the sessions by slot. The slices sessions and receivers have the same length,
// and both hold zero values for a free slot. The byConn index covers the slots that have a
// connection, and the byID index those with an open session.
type sessionTable struct {
	sessions       []session
	receivers      []receiver
	clientNetworks []uint32   // by slot; see clientNetworkOf
	ofBridge       agentMarks // the sessions of the HTTP bridge
	ofPython       agentMarks // the sessions of the Python client
	inProcess      agentMarks // the sessions of the embedding program's own clients
	freeSlots      []uint32
	byConn         slotIndex
	byID           slotIndex
	lastSenderSlot uint32 // the slot that the last message came from; may be stale

	// pendingEndReason is the reason that the next call of terminateSession reports.
	pendingEndReason End
}

// agentMarks marks, by slot, the sessions whose HELLO names a certain agent. Any client can claim
// that, so the mark must grant no rights. The list is empty until such a session opens.
type agentMarks []bool

func (m *agentMarks) has(slot uint32) bool { return int(slot) < len(*m) && (*m)[slot] }

func (m *agentMarks) set(slot uint32, isMarked bool) {
	if isMarked == m.has(slot) {
		return
	}
	for int(slot) >= len(*m) {
		*m = append(*m, false)
	}
	(*m)[slot] = isMarked
}

func (t *sessionTable) init() {
	t.byConn.keyOfSlot = func(slot uint32) uint64 { return uint64(t.receivers[slot].conn) }
	t.byID.keyOfSlot = func(slot uint32) uint64 { return t.sessions[slot].id }
}

// usedSlotCount returns the number of slots in use.
func (t *sessionTable) usedSlotCount() int { return len(t.sessions) - len(t.freeSlots) }

// allocateSlot returns an unused slot.
func (t *sessionTable) allocateSlot() uint32 {
	if n := len(t.freeSlots); n > 0 {
		slot := t.freeSlots[n-1]
		t.freeSlots = t.freeSlots[:n-1]
		return slot
	}

	t.sessions = append(t.sessions, session{})
	t.receivers = append(t.receivers, receiver{})
	t.clientNetworks = append(t.clientNetworks, 0)
	return uint32(len(t.sessions) - 1)
}

// releaseSlot frees a slot that has been removed from both the byConn and the byID index.
func (t *sessionTable) releaseSlot(slot uint32) {
	t.sessions[slot] = session{}
	t.receivers[slot] = receiver{}
	t.freeSlots = append(t.freeSlots, slot)
}

// remove frees the slot of a closed connection.
func (t *sessionTable) remove(slot uint32) {
	t.byConn.remove(slot)
	t.releaseSlot(slot)
}

// slotOfSession returns the slot of the open session with this id. It first tries the id's home
// bucket, which usually holds it, because that needs no indirect call.
func (t *sessionTable) slotOfSession(id uint64) (slot uint32, ok bool) {
	if home := uint(t.byID.homeBucket(id)); home < uint(len(t.byID.buckets)) {
		if slot := t.byID.buckets[home] - 1; uint(slot) < uint(len(t.sessions)) && t.sessions[slot].id == id {
			return slot, true
		}
	}
	return t.byID.get(id)
}

// isLastSender reports whether the connection is in lastSenderSlot. Consecutive messages usually
// have the same sender.
func (t *sessionTable) isLastSender(c Conn) bool {
	return int(t.lastSenderSlot) < len(t.receivers) && t.receivers[t.lastSenderSlot].conn == c && c != 0
}

// findSender sets lastSenderSlot to the connection's slot. It returns false if the connection is
// unknown.
func (t *sessionTable) findSender(c Conn) bool {
	slot, ok := t.byConn.get(uint64(c))
	if ok {
		t.lastSenderSlot = slot
	}
	return ok
}
