package cluster

import (
	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/peer"
)

// HasPeers reports whether the cluster has another node, even an unreachable one. Nodes that have
// shut down gracefully or were forgotten do not count.
func (c *Cluster) HasPeers() bool {
	return len(c.MissingNodes()) > 0 || peer.AnyMatches(c, func(p peer.Info) bool {
		return p.State != gossip.Tombstoned && (p.Alive || p.Routed() || p.CutOff)
	})
}
