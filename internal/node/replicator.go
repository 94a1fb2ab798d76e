package node

import (
	"log/slog"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/wire"
)

// Replicator takes the changes of this node's subscriptions and registrations to the other nodes, and brings
// theirs. The product has none: there gossip does it, and a change counts as soon as it is proposed.
// Sessions, retained events and what becomes of nodes stay with gossip in any case, so that two replicators
// differ in nothing else.
//
// All methods but Close are called on the cluster loop and must not block; the host may be called back from
// inside of them. Strings may be kept.
type Replicator interface {
	// Propose adds or removes an element of this node. It says whether it takes the change; if not, gossip
	// does. For each change that it takes, the host's Applied or Refused follows, at once or later, unless
	// the token is 0.
	Propose(add bool, element string, token uint64) (taken bool)
	// Member takes membership's word on another node; tag is what that node's replicator said of itself.
	Member(name, tag string, alive bool)
	// Shown and Hidden say whether the node is routed to from now on: only then its elements are brought (all
	// of them, before Shown returns) and taken back (before Hidden returns).
	Shown(node string)
	Hidden(node string)
	// Barrier asks for the host's Reached(token) as soon as all nodes that are shown route by every change of this
	// node that counts, or the wait is over.
	Barrier(token uint64, wait time.Duration)
	// Ready says whether clients may be served; Changed asks for it again.
	Ready() bool
	// Close ends all that it has begun. Nothing is carried out on the cluster loop any more by then, nor will
	// be.
	Close()
}

// ReplicatorHost is what a replicator may ask of its node. All but Do are for the cluster loop: inside of Do and
// of the replicator's methods.
type ReplicatorHost interface {
	// Do runs f on the cluster loop, in order; on any goroutine. Nothing runs once the node is being closed.
	Do(f func())
	// Applied says that a change counts.
	Applied(token uint64)
	// Refused says that a change is not going to count; uri is the error that the client is told.
	Refused(token uint64, uri string)
	// Revoke ends a registration of this node that has counted; its session is told why.
	Revoke(element, uri string)
	// Add and Remove bring an element of another node, which is shown, and take it back.
	Add(node, element string)
	Remove(node, element string)
	// Reached ends a barrier: acked of the of nodes that are shown have the changes.
	Reached(token uint64, acked, of int)
	// Changed says that Ready may answer otherwise now.
	Changed()
}

// ReplicatorConfig is what a replicator is made with.
type ReplicatorConfig struct {
	Name   string
	Epoch  uint64 // of the life that the process began with: higher than those before it
	Gossip string // where this node's membership will be bound, host:port
	Founds bool   // there is no node to join
	Host   ReplicatorHost
	Log    *slog.Logger
}

// Options are for those who compose a node otherwise than the product does.
type Options struct {
	// Replicator makes the node's replicator before the node has met any other; tag is told to the others'
	// replicators and takes at most swim.TablesMax bytes.
	Replicator func(ReplicatorConfig) (r Replicator, tag string, err error)
}

// StartWith is Start for a node that is composed otherwise.
func StartWith(cfg config.Config, log *slog.Logger, o Options) (*Node, error) {
	return startWith(cfg, log, hooks{replicator: o.Replicator})
}

// startReplicator makes the replicator, where there is one; the loops do not run yet.
func (n *Node) startReplicator() (err error) {
	if n.hooks.replicator == nil {
		return nil
	}
	o := n.executors[0].cluster
	n.replicator, n.tables, err = n.hooks.replicator(ReplicatorConfig{
		Name: n.name, Epoch: n.life.Load().Epoch, Gossip: n.cfg.Gossip, Founds: len(n.cfg.Join) == 0, Host: replicatorHost{o}, Log: n.log,
	})
	o.replicator = n.replicator
	return err
}

// hand gives a change to the protocol that replicates it.
func (o *cluster) hand(op *tables.Change, token uint64) {
	o.chargeOwn(op.Element, op.Add)
	if o.replicator != nil && o.replicator.Propose(op.Add, op.Element, token) {
		return
	}
	o.feedGossip(gossip.Input{Kind: gossip.InPropose, Add: op.Add, Element: op.Element, Token: token})
}

// memberOf tells the replicator of a member.
func (o *cluster) memberOf(e *swim.Event) {
	if o.replicator != nil {
		o.replicator.Member(e.Name, e.Tables, e.Alive)
	}
}

// replicatorHost is the cluster loop as its replicator sees it.
type replicatorHost struct{ o *cluster }

// Do implements ReplicatorHost.
func (h replicatorHost) Do(f func()) {
	h.o.h.deliver(mail{kind: mailDo, do: func() {
		if h.o.n.ending.Load() {
			return
		}
		f()
		h.o.execTables()
		h.o.settle()
	}})
}

// Applied implements ReplicatorHost.
func (h replicatorHost) Applied(token uint64) {
	h.o.tfx = h.o.tables.Applied(token, h.o.tfx)
	h.o.dirty = true
}

// Refused implements ReplicatorHost.
func (h replicatorHost) Refused(token uint64, uri string) {
	h.o.tfx = h.o.tables.Refused(token, uri, h.o.tfx)
	h.o.dirty = true
}

// Revoke implements ReplicatorHost.
func (h replicatorHost) Revoke(element, uri string) {
	e, err := wire.ParseElement(element)
	if err != nil || e.Kind != wire.Registration {
		return
	}
	op := route.Op{Kind: route.OpRevoke, Realm: e.Realm, Match: e.Match, URI: e.URI, Session: e.Session, Reason: uri}
	h.o.tfx = h.o.tables.Propose(op, 0, h.o.n.world.wall(), h.o.tfx)
	h.o.dirty = true
}

// Add implements ReplicatorHost.
func (h replicatorHost) Add(node, element string) {
	if p := h.o.peers[node]; p != nil {
		h.o.element(p, &gossip.Effect{Kind: gossip.FxAdd, Element: element})
	}
}

// Remove implements ReplicatorHost.
func (h replicatorHost) Remove(node, element string) {
	p := h.o.peers[node]
	switch {
	case p == nil:
	case p.unrouted:
		p.unroute(element)
	default:
		h.o.element(p, &gossip.Effect{Kind: gossip.FxRemove, Element: element})
	}
}

// Reached implements ReplicatorHost.
func (h replicatorHost) Reached(token uint64, acked, of int) { h.o.barrierOver(token, acked, of) }

// Changed implements ReplicatorHost.
func (h replicatorHost) Changed() { h.o.look = true }
