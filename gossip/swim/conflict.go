package swim

import (
	"fmt"
	"time"
)

// rivalPings is how often a rival is asked before it is taken for a ghost: one lost packet must not let two
// of a name live.
const rivalPings = 3

// settleRivals asks every rival that was not answered for whether it lives. It reports whether this node may
// go on: false means that it has to give way, or that a living rival was met and neither is to give way yet.
func (n *Swim) settleRivals() bool {
	n.mu.Lock()
	var open []rival
	for _, r := range n.rivals {
		if !r.settled {
			open = append(open, r)
		}
	}
	me := n.tags
	n.mu.Unlock()
	ok := true
	for _, r := range open {
		// at an address of ours only we ourselves would answer
		lives := !n.isSelf(r.addr, localAddrs()) && n.answers(n.cfg.Name, r.addr)
		if lives && n.twoClusters(r) {
			n.settleRival(r)
			continue
		}
		if r.untold {
			n.box.put(ghost(r.tags, r.addr))
			r.untold = false
		}
		if !lives {
			n.forgetRival(r) // if it is heard of again, it is asked again
			continue
		}
		switch yield := givesWay(me, r.tags); {
		case yield:
			n.yielded.Store(true)
			n.box.put(n.conflict(r, true))
			return false
		case me.joined:
			n.settleRival(r)
			n.box.put(n.conflict(r, false))
		default:
			ok = false // both are new, we are older: it will end; until then we have not joined
		}
	}
	return ok
}

// givesWay says which of two living processes of one name ends: the one that has not joined, and among equals
// the younger. Both sides come to the same verdict, and no clock decides while one of them is established.
func givesWay(me, other tags) bool {
	if me.joined != other.joined {
		return !me.joined
	}
	return other.born.Less(me.born)
}

// settleTaken handles a cluster in which our name was taken before we had joined any. If another seed has let
// us in, the cluster with our name is a foreign one. If not, we give way.
func (n *Swim) settleTaken(in bool) {
	n.mu.Lock()
	r := n.taken
	n.taken = nil
	if r != nil && in {
		n.shunned[r.addr] = time.Now()
		n.noteForeign(r.tags.born)
		n.tellForeign(r.addr, []string{n.cfg.Name}, nil)
	}
	n.mu.Unlock()
	if r != nil && !in {
		n.yielded.Store(true)
		n.box.put(n.conflict(*r, true))
	}
}

func (n *Swim) forgetRival(r rival) {
	n.mu.Lock()
	delete(n.rivals, r.tags.born)
	n.mu.Unlock()
}

func (n *Swim) settleRival(r rival) {
	n.mu.Lock()
	r.settled = true
	n.rivals[r.tags.born] = r
	n.mu.Unlock()
}

func (n *Swim) conflict(r rival, yield bool) Event {
	e := Event{Kind: EvConflict, Addr: r.addr.String(), Life: r.tags.Life, Yield: yield}
	if yield {
		e.Text = fmt.Sprintf("a node named %q is already running at %s: give this node a different --name. If "+
			"that node belongs to another cluster, remove its addresses from --join and the seed files", n.cfg.Name, r.addr)
	} else {
		e.Text = fmt.Sprintf("a second node named %q started at %s and is expected to exit: give it a different "+
			"--name. If it belongs to another cluster, remove this cluster's addresses from its --join",
			n.cfg.Name, r.addr)
	}
	return e
}
