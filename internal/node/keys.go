package node

import (
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/config"
)

// clusterKeys are the keys by which the nodes of a cluster know each other: the first is used, the others are
// accepted. There is one at least.
type clusterKeys [][]byte

// clusterKeysOf gives nil where the cluster has no key.
func clusterKeysOf(cfg *config.Config) *clusterKeys {
	if len(cfg.ClusterKey) == 0 {
		return nil
	}
	k := append(clusterKeys{cfg.ClusterKey}, cfg.AcceptedKeys...)
	return &k
}

func (k clusterKeys) derived(by func([]byte) []byte) (key []byte, accepted [][]byte) {
	for _, other := range k[1:] {
		accepted = append(accepted, by(other))
	}
	return by(k[0]), accepted
}

func (k clusterKeys) links() (key []byte, accepted [][]byte) {
	return k.derived(func(secret []byte) []byte { return derive(secret, "links") })
}

func (k clusterKeys) gossip() (key []byte, accepted [][]byte) { return k.derived(swim.DeriveKey) }

// rekey takes the cluster keys of another configuration for whatever is said from now on; links that are up
// stay up. Whether there is a key at all is settled when the node starts.
func (n *Node) rekey(cfg *config.Config) error {
	now := clusterKeysOf(cfg)
	if now == nil || n.clusterKeys.Load() == nil {
		return nil
	}
	if n.swim != nil {
		if err := n.swim.SetKeys(now.gossip()); err != nil {
			return err
		}
	}
	n.clusterKeys.Store(now)
	key, accepted := now.links()
	n.home.wait(func() { n.cluster.Mesh().SetKeys(key, accepted) })
	return nil
}
