package sim

import (
	"time"

	"kleeblatt/internal/client/resume"
	"kleeblatt/internal/wamp/codec"
)

// This file makes a resumer leave a node that has lost more nodes than it reaches. The client
// searches for a node that reaches more, and continues there as after a lost connection. Its old
// session stays open as a former session, until its node withdraws the notice.

// minoritySearch is the search of one session for a better node.
type minoritySearch struct {
	from     *resumingConnection
	reach    uint64 // when the search began
	schedule resume.Search
	// whether a node has responded in the current round
	wasRefused bool
}

func (c *resumingConnection) isFormer() bool { return c.leftMinorityAt != 0 }

func (c *resumingConnection) onMinorityNotice(m *codec.Message) {
	r := c.client
	env := c.randomClients.env
	notice := resume.ParseMinorityNotice(c.serializer, m.Payload)
	if notice.Token == nil || !r.leavesMinorities {
		c.randomClients.ledger.reportViolation("well-formed messages", "session %v gets the notice %v", c, notice)
		return
	}

	c.reach = notice.Reach
	c.noticeCount++
	env.writeTrace("%v learns in session %v that its node reaches %d", r.application, c, c.reach)

	if c.reach == 0 {
		c.search = nil
		noticeCount := c.noticeCount
		env.scheduleAfter(resume.RetireDelay, func() {
			if c.noticeCount == noticeCount {
				c.retireIfFormer()
			}
		})
		return
	}

	c.minorityToken = codec.ReadValue(c.serializer, notice.Token)
	if c.search == nil && !c.isFormer() {
		r.publisher.OnSearchStarted(time.Duration(c.now()))
	}
	if (c.search == nil || c.reach != c.search.reach) && !c.isFormer() {
		c.search = &minoritySearch{from: c, reach: c.reach, schedule: resume.Search{HasOneURL: r.usesBalancer}}
		r.searchDialTimes = nil
		delay := time.Duration(c.randomClients.random.Int64N(int64(notice.Spread) + 1))
		env.scheduleAfter(delay, c.search.startRound)
	}
}

func (s *minoritySearch) isActive() bool {
	c := s.from
	return c.search == s && c.isOpen() && c.client.currentConnection == c && !c.nodeDraining
}

// searchURLCount returns how many URLs a search tries in each round.
func (r *resumingClient) searchURLCount() int {
	if r.usesBalancer {
		return 1
	}
	return r.randomClients.env.nodeCount() - 1
}

func (s *minoritySearch) startRound() {
	s.wasRefused = false
	s.attempt(s.from.client.searchURLCount())
}

// attempt dials the next node, unless no attempts remain in this round.
func (s *minoritySearch) attempt(remaining int) {
	if !s.isActive() {
		return
	}

	r := s.from.client
	c := r.randomClients
	if remaining == 0 || r.previousConnection != nil {
		c.env.scheduleAfter(s.schedule.NextPause(s.wasRefused, c.random.Float64()), s.startRound)
		return
	}

	r.lastDialedNode = (r.lastDialedNode + 1) % c.env.nodeCount()
	if r.lastDialedNode == s.from.node && !r.usesBalancer {
		r.lastDialedNode = (r.lastDialedNode + 1) % c.env.nodeCount()
	}

	r.searchDialTimes = append(r.searchDialTimes, c.ledger.clock())
	for tries := c.env.nodeCount(); r.usesBalancer && tries > 0 && !c.env.acceptsClients(r.lastDialedNode); tries-- {
		r.lastDialedNode = (r.lastDialedNode + 1) % c.env.nodeCount()
	}
	if !c.env.acceptsClients(r.lastDialedNode) {
		s.attempt(remaining - 1)
		return
	}

	x := r.dial(r.lastDialedNode)
	x.reachAbove = s.from.reach
	x.afterEnd = func() {
		s.wasRefused = true
		s.attempt(remaining - 1)
	}
	x.afterWelcome = func() { s.onAccepted(x) }
}

// onAccepted continues in the session x, and makes the searching one a former session.
func (s *minoritySearch) onAccepted(x *resumingConnection) {
	old := s.from
	r := old.client
	if !s.isActive() {
		x.sendGoodbye()
		return
	}

	if stay := r.publisher.RemainingStay(time.Duration(old.now()), resume.MaxStay); stay > 0 {
		r.randomClients.env.writeTrace("%v stays in session %v for %v", r.application, old, stay)
		x.afterEnd = nil
		x.sendGoodbye()
		r.randomClients.env.scheduleAfter(stay, s.startRound)
		return
	}

	r.randomClients.ledger.counters.MinoritiesLeft++
	r.randomClients.env.writeTrace("%v leaves session %v for %v", r.application, old, x)

	old.leftMinorityAt = old.now()
	old.resumeState.End()
	r.runSubscriber()
	r.setPublishingConnection(nil)

	if len(r.formerConnections) == resume.MaxFormerSessions {
		r.formerConnections[0].retireIfFormer()
	}
	r.formerConnections = append(r.formerConnections, old)

	r.currentConnection = x
	x.afterEnd = x.onConnectionLost
	x.onWelcome()
}

func (c *resumingConnection) retireIfFormer() {
	r := c.client
	count := len(r.formerConnections)
	r.formerConnections = removeFromList(r.formerConnections, c)

	switch {
	case len(r.formerConnections) == count || !c.isOpen():
	case r.user != nil:
		r.user.sessions[c].retire()
	default:
		c.sendGoodbye()
	}
}
