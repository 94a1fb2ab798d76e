package sim

import (
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A watcher is a client that only subscribes, mainly to session meta events. Each node has one. For
// every session, the watcher must get on_join and on_leave in alternation, starting with on_join.
// It must get no on_leave for the sessions of a node that was partitioned and returned within
// leave_grace.

const (
	topicJoin  = "wamp.session.on_join"
	topicLeave = "wamp.session.on_leave"

	// topicOfMetaEventWatchers is an ordinary topic to which the clients that watch session meta
	// events also subscribe. They are useful subscribers because they stay connected through
	// outages that outlast most other sessions.
	topicOfMetaEventWatchers = "t.a"

	// watcherReconnectInterval is how often a subscriber to session meta events tries to reconnect
	// after its session has ended.
	watcherReconnectInterval = 700 * time.Millisecond

	ruleJoinsAndLeaves = "on_join and on_leave match sessions"
)

// sessionMetaEvents holds the on_join and on_leave events that one subscriber has received about
// one session.
type sessionMetaEvents struct {
	sessionID          uint64
	lastEventWasJoin   bool
	joinTimes          []int64 // when each on_join event arrived
	leaveTimes         []int64
	leaveWithoutJoinAt int64 // when on_leave arrived without an earlier on_join; 0 if that never happened
}

// startMetaEventWatcher connects a client to the given node and subscribes it to the meta events.
// The client reconnects whenever its session has ended.
func (c *randomClients) startMetaEventWatcher(node int) {
	var s *session
	var ensureConnected func()
	ensureConnected = func() {
		needsSession := s == nil || s.state == sessionEnded
		if needsSession && !c.isStopped && c.env.acceptsClients(node) {
			s = c.newSession(node)
			s.metaEventsBySession = map[uint64]*sessionMetaEvents{}

			watcher := s
			// Subscribe to on_leave first, so that the client gets on_leave for every session for
			// which it gets on_join.
			s.afterWelcome = func() {
				watcher.subscribe(subscription{pattern: pattern{wamp.Exact, topicLeave}})
				watcher.subscribe(subscription{pattern: pattern{wamp.Exact, topicJoin}})
				watcher.subscribe(subscription{pattern: pattern{wamp.Exact, topicOfMetaEventWatchers}})
				watcher.subscribe(subscription{pattern: patternNodeEvents})
			}
		}

		c.env.scheduleAfter(watcherReconnectInterval, ensureConnected)
	}
	ensureConnected()
}

// watchingSince returns the time since which the session has been subscribed to both on_join and
// on_leave, or 0 if it is not.
func (s *session) watchingSince() (since int64) {
	if s.metaEventsBySession == nil || len(s.allSubscriptions) < 2 {
		return 0
	}

	onLeave, onJoin := s.allSubscriptions[0], s.allSubscriptions[1]
	if onLeave.grantedAt == 0 || onJoin.grantedAt == 0 {
		return 0
	}
	return max(onLeave.grantedAt, onJoin.grantedAt)
}

// isMetaSubscription reports whether the subscription is for events of the router, not of clients.
func (s *subscription) isMetaSubscription() bool {
	return s.uri == topicJoin || s.uri == topicLeave || s.pattern == patternNodeEvents
}

// onMetaEvent checks and records a meta event.
func (l *ledger) onMetaEvent(s *session, sub *subscription, m *codec.Message) {
	if sub.pattern == patternNodeEvents {
		l.onNodeEvent(s, m)
		return
	}

	id, ok := sessionIDOfMetaEvent(s.serializer, m.Payload)
	switch {
	case !ok || id == 0 || id > wamp.MaxID:
		l.reportViolation("well-formed messages", "session %v receives %s without a session id", s, sub.uri)
		return
	case id == s.id:
		l.reportViolation("exclusion", "session %v receives a meta event about itself: %s", s, sub.uri)
		return
	}

	seen := s.metaEventsBySession[id]
	if seen == nil {
		seen = &sessionMetaEvents{sessionID: id}
		s.metaEventsBySession[id] = seen
		s.metaEventsInOrder = append(s.metaEventsInOrder, seen)
	}

	l.checkMetaEventPublicationID(sub.uri, id, m.ID)
	if o := l.sessionsByID[id]; l.usesQueryDirectory && o != nil && o.node != s.node {
		l.reportViolation(ruleJoinsAndLeaves,
			"session %v receives a meta event about session %v, which is on another node", s, o)
	}

	if sub.uri == topicJoin {
		if seen.lastEventWasJoin {
			l.reportViolation(ruleJoinsAndLeaves, "session %v receives on_join twice for session %d", s, id)
		}
		seen.lastEventWasJoin = true
		seen.joinTimes = append(seen.joinTimes, l.clock())
		l.counters.JoinsHeard++
		countIf(&l.counters.Rejoins, len(seen.leaveTimes) > 0)
		return
	}

	if len(seen.leaveTimes) > 0 && !seen.lastEventWasJoin {
		l.reportViolation(ruleJoinsAndLeaves, "session %v receives on_leave twice for session %d", s, id)
	}
	if len(seen.joinTimes) == 0 && seen.leaveWithoutJoinAt == 0 {
		seen.leaveWithoutJoinAt = l.clock()
	}
	seen.lastEventWasJoin = false
	seen.leaveTimes = append(seen.leaveTimes, l.clock())
	l.counters.LeavesHeard++
}

// checkMetaEventPublicationID checks that a session's on_join or on_leave event has the same
// publication id on all nodes, and that no client's publication has that id.
func (l *ledger) checkMetaEventPublicationID(topic string, session, id uint64) {
	k := metaEventKey{topic, session}
	if was, known := l.metaEventPublicationIDs[k]; (known && was != id) || l.publicationsByID[id] != nil {
		l.reportViolation("ids are unique",
			"%s of session %d has the publication ids %d and %d", topic, session, id, was)
	}
	l.metaEventPublicationIDs[k] = id
}

type metaEventKey struct {
	topic   string
	session uint64
}

// sessionIDOfMetaEvent returns the id of the session that a meta event is about. The first argument
// in the event's payload is that id, or a dict that contains it.
func sessionIDOfMetaEvent(ser wamp.Serializer, p codec.Payload) (id uint64, ok bool) {
	args, _ := codec.ReadPayload(ser, p)
	if len(args) == 0 {
		return 0, false
	}

	v := args[0]
	if d, is := v.(codec.Dict); is {
		v = nil
		for _, x := range d {
			if x.Key == "session" {
				v = x.Value
			}
		}
	}
	id, ok = v.(uint64)
	return id, ok
}

// checkMetaEventWatchers checks, at the end of a run, the on_join and on_leave events that each of
// their subscribers has received about each session.
func (l *ledger) checkMetaEventWatchers() {
	neverWelcomed := 0
	unknownSessionIDs := map[uint64]bool{}
	for _, x := range l.sessions {
		if x.id == 0 {
			neverWelcomed++ // the session's client disconnected before WELCOME
		}
	}

	for _, watcher := range l.sessions {
		since := watcher.watchingSince()
		if since == 0 {
			continue
		}

		for _, seen := range watcher.metaEventsInOrder {
			if l.sessionsByID[seen.sessionID] == nil {
				unknownSessionIDs[seen.sessionID] = true
			}
		}
		for _, x := range l.sessions {
			if x != watcher && x.id != 0 {
				l.checkSessionEvents(watcher, x, since)
			}
		}
	}

	if len(unknownSessionIDs) > neverWelcomed {
		l.reportViolation(ruleJoinsAndLeaves,
			"watchers received events about %d unknown sessions, but only %d clients missed their WELCOME",
			len(unknownSessionIDs), neverWelcomed)
	}
}

// checkSessionEvents checks the on_join and on_leave events about session x that session w has
// received. Session w has been subscribed to both since the given time.
func (l *ledger) checkSessionEvents(w, x *session, since int64) {
	seen := w.metaEventsBySession[x.id]
	if seen == nil {
		seen = &sessionMetaEvents{sessionID: x.id}
	}

	if seen.leaveWithoutJoinAt != 0 && x.dialedAt > since {
		l.reportViolation(ruleJoinsAndLeaves, "session %v received on_leave at %v for session %v without an on_join",
			w, time.Duration(seen.leaveWithoutJoinAt), x)
	}
	for _, at := range seen.leaveTimes {
		l.checkLeaveEventHasCause(w, x, since, at)
	}

	for _, at := range seen.joinTimes {
		isLate := x.endedAt != 0 && at-x.endedAt > l.tolerances.messageDelivery
		if isLate && l.faultLevel(w.node, x.node, x.endedAt-l.tolerances.faultRecovery, at) == faultLevelHealthy {
			l.reportViolation(ruleJoinsAndLeaves, "session %v received on_join at %v for session %v, which ended at %v",
				w, time.Duration(at), x, time.Duration(x.endedAt))
		}
	}

	lacksJoin := len(seen.joinTimes) == 0 && l.mustReceiveMetaEvent(w, x, max(since, x.joinedAt), since)
	joinedWhileWatched := x.joinedAt > since+l.tolerances.tablePropagation
	if lacksJoin && joinedWhileWatched && isActiveAt(x.endedAt, x.joinedAt+l.tolerances.messageDelivery) {
		l.reportViolation(ruleJoinsAndLeaves,
			"session %v, a watcher since %v, never received on_join for session %v, which joined at %v",
			w, time.Duration(since), x, time.Duration(x.joinedAt))
	}

	l.checkLastSessionMetaEvent(w, x, seen)
}

// mustReceiveMetaEvent reports whether session w had to receive a meta event about session x that
// was published at the given time, because no fault could have prevented its delivery.
func (l *ledger) mustReceiveMetaEvent(w, x *session, at, since int64) bool {
	until := at + l.tolerances.messageDelivery
	isOutOfScope := l.usesQueryDirectory && w.node != x.node
	keepsWatching := until <= l.clock() && isActiveAt(w.endedAt, until) && !w.wasResetByClient
	if isOutOfScope || !keepsWatching {
		return false
	}

	from := at - l.tolerances.faultRecovery - l.tolerances.tablePropagation
	if l.faultLevel(w.node, x.node, from, until) != faultLevelHealthy {
		return false
	}

	end := l.lastLossPeriodEnd(w.node, x.node, at)
	return end == 0 || end+l.tolerances.faultRecovery+l.tolerances.tablePropagation < at
}

// checkLeaveEventHasCause checks that an on_leave event which session w received about session x
// was justified: x has ended or sent GOODBYE, or w's node has declared x's node gone.
func (l *ledger) checkLeaveEventHasCause(w, x *session, since, at int64) {
	until := at + l.tolerances.messageDelivery
	if !isActiveAt(x.endedAt, until) || until > l.clock() || x.stalledWithin(at, until) {
		return
	}

	// A session ends when its node reads the GOODBYE. The reply may wait for the near peers, and is
	// late if the node is paused meanwhile.
	if x.hadBegunToEnd(at) {
		if l.faultLevel(x.node, x.node, at, until) == faultLevelHealthy {
			l.reportViolation("one response per request",
				"session %v has no reply to its GOODBYE by %v, although on_leave arrived at %v",
				x, time.Duration(until), time.Duration(at))
		}
		return
	}

	l.counters.LeavesWhileAlive++
	if w.node == x.node || !l.declaredGone(w.node, x.node, w.dialedAt, at) {
		l.reportViolation(ruleJoinsAndLeaves,
			"session %v received on_leave at %v for session %v, which is open, and whose node was not declared gone",
			w, time.Duration(at), x)
	}
}

// checkLastSessionMetaEvent checks that the last on_join or on_leave event which session w received
// about session x matches the final state of x.
func (l *ledger) checkLastSessionMetaEvent(w, x *session, seen *sessionMetaEvents) {
	now := l.clock()
	settleTime := l.tolerances.faultRecovery + l.tolerances.tablePropagation + l.tolerances.messageDelivery
	if w.state != sessionOpen || now-w.joinedAt < settleTime {
		return
	}

	faultFree := l.faultLevel(w.node, x.node, now-settleTime, now) == faultLevelHealthy
	isLeaveDue := x.endedAt != 0 && now-x.endedAt > l.tolerances.messageDelivery
	lastEventWasLeave := !seen.lastEventWasJoin && len(seen.leaveTimes) > 0
	isLongOpen := x.state == sessionOpen && now-x.joinedAt > settleTime
	switch {
	case seen.lastEventWasJoin && isLeaveDue && (faultFree || l.mustBeDeclaredGone(w, x)):
		l.reportViolation(ruleJoinsAndLeaves, "session %v never received on_leave for session %v, which ended at %v",
			w, x, time.Duration(x.endedAt))
	case lastEventWasLeave && isLongOpen && !l.stalledRecently(x) && faultFree:
		l.reportViolation(ruleJoinsAndLeaves,
			"the last event of session %v about session %v is on_leave at %v, but that session is still open",
			w, x, time.Duration(seen.leaveTimes[len(seen.leaveTimes)-1]))
	}
}

// mustBeDeclaredGone reports whether session x ended with its node so long ago that every other
// node, reachable or not, must have declared that node gone.
func (l *ledger) mustBeDeclaredGone(w, x *session) bool {
	return l.processEnded(x.node, x.joinedAt, x.endedAt) && l.clock()-x.endedAt > l.tolerances.deadNodeCleanup &&
		l.faultLevel(w.node, w.node, x.endedAt, l.clock()) == faultLevelHealthy
}
