package cluster

import (
	"encoding/binary"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/worker"
)

// A node is in a minority if it has lost more nodes than it reaches, directly or through a relay.
// That changes nothing about how it serves. It only tells its clients, which move if they can.

const (
	// maxRejoinTime is how long a minority outlasts its partition while the tables catch up. Until
	// then, clients that have moved keep serving and calling on this node.
	maxRejoinTime = int64(5 * time.Second)
	// minProbeInterval limits how often a suspect link causes a probe of the others.
	minProbeInterval = int64(time.Second)
)

type minorityState struct {
	reach       int   // the number of reached nodes, including this one; 0 outside a minority
	endsAt      int64 // when the minority ends at the latest; 0 unless its partition has ended
	nextProbeAt int64
}

// updateMinority notifies the workers when minorityState.reach has changed.
func (c *Cluster) updateMinority(now int64) {
	m := &c.minority
	reach, lost := c.countReachedAndLost()
	switch {
	case lost > reach:
		m.endsAt = 0
	case m.reach == 0 || c.Gossip().Settled() || machine.IsDue(m.endsAt, now):
		m.endsAt = 0
		reach = 0
	case m.endsAt == 0:
		m.endsAt = now + maxRejoinTime
		return
	default:
		return
	}

	if reach != m.reach {
		m.reach = reach
		c.workers.Broadcast(worker.Input{Kind: worker.InMinority, ID: uint64(reach)})
		c.host.PeersChanged()
	}
}

// countReachedAndLost counts a suspect peer as reached until it is silent, so that a doubt moves no
// client.
func (c *Cluster) countReachedAndLost() (reached, lost int) {
	reached, lost = 1, len(c.MissingNodes())
	for p := range c.Peers {
		switch {
		case p.state == gossip.Suspect && p.silenceState.isSilent():
			lost++
		case p.isRoutable():
			reached++
		case p.isAlive && p.hiddenState.routedIncarnation.IsZero() && lost > 0:
			lost-- // MissingNodes lists a node that is joining
		}
	}

	if reached == 1 { // a node that has started alone knows only its seeds
		lost += len(c.membership.seeds.unconfirmed())
	}
	return reached, lost
}

// probeIdleLinks is called when a link becomes suspect. The other links may have failed too, which
// an idle one would notice up to two seconds later.
func (c *Cluster) probeIdleLinks() {
	if c.Now() < c.minority.nextProbeAt {
		return
	}

	c.minority.nextProbeAt = c.Now() + minProbeInterval
	for p := range c.Peers {
		if p.state == gossip.Reachable {
			p.link.Call(wire.RequestPing, nil, peer.RequestTimeout, func([]byte, error) {})
		}
	}
}

// onSessionReplaced handles route.OpSessionReplaced. Every node that holds the session's testaments
// has to learn of it, because any of them would have them published.
func (c *Cluster) onSessionReplaced(session uint64) {
	c.directory.MarkReplaced(session)

	body := binary.BigEndian.AppendUint64(nil, session)
	for p := range c.Peers {
		if p.isRoutable() && !p.silenceState.isSilent() {
			p.link.Call(wire.RequestSessionReplaced, body, peer.RequestTimeout, func([]byte, error) {})
		}
	}
}

func (c *Cluster) serveSessionReplaced(_ string, body []byte, respond func([]byte, bool)) {
	isValid := len(body) == 8
	if isValid {
		c.directory.MarkReplaced(binary.BigEndian.Uint64(body))
	}
	respond(nil, isValid)
}
