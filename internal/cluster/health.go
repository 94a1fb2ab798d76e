package cluster

import (
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
)

// A peer that vanishes is routed to until membership gives it up, which takes several seconds. Operators hear of it
// sooner: when its link has stayed suspect for a while.
const (
	// silentChecks, with the link's own timeout, makes 1.5 s. A broken connection is replaced sooner, and a process that
	// waits for a busy CPU has usually got it.
	silentChecks = 5
	// Checks are counted and not timed, so a pause of this node counts as one: the peer's data has yet to be read then.
	silentInterval = int64(100 * time.Millisecond)
)

// silence tracks how long a peer that is routed to has had no path.
type silence struct {
	since  int64 // 0: it has one
	checks int
	next   int64 // 0: no check is due
}

func (s *silence) silent() bool { return s.checks >= silentChecks }

func (s *silence) reset(now int64, suspect bool) {
	if *s = (silence{}); suspect {
		s.since, s.next = now, now+silentInterval
	}
}

// tick reports whether the peer has just become silent.
func (s *silence) tick(now int64) bool {
	if s.next == 0 || now < s.next {
		return false
	}
	s.checks++
	if s.next = now + silentInterval; s.silent() {
		s.next = 0
	}
	return s.silent()
}

// A link needs only one of its two nodes to be reachable, so it hides a wrong advertised address. A gossip probe needs
// both, because its response is sent to the advertised address of the prober.
const (
	// A node probes one member per second, each once per round, and in a new random order in each round. It probes up to
	// four times more slowly while probes fail.
	firstProbeBase    = int64(6 * time.Second)
	firstProbePerPeer = int64(4 * time.Second)
	// A node that nobody can reach fails and rejoins every few seconds. rejoinTime bridges the pauses, so that its alarm
	// does not flap.
	rejoinTime = int64(10 * time.Second)
)

// probes records whether the current incarnation of a peer has ever been reached. Its methods take the incarnation that
// was linked last.
type probes struct {
	life     gossip.Life
	addr     string // its advertised gossip address
	since    int64
	failedAt int64 // when membership last declared it dead; 0 if it is alive or has left
	answered bool
	// linkedAddr is the address of the last earlier incarnation that was linked.
	linkedAddr string
}

// update starts over when membership reports another incarnation or address.
func (p *probes) update(e *swim.Event, linked gossip.Life, now int64) {
	if life := gossip.Life(e.Life); e.Alive && (life != p.life || e.Addr != p.addr) {
		if p.life == linked {
			p.linkedAddr = p.addr
		}
		*p = probes{life: life, addr: e.Addr, since: now, linkedAddr: p.linkedAddr}
	}
	if p.failedAt = 0; !e.Alive && !e.Left {
		p.failedAt = now
	}
}

// neverAnswered reports whether no probe has had a response although there was time for several.
func (p *probes) neverAnswered(now int64, peers int) bool {
	return p.addr != "" && !p.answered && now-p.since > firstProbeBase+firstProbePerPeer*int64(peers)
}

func (p *probes) neverLinked(linked gossip.Life) bool { return p.addr != "" && linked != p.life }

// addressUntried reports whether no incarnation of the peer has been linked while it advertised its current address.
func (p *probes) addressUntried(linked gossip.Life) bool {
	return p.neverLinked(linked) && p.addr != p.linkedAddr
}

// mayRejoin reports whether the peer has just failed without ever being linked.
func (p *probes) mayRejoin(linked gossip.Life, now int64) bool {
	return p.neverLinked(linked) && p.failedAt != 0 && now-p.failedAt < rejoinTime
}
