package cluster

import (
	"kleeblatt/internal/cluster/pertopic"
	"kleeblatt/internal/route/wire"
)

// TopicHistoryCopies yields this node's copies of the per-topic histories, for the simulator. The
// caller must not modify or store them.
func (c *Cluster) TopicHistoryCopies(yield func(pertopic.Key, pertopic.StoredTopic) bool) {
	c.topicHistories.AllTopics(yield)
}

// TopicHistoryEvictions returns how many events of per-topic histories were evicted to stay within
// the memory budget. It is much cheaper than Report.
func (c *Cluster) TopicHistoryEvictions() uint64 { return c.topicHistories.Stats().Evicted }

// ObserveTopicHistoryEvictions sets a function that is called with each event that the memory
// budget evicts from a per-topic history. It is for the simulator.
func (c *Cluster) ObserveTopicHistoryEvictions(f func(wire.HistoryRecord)) {
	c.topicHistories.ObserveEvictions(f)
}
