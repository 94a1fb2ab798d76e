package cluster

import (
	"encoding/binary"
	"slices"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/worker"
	"kleeblatt/transport/link"
)

// A node is in a minority if it has lost more nodes than it reaches, directly or through a relay.
// That changes nothing about how it serves. It only tells its clients, which move if they can.

const (
	// maxRejoinTime is how long a minority outlasts its partition while the other links
	// reconnect and the tables catch up. Until then, clients that have moved keep serving and
	// calling on this node.
	maxRejoinTime = int64(5 * time.Second)
	// replacedCalleeGrace is how long a callee that has moved may go on serving this node after a link
	// has returned. It outlasts the minority by the time that the client takes to unregister.
	replacedCalleeGrace = maxRejoinTime + int64(2*time.Second)
	// minProbeInterval limits how often a suspect link causes a probe of the others.
	minProbeInterval = int64(time.Second)
	// maxProbedPeers is the number of reachable peers above which a node sends no such probes. Their
	// cost grows with the square of the cluster's size.
	maxProbedPeers = 5

	// A peer that returns within replacedRetention of the last move learns of the replaced sessions.
	replacedRetention     = int64(5 * time.Minute)
	maxReplacedSessions   = 1 << 15
	maxReplacedPerRequest = 1024
	sessionIDBytes        = 8
)

type minorityState struct {
	reach       int   // the number of reached nodes, including this one; 0 outside a minority
	endsAt      int64 // when the minority ends at the latest; 0 unless its partition has ended
	nextProbeAt int64

	announcedReach int // the number in the workers' notices
	redial         redialRound

	replacedSessions []byte // the ids of the sessions that this node's clients have recently replaced
	lastReplacedAt   int64
}

// updateMinority decides whether this node is in a minority, and notifies the workers of changes.
func (c *Cluster) updateMinority(now int64) {
	m := &c.minority
	reach, lost := c.countReachedAndLost()
	switch {
	case lost > reach:
		m.endsAt = 0
		c.setMinorityReach(reach)
	case m.reach == 0 || (lost == 0 && c.Gossip().Settled()) || machine.IsDue(m.endsAt, now):
		m.endsAt = 0
		c.setMinorityReach(0)
	case m.endsAt == 0:
		m.endsAt = now + maxRejoinTime
	}

	announced := 0
	if m.reach != 0 {
		announced = c.reachToAnnounce(reach, lost)
	}
	if announced == m.announcedReach {
		return
	}

	m.announcedReach = announced
	c.workers.Broadcast(worker.Input{Kind: worker.InMinority, ID: uint64(announced)})

	// The clients are about to try the other nodes, and the links must not be slower.
	for p := range c.lostPeers {
		p.link.Redial()
	}
}

func (c *Cluster) setMinorityReach(reach int) {
	if reach != c.minority.reach {
		c.minority.reach = reach
		c.host.PeersChanged()
	}
}

// reachToAnnounce returns the number that a node has to exceed to get this node's clients. Once the
// partition is ending, that is the size of the cluster, so that no further client moves.
func (c *Cluster) reachToAnnounce(reached, lost int) int {
	size := reached + lost
	for p := range c.Peers {
		// A peer is not routable until its tables have arrived.
		if p.state == gossip.Hidden && p.link.State() == link.Up {
			reached++
		}
	}

	if 2*reached >= size {
		return size
	}
	return reached
}

// countReachedAndLost counts a suspect peer as reached until it is nearly silent, so that a doubt
// moves no client.
func (c *Cluster) countReachedAndLost() (reached, lost int) {
	missing := c.MissingNodes()
	reached, lost = 1, len(missing)
	for p := range c.Peers {
		switch {
		case p.state == gossip.Suspect && p.silenceState.isNearlySilent():
			lost++
		case p.isRoutable():
			reached++
		case p.isJoining() && slices.Contains(missing, p.name):
			lost--
		}
	}

	if reached == 1 { // a node that has started alone knows only its seeds
		lost += len(c.membership.seeds.unconfirmed())
	}
	return reached, lost
}

// isJoining reports whether membership announces an incarnation that this node has yet to route to.
// Being alive is not enough, because membership notices a partition later than the links do.
func (p *Peer) isJoining() bool {
	return p.isAlive && p.announcedBy != p.hiddenState.routedIncarnation
}

// probeIdleLinks is called when the link to a peer becomes suspect. This node's other links may have
// failed too, or those of the other nodes to that peer. An idle link would notice that up to two
// seconds later.
func (c *Cluster) probeIdleLinks(suspect string) {
	if c.Now() < c.minority.nextProbeAt {
		return
	}

	c.minority.nextProbeAt = c.Now() + minProbeInterval
	var reachable []*Peer
	for p := range c.Peers {
		if p.state == gossip.Reachable {
			reachable = append(reachable, p)
		}
	}
	if len(reachable) > maxProbedPeers {
		return
	}

	for _, p := range reachable {
		p.link.Call(wire.RequestProbePeer, []byte(suspect), peer.RequestTimeout, func([]byte, error) {})
	}
}

func (c *Cluster) serveProbePeer(_ string, body []byte, respond func([]byte, bool)) {
	if p := c.peers.get(string(body)); p != nil && p.state == gossip.Reachable {
		p.link.Call(wire.RequestPing, nil, peer.RequestTimeout, func([]byte, error) {})
	}
	respond(nil, true)
}

// onSessionReplaced handles route.OpSessionReplaced. Every node that holds the session's testaments
// has to learn of it, because any of them would have them published.
func (c *Cluster) onSessionReplaced(session uint64) {
	c.directory.MarkReplaced(session)

	m := &c.minority
	if len(m.replacedSessions) == maxReplacedSessions*sessionIDBytes {
		m.replacedSessions = m.replacedSessions[sessionIDBytes:]
	}
	m.replacedSessions = binary.BigEndian.AppendUint64(m.replacedSessions, session)
	m.lastReplacedAt = c.Now()

	for p := range c.Peers {
		if p.isRoutable() && !p.silenceState.isSilent() {
			p.sendReplacedSessions(m.replacedSessions[len(m.replacedSessions)-sessionIDBytes:])
		}
	}
}

// onPeerReturned is called when a link connects. The other links of a minority may take longer, so
// its callers may not reach the new sessions of its callees yet.
func (c *Cluster) onPeerReturned(p *Peer) {
	m := &c.minority
	if m.reach != 0 {
		c.tables.KeepReplacedCallees(c.Now() + replacedCalleeGrace)
	}

	if c.Now()-m.lastReplacedAt > replacedRetention {
		m.replacedSessions = nil
	}
	p.sendReplacedSessions(m.replacedSessions)
}

func (p *Peer) sendReplacedSessions(ids []byte) {
	for body := range slices.Chunk(ids, maxReplacedPerRequest*sessionIDBytes) {
		p.link.Call(wire.RequestSessionReplaced, body, peer.RequestTimeout, func([]byte, error) {})
	}
}

func (c *Cluster) serveSessionReplaced(_ string, body []byte, respond func([]byte, bool)) {
	if len(body)%sessionIDBytes != 0 {
		respond(nil, false)
		return
	}

	for id := range slices.Chunk(body, sessionIDBytes) {
		c.directory.MarkReplaced(binary.BigEndian.Uint64(id))
	}
	respond(nil, true)
}
