package tables

import (
	"container/list"
	"maps"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// Presence per user. A user is online from its first session on, and goes offline when it has had
// no session for a grace period. A failover to another node or a page reload therefore causes no
// events.
//
// Each node derives user presence from its directory, for its own clients. It counts the users of a
// realm only while a client listens or has just requested the list, but it always records the users
// within the grace period. Anonymous sessions are left out, because each has a new name and a
// returning client cannot be recognized.

const (
	TopicOnline  = wamp.TopicUserOnline
	TopicOffline = wamp.TopicUserOffline
)

const (
	// maxUsersInGracePeriod bounds the users of a realm that are in their grace period. Above it,
	// the user who left first goes offline early. Each takes about 200 bytes.
	maxUsersInGracePeriod = 1 << 17
	// sessionsCountedPerTick is how many sessions one Tick visits while it counts a realm's users
	// for the first time. A batch of this size takes about a millisecond.
	sessionsCountedPerTick = 1 << 10
	// maxOfflineUsersPerTick limits how many users one Tick takes offline. The limit is needed
	// because the grace periods of all users of a crashed node end at the same time.
	maxOfflineUsersPerTick = 1 << 10
	// userListDemandCheckInterval is how often the directory checks whether any client still needs
	// a realm's list of online users. If none does, it stops counting them.
	userListDemandCheckInterval = int64(time.Minute)
)

// onlineUsers holds the online users of one realm.
type onlineUsers struct {
	sessionCountByAuthID map[string]uint32 // the number of sessions by authid; nil while users are not counted
	// graceEntryByAuthID holds the users that are in their grace period. While sessions are not
	// counted per user, it holds every user that recently ended a session, even one that has other
	// sessions.
	graceEntryByAuthID map[string]*list.Element
	// holds a *userInGracePeriod for each user in a grace period, in the order in which they left
	gracePeriodQueue list.List
	cachedAuthIDs    []string // the cached list of authids; nil after a change
	// the initial count of sessions per user while it runs; nil when it is complete
	initialCountInProgress *incrementalUserCounter

	listRequested         bool  // a client has requested the list of users since the last check
	nextListDemandCheckAt int64 // when to check whether the users still need to be counted; 0: not scheduled yet
}

// userInGracePeriod is a user in its grace period.
type userInGracePeriod struct {
	authID         string
	lastSession    uint64 // the id of the user's last session
	graceStartedAt int64  // when the grace period began; 0 until the next Tick sets it
}

// incrementalUserCounter is the state of the first count of a realm's sessions per user, which is
// spread over several Ticks. The count iterates over a snapshot of the session list. Joins and
// leaves that happen meanwhile are applied when it has finished.
type incrementalUserCounter struct {
	snapshot                *sessionListSnapshot
	nextSessionIndex        int
	deferredChanges         []userChange
	departedSessionElements map[uint64]string // the elements of the sessions that have left since the snapshot
}

type userChange struct {
	session uint64
	element string
	event   userEvent
}

// userEvent is a change of one of a user's sessions.
type userEvent uint8

const (
	userJoins userEvent = iota
	userLeaves
	userRevoked // the session has been revoked, so its user gets no grace period
)

// authIDOf returns the authid of an encoded session, or "" if the session is anonymous.
func authIDOf(element string) string {
	e, _ := wire.ParseElement(element)
	return provenAuthID(&e.Principal)
}

// hasUserEventListener reports whether a local client subscribes to the events that report the
// realm's users going online and offline.
func (d *Directory) hasUserEventListener(realm int) bool {
	// fast path, taken for most joins and leaves
	if d.localOnly || (d.metaEvents != nil && d.metaEvents.realmState(realm).userListenerCount == 0) {
		return false
	}
	return d.hasSubscriberIn(realm, TopicOnline) || d.hasSubscriberIn(realm, TopicOffline)
}

// ensureUsersCounted returns the users of a realm, and starts counting them if necessary.
func (d *Directory) ensureUsersCounted(realm int) *onlineUsers {
	l := &d.sessionsByRealm[realm]
	u := l.ensureUsers()
	if u.sessionCountByAuthID == nil {
		u.sessionCountByAuthID = map[string]uint32{}
		u.initialCountInProgress = &incrementalUserCounter{
			snapshot:                l.visibleSessions.snapshot(),
			departedSessionElements: map[uint64]string{},
		}
		d.realmTimers.setBy(realm, 1)
	}
	return u
}

// ensureUsers returns the realm's user state, and creates it if necessary. It does not start
// counting sessions per user.
func (s *realmSessions) ensureUsers() *onlineUsers {
	if s.users == nil {
		s.users = &onlineUsers{graceEntryByAuthID: map[string]*list.Element{}}
	}
	return s.users
}

// HasRecentUsers reports whether a user of the realm is in the grace period.
func (d *Directory) HasRecentUsers(r *route.Realm) bool {
	return r.Index < len(d.sessionsByRealm) && d.sessionsByRealm[r.Index].users != nil &&
		len(d.sessionsByRealm[r.Index].users.graceEntryByAuthID) > 0
}

// continueUserCount continues the initial count of a realm's users, if one is in progress.
func (d *Directory) continueUserCount(realm int) {
	l := &d.sessionsByRealm[realm]
	c := l.users.initialCountInProgress
	if c == nil {
		return
	}

	end := min(c.nextSessionIndex+sessionsCountedPerTick, c.snapshot.length)
	for ; c.nextSessionIndex < end; c.nextSessionIndex++ {
		id := c.snapshot.pages[c.nextSessionIndex/sessionListPageLen].ids[c.nextSessionIndex%sessionListPageLen]
		element, left := c.departedSessionElements[id]
		if !left && !l.revokedSessionIDs[id] {
			element = l.byID.get(id).element
		}
		l.users.countSession(authIDOf(element))
	}
	if c.nextSessionIndex < c.snapshot.length {
		d.realmTimers.setBy(realm, 1)
		return
	}

	l.users.initialCountInProgress = nil
	for _, x := range c.deferredChanges {
		d.applyUserEvent(sessionKey{realm, x.session}, authIDOf(x.element), x.event)
	}
}

// countSession counts another session of a user. It clones name, so that the map does not keep the
// session's element alive.
func (u *onlineUsers) countSession(name string) {
	if n, exists := u.sessionCountByAuthID[name]; exists {
		u.sessionCountByAuthID[name] = n + 1
	} else if name != "" {
		u.sessionCountByAuthID[strings.Clone(name)] = 1
		u.cancelGracePeriod(name)
	}
}

// updateUserPresence updates a user's presence. It is called before one of its sessions becomes
// visible, leaves or is revoked.
func (d *Directory) updateUserPresence(k sessionKey, element string, event userEvent) {
	u := d.sessionsByRealm[k.realmIndex].users
	isCounted := u != nil && u.sessionCountByAuthID != nil
	if !isCounted && !d.hasUserEventListener(k.realmIndex) {
		if event == userLeaves {
			d.beginUserGracePeriod(k, authIDOf(element))
		} else if event == userRevoked && u != nil {
			u.cancelGracePeriod(authIDOf(element))
		}
		return
	}

	c := d.ensureUsersCounted(k.realmIndex).initialCountInProgress
	if c == nil {
		d.applyUserEvent(k, authIDOf(element), event)
		return
	}

	c.deferredChanges = append(c.deferredChanges, userChange{k.session, element, event})
	if event != userJoins {
		c.departedSessionElements[k.session] = element
	}
}

func (d *Directory) applyUserEvent(k sessionKey, name string, event userEvent) {
	u := d.sessionsByRealm[k.realmIndex].users
	switch n := u.sessionCountByAuthID[name]; {
	case name == "":
		return
	case event == userJoins:
		if n == 0 && u.graceEntryByAuthID[name] == nil {
			d.queueUserEvent(k, TopicOnline, strings.Clone(name))
		}
		u.countSession(name)
	case n > 1:
		u.sessionCountByAuthID[name] = n - 1
	case n == 1 && event == userRevoked:
		delete(u.sessionCountByAuthID, name)
		d.queueUserEvent(k, TopicOffline, strings.Clone(name))
	case n == 1:
		delete(u.sessionCountByAuthID, name)
		d.beginUserGracePeriod(k, name)
	}
}

// beginUserGracePeriod starts or restarts the grace period of a user whose session has ended.
func (d *Directory) beginUserGracePeriod(k sessionKey, name string) {
	if name == "" {
		return
	}

	u := d.sessionsByRealm[k.realmIndex].ensureUsers()
	u.cancelGracePeriod(name)
	if len(u.graceEntryByAuthID) == maxUsersInGracePeriod {
		d.markUserOffline(k.realmIndex, u.gracePeriodQueue.Front())
	}

	name = strings.Clone(name)
	u.graceEntryByAuthID[name] = u.gracePeriodQueue.PushBack(&userInGracePeriod{authID: name, lastSession: k.session})
	d.realmTimers.setBy(k.realmIndex, 1)
}

// endGracePeriods takes the named users offline at once if they are in their grace period.
func (d *Directory) endGracePeriods(realm int, names map[string]bool) {
	u := d.sessionsByRealm[realm].users
	if u == nil {
		return
	}
	for _, name := range commonKeys(u.graceEntryByAuthID, names) {
		// If sessions are not fully counted, the user may still be online, and no offline event is
		// sent.
		if u.sessionCountByAuthID == nil || u.initialCountInProgress != nil {
			u.cancelGracePeriod(name)
		} else {
			d.markUserOffline(realm, u.graceEntryByAuthID[name])
		}
	}
}

// cancelGracePeriod ends a user's grace period, if it has one, without an event.
func (u *onlineUsers) cancelGracePeriod(name string) {
	if e := u.graceEntryByAuthID[name]; e != nil {
		delete(u.graceEntryByAuthID, name)
		u.gracePeriodQueue.Remove(e)
	}
}

// markUserOffline ends a user's grace period and queues the offline event.
func (d *Directory) markUserOffline(realm int, e *list.Element) {
	g := e.Value.(*userInGracePeriod)
	d.sessionsByRealm[realm].users.cancelGracePeriod(g.authID)
	d.queueUserEvent(sessionKey{realm, g.lastSession}, TopicOffline, g.authID)
}

// queueUserEvent queues the event that a user has gone online or offline. The event's publication
// id is derived from the session id in k.
func (d *Directory) queueUserEvent(k sessionKey, topic, name string) {
	d.sessionsByRealm[k.realmIndex].users.cachedAuthIDs = nil
	if !d.localOnly && d.hasSubscriberIn(k.realmIndex, topic) {
		d.metaEventQueue.events = append(d.metaEventQueue.events,
			queuedMetaEvent{realmIndex: k.realmIndex, topic: topic, args: []any{name}, publicationIDSeed: k.session})
	}
}

// tickUsers takes the users offline whose grace periods are over. It also stops counting a realm's
// users if no client subscribes to their events or has recently requested their list.
func (d *Directory) tickUsers(realm int, now int64) {
	u := d.sessionsByRealm[realm].users
	if u == nil {
		return
	}

	if u.sessionCountByAuthID == nil && d.hasUserEventListener(realm) {
		d.ensureUsersCounted(realm)
	}
	d.continueUserCount(realm)

	for e := u.gracePeriodQueue.Back(); e != nil && e.Value.(*userInGracePeriod).graceStartedAt == 0; e = e.Prev() {
		e.Value.(*userInGracePeriod).graceStartedAt = now
	}

	for expired := 0; u.gracePeriodQueue.Len() > 0 && u.initialCountInProgress == nil; expired++ {
		e := u.gracePeriodQueue.Front()
		due := e.Value.(*userInGracePeriod).graceStartedAt + d.resumeGraceNanos
		if now < due || expired == maxOfflineUsersPerTick {
			d.realmTimers.setBy(realm, due)
			break
		}
		d.markUserOffline(realm, e)
	}

	if u.sessionCountByAuthID != nil && now >= u.nextListDemandCheckAt {
		if u.nextListDemandCheckAt != 0 && !u.listRequested && u.initialCountInProgress == nil &&
			!d.hasUserEventListener(realm) {
			u.sessionCountByAuthID = nil
			u.cachedAuthIDs = nil
			u.nextListDemandCheckAt = 0
		} else {
			u.listRequested = false
			u.nextListDemandCheckAt = now + userListDemandCheckInterval
		}
	}

	if u.sessionCountByAuthID != nil {
		d.realmTimers.setBy(realm, u.nextListDemandCheckAt)
	} else if len(u.graceEntryByAuthID) == 0 {
		d.sessionsByRealm[realm].users = nil
	}
}

// Users returns a response with the users that are online. It returns false while the realm's users
// are still being counted, and the caller should then try again after the next Tick.
func (d *Directory) Users(q *route.Query) (route.Response, bool) {
	r := d.openRealm(q.Realm)
	if r == nil {
		return route.Response{Err: wamp.ErrNoSuchRealm}, true
	}

	u := d.ensureUsersCounted(r.Index)
	u.listRequested = true
	if u.initialCountInProgress != nil {
		return route.Response{}, false
	}

	if u.cachedAuthIDs == nil {
		u.cachedAuthIDs = slices.AppendSeq(make([]string, 0, len(u.sessionCountByAuthID)+len(u.graceEntryByAuthID)),
			maps.Keys(u.sessionCountByAuthID))
		u.cachedAuthIDs = slices.AppendSeq(u.cachedAuthIDs, maps.Keys(u.graceEntryByAuthID))
	}

	all := u.cachedAuthIDs
	return route.Response{Make: func() route.Response {
		bytes := 0
		for _, name := range all {
			bytes += len(name)
		}
		if uint64(bytes) > uint64(q.MaxBytes) {
			return route.Response{
				Err:  wamp.ErrPayloadSizeExceeded,
				Text: "the list of users does not fit in one message",
			}
		}
		return q.Return([]any{slices.Sorted(slices.Values(all))}, nil)
	}}, true
}
