package node

import (
	"cmp"
	"errors"
	"math"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/worker"
	"kleeblatt/transport/link"
)

// settleTimeout is how long a node that has joined waits for all members to be reachable before it serves
// clients with those that are: as long as it waits for its seeds. It begins anew as long as more of their
// tables comes.
const settleTimeout = swim.AloneAfter

func (n *Node) settleTimeout() time.Duration { return cmp.Or(n.hooks.alone, settleTimeout) }

// onSwim takes what membership has to say to the cluster loop; it runs on swim's goroutine and only enqueues.
func (n *Node) onSwim(e swim.Event) {
	n.executors[0].deliver(mail{kind: mailDo, do: func() { n.executors[0].cluster.swimEvent(e) }})
}

// membership is what the cluster loop tells the adapter of SWIM.
type membership interface {
	SetTags(swim.Tags)
	Announce(version uint64)
}

// meet takes membership itself, which may have had something to say already.
func (o *cluster) meet(s membership) {
	o.swim = s
	s.SetTags(o.n.tags())
	if o.version > 0 {
		s.Announce(o.version)
	}
}

func (o *cluster) swimEvent(e swim.Event) {
	switch e.Kind {
	case swim.EvMember:
		if e.Name == o.n.name {
			return
		}
		if !o.joined {
			// Until it is settled which node has our name, we do not shake hands with others. They would take
			// us for the successor of a node that lives.
			o.unmet = append(o.unmet, e)
			return
		}
		if !e.Alive && o.peers[e.Name] == nil {
			return // the death of one that was never met
		}
		if p := o.peer(e.Name); p != nil {
			p.member(gossip.Life(e.Life), &e)
			o.memberOf(&e)
			o.greetWaiting(e.Name)
		}
		o.look = true
	case swim.EvProbe:
		o.n.count.probes.Add(1)
		if p := o.peers[e.Name]; p != nil {
			p.rtt, p.reach.probed = e.RTT, true
			o.feedGossip(gossip.Input{Kind: gossip.InDigest, Name: e.Name, Bytes: e.Digest})
		}
	case swim.EvHead:
		o.feedGossip(gossip.Input{Kind: gossip.InHead, Name: e.Name, Life: gossip.Life(e.Life), Version: e.Version})
	case swim.EvGhost:
		o.feedGossip(gossip.Input{Kind: gossip.InMember, Name: o.n.name, Life: gossip.Life(e.Life)})
	case swim.EvConflict:
		o.n.count.conflicts.Add(1)
		if e.Yield {
			o.n.refused(o.n.name, e.Text)
			return
		}
		o.n.log.Warn(e.Text, "addr", e.Addr)
	case swim.EvRefused:
		o.n.log.Warn(e.Text, "addr", e.Addr)
	case swim.EvJoined:
		if e.Text != "" {
			// Serving clients apart from a cluster that is there and does not want us would split it.
			o.n.fail(errors.New(e.Text))
			return
		}
		if !o.joined {
			o.serveBy = o.h.loop.Now() + int64(o.n.settleTimeout())
		}
		o.joined = true
		o.alone = e.Alone
		for _, m := range o.unmet {
			o.swimEvent(m)
		}
		o.unmet = nil
		o.look = true
	}
	o.settle()
}

// stateLine says for people what has become of another node.
func stateLine(s gossip.PeerState) string {
	switch s {
	case gossip.Suspect:
		return "node is suspect: its link is silent or broken"
	case gossip.Hidden:
		return "node is hidden: nothing is routed to it"
	case gossip.Gone:
		return "node is gone: its sessions are considered ended"
	case gossip.Forgotten:
		return "node is forgotten: its routing table entries are dropped"
	case gossip.Buried:
		return "node is buried: it shut down gracefully"
	}
	return "node is " + s.String()
}

// reborn begins anew under a higher epoch: every link is shaken anew with the new life.
func (o *cluster) reborn(life gossip.Life) {
	o.n.count.rebirths.Add(1)
	o.n.log.Warn("the cluster knows another incarnation of this node: continuing with a higher epoch", "epoch", life.Epoch)
	o.estate.reached(o.owner())
	o.n.setLife(life)
	if o.swim != nil {
		o.swim.SetTags(o.n.tags())
	}
	for _, lc := range o.conns {
		if lc != nil {
			o.h.loop.Reset(lc.id)
		}
	}
	o.newRelayPaths()
	for _, p := range o.places() {
		if p == nil {
			continue
		}
		if p.l.State() != link.Idle {
			o.feedGossip(gossip.Input{Kind: gossip.InLink, Name: p.name, Life: p.life, Up: false})
		}
		o.everywhere(worker.Input{Kind: worker.InNodeLost, Node: p.slot})
		p.relink()
		p.reportLink(&link.Effect{Kind: link.FxLost})
		p.reportLink(&link.Effect{Kind: link.FxDown})
		p.feed(link.Input{Kind: link.InMember, Alive: p.alive})
	}
	// The new links know nothing of the tables: how far we know the others', which are routed by still, and
	// what ours are now.
	for _, x := range o.g.Parts() {
		if p := o.peers[x.Owner]; p != nil && (x.State == gossip.Reachable || x.State == gossip.Suspect) {
			o.reached = append(o.reached, reachedVersion{p, x.Life, x.Version})
		}
	}
	o.tell()
}

// checkReady opens the client ports as soon as this node knows the tables of all members that it can see and
// what others have left behind, or knows that it is alone. It is called at the end of a turn that has changed
// the set of known nodes.
func (o *cluster) checkReady() {
	if !o.joined {
		return
	}
	reason := reasonReady
	for _, p := range o.places() {
		if p != nil && p.alive && p.state != gossip.Reachable {
			reason = reasonPartial
		}
	}
	if o.serveBy != 0 && o.moreCame() {
		o.serveBy = o.h.loop.Now() + int64(o.n.settleTimeout())
	}
	switch {
	case o.alone:
		reason = reasonAlone
	case reason == reasonPartial && (o.serveBy == 0 || o.h.loop.Now() < o.serveBy):
		return // that a member is away later is no reservation: its state tells
	case reason == reasonReady && !o.complete(o.h.loop.Now()):
		if o.serveBy == 0 || o.h.loop.Now() < o.serveBy {
			return
		}
		reason = reasonIncomplete
	}
	if o.replicator != nil && !o.replicator.Ready() {
		return // it says so when it is
	}
	if o.serveBy = 0; o.servingAt == 0 {
		o.servingAt = max(o.h.loop.Now(), 1)
		o.roster.SetServing()
		o.flushRoster()
	}
	o.n.becomeReady(reason)
}

// moreCame says whether more of the members' tables has come than when it was last asked. Large tables over a
// slow line take longer than settleTimeout, and a node without them would lose what its clients publish.
func (o *cluster) moreCame() (more bool) {
	for _, p := range o.places() {
		if p == nil || !p.alive {
			continue
		}
		far := uint64(math.MaxUint64)
		if p.state != gossip.Reachable {
			far = o.g.Came(p.name)
		}
		if far > p.came {
			p.came, more = far, true
		}
	}
	return more
}
