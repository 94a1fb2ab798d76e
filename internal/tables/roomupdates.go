package tables

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"kleeblatt/broker"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"

	"github.com/tinylib/msgp/msgp"
)

// A room's changes are batched. An update goes out at the end of the loop iteration, unless the previous one is recent.
// The interval grows with the room, because every update goes to every member.

const (
	minUpdateInterval     = 20 * time.Millisecond
	maxUpdateInterval     = time.Second
	updateIntervalPerUser = 100 * time.Microsecond
	// roomWork is about how many users one Flush handles: a millisecond or two. It never splits an update.
	roomWork = 4096
)

// touch records that a user's entry in the list may have changed.
func (t *Rooms) touch(r *room, u *roomUser, now int64) {
	if r.list = nil; !u.changed {
		u.changed, r.changed = true, append(r.changed, u)
	}
	t.schedule(r, now)
}

func (t *Rooms) schedule(r *room, now int64) {
	if r.at == 0 {
		t.due.add(r, max(now, r.quietAt))
	}
}

// WakeAt returns when Flush has work, or 0.
func (t *Rooms) WakeAt() (at int64) {
	at = t.markers.wakeAt()
	if len(t.rooms) == 0 {
		return at
	}
	for _, next := range [...]int64{t.away.next(), t.due.next(), t.completeAt} {
		if at == 0 || next != 0 && next < at {
			at = next
		}
	}
	return at
}

// Flush ends the graces that are over, and sends the updates that are due. send may call the other methods. The caller must
// execute the effects.
func (t *Rooms) Flush(now int64, send func(to broker.WorkerSet, update *route.PresenceUpdate)) []Effect {
	if t.completeAt != 0 && now >= t.completeAt {
		t.complete(now)
	}
	for work := 0; work < roomWork && len(t.away) > 0 && t.away.next() <= now; work++ {
		t.finish(t.away[0], now)
	}
	out := t.flushMarkers(now, nil)
	// Updates wait for all expiries, so that the users of a failed node leave together.
	if len(t.away) == 0 || t.away.next() > now {
		t.sendUpdates(now, send)
	}
	return out
}

func (t *Rooms) sendUpdates(now int64, send func(to broker.WorkerSet, update *route.PresenceUpdate)) {
	for work := 0; work < roomWork && len(t.due) > 0 && t.due.next() <= now; {
		r := t.due[0]
		t.due.remove(r)
		work += 4 + len(r.changed)
		update := route.PresenceUpdate{Realm: r.key.realm, Topic: r.key.topic, Changes: r.commit(), Partial: t.completeAt != 0}
		if r.wantsList && r.watchers != 0 {
			update.Members, r.partial = r.members(), update.Partial
		}
		switch r.wantsList = false; {
		case r.watchers == 0 && len(r.users) == 0:
			t.close(r)
		case r.watchers != 0 && (update.Changes != nil || update.Members != nil):
			work += len(r.users)
			r.quietAt = now + int64(min(max(time.Duration(len(r.users))*updateIntervalPerUser, minUpdateInterval), maxUpdateInterval))
			send(r.watchers, new(update))
		}
	}
}

// complete sends the lists again that were partial.
func (t *Rooms) complete(now int64) {
	t.completeAt = 0
	var partial []*room
	for _, r := range t.rooms {
		if r.partial {
			partial = append(partial, r)
		}
	}
	slices.SortFunc(partial, func(a, b *room) int {
		return cmp.Or(cmp.Compare(a.key.realm, b.key.realm), cmp.Compare(a.key.topic, b.key.topic))
	})
	for _, r := range partial {
		r.wantsList = true
		t.schedule(r, now)
	}
}

// state returns the state that the user has set last in any of its sessions, or "" if it is no member.
func (u *roomUser) state() string {
	if !u.changed {
		return u.announced
	}
	if len(u.memberships) == 0 {
		return ""
	}
	// Equal orders are not ranked by session, because a reconnect changes that.
	return slices.MaxFunc(u.memberships, func(a, b *membership) int {
		return cmp.Or(cmp.Compare(a.Order, b.Order), cmp.Compare(a.State, b.State))
	}).State
}

// commit returns the encoded changes since the last commit. It returns nil if there are none, or no worker needs them.
func (r *room) commit() []byte {
	var joined, updated, left []*roomUser
	for _, u := range r.changed {
		state := u.state()
		switch {
		case state == u.announced:
		case state == "":
			left = append(left, u)
		case u.announced == "":
			joined = append(joined, u)
		default:
			updated = append(updated, u)
		}
		if u.announced, u.changed = state, false; state == "" {
			delete(r.users, u.authID)
			r.bytes -= u.bytes
		}
	}
	if r.changed = nil; r.watchers == 0 || len(joined)+len(updated)+len(left) == 0 {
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

// members returns the encoded list of the current members, sorted by authid. The result is immutable.
func (r *room) members() []byte {
	if r.list == nil {
		users := slices.AppendSeq(make([]*roomUser, 0, len(r.users)), maps.Values(r.users))
		users = slices.DeleteFunc(users, func(u *roomUser) bool { return len(u.memberships) == 0 })
		slices.SortFunc(users, func(a, b *roomUser) int { return cmp.Compare(a.authID, b.authID) })
		r.list = appendUsers(make([]byte, 0, r.bytes), users)
	}
	return r.list
}

func appendUsers(b []byte, users []*roomUser) []byte {
	b = msgp.AppendArrayHeader(b, uint32(len(users)))
	for _, u := range users {
		b = msgp.AppendString(msgp.AppendString(msgp.AppendMapHeader(b, 2), "authid"), u.authID)
		b = append(msgp.AppendString(b, "state"), u.state()...)
	}
	return b
}

// List responds to kleeblatt.presence.list.
func (t *Rooms) List(q *route.Query) route.Response {
	r := t.rooms[roomKey{q.Realm, q.URI}]
	if r == nil {
		return q.Return([]any{[]any{}}, nil)
	}
	members := codec.Encoded(r.members())
	return route.Response{Make: func() route.Response {
		_, p := codec.AppendPayload(nil, wamp.MsgPack, []any{members}, nil)
		raw, err := new(codec.Transcoder).Payload(nil, wamp.MsgPack, q.Serializer, p)
		if err != nil {
			return route.Response{Err: wamp.ErrInvalidArgument, Text: "cannot encode the members: " + err.Error()}
		}
		return route.Response{Payload: codec.Payload{N: p.N, Raw: raw}}
	}}
}
