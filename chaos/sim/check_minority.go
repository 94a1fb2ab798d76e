package sim

import (
	"slices"
	"time"

	"kleeblatt/internal/wamp"
)

// The rules of the feature minority (minority.go):
//
//   - Every acknowledged event reaches every subscriber once and in order, also if its node has died
//     in isolation. No history has an event twice. No repeat displaces an event of a history, or
//     replaces a later retained value.
//   - In a split, a user that can move leaves a minority within maxMoveTime. No other user moves.
//   - Two users from the same side can call each other all the time. Two users that have sessions on
//     one side can do so once they have moved, and no call runs twice.
//   - A user that has moved never shows as gone.
//   - While the majority is dead, the searches slow down.
//   - An ordinary subscriber does not get the acknowledged events of a dead node again in its next
//     session, also after a restart of all nodes.

const (
	maxMoveTime = int64(4 * time.Second)
	// maxRelayTime is how long the nodes may take to find relays in a partial split.
	maxRelayTime = int64(10 * time.Second)
	// maxRejoinTime is how long calls between the sides may still fail after a split.
	maxRejoinTime = int64(12 * time.Second)

	// The dials per URL in deadMajorityTime, and in its last 15 s.
	maxSearchDials, maxLateSearchDials = 10, 2
)

func (s *minorityScene) check() {
	if s.world.isAborted() {
		return
	}

	s.counters.MinorityScenes++
	if i := slices.IndexFunc(s.deliveryChecker.applications, (*resumingClientApp).mayRepeat); i >= 0 {
		s.world.reportViolation("%v still has unacknowledged publications", s.users[i])
	}

	s.checkMoves()
	s.checkCalls()
	if s.fault == faultDeadMajority {
		s.checkDials()
	}
	if s.preservesEvents() {
		s.checkEvents()
	}
	s.checkStoredData()
}

// preservesEvents reports whether some node has the subscriptions of all users throughout. Otherwise
// events can be lost while their subscribers reconnect.
func (s *minorityScene) preservesEvents() bool {
	return s.fault != faultFullRestart && s.fault != faultNewMajority
}

// isCleanSplit reports whether the only fault is one partition that separates the groups entirely.
func (s *minorityScene) isCleanSplit() bool {
	return s.fault == faultSplit || s.fault == faultOneWaySplit
}

func (s *minorityScene) checkEvents() {
	for x := range s.deliveryChecker.expectedDeliveries {
		if x.subscription.requestedAt >= s.beganAt { // the other side does not know of it
			continue
		}

		s.counters.MinorityDeliveries++
		if x.subscription.arrivalTimes[x.publication.messageTag] == 0 {
			s.world.reportViolation("%s: %v never gets %v; its notices are %v", ruleNoDiscardedEvent,
				s.users[x.application.index], x.publication.describe(), x.application.gapNotices)
			return
		}
	}

	for _, u := range s.users {
		for _, n := range u.client.application.gapNotices {
			if n.Reason == gapReasonOutOfOrder || n.Reason == gapReasonNotResumed {
				s.world.reportViolation("%v gets the notice %v, but lacks no event", u, n)
				return
			}
		}
	}
}

// hasBetterSide reports whether a node has lost more nodes than it reaches, and another side is
// larger than its own.
func (s *minorityScene) hasBetterSide(node int) bool {
	size := len(s.groups[s.groupOf(node)])
	return 2*size < s.nodeCount() && size < len(s.groups[len(s.groups)-1])
}

func (s *minorityScene) checkMoves() {
	// Each move leads to a node that reaches more, and a flapping split has up to three partitions.
	maxMoves := s.nodeCount() - 1
	if s.fault == faultFlapping {
		maxMoves *= 3
	}

	for _, u := range s.users {
		connections := u.client.application.connections
		hasMovedInTime := slices.ContainsFunc(connections, func(x *resumingConnection) bool {
			return x.joinedAt <= s.beganAt+maxMoveTime && !s.hasBetterSide(x.node)
		})
		countIf(&s.counters.MinorityMoves, u.hasMoved())

		switch {
		case len(u.client.formerConnections) > 0 && s.allNodesServe():
			s.world.reportViolation("%v still has the former session %v", u, u.client.formerConnections[0])
		case u.moveCount() > maxMoves:
			s.world.reportViolation("%v moves %d times", u, u.moveCount())
		case u.kind != userMoves || !s.isCleanSplit():
		case !hasMovedInTime && s.repairedAt > s.beganAt+maxMoveTime:
			s.world.reportViolation("%v has not left its side %v after the split at %v; its sessions are %v",
				u, time.Duration(maxMoveTime), timeSinceRunStart(s.beganAt), connections)
		case u.hasMoved() && 2*len(s.groups[s.groupOf(u.home)]) >= s.nodeCount():
			s.world.reportViolation("%v moves needlessly; its sessions are %v", u, connections)
		}
	}
}

func (u *minorityUser) hasMoved() bool { return u.moveCount() > 0 }

func (u *minorityUser) moveCount() (n int) {
	for _, x := range u.client.application.connections {
		if x.isFormer() {
			n++
		}
	}
	return n
}

// hasLostSession reports whether a session has ended while it was the user's current one.
func (u *minorityUser) hasLostSession() bool {
	return slices.ContainsFunc(u.client.application.connections, func(x *resumingConnection) bool {
		return !x.isFormer() && (!x.isOpen() || !u.scene.acceptsClients(x.node))
	})
}

func (s *minorityScene) checkCalls() {
	for _, c := range s.calls {
		isRequired := s.mustSucceed(c)
		countIf(&s.counters.MinorityCallsRequired, isRequired)

		switch {
		case c.invocationCount > 1:
			s.world.reportViolation("a call from %v to %v runs %d times", c.caller, c.callee, c.invocationCount)
			return
		case isRequired && c.outcome != "":
			s.world.reportViolation("the call from %v to %v at %v ends with %s; the fault has lasted from %v to %v",
				c.caller, c.callee, timeSinceRunStart(c.sentAt), c.outcome,
				timeSinceRunStart(s.beganAt), timeSinceRunStart(s.repairedAt))
			return
		}
	}
}

func (s *minorityScene) mustSucceed(c *minorityCall) bool {
	const maxCallTime = int64(500 * time.Millisecond)

	switch {
	case c.sentAt < s.beganAt-maxCallTime || c.sentAt > s.repairedAt+maxRejoinTime:
		return true
	case c.caller.hasLostSession() || c.callee.hasLostSession():
		return false
	case s.fault == faultPartialSplit:
		return c.sentAt > s.beganAt+maxRelayTime
	case s.fault == faultDeadMajority:
		return true
	case !s.isCleanSplit():
		return false
	case s.groupOf(c.caller.home) == s.groupOf(c.callee.home):
		return true
	}

	// A user that has moved only at the end of the split may not have been restored in time.
	settledAt := s.beganAt + maxMoveTime + maxCallTime
	return c.sentAt > settledAt && s.repairedAt > settledAt &&
		slices.ContainsFunc(c.caller.client.application.connections, func(a *resumingConnection) bool {
			return slices.ContainsFunc(c.callee.client.application.connections, func(b *resumingConnection) bool {
				return s.groupOf(a.node) == s.groupOf(b.node) && max(a.joinedAt, b.joinedAt) <= s.beganAt+maxMoveTime
			})
		})
}

func (s *minorityScene) checkDials() {
	for _, u := range s.users {
		var count, lateCount int
		for _, at := range u.client.searchDialTimes {
			if at <= s.repairedAt {
				count++
			}
			if at <= s.repairedAt && at > s.repairedAt-int64(15*time.Second) {
				lateCount++
			}
		}

		// A user of the majority begins its search later.
		urlCount := u.client.searchURLCount()
		isSlowLate := lateCount <= maxLateSearchDials*urlCount || u.hasLostSession()
		if count > maxSearchDials*urlCount || !isSlowLate {
			s.world.reportViolation(
				"%v dials %d URLs %d times while the majority is dead, and %d times in the last 15 s",
				u,
				urlCount,
				count,
				lateCount,
			)
		}
	}
}

// checkShownAsGone is called when an observer learns from the given source that a user has left.
func (s *minorityScene) checkShownAsGone(observer *minorityUser, name, source string) {
	u := s.users[slices.IndexFunc(s.users, func(u *minorityUser) bool { return u.name == name })]

	// A side without a session of the user cannot know that it is still there.
	side := s.groupOf(observer.client.currentConnection.node)
	isOnThatSide := slices.ContainsFunc(u.client.application.connections, func(x *resumingConnection) bool {
		return s.groupOf(x.node) == side
	})
	if u.hasMoved() && !u.hasLostSession() && isOnThatSide && !s.wasGivenUpByThirdSide(u) {
		s.world.reportViolation("%v has moved, but %v learns from %s that it is gone", u, observer, source)
	}
}

// wasGivenUpByThirdSide reports whether a side that could not know of a user's move has declared the
// user's first node gone. The other sides get its testament after the partition.
func (s *minorityScene) wasGivenUpByThirdSide(u *minorityUser) bool {
	next := u.client.application.connections[1]
	return slices.ContainsFunc(s.world.sites, func(x *site) bool {
		side := s.groupOf(x.index)
		isThirdSide := side != s.groupOf(u.home) && side != s.groupOf(next.node)
		return len(s.groups) > 2 && isThirdSide && s.declaredGone(x.index, u.home, s.beganAt, s.splitEndsAt)
	})
}

// checkPlainDuplicate is called when an ordinary subscriber gets an event that it has had before. A
// new session may get a retry.
func (s *minorityScene) checkPlainDuplicate(x *userSession, p *publication) {
	isOnlyRepeated := !slices.ContainsFunc(p.attempts[1:], func(t *publishAttempt) bool { return !t.isRepeat })

	// The original or a repeat can also be late, if the session's node was cut off from its source.
	isFromOwnSide := !slices.ContainsFunc(p.attempts[1:], func(t *publishAttempt) bool {
		return s.groupOf(t.session.node) != s.groupOf(x.node)
	})
	hasLostOriginal := s.nodeExited(p.session.node, p.sentAt, s.world.now)
	isOldRepeat := p.wasRepeated() && isOnlyRepeated && p.sentAt < x.joinedAt-repeatAgeTolerance

	if len(x.user.sessions) == 1 || (isOldRepeat && isFromOwnSide && hasLostOriginal) {
		s.world.reportViolation("%v gets %v again in the ordinary subscription of session %v", x.user, p.describe(), x)
	}
}

// checkStoredData reads the histories and the retained values through each node.
func (s *minorityScene) checkStoredData() {
	s.readHistories(s.checkHistory)
	for _, at := range s.world.sites {
		if s.acceptsClients(at.index) {
			s.checkContestedValues(at)
		}
	}
	s.world.advanceRandomTime(3*time.Second, 3*time.Second)
}

// readHistories starts to read the histories through each node.
func (s *minorityScene) readHistories(check func(at *site, topic string, reply []any)) {
	w := s.world
	for _, at := range w.sites {
		if !s.acceptsClients(at.index) {
			continue
		}

		c := w.connectJSON(at, s.clients.realm)
		if s.usesTokens() {
			c.token = userToken("reader")
		}
		for _, topic := range minorityLogTopics {
			c.request(func(subscribed []any) {
				c.request(func(reply []any) { check(at, topic, reply) },
					wamp.Call, `{},%q,[%.0f,10000]`, wamp.ProcedureGetEvents, subscribed[2])
			}, wamp.Subscribe, `{},%q`, topic)
		}
	}
}

// hasUnacknowledgedRetry reports whether a publication to the topic was sent again before it was
// acknowledged. A history cannot tell such a retry from a new event.
func (s *minorityScene) hasUnacknowledgedRetry(topic string) bool {
	for _, p := range s.ledger.publicationsByTag {
		if p.topic == topic && len(p.attempts) > 1 && !p.attempts[1].isRepeat {
			return true
		}
	}
	return false
}

// checkHistoryNotice checks a read that may have begun before the nodes reached each other again.
func (s *minorityScene) checkHistoryNotice(at *site, topic string, reply []any) {
	if callSucceeded(reply) && reply[2].(map[string]any)["reason"] == "evicted" && !s.hasUnacknowledgedRetry(topic) {
		s.world.reportViolation("the history of %s on %s has the notice evicted after repeats", topic, at.name)
	}
}

func (s *minorityScene) checkHistory(at *site, topic string, reply []any) {
	if !callSucceeded(reply) || len(reply) < 4 {
		s.world.reportViolation("%s responds to a read of %s with %v", at.name, topic, reply)
		return
	}

	s.checkHistoryNotice(at, topic, reply)

	isRecorded := map[messageTag]bool{}
	for _, e := range reply[3].([]any) {
		args := e.(map[string]any)["args"].([]any)
		tag := messageTag{uint32(args[0].(float64)), uint32(args[1].(float64))}
		if isRecorded[tag] {
			s.world.reportViolation("the history of %s on %s has %v twice",
				topic, at.name, s.ledger.publicationsByTag[tag].describe())
			return
		}

		isRecorded[tag] = true
		countIf(&s.counters.RepeatsRecordedOnce, s.ledger.publicationsByTag[tag].wasRepeated())
	}
}

func (s *minorityScene) checkContestedValues(at *site) {
	for _, values := range s.contestedValues {
		earlier := values[0]
		later := values[1]
		countIf(&s.counters.RepeatsOfReplacedValues, earlier.wasRepeated())

		if stored, _ := s.storedValue(at.index, earlier.topic); stored == earlier.messageTag {
			s.world.reportViolation("%s retains %v, which has been replaced by %v",
				at.name, earlier.describe(), later.describe())
			return
		}
	}
}
