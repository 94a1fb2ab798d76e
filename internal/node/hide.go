package node

import (
	"kleeblatt/gossip"
	"kleeblatt/internal/wire"
	"kleeblatt/transport/link"
)

// sweepMax bounds the interests that one turn takes out of the tables for a peer that has lingered. One takes
// about 3 µs.
const sweepMax = 1024

// hiding is what the tables still have of a peer that is not routed to, or has just come back.
type hiding struct {
	unrouted bool     // gossip has hidden it
	hiddenAt int64    // when it did, while it is
	lingers  bool     // it is hidden, but events still go to its link, see hide
	kept     []string // interests that stayed in the tables meanwhile, in order
	// of kept, since it is shown again: those that have not been told anew; nil otherwise
	stale map[string]struct{}
}

// hide stops routing to the peer. If the peer may only be cut off, or has taken a higher epoch, that concerns
// only calls: an outage that fits the link's window loses no event, however soon the node is given up. When
// the window is given up, the link keeps nothing any more, but it counts the events that returning
// subscribers have missed.
func (p *peer) hide() {
	p.unrouted, p.hiddenAt = true, p.o.h.loop.Now()
	p.o.tables.Hidden(p.slot)
	p.lingers = p.l.State() != link.Left && !p.isDead()
	if !p.lingers {
		p.stopForwarding()
	}
	p.keepStale()
}

// isDead says that no process will come back to its subscriptions: the host refuses connections, and
// membership has given the node up.
func (p *peer) isDead() bool { return p.refused && !p.alive }

// maybeDead is called when one of the two has spoken.
func (p *peer) maybeDead() {
	if p.isDead() {
		p.stopLingering()
	}
}

// unroute takes an element of a hidden peer out of the tables, unless it lingers there. The directory keeps
// the sessions: they may live on behind a cut. Retained events count on in any case.
func (p *peer) unroute(element string) {
	if wire.IsDirectory(element) || wire.IsRetained(element) {
		return
	}
	if p.lingers && (wire.IsInterest(element) || wire.IsKeep(element)) {
		p.kept = append(p.kept, element)
		return
	}
	p.remove(element)
}

func (p *peer) remove(element string) {
	if p.o.dirty = true; wire.IsKeep(element) {
		p.o.keepElement(p, element, false)
	} else {
		p.o.tables.RemoteRemove(p.slot, p.name, element)
	}
}

// stopLingering is called when no process will come back to the subscriptions.
func (p *peer) stopLingering() {
	if p.lingers {
		p.lingers = false
		p.stopForwarding()
		p.sweep()
	}
}

// show begins to route to the peer again. Old subscriptions stay until all new ones are told, so events lose
// no subscriber in between.
func (p *peer) show() {
	p.o.dirty = true
	p.unrouted, p.lingers = false, false
	p.o.tables.Shown(p.slot)
	if len(p.kept) == 0 {
		return
	}
	p.stale = make(map[string]struct{}, len(p.kept))
	for _, e := range p.kept {
		p.stale[e] = struct{}{}
	}
}

// told is called for each element that the peer has now.
func (p *peer) told(element string) {
	if p.stale != nil {
		delete(p.stale, element)
	}
}

// maybeAllTold is called with each change of state: once the peer is shown, all has been told.
func (p *peer) maybeAllTold() {
	if p.stale != nil && (p.state == gossip.Reachable || p.state == gossip.Suspect) {
		p.keepStale()
		p.sweep()
	}
}

// keepStale narrows kept down to what is stale, in the order of kept.
func (p *peer) keepStale() {
	if p.stale == nil {
		return
	}
	left := p.kept[:0]
	for _, e := range p.kept {
		if _, stale := p.stale[e]; stale {
			left = append(left, e)
		}
	}
	clear(p.kept[len(left):])
	p.kept = left
	if p.unrouted || len(left) == 0 {
		p.stale = nil
	}
}

// sweeps says that sweep has something to do.
func (p *peer) sweeps() bool {
	return len(p.kept) > 0 && !p.lingers && (p.unrouted || p.state == gossip.Reachable || p.state == gossip.Suspect)
}

// sweep takes what is kept for nothing out of the tables, a portion at a time.
func (p *peer) sweep() {
	if !p.sweeps() {
		return
	}
	n := min(len(p.kept), sweepMax)
	for i, e := range p.kept[:n] {
		p.kept[i] = ""
		if p.stale != nil {
			if _, stale := p.stale[e]; !stale {
				continue // told anew meanwhile
			}
			delete(p.stale, e)
		}
		p.remove(e)
	}
	if p.kept = p.kept[n:]; len(p.kept) == 0 {
		p.kept, p.stale = nil, nil
	}
}
