package tables

import (
	"container/heap"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// Presence per topic. A room is a topic that has members. Each membership of a session is an
// element of its node's set, and every node derives the users of each room from the elements of the
// nodes that it routes to.
//
//	element added ─▶ connected ─▶ element removed, or its node hidden ─▶ grace period ─▶ resume_grace ends ─▶ dropped
//	                     └─▶ element with Left ─▶ dropped                     └─▶ its client joins again ─▶ dropped
//
// Only an explicit leave needs a message of its own. A node that misses that message still sees the
// element's removal, so it drops the member at most resume_grace later. rooms_memberships.go stores
// the memberships, and rooms_updates.go turns their changes into batches for the workers.

const (
	// maxMemberListBytes bounds the encoded list of a room's members, so that it fits in a client's
	// outbox.
	maxMemberListBytes = 4 << 20
	// memberEntryOverheadBytes is the size of an entry in a room's encoded member list, not
	// counting its authid and state.
	memberEntryOverheadBytes = 16
)

// RoomsHost is the part of the cluster loop that Rooms uses.
type RoomsHost interface {
	// ClusterTimeMillis returns the cluster's time in milliseconds. A user's new presence state
	// gets this time as its Member.StateSequenceNumber, so that it sorts after earlier states even
	// if this node has not received those.
	ClusterTimeMillis() uint64
	// AnyPeerUnreachable reports whether a peer that may have members is unreachable.
	AnyPeerUnreachable() bool
	// AwaitNearPeers calls proceed later, when this node has applied the joins and leaves that its
	// near peers have confirmed so far. The waits end in the order in which they began. If there is
	// nothing to wait for, it returns false and never calls proceed.
	AwaitNearPeers(realm string, proceed func()) (isWaiting bool)
	// Now returns the time of the current loop iteration.
	Now() int64
}

// Rooms holds the members of all topics. It belongs to the cluster loop.
type Rooms struct {
	StepLimit int // unless 0, replaces the bounds on the work of one Flush

	host                    RoomsHost
	leaveMarkerStore        leaveMarkers
	realms                  *route.Realms
	resumeGraceNanos        int64
	lastMemberVersion       uint64 // the Member.Version of the last element that this node wrote
	undecodableElementCount uint64

	rooms         map[roomKey]*room
	peakRoomCount int // the peak size of rooms since the map was last rebuilt
	// the memberships in their grace period, ordered by when it ends
	gracePeriods deadlineHeap[*memberGracePeriod]
	// the rooms with changes or list requests, ordered by the time of their next update
	roomsAwaitingUpdate deadlineHeap[*room]

	// memberListsCompleteAt is the node's start time plus one grace period. Before that time,
	// member lists may lack disconnected users who are still in their grace period. The field is
	// set to 0 once the time has passed.
	memberListsCompleteAt int64
}

type roomKey struct{ realm, topic string }

// room holds the presence members of one topic. The embedded deadline is the time of its next
// scheduled update.
type room struct {
	deadlineHeapItem
	key             roomKey
	memberships     membershipStore
	memberListBytes int // the size of the encoded member list: the sum of roomUser.listEntryBytes over all users

	workersWithMembers  topics.WorkerSet // the workers that have members of this room
	userCount           int32            // the number of users as of the last update
	memberListRequested bool
	sentPartialList     bool         // a possibly incomplete member list was sent before Rooms.memberListsCompleteAt
	pendingChanges      *roomChanges // the users that have changed since the last update; nil if there are none
	encodedMemberList   []byte       // the cached encoding of the member list; nil after a change
	nextUpdateAt        int64        // the earliest time of the next update
	// the local sessions whose first member list waits for the near peers, oldest first
	waitingSessions []uint64
}

// memberGracePeriod is the grace period during which a disconnected session still counts as a
// member of a room.
type memberGracePeriod struct {
	deadlineHeapItem
	room    *room
	session uint64
}

// isLaterJoin reports whether m is a later join of the same client than o.
func isLaterJoin(m, o *wire.Member) bool {
	return m.JoinCount > o.JoinCount || (m.JoinCount == o.JoinCount && m.Session > o.Session)
}

// NewRooms returns the rooms of a node that starts now.
func NewRooms(host RoomsHost, realms *route.Realms, grace time.Duration, now int64) *Rooms {
	return &Rooms{
		host:                  host,
		realms:                realms,
		resumeGraceNanos:      int64(grace),
		rooms:                 map[roomKey]*room{},
		memberListsCompleteAt: now + int64(grace),
	}
}

// Unknown returns the number of presence elements of other nodes that could not be decoded.
func (rs *Rooms) Unknown() uint64 { return rs.undecodableElementCount }

// Propose handles a worker's OpJoinRoom or OpSetPresenceState, and responds with TxProposalResult.
// The response's error is unavailable if the room is full, and no_such_subscription if
// OpSetPresenceState refers to a membership that has been replaced. The response's ID is the
// Member.StateSequenceNumber of the session's state.
func (rs *Rooms) Propose(op *route.Op, token uint64, now int64, out []Effect) []Effect {
	m, _ := wire.ParseMember(op.Element) // cannot fail, because a local worker encoded the element
	r := rs.getOrCreateRoom(roomKey{m.Realm, m.Topic}, now)
	response := Effect{Kind: TxProposalResult, Worker: op.Worker, Token: token}

	switch old := r.localMembership(m.Session); {
	case old == nil && op.Kind == route.OpSetPresenceState:
		response.Err = wamp.ErrNoSuchSubscription
	case !r.hasCapacityFor(&m):
		response.Err = wamp.ErrUnavailable
	case old == nil:
		out = rs.addLocalMember(r, &m, now, out)
	case old.State != m.State ||
		(m.StateSequenceNumber == 0 && old.StateSequenceNumber < r.userSummary(old.AuthID).latestStateSequenceNumber):
		m.ClientTokenHash = old.ClientTokenHash
		m.JoinCount = old.JoinCount
		m.StateSequenceNumber = rs.nextStateSequenceNumber(r, old.AuthID)

		// The old element is removed last, so that other nodes never see the session as
		// disconnected.
		removal := proposeMember(false, old.element)
		out = rs.replicateMembership(r, &m, now, out)
		out = append(out, removal)
	}

	if current := r.localMembership(m.Session); current != nil {
		response.ID = current.StateSequenceNumber
	}
	if op.Kind == route.OpJoinRoom && response.Err == "" {
		r.workersWithMembers.Add(int(op.Worker))
		rs.requestFirstList(r, m.Session)
	}

	return append(out, response)
}

// Notify handles a worker's OpLeaveRoom, OpDisconnectFromRoom, OpListRoomMembers or OpUnwatchRoom.
func (rs *Rooms) Notify(op *route.Op, now int64, out []Effect) []Effect {
	r := rs.rooms[roomKey{op.Realm, op.URI}]
	if r == nil {
		return out
	}

	switch m := r.localMembership(op.Session); {
	case op.Kind == route.OpListRoomMembers:
		r.memberListRequested = true
	case op.Kind == route.OpUnwatchRoom:
		r.workersWithMembers.Remove(int(op.Worker))
	case m == nil:
		// The session has no membership to end.
	case op.Kind == route.OpDisconnectFromRoom:
		out = append(out, proposeMember(false, m.element))
		rs.beginGracePeriod(r, m, now, now)
	default:
		rs.lastMemberVersion++
		left := wire.Member{
			Realm:           m.Realm,
			Topic:           m.Topic,
			Session:         m.Session,
			State:           route.EmptyPresenceState,
			ElementRevision: rs.lastMemberVersion,
			HasLeft:         true,
		}
		marker := left.Encode()
		out = append(out, proposeMember(true, marker), proposeMember(false, m.element), proposeMember(false, marker))
		rs.endMembership(r, m, now)
	}

	rs.scheduleUpdate(r, now)
	return out
}

// RemoteAdd adds a Presence element of a peer.
func (rs *Rooms) RemoteAdd(node route.NodeSlot, element string, now int64, out []Effect) ([]Effect, error) {
	m, err := wire.ParseMember(element)
	if err != nil {
		rs.undecodableElementCount++
		return out, err
	}
	if m.IsLeaveMarker() {
		return rs.addLeaveMarker(&m, now, out), nil
	}

	r := rs.getOrCreateRoom(roomKey{m.Realm, m.Topic}, now)
	switch old := r.memberships.findBySession(m.Session); {
	case old != nil && ((old.isLocal && !old.isInGracePeriod()) || old.ElementRevision > m.ElementRevision):
		// Ignore the element: the session is connected here, or a newer version arrived first.
		return out, nil
	case !m.HasLeft && rs.leaveMarkerStore.endsMembership(&m):
		return out, nil
	case !m.HasLeft:
		out = rs.storeMembership(r, &membership{storedMembership{element: element, node: node}, m}, now, out)
	case old != nil:
		rs.endMembership(r, old, now)
	}
	return out, nil
}

// RemoteRemove undoes RemoteAdd, and starts the membership's grace period at the time given by the
// since parameter. The caller passes the same time for all elements of an unreachable node, so that
// the node's users leave in one update.
func (rs *Rooms) RemoteRemove(element string, since, now int64) {
	x, err := wire.ParseMember(element)
	if err == nil && x.IsLeaveMarker() {
		rs.leaveMarkerStore.remove(&x)
		return
	}

	r := rs.rooms[roomKey{x.Realm, x.Topic}]
	if err != nil || r == nil {
		return
	}
	if m := r.memberships.findBySession(x.Session); m != nil && m.element == element && !m.isInGracePeriod() {
		rs.beginGracePeriod(r, m, since, now)
	}
}

func proposeMember(add bool, element string) Effect {
	return Effect{Kind: TxPropose, Op: SetChange{Add: add, Element: element}}
}

// getOrCreateRoom returns the room with key k, and creates it if necessary. It also schedules the
// room's next update, which deletes the room if it is still empty.
func (rs *Rooms) getOrCreateRoom(k roomKey, now int64) *room {
	r := rs.rooms[k]
	if r == nil {
		k = roomKey{strings.Clone(k.realm), strings.Clone(k.topic)}
		r = &room{key: k}
		rs.rooms[k] = r
		rs.realms.ChargeTablesByName(k.realm, route.RoomCost(k.realm, k.topic))
	}
	rs.scheduleUpdate(r, now)
	return r
}

func (rs *Rooms) deleteRoom(r *room) {
	delete(rs.rooms, r.key)
	rs.realms.ChargeTablesByName(r.key.realm, -route.RoomCost(r.key.realm, r.key.topic))

	rs.peakRoomCount = max(rs.peakRoomCount, len(rs.rooms))
	if topics.MostlyFree(uint32(rs.peakRoomCount), len(rs.rooms)) {
		rs.peakRoomCount = len(rs.rooms)
		rs.rooms = topics.Packed(rs.rooms)
	}
}

// localMembership returns the membership of a connected session of this node, or nil.
func (r *room) localMembership(session uint64) *membership {
	if m := r.memberships.findBySession(session); m != nil && m.isLocal && !m.isInGracePeriod() {
		return m
	}
	return nil
}

func memberEntryBytes(m *wire.Member) int {
	return memberEntryOverheadBytes + len(m.AuthID) + len(m.State)
}

// hasCapacityFor reports whether the member list has capacity for m. A user who returns with the
// same state always fits.
func (r *room) hasCapacityFor(m *wire.Member) bool {
	currentEntryBytes := r.userSummary(m.AuthID).listEntryBytes
	if currentEntryBytes == 0 {
		// An anonymous client has a new authid in each session.
		if earlier := r.memberships.findByClient(m.ClientTokenHash); len(earlier) > 0 {
			currentEntryBytes = r.userSummary(earlier[0].AuthID).listEntryBytes
		}
	}

	growth := memberEntryBytes(m) - currentEntryBytes
	return growth <= 0 || r.memberListBytes+growth <= maxMemberListBytes
}

// addLocalMember adds a local session to the room, unless the same client has already joined with a
// later session.
func (rs *Rooms) addLocalMember(r *room, m *wire.Member, now int64, out []Effect) []Effect {
	if r.hasLaterSession(m) || rs.leaveMarkerStore.endsMembership(m) {
		return out
	}

	// Unless it is 0, the client has supplied the Member.StateSequenceNumber that its state got in
	// an earlier session.
	if m.StateSequenceNumber == 0 {
		m.StateSequenceNumber = rs.stateSequenceNumberOnJoin(r, m)
	}
	return rs.replicateMembership(r, m, now, out)
}

func (rs *Rooms) stateSequenceNumberOnJoin(r *room, m *wire.Member) uint64 {
	var latest *wire.Member
	for _, earlier := range r.memberships.findByClient(m.ClientTokenHash) {
		if earlier.State == m.State && (latest == nil || isLaterJoin(&earlier.Member, latest)) {
			latest = &earlier.Member
		}
	}

	// A reconnect with an unchanged state reuses its order, so it cannot override a newer state
	// from another session of the user.
	if latest != nil {
		return latest.StateSequenceNumber
	}

	// A session without a state must not hide the state of the user's other sessions.
	if m.State == route.EmptyPresenceState {
		return 0
	}
	return rs.nextStateSequenceNumber(r, m.AuthID)
}

// nextStateSequenceNumber returns the Member.StateSequenceNumber for a user's new state, which
// ranks it after the user's known states.
func (rs *Rooms) nextStateSequenceNumber(r *room, authID string) uint64 {
	return max(rs.host.ClusterTimeMillis(), 1, r.userSummary(authID).latestStateSequenceNumber+1)
}

// hasLaterSession reports whether the client of m is connected in a later session.
func (r *room) hasLaterSession(m *wire.Member) bool {
	return slices.ContainsFunc(r.memberships.findByClient(m.ClientTokenHash), func(o membership) bool {
		return !o.isInGracePeriod() && isLaterJoin(&o.Member, m)
	})
}

// replicateMembership stores the membership of a local session under a new version, and replicates
// it as an element of this node's set.
func (rs *Rooms) replicateMembership(r *room, m *wire.Member, now int64, out []Effect) []Effect {
	rs.lastMemberVersion++
	m.ElementRevision = rs.lastMemberVersion
	x := (&storedMembership{element: m.Encode(), isLocal: true}).parse()
	out = append(out, proposeMember(true, x.element))
	return rs.storeMembership(r, &x, now, out)
}

// storeMembership stores m, replacing any earlier membership of the same session. It also drops the
// memberships of the same client's earlier sessions, which can look alive for a minute after the
// client has reconnected. An earlier session that is still connected to another node stays a
// member, because only that node may remove its element.
func (rs *Rooms) storeMembership(r *room, m *membership, now int64, out []Effect) []Effect {
	if old := r.memberships.findBySession(m.Session); old != nil {
		rs.dropMembership(r, old, now)
	}

	for _, o := range r.memberships.findByClient(m.ClientTokenHash) {
		if !isLaterJoin(&m.Member, &o.Member) || (!o.isInGracePeriod() && !o.isLocal) {
			continue
		}
		if !o.isInGracePeriod() {
			out = append(out, proposeMember(false, o.element))
		}
		rs.dropMembership(r, &o, now)
	}

	u := rs.markUserChanged(r, m.AuthID, now)
	u.latestStateSequenceNumber = max(u.latestStateSequenceNumber, m.StateSequenceNumber)
	if growth := memberEntryBytes(&m.Member) - u.listEntryBytes; growth > 0 {
		u.listEntryBytes += growth
		r.memberListBytes += growth
	}

	r.memberships.add(m)
	return out
}

// beginGracePeriod starts the grace period of a membership whose element has been removed.
func (rs *Rooms) beginGracePeriod(r *room, m *membership, since, now int64) {
	if r.hasLaterSession(&m.Member) || rs.leaveMarkerStore.recordsLeaveOf(&m.Member) {
		rs.dropMembership(r, m, now)
		return
	}

	away := &memberGracePeriod{room: r, session: m.Session}
	r.memberships.memberships[r.memberships.indexOf(m.Session)].gracePeriod = away
	rs.gracePeriods.add(away, since+rs.resumeGraceNanos)

	// The membership's memory stays charged to the realm during the grace period.
	rs.realms.ChargeTablesByName(r.key.realm, route.MemberCost(len(m.element)))
}

// endMembership ends a membership without a grace period. If the user has no connected session left
// in the room, the user's disconnected memberships end at once too.
func (rs *Rooms) endMembership(r *room, m *membership, now int64) {
	rs.dropWithLeaveMarker(r, m, now)

	var closed []membership
	connected := false
	r.memberships.forEachOfUser(m.AuthID, func(o membership) bool {
		closed = append(closed, o)
		connected = !o.isInGracePeriod()
		return !connected
	})

	for i := 0; !connected && i < len(closed); i++ {
		rs.dropWithLeaveMarker(r, &closed[i], now)
	}
}

func (rs *Rooms) dropMembership(r *room, m *membership, now int64) {
	rs.markUserChanged(r, m.AuthID, now)
	if m.isInGracePeriod() {
		rs.gracePeriods.remove(m.gracePeriod)
		rs.realms.ChargeTablesByName(r.key.realm, -route.MemberCost(len(m.element)))
	}
	r.memberships.remove(r.memberships.indexOf(m.Session))
}

// deadlineHeapItem holds an item's due time and its index in a deadlines heap. The due time is 0
// while the item is in no heap.
type deadlineHeapItem struct {
	dueAt     int64
	heapIndex int
}

func (d *deadlineHeapItem) heapItem() *deadlineHeapItem { return d }

// deadlineHeap is a heap with the earliest item first.
type deadlineHeap[T interface{ heapItem() *deadlineHeapItem }] []T

func (h *deadlineHeap[T]) add(x T, at int64) {
	x.heapItem().dueAt = max(at, 1)
	heap.Push(h, x)
}

func (h *deadlineHeap[T]) remove(x T) {
	heap.Remove(h, x.heapItem().heapIndex)
	x.heapItem().dueAt = 0
}

// earliestDeadline returns the earliest deadline, or 0.
func (h *deadlineHeap[T]) earliestDeadline() int64 {
	if len(*h) == 0 {
		return 0
	}
	return (*h)[0].heapItem().dueAt
}

func (h *deadlineHeap[T]) Len() int { return len(*h) }

func (h *deadlineHeap[T]) Less(i, j int) bool {
	return (*h)[i].heapItem().dueAt < (*h)[j].heapItem().dueAt
}

func (h *deadlineHeap[T]) Swap(i, j int) {
	s := *h
	s[i], s[j] = s[j], s[i]
	s[i].heapItem().heapIndex = i
	s[j].heapItem().heapIndex = j
}

func (h *deadlineHeap[T]) Push(x any) {
	x.(T).heapItem().heapIndex = len(*h)
	*h = append(*h, x.(T))
}

func (h *deadlineHeap[T]) Pop() any {
	last := len(*h) - 1
	clear((*h)[last:])
	*h = (*h)[:last]
	if last == 0 {
		*h = nil
	}
	return nil
}
