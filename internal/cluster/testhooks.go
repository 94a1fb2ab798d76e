package cluster

// This file exports what the tests in the directory integration need. The node does not use it.

// The limits that tests approach.
const (
	DefaultLeaveGrace = defaultLeaveGrace
	MaxMetaEvents     = maxMetaEventsPerIteration
	MaxSweep          = maxStaleRemovalsPerIteration
	RealmIdleTime     = idleRealmRetention
	RealmSweepEvery   = idleRealmCleanupInterval
)

// Partitioned returns the peers that were last published as cut off.
func (c *Cluster) Partitioned() []string { return c.metaEvents.publishedPartition.unreachableNames }

// Kept returns the number of entries that stay in the tables although gossip has withdrawn them.
func (p *Peer) Kept() int {
	if p.hiddenState.staleEntries == nil {
		return 0
	}
	return p.hiddenState.staleEntries.Len()
}
