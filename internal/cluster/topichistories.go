package cluster

import (
	"cmp"

	"kleeblatt/internal/eventstore"
	"kleeblatt/internal/eventstore/pertopic"
	"kleeblatt/internal/wire"
)

// DefaultHistoryBytes is the budget of the per-topic histories without a memory limit.
const DefaultHistoryBytes = 256 << 20

// topicHistories connects the per-topic histories with the peers.
type topicHistories struct {
	*pertopic.Histories
	peers []pertopic.Peer // scratch space
}

// topicHistoriesHost is a Cluster as its pertopic.Host.
type topicHistoriesHost struct{ *Cluster }

func (h topicHistoriesHost) Wall() int64 {
	if !h.readiness.serving { // the peers' clocks may be unknown
		return min(h.config.Wall(), h.storage.lastWall)
	}
	return toMillis(h.Now()) + h.clock.offset()
}

func (h topicHistoriesHost) CaughtUp() { h.readiness.recheck = true }

func (c *Cluster) newTopicHistories() {
	h := pertopic.New(c.config.Name, cmp.Or(c.config.HistoryBytes, DefaultHistoryBytes), c.realms.Policy(), topicHistoriesHost{c})
	c.topicHistories.Histories = h
	for _, kind := range []wire.QuestionKind{pertopic.QuestionPush, pertopic.QuestionHandOver} {
		c.mesh.Handle(kind, func(_ string, body []byte, respond func([]byte, bool)) {
			c.updateTopicKeepers()
			respond(h.ServePush(kind, body))
		})
	}
	c.mesh.Handle(pertopic.QuestionAwait, h.ServeAwait)
	c.mesh.Handle(pertopic.QuestionRead, func(from string, body []byte, respond func([]byte, bool)) {
		respond(h.ServeRead(body, c.Member(from).link.Protocol() < handoverProtocol))
	})
}

// updateTopicKeepers reports the peers that can keep topics, which excludes nodes of release 0.2.
func (c *Cluster) updateTopicKeepers() {
	x := &c.topicHistories
	x.peers = x.peers[:0]
	for m := range c.Members {
		if m.canStore() && eventstore.Supports(m.link.Protocol()) {
			x.peers = append(x.peers, pertopic.Peer{Name: m.name, Life: m.life(), Legacy: m.link.Protocol() < handoverProtocol})
		}
	}
	x.SetPeers(x.peers)
}

// recordForTopic takes a worker's publication to a topic that has a history.
func (c *Cluster) recordForTopic(frame string) {
	c.topicHistories.SetPolicy(c.realms.Policy())
	c.topicHistories.Record(frame)
}

func (c *Cluster) tickTopicHistories() {
	if c.topicHistories.SetPolicy(c.realms.Policy()); c.topicHistories.InUse() {
		c.updateTopicKeepers()
		c.topicHistories.Tick()
	}
}

// ReadTopicHistory collects the history of one topic for a user, which is "" for an anonymous session.
func (c *Cluster) ReadTopicHistory(realm, topic, user string, done func(pertopic.Result)) {
	c.topicHistories.Read(pertopic.Key{Realm: realm, Topic: topic}, user, done)
}
