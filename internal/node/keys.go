package node

import (
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/node/config"
)

// clusterKeys are the keys with which nodes authenticate each other. A node authenticates itself
// with the first key, and accepts any of the keys from its peers. The list is never empty.
type clusterKeys [][]byte

// clusterKeysOf returns the configured keys, or nil if the cluster has no key.
func clusterKeysOf(cfg *config.Config) *clusterKeys {
	if len(cfg.ClusterKey) == 0 {
		return nil
	}
	k := append(clusterKeys{cfg.ClusterKey}, cfg.AcceptedKeys...)
	return &k
}

func (k clusterKeys) deriveAll(deriveKey func([]byte) []byte) (key []byte, accepted [][]byte) {
	for _, other := range k[1:] {
		accepted = append(accepted, deriveKey(other))
	}
	return deriveKey(k[0]), accepted
}

func (k clusterKeys) linkKeys() (key []byte, accepted [][]byte) {
	return k.deriveAll(func(secret []byte) []byte { return deriveKeyForPurpose(secret, "links") })
}

func (k clusterKeys) linkCASeeds() (seed []byte, accepted [][]byte) {
	return k.deriveAll(func(secret []byte) []byte { return deriveKeyForPurpose(secret, "link CA") })
}

func (k clusterKeys) gossipKeys() (key []byte, accepted [][]byte) { return k.deriveAll(swim.DeriveKey) }

// updateClusterKeys applies the cluster keys of cfg to gossip and links. Whether the node uses a
// key at all is fixed at startup.
func (n *Node) updateClusterKeys(cfg *config.Config) error {
	updated := clusterKeysOf(cfg)
	if updated == nil || n.clusterKeys.Load() == nil {
		return nil
	}

	if n.swim != nil {
		if err := n.swim.SetKeys(updated.gossipKeys()); err != nil {
			return err
		}
	}

	n.clusterKeys.Store(updated)
	key, accepted := updated.linkKeys()
	n.clusterExecutor.runAndWait(func() { n.cluster.Mesh().SetKeys(key, accepted) })
	return nil
}
