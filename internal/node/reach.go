package node

import (
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
)

// A link needs only one of its two nodes to be reachable, so it hides a wrong advertised address. A gossip probe needs both, because its response
// is sent to the advertised address of the prober.
const (
	// A node probes one member per second, each once per round, and in a new random order in each round. It probes up to four times more slowly
	// while probes fail.
	firstProbeBase    = int64(6 * time.Second)
	firstProbePerPeer = int64(4 * time.Second)
	// A node that nobody can reach fails and rejoins every few seconds. rejoinTime bridges the pauses, so that its alarm does not flap.
	rejoinTime = int64(10 * time.Second)
)

// reach records whether the current incarnation of a peer has ever been reached.
type reach struct {
	life   gossip.Life
	addr   string // its advertised gossip address
	since  int64
	failed int64 // when membership last declared it dead; 0 if it is alive or has left
	probed bool  // a probe has had a response
	// linkedAddr is the address of the last earlier incarnation that was linked.
	linkedAddr string
}

// member starts over when membership reports another incarnation or address. linked is the incarnation that was linked last.
func (r *reach) member(e *swim.Event, linked gossip.Life, now int64) {
	if life := gossip.Life(e.Life); e.Alive && (life != r.life || e.Addr != r.addr) {
		if r.life == linked {
			r.linkedAddr = r.addr
		}
		*r = reach{life: life, addr: e.Addr, since: now, linkedAddr: r.linkedAddr}
	}
	if r.failed = 0; !e.Alive && !e.Left {
		r.failed = now
	}
}

// neverProbed reports whether no probe has had a response although there was time for several, in a cluster with this many peers.
func (r *reach) neverProbed(now int64, peers int) bool {
	return r.addr != "" && !r.probed && now-r.since > firstProbeBase+firstProbePerPeer*int64(peers)
}

// neverLinked reports whether no link to the peer's current incarnation has been up.
func (p *peer) neverLinked() bool { return p.reach.addr != "" && p.life != p.reach.life }

// addressUntried reports whether no incarnation of the peer has been linked while it advertised its current address.
func (p *peer) addressUntried() bool { return p.neverLinked() && p.reach.addr != p.reach.linkedAddr }

// mayRejoin reports whether the peer has just failed without ever being linked.
func (p *peer) mayRejoin(now int64) bool {
	return p.neverLinked() && p.reach.failed != 0 && now-p.reach.failed < rejoinTime
}
