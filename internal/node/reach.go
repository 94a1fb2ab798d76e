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
)

// reach records whether the current incarnation of a peer has ever been reached.
type reach struct {
	life   gossip.Life
	addr   string // its advertised gossip address
	since  int64
	probed bool // a probe has had a response
}

// member starts over when membership reports another incarnation or address.
func (r *reach) member(e *swim.Event, now int64) {
	if life := gossip.Life(e.Life); e.Alive && (life != r.life || e.Addr != r.addr) {
		*r = reach{life: life, addr: e.Addr, since: now}
	}
}

// neverProbed reports whether no probe has had a response although there was time for several, in a cluster with this many peers.
func (r *reach) neverProbed(now int64, peers int) bool {
	return r.addr != "" && !r.probed && now-r.since > firstProbeBase+firstProbePerPeer*int64(peers)
}
