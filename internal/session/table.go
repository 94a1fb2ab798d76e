package session

import (
	"encoding/binary"
	"net/netip"
	"strconv"
	"strings"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/reserve"
)

// Table stores the sessions by slot. The slices sessions and receivers have the same length,
// and both hold zero values for a free slot. The byConn index covers the slots that have a
// connection, and the byID index those with an open session.
type Table struct {
	BySlot         []Session
	Receivers      []Receiver
	ClientNetworks []uint32   // by slot; see ClientNetworkOf
	OfBridge       AgentMarks // the sessions of the HTTP bridge
	OfOwnClient    AgentMarks // the sessions of any of kleeblatt's clients
	SendsPings     AgentMarks // see codec.Hello.SendsPings
	InProcess      AgentMarks // the sessions of the embedding program's own clients
	Movable        AgentMarks // the sessions whose client can move to another node
	FollowsReach   AgentMarks // the sessions whose HELLO has wamp.DetailReachAbove
	LeavesMinority AgentMarks // those of them whose client has searched for a better node

	Notes LoginNotes

	freeSlots      []uint32
	ByConn         SlotIndex
	ByID           SlotIndex
	LastSenderSlot uint32 // the slot that the last message came from; may be stale

	// PendingEndReason is the reason that the next call of terminateSession reports.
	PendingEndReason End
}

// AgentMarks marks, by slot, the sessions whose HELLO names a certain agent. Any client can claim
// that, so the mark must grant no rights. The list is empty until such a session opens.
type AgentMarks []bool

func (m *AgentMarks) Has(slot uint32) bool { return int(slot) < len(*m) && (*m)[slot] }

func (m *AgentMarks) Set(slot uint32, isMarked bool) {
	setAtSlot((*[]bool)(m), slot, isMarked)
}

func (t *Table) init() {
	t.ByConn.keyOfSlot = func(slot uint32) uint64 { return uint64(t.Receivers[slot].Conn) }
	t.ByID.keyOfSlot = func(slot uint32) uint64 { return t.BySlot[slot].ID }
}

// UsedSlotCount returns the number of slots in use.
func (t *Table) UsedSlotCount() int { return len(t.BySlot) - len(t.freeSlots) }

// AllocateSlot returns an unused slot.
func (t *Table) AllocateSlot() uint32 {
	if n := len(t.freeSlots); n > 0 {
		slot := t.freeSlots[n-1]
		t.freeSlots = t.freeSlots[:n-1]
		return slot
	}

	t.BySlot = append(t.BySlot, Session{})
	t.Receivers = append(t.Receivers, Receiver{})
	t.ClientNetworks = append(t.ClientNetworks, 0)
	return uint32(len(t.BySlot) - 1)
}

// ReleaseSlot frees a slot that has been removed from both the byConn and the byID index.
func (t *Table) ReleaseSlot(slot uint32) {
	t.BySlot[slot] = Session{}
	t.Receivers[slot] = Receiver{}
	t.Notes.Begin(slot, nil)
	t.freeSlots = append(t.freeSlots, slot)
}

// Remove frees the slot of a closed connection.
func (t *Table) Remove(slot uint32) {
	t.ByConn.Remove(slot)
	t.ReleaseSlot(slot)
}

// slotOfSession returns the slot of the open session with this id. It first tries the id's home
// bucket, which usually holds it, because that needs no indirect call.
func (t *Table) slotOfSession(id uint64) (slot uint32, ok bool) {
	if home := uint(t.ByID.homeBucket(id)); home < uint(len(t.ByID.buckets)) {
		if slot := t.ByID.buckets[home] - 1; uint(slot) < uint(len(t.BySlot)) && t.BySlot[slot].ID == id {
			return slot, true
		}
	}
	return t.ByID.Get(id)
}

// IsLastSender reports whether the connection is in LastSenderSlot. Consecutive messages usually
// have the same sender.
func (t *Table) IsLastSender(c Conn) bool {
	return int(t.LastSenderSlot) < len(t.Receivers) && t.Receivers[t.LastSenderSlot].Conn == c && c != 0
}

// FindSender sets LastSenderSlot to the connection's slot. It returns false if the connection is
// unknown.
func (t *Table) FindSender(c Conn) bool {
	slot, ok := t.ByConn.Get(uint64(c))
	if ok {
		t.LastSenderSlot = slot
	}
	return ok
}

// NoSlot is the slot of a session that is not on this worker.
const NoSlot = ^uint32(0)

// BackendOwner returns the user as whom an open session shares a backend. The anonymous sessions of
// a realm have one share, so that they cannot crowd out the users. Within it, each network counts
// as one user, because a client can open many sessions.
func (t *Table) BackendOwner(slot uint32) reserve.Owner {
	o := t.BySlot[slot].PoolOwner()
	if o.User == "" {
		o.Realm += " anonymous" // no realm has a space in its name
		o.User = strconv.FormatUint(uint64(t.ClientNetworks[slot]), 16)
	}
	return o
}

// LoginOwner returns the user as whom a login shares a backend. It ignores the realm and authid,
// which the client chooses.
func LoginOwner(c *auth.Channel) reserve.Owner {
	return reserve.Owner{Realm: " logins", User: strconv.FormatUint(uint64(ClientNetworkOf(c)), 16)}
}

// ClientNetworkOf returns a client's IPv4 address, a hash of its IPv6 /64, or 0 if it has neither.
// Channel.From does not suffice, because loopback and the bridge leave it empty.
func ClientNetworkOf(c *auth.Channel) uint32 {
	if c == nil {
		return 0
	}

	_, address, _ := strings.Cut(c.Peer, ":")
	withPort, err := netip.ParseAddrPort(address)
	ip := withPort.Addr()
	if err != nil { // a proxy reports no port
		ip, _ = netip.ParseAddr(address)
	}

	const largestUint32Prime = 1<<32 - 5
	b := ip.As16()
	if ip.Unmap().Is4() {
		return binary.BigEndian.Uint32(b[12:])
	}
	return uint32(binary.BigEndian.Uint64(b[:8]) % largestUint32Prime)
}
