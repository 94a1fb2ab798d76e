package cluster

import (
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/worker"
	"kleeblatt/transport/link"
)

// When a site's line returns, its clients can reach the other nodes seconds before the links do,
// because those wait for their next dial. So a node redials its lost peers before it accepts a search.
// If a link comes up, the site's node redials too, and its new notice ends the attempt.

const (
	// redialMargin is the time that a round of redials allows besides the round trips.
	redialMargin = silenceCheckInterval
	// dialRoundTrips open a connection with TLS. Only if one has opened does the round last for
	// handshakeRoundTrips more.
	dialRoundTrips      = 2
	handshakeRoundTrips = 4
	// maxRedialRoundTrip keeps a link that was congested from delaying a move for long.
	maxRedialRoundTrip = int64(200 * time.Millisecond)
)

// redialRound is one attempt to restore the lost links. All searches that arrive meanwhile share it.
type redialRound struct {
	endsAt      int64 // 0 between rounds
	roundTrip   int64 // the longest of the lost links
	wasExtended bool
}

// beginRedialRound handles route.OpRedial.
func (c *Cluster) beginRedialRound() {
	r := &c.minority.redial
	if r.endsAt != 0 {
		return
	}

	*r = redialRound{}
	for p := range c.lostPeers {
		p.link.Redial()
		r.roundTrip = max(r.roundTrip, min(p.link.Link().RTT(), maxRedialRoundTrip))
	}
	r.endsAt = c.Now() + redialMargin + dialRoundTrips*r.roundTrip
}

func (c *Cluster) advanceRedialRound(now int64) {
	r := &c.minority.redial
	if !machine.IsDue(r.endsAt, now) {
		return
	}

	for p := range c.lostPeers {
		if !r.wasExtended && p.link.Link().IsConnecting() {
			r.wasExtended = true
			r.endsAt = now + redialMargin + handshakeRoundTrips*r.roundTrip
			return
		}
	}

	r.endsAt = 0
	c.workers.Broadcast(worker.Input{Kind: worker.InRedialed})
}

// lostPeers yields the peers whose link has failed.
func (c *Cluster) lostPeers(yield func(*Peer) bool) {
	for p := range c.Peers {
		isExpected := p.state == gossip.Suspect || p.state == gossip.Hidden
		if isExpected && p.link.State() != link.Up && !yield(p) {
			return
		}
	}
}
