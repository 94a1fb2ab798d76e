package cluster

import (
	"log/slog"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// Replicator replaces gossip as the protocol that spreads subscriptions and registrations. The
// router ships no implementation: the interface exists for an experiment that compares gossip with
// Raft. Sessions, retained events and membership still use gossip.
//
// All methods but Close are called on the cluster loop and must not block. They may call the host,
// and store strings.
type Replicator interface {
	// TakesOnlySingleOwners reports whether the replicator leaves subscriptions and shared
	// registrations to gossip. The result must not change.
	TakesOnlySingleOwners() bool
	// Propose adds or removes an element of this node. If it returns false, gossip takes the
	// change. Otherwise the replicator calls the host's Applied or Refused, now or later, unless
	// the token is 0.
	Propose(add bool, element string, token uint64) (taken bool)
	// Member reports a membership event. tag is the value that the other node's replicator
	// advertises.
	Member(name, tag string, alive bool)
	// Shown reports that routing to a node has started, and Hidden that it has stopped. Before
	// returning, the replicator adds or removes all of that node's elements. It passes on the
	// node's changes only while routing is on.
	Shown(node string)
	Hidden(node string)
	// Barrier makes the replicator notify its host once all routable nodes have applied this node's
	// changes, or once the given duration has passed.
	Barrier(token uint64, wait time.Duration)
	// Ready reports whether the node may serve clients. The node calls it again whenever the
	// replicator reports a change of readiness to its host.
	Ready() bool
	// Close stops the replicator. The cluster loop has stopped by then.
	Close()
}

// ReplicatorHost is the interface through which a Replicator uses its node. All methods but Do must
// be called on the cluster loop.
type ReplicatorHost interface {
	// Do runs f on the cluster loop, in order, unless the node is closing.
	Do(f func())
	// Applied reports that a change has taken effect.
	Applied(token uint64)
	// Refused reports that a change will not take effect. The client gets uri as the error.
	Refused(token uint64, uri string)
	// Revoke ends an applied registration of this node, with uri as the reason.
	Revoke(element, uri string)
	// Add and Remove change the elements of a routable node.
	Add(node, element string)
	Remove(node, element string)
	// Reached ends the barrier with the given token. The counts are the nodes that have confirmed
	// the changes, and the nodes that were expected to.
	Reached(token uint64, acked, expected int)
	// ContinueBarrier passes the barrier on to gossip, which ends it within the given duration.
	ContinueBarrier(token uint64, wait time.Duration)
	// Changed reports that the result of Ready may have changed.
	Changed()
}

// ReplicatorConfig configures a Replicator.
type ReplicatorConfig struct {
	Name             string
	Epoch            uint64 // the epoch of this process, which is higher than that of earlier ones
	GossipAddr       string // the host:port of this node's membership protocol
	StartsNewCluster bool   // set if this node starts a new cluster, because there is no node to join
	Host             ReplicatorHost
	Log              *slog.Logger
}

// ReplicatorHost returns the host for a Replicator.
func (c *Cluster) ReplicatorHost() ReplicatorHost { return replicatorHost{c} }

// SetReplicator must be called before the loop starts.
func (c *Cluster) SetReplicator(r Replicator) {
	c.tableReplication.replicator = r
	c.tables.DelegateConflicts(func(invoke wamp.Invoke) bool {
		return invoke == wamp.Single || !r.TakesOnlySingleOwners()
	})
}

type replicatorHost struct{ cluster *Cluster }

func (h replicatorHost) Do(f func()) {
	h.cluster.host.RunOnClusterLoop(func() {
		f()
		h.cluster.execTableEffects()
		h.cluster.commitDeliveredChanges()
	})
}

func (h replicatorHost) Applied(token uint64) {
	x := &h.cluster.pendingEdits
	x.effects = h.cluster.tables.Applied(token, x.effects)
	x.hasUncommittedChanges = true
}

func (h replicatorHost) Refused(token uint64, uri string) {
	x := &h.cluster.pendingEdits
	x.effects = h.cluster.tables.Refused(token, uri, x.effects)
	x.hasUncommittedChanges = true
}

func (h replicatorHost) Revoke(element, uri string) {
	e, err := wire.ParseElement(element)
	if err != nil || e.Kind != wire.Registration {
		return
	}

	op := route.Op{
		Kind:    route.OpRevokeRegistration,
		Realm:   e.Realm,
		Match:   e.Match,
		URI:     e.URI,
		Session: e.Session,
		Reason:  uri,
	}
	x := &h.cluster.pendingEdits
	x.effects = h.cluster.tables.Propose(op, 0, h.cluster.config.WallMillis(), x.effects)
	x.hasUncommittedChanges = true
}

func (h replicatorHost) Add(node, element string) {
	if p := h.cluster.Peer(node); p != nil {
		h.cluster.applyElement(p, element, true)
	}
}

func (h replicatorHost) Remove(node, element string) {
	switch p := h.cluster.Peer(node); {
	case p == nil:
		return
	case p.hiddenState.isUnrouted:
		p.unrouteElement(element)
	default:
		h.cluster.applyElement(p, element, false)
	}
}

func (h replicatorHost) Reached(token uint64, acked, expected int) {
	h.cluster.endBarrier(token, acked, expected)
}

func (h replicatorHost) ContinueBarrier(token uint64, wait time.Duration) {
	h.cluster.startGossipBarrier(token, wait)
}

func (h replicatorHost) Changed() { h.cluster.readiness.needsRecheck = true }
