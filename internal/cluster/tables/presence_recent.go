package tables

import (
	"container/list"

	"kleeblatt/internal/route/wire"

	"github.com/tinylib/msgp/msgp"
)

// A user stays online for a grace period after its last session has ended. A node that joins the
// cluster fetches these users from a peer, so that both nodes list the same users as online.

// maxRecentUsersBytes limits the size of the response to wire.RequestRecentUsers. Merging a
// response of this size takes a few milliseconds.
const maxRecentUsersBytes = 512 << 10

// AppendRecentUsers appends the realm, authid, last session and elapsed grace time of each user in
// a grace period. The users of a realm are consecutive, and the one who left last comes first.
func (d *Directory) AppendRecentUsers(dst []byte, now int64) []byte {
	for i := range d.sessionsByRealm {
		u := d.sessionsByRealm[i].users
		if u == nil {
			continue
		}

		// A realm may use at most half of the remaining space, so that some space is left for the
		// realms after it.
		end := len(dst) + (maxRecentUsersBytes-len(dst))/2
		for e := u.gracePeriodQueue.Back(); e != nil && len(dst) < end; e = e.Prev() {
			g := e.Value.(*userInGracePeriod)
			elapsed := int64(0)
			if g.graceStartedAt != 0 {
				elapsed = max(now-g.graceStartedAt, 0)
			}
			dst = msgp.AppendString(msgp.AppendString(dst, d.realms.At(i).Name), g.authID)
			dst = msgp.AppendUint64(msgp.AppendUint64(dst, g.lastSession), uint64(elapsed))
		}
	}
	return dst
}

// MergeRecentUsers merges the output of AppendRecentUsers, and reports whether all of it was valid.
func (d *Directory) MergeRecentUsers(b []byte, now int64) bool {
	var u *onlineUsers
	// the element of u.gracePeriodQueue from which the backward search for the insertion point
	// continues
	var next *list.Element
	for r := (wire.Reader{Unread: b}); len(r.Unread) > 0; {
		realmName := string(r.ReadText())
		name := string(r.ReadText())
		lastSessionID := r.ReadUint(1<<64 - 1)
		elapsed := int64(r.ReadUint(1 << 62))
		if r.HasFailed {
			return false
		}

		realm := d.openRealm(realmName)
		if realm == nil || name == "" || elapsed >= d.resumeGraceNanos {
			continue
		}

		if realmUsers := d.sessionsByRealm[realm.Index].ensureUsers(); realmUsers != u {
			u = realmUsers
			next = u.gracePeriodQueue.Back()
		}
		d.realmTimers.setBy(realm.Index, 1)

		isOnline := u.graceEntryByAuthID[name] != nil || u.sessionCountByAuthID[name] > 0
		if isOnline || len(u.graceEntryByAuthID) == maxUsersInGracePeriod {
			continue
		}

		// The low bit is set because 0 means "not set".
		g := &userInGracePeriod{authID: name, lastSession: lastSessionID, graceStartedAt: (now - elapsed) | 1}
		for next != nil {
			startedAt := next.Value.(*userInGracePeriod).graceStartedAt
			if startedAt != 0 && startedAt <= g.graceStartedAt {
				break
			}
			next = next.Prev()
		}

		if next == nil {
			u.graceEntryByAuthID[name] = u.gracePeriodQueue.PushFront(g)
		} else {
			u.graceEntryByAuthID[name] = u.gracePeriodQueue.InsertAfter(g, next)
		}

		if u.sessionCountByAuthID != nil && u.initialCountInProgress == nil {
			d.queueUserEvent(sessionKey{realm.Index, lastSessionID}, TopicOnline, name)
		}
	}
	return true
}
