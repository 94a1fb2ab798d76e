package tables

import (
	"cmp"
	"slices"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

// A client that fails over leaves a stale session behind, which its old node may consider alive for
// a long time. Suppose that the client leaves the room while the old node is unreachable. When that
// node returns, the stale membership would make the client a member again. To prevent this, the
// node on which the client's last membership ends adds a leave marker to its set
// (wire.Member.IsLeaveMarker). A marker ends the client's earlier memberships on every node. It is
// removed when all peers have been reachable for a while.
//
// A node that has missed the leave also learns from the marker that the last membership gets no
// grace period.

const (
	leaveMarkerCheckInterval = int64(10 * time.Second)
	// maxLeaveMarkerAge bounds how long a leave marker (the record that a client has left a room)
	// stays in this node's set while a peer is unreachable.
	maxLeaveMarkerAge = int64(10 * time.Minute)
	// maxLeaveMarkerMemory bounds the bytes of the leave markers (records that a client has left a
	// room) that a node writes. Above this limit, the oldest are removed early.
	maxLeaveMarkerMemory     = 4 << 20
	leaveMarkerOverheadBytes = 256 // the memory of one leave marker, not counting its encoded element
	// maxMemoryForFirstJoins is the memory above which a client's first membership gets no marker.
	// Such a marker only shortens a grace period, so it must not displace the others.
	maxMemoryForFirstJoins = maxLeaveMarkerMemory / 8
	// maxLeaveMarkersPerClient bounds the leave markers (records that a client has left) of one
	// client in one room. Further markers are not written.
	maxLeaveMarkersPerClient = 16
	// leaveMarkersPerFlush is how many leave markers (records that a client has left a room) one
	// Flush checks, which takes about a millisecond.
	leaveMarkersPerFlush = 512
)

// leaveMarkers holds the leave markers of all nodes. A leave marker records that a client has left
// a presence room.
type leaveMarkers struct {
	byClient            map[leaveMarkerKey][]wire.Member
	awaitingReplication []string           // the encoded leave markers that this node has yet to add to its set
	inLocalSet          []localLeaveMarker // the leave markers in this node's set, sorted by checkAt
	localMemoryBytes    int                // the memory that the entries of inLocalSet take
}

type leaveMarkerKey struct{ realm, topic, client string }

type localLeaveMarker struct {
	element            string
	addedAt, checkAt   int64
	peerWasUnreachable bool // a peer was unreachable at the last check
}

func markerKeyOf(m *wire.Member) leaveMarkerKey {
	return leaveMarkerKey{m.Realm, m.Topic, m.ClientTokenHash}
}

// endsMembership reports whether m is outdated: a leave marker records that m's client has joined
// the room again later, and has left since.
func (l *leaveMarkers) endsMembership(m *wire.Member) bool {
	return slices.ContainsFunc(l.byClient[markerKeyOf(m)], func(o wire.Member) bool {
		return o.JoinCount > m.JoinCount
	})
}

// recordsLeaveOf reports whether a leave marker was written for m itself.
func (l *leaveMarkers) recordsLeaveOf(m *wire.Member) bool {
	return slices.ContainsFunc(l.byClient[markerKeyOf(m)], func(o wire.Member) bool {
		return o.Session == m.Session && o.JoinCount == m.JoinCount
	})
}

func (l *leaveMarkers) remove(m *wire.Member) {
	k := markerKeyOf(m)
	l.byClient[k] = slices.DeleteFunc(l.byClient[k], func(o wire.Member) bool { return o == *m })
	if len(l.byClient[k]) == 0 {
		delete(l.byClient, k)
	}
	if len(l.byClient) == 0 {
		l.byClient = nil
	}
}

func (l *leaveMarkers) wakeAt() int64 {
	switch {
	case len(l.awaitingReplication) > 0 || l.localMemoryBytes > maxLeaveMarkerMemory:
		return 1
	case len(l.inLocalSet) > 0:
		return l.inLocalSet[0].checkAt
	}
	return 0
}

// dropWithLeaveMarker drops a membership whose client has left for good. For a local session, it
// also queues a leave marker if the client has joined before, or a peer may miss the leave.
func (rs *Rooms) dropWithLeaveMarker(r *room, m *membership, now int64) {
	// A reachable peer ends a grace period by itself, but misses a leave if it catches up through a
	// snapshot of this node's set.
	peerMayMissEnd := !m.isInGracePeriod() || rs.host.AnyPeerUnreachable()
	if m.isLocal && m.ClientTokenHash != "" && (m.JoinCount > 1 || peerMayMissEnd) {
		marker := wire.Member{
			Realm:           m.Realm,
			Topic:           m.Topic,
			Session:         m.Session,
			State:           route.EmptyPresenceState,
			ClientTokenHash: m.ClientTokenHash,
			JoinCount:       m.JoinCount,
			HasLeft:         true,
		}
		rs.leaveMarkerStore.awaitingReplication = append(rs.leaveMarkerStore.awaitingReplication, marker.Encode())
	}
	rs.dropMembership(r, m, now)
}

// addLeaveMarker stores a leave marker (a record that a client has left a room), and ends that
// client's earlier memberships of the room.
func (rs *Rooms) addLeaveMarker(marker *wire.Member, now int64, out []Effect) []Effect {
	x := &rs.leaveMarkerStore
	k := markerKeyOf(marker)
	if x.byClient == nil {
		x.byClient = map[leaveMarkerKey][]wire.Member{}
	}
	if !slices.Contains(x.byClient[k], *marker) {
		x.byClient[k] = append(x.byClient[k], *marker)
	}

	r := rs.rooms[roomKey{k.realm, k.topic}]
	if r == nil {
		return out
	}
	for _, m := range r.memberships.findByClient(k.client) {
		if m.JoinCount >= marker.JoinCount && !(m.isInGracePeriod() && x.recordsLeaveOf(&m.Member)) {
			continue
		}
		if m.isLocal && !m.isInGracePeriod() {
			out = append(out, proposeMember(false, m.element))
		}
		rs.dropMembership(r, &m, now)
	}
	return out
}

// flushLeaveMarkers adds the queued leave markers (records that a client has left a room) to this
// node's set, and removes those that are no longer needed.
func (rs *Rooms) flushLeaveMarkers(now int64, out []Effect) []Effect {
	x := &rs.leaveMarkerStore
	for _, element := range x.awaitingReplication {
		m, _ := wire.ParseMember(element)
		if m.JoinCount <= 1 && x.localMemoryBytes > maxMemoryForFirstJoins {
			continue
		}
		others := x.byClient[markerKeyOf(&m)]
		if len(others) >= maxLeaveMarkersPerClient || slices.Contains(others, m) {
			continue
		}

		x.inLocalSet = append(x.inLocalSet,
			localLeaveMarker{element: element, addedAt: now, checkAt: now + leaveMarkerCheckInterval})
		x.localMemoryBytes += leaveMarkerOverheadBytes + len(element)
		out = append(out, proposeMember(true, element))
		out = rs.addLeaveMarker(&m, now, out)
	}
	x.awaitingReplication = nil

	for n := 0; n < cmp.Or(rs.StepLimit, leaveMarkersPerFlush) && len(x.inLocalSet) > 0 && x.wakeAt() <= now; n++ {
		first := x.inLocalSet[0]
		x.inLocalSet[0] = localLeaveMarker{}
		x.inLocalSet = x.inLocalSet[1:]

		peerUnreachable := rs.host.AnyPeerUnreachable()
		isNeeded := peerUnreachable || first.peerWasUnreachable
		isWithinLimits := now-first.addedAt < maxLeaveMarkerAge && x.localMemoryBytes <= maxLeaveMarkerMemory
		if isNeeded && isWithinLimits {
			first.peerWasUnreachable = peerUnreachable
			first.checkAt = now + leaveMarkerCheckInterval
			x.inLocalSet = append(x.inLocalSet, first)
			continue
		}

		m, _ := wire.ParseMember(first.element)
		x.remove(&m)
		x.localMemoryBytes -= leaveMarkerOverheadBytes + len(first.element)
		out = append(out, proposeMember(false, first.element))
	}
	return out
}
