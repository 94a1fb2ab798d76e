package cluster

import (
	"kleeblatt/internal/cluster/mesh"
	"kleeblatt/internal/worker"
)

// Lateness implements mesh.Handler. A late peer stays routed and keeps its sessions.
func (h linkHandler) Lateness(l mesh.Lateness) {
	c := h.cluster
	c.workers.Broadcast(worker.Input{Kind: worker.InNodeLate, Node: h.slot, On: l.IsLate, ID: uint64(l.BytesPerSecond)})
	if l.IsLate {
		c.workers.Broadcast(worker.Input{
			Kind:  worker.InLinkAllowance,
			Node:  h.slot,
			ID:    uint64(l.AckedBytes),
			Token: uint64(l.AllowanceBytes),
		})
	}

	c.topicHistories.SetSkippedByReads(h.name, h.isSkippedByReads())
}

// isSkippedByReads reports whether history reads go on without the peer.
func (p *Peer) isSkippedByReads() bool { return p.cluster.config.SkipLatePeers && p.link.IsLate() }
