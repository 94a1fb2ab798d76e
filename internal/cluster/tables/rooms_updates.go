package tables

import (
	"cmp"
	"slices"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"

	"github.com/tinylib/msgp/msgp"
)

// The changes to a room's members are sent in batches. An update goes out at the end of the loop
// iteration, unless the previous update is recent. The interval grows with the room, because every
// update goes to every member.

const (
	minUpdateInterval     = 20 * time.Millisecond
	maxUpdateInterval     = time.Second
	updateIntervalPerUser = 100 * time.Microsecond
	// usersPerFlush is about how many users one Flush handles, which takes a millisecond or two.
	// Flush never splits a room's update.
	usersPerFlush = 4096
)

// roomChanges are the users of a room whose memberships have changed since its last update.
type roomChanges struct {
	users    []*roomUser // the changed users, in the order of their first changes
	byAuthID map[string]*roomUser
}

// roomUser summarizes the memberships of one user in a room. Only roomChanges stores such
// summaries. In a stored summary, latestStateSequenceNumber and listEntryBytes also cover the
// memberships that have ended since the last update.
type roomUser struct {
	authID                    string
	presenceState             string // the user's state in the last update; "" if the user was not a member then
	latestStateSequenceNumber uint64 // the highest Member.StateSequenceNumber among the user's memberships
	listEntryBytes            int    // the size of the user's largest entry in the encoded member list
}

// comparePresenceStates orders the presence states of a user by when they were set. Ties are broken
// by the state itself and not by the session id, because a reconnect changes the session id.
func comparePresenceStates(a, b *roomUser) int {
	return cmp.Or(cmp.Compare(a.latestStateSequenceNumber, b.latestStateSequenceNumber),
		cmp.Compare(a.presenceState, b.presenceState))
}

// computeUserSummary returns the summary of a user's current memberships, with the state that was
// set last.
func (r *room) computeUserSummary(authID string) roomUser {
	u := roomUser{authID: authID}
	r.memberships.forEachOfUser(authID, func(m membership) bool {
		candidate := roomUser{presenceState: m.State, latestStateSequenceNumber: m.StateSequenceNumber}
		if comparePresenceStates(&candidate, &u) > 0 {
			u.presenceState = m.State
			u.latestStateSequenceNumber = m.StateSequenceNumber
		}
		u.listEntryBytes = max(u.listEntryBytes, memberEntryBytes(&m.Member))
		return true
	})
	return u
}

// userSummary returns the summary of a user, who need not be a member.
func (r *room) userSummary(authID string) roomUser {
	if r.pendingChanges != nil && r.pendingChanges.byAuthID[authID] != nil {
		return *r.pendingChanges.byAuthID[authID]
	}
	return r.computeUserSummary(authID)
}

// markUserChanged must be called before a user's memberships change. It saves the user's current
// summary, with which the next update compares the new one.
func (rs *Rooms) markUserChanged(r *room, authID string, now int64) *roomUser {
	r.encodedMemberList = nil
	rs.scheduleUpdate(r, now)

	if r.pendingChanges == nil {
		r.pendingChanges = &roomChanges{byAuthID: map[string]*roomUser{}}
	}
	u := r.pendingChanges.byAuthID[authID]
	if u == nil {
		u = new(r.computeUserSummary(authID))
		r.pendingChanges.byAuthID[authID] = u
		r.pendingChanges.users = append(r.pendingChanges.users, u)
	}
	return u
}

func (rs *Rooms) scheduleUpdate(r *room, now int64) {
	if r.dueAt == 0 {
		rs.roomsAwaitingUpdate.add(r, max(now, r.nextUpdateAt))
	}
}

// requestFirstList requests the member list for a session that has joined. That list must show the
// joins and leaves that other nodes have confirmed before, so it waits for them.
func (rs *Rooms) requestFirstList(r *room, session uint64) {
	isWaiting := rs.host.AwaitNearPeers(r.key.realm, func() {
		r.waitingSessions = r.waitingSessions[1:]
		if len(r.waitingSessions) == 0 {
			r.waitingSessions = nil
		}

		r.memberListRequested = true
		rs.scheduleUpdate(r, rs.host.Now())
	})

	if isWaiting {
		r.waitingSessions = append(r.waitingSessions, session)
	} else {
		r.memberListRequested = true
	}
}

// WakeAt returns when Flush has work, or 0.
func (rs *Rooms) WakeAt() (at int64) {
	at = rs.leaveMarkerStore.wakeAt()
	if len(rs.rooms) == 0 {
		return at
	}

	for _, next := range [...]int64{
		rs.gracePeriods.earliestDeadline(), rs.roomsAwaitingUpdate.earliestDeadline(), rs.memberListsCompleteAt,
	} {
		if at == 0 || (next != 0 && next < at) {
			at = next
		}
	}
	return at
}

// Flush ends the expired grace periods, and passes each update that is due to the send function,
// which may call other methods of Rooms. The caller must execute the returned effects.
func (rs *Rooms) Flush(now int64, send func(to topics.WorkerSet, update *route.PresenceUpdate)) []Effect {
	if rs.memberListsCompleteAt != 0 && now >= rs.memberListsCompleteAt {
		rs.resendPartialLists(now)
	}

	maxWork := cmp.Or(rs.StepLimit, usersPerFlush)
	for work := 0; work < maxWork && len(rs.gracePeriods) > 0 && rs.gracePeriods.earliestDeadline() <= now; work++ {
		r := rs.gracePeriods[0].room
		rs.dropWithLeaveMarker(r, r.memberships.findBySession(rs.gracePeriods[0].session), now)
	}

	out := rs.flushLeaveMarkers(now, nil)

	// No update is sent until all expired grace periods have been processed, so that the users of a
	// failed node leave in one update.
	if len(rs.gracePeriods) == 0 || rs.gracePeriods.earliestDeadline() > now {
		rs.sendUpdates(now, send)
	}
	return out
}

func (rs *Rooms) sendUpdates(now int64, send func(to topics.WorkerSet, update *route.PresenceUpdate)) {
	maxWork := cmp.Or(rs.StepLimit, usersPerFlush)
	work := 0
	for work < maxWork && len(rs.roomsAwaitingUpdate) > 0 && rs.roomsAwaitingUpdate.earliestDeadline() <= now {
		r := rs.roomsAwaitingUpdate[0]
		rs.roomsAwaitingUpdate.remove(r)
		work += 4

		// The end of the wait schedules the update again. An update before that would delay the new
		// member's list by a whole interval.
		if len(r.waitingSessions) > 0 && !r.memberListRequested {
			continue
		}

		if r.pendingChanges != nil {
			work += len(r.pendingChanges.users)
		}

		update := route.PresenceUpdate{
			Realm:   r.key.realm,
			Topic:   r.key.topic,
			Changes: r.takeEncodedChanges(),
			Partial: rs.memberListsCompleteAt != 0,
		}
		if r.memberListRequested && r.workersWithMembers != 0 {
			update.Members = r.encodeMemberList()
			update.WaitingSessions = slices.Sorted(slices.Values(r.waitingSessions))
			r.sentPartialList = update.Partial
		}
		r.memberListRequested = false

		switch {
		case r.workersWithMembers == 0 && r.userCount == 0 && len(r.waitingSessions) == 0:
			rs.deleteRoom(r)
			// Delay the next update of a large room, because each update parses all memberships of
			// the changed users.
		case r.workersWithMembers == 0 && len(r.memberships.memberships) > maxMembershipsWithoutIndex:
			r.nextUpdateAt = now + int64(minUpdateInterval)
		case r.workersWithMembers != 0 && (update.Changes != nil || update.Members != nil):
			work += int(r.userCount)
			interval := max(time.Duration(r.userCount)*updateIntervalPerUser, minUpdateInterval)
			r.nextUpdateAt = now + int64(min(interval, maxUpdateInterval))
			send(r.workersWithMembers, new(update))
		}
	}
}

// resendPartialLists schedules a full member list for the rooms that have sent a possibly
// incomplete one.
func (rs *Rooms) resendPartialLists(now int64) {
	rs.memberListsCompleteAt = 0

	var partial []*room
	for _, r := range rs.rooms {
		if r.sentPartialList {
			partial = append(partial, r)
		}
	}
	slices.SortFunc(partial, func(a, b *room) int {
		return cmp.Or(cmp.Compare(a.key.realm, b.key.realm), cmp.Compare(a.key.topic, b.key.topic))
	})

	for _, r := range partial {
		r.memberListRequested = true
		rs.scheduleUpdate(r, now)
	}
}

// takeEncodedChanges returns the encoded changes of the room's members since the previous call, and
// clears them. It returns nil if there are none, or no worker needs them.
func (r *room) takeEncodedChanges() []byte {
	if r.pendingChanges == nil {
		return nil
	}

	var joined, updated, left []*roomUser
	for _, u := range r.pendingChanges.users {
		before := *u
		*u = r.computeUserSummary(u.authID)
		r.memberListBytes += u.listEntryBytes - before.listEntryBytes

		switch {
		case u.presenceState == before.presenceState:
			continue
		case u.presenceState == "":
			left = append(left, u)
		case before.presenceState == "":
			joined = append(joined, u)
		default:
			updated = append(updated, u)
		}
	}

	r.pendingChanges = nil
	r.userCount += int32(len(joined) - len(left))
	if r.workersWithMembers == 0 || len(joined)+len(updated)+len(left) == 0 {
		return nil
	}

	b := msgp.AppendMapHeader(nil, 3)
	b = appendUsers(msgp.AppendString(b, "joined"), joined)
	b = appendUsers(msgp.AppendString(b, "updated"), updated)
	b = msgp.AppendArrayHeader(msgp.AppendString(b, "left"), uint32(len(left)))
	for _, u := range left {
		b = msgp.AppendString(b, u.authID)
	}
	return b
}

// encodeMemberList returns the encoded list of the current members, sorted by authid. The result is
// immutable.
func (r *room) encodeMemberList() []byte {
	if r.encodedMemberList != nil {
		return r.encodedMemberList
	}

	summaries := make([]roomUser, len(r.memberships.memberships))
	users := make([]*roomUser, len(summaries))
	for i := range summaries {
		m := r.memberships.memberships[i].parse()
		summaries[i] = roomUser{
			authID:                    m.AuthID,
			presenceState:             m.State,
			latestStateSequenceNumber: m.StateSequenceNumber,
		}
		users[i] = &summaries[i]
	}

	slices.SortFunc(users, func(a, b *roomUser) int {
		if a.authID != b.authID {
			return cmp.Compare(a.authID, b.authID)
		}
		return comparePresenceStates(b, a)
	})
	users = slices.CompactFunc(users, func(a, b *roomUser) bool { return a.authID == b.authID })

	r.encodedMemberList = appendUsers(make([]byte, 0, r.memberListBytes), users)
	return r.encodedMemberList
}

func appendUsers(b []byte, users []*roomUser) []byte {
	b = msgp.AppendArrayHeader(b, uint32(len(users)))
	for _, u := range users {
		b = msgp.AppendString(msgp.AppendString(msgp.AppendMapHeader(b, 2), "authid"), u.authID)
		b = append(msgp.AppendString(b, "state"), u.presenceState...)
	}
	return b
}

// List responds to kleeblatt.presence.list.
func (rs *Rooms) List(q *route.Query) route.Response {
	r := rs.rooms[roomKey{q.Realm, q.URI}]
	if r == nil {
		return q.Return([]any{[]any{}}, nil)
	}

	members := codec.EncodedValue(r.encodeMemberList())
	return route.Response{Make: func() route.Response {
		_, p := codec.AppendPayload(nil, wamp.MsgPack, []any{members}, nil)
		raw, err := new(codec.Transcoder).TranscodePayload(nil, wamp.MsgPack, q.Serializer, p)
		if err != nil {
			return route.Response{Err: wamp.ErrInvalidArgument, Text: "cannot encode the members: " + err.Error()}
		}
		return route.Response{Payload: codec.Payload{N: p.N, Raw: raw}}
	}}
}
