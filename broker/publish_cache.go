package broker

import (
	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/wamp"
)

// topicMatches lists the destinations of a topic's events, according to the routing table.
type topicMatches struct {
	entries []*topics.Entry
	workers topics.WorkerSet // all workers of this node with receivers
	nodes   topics.NodeSet   // all other nodes with receivers
	// the event store keys of the kept subscriptions that match the topic, even those that have no
	// subscriber now
	keptSubscriptionKeys []uint64
	cacheGeneration      uint64 // the value of realmCache.generation when these matches were computed
	trafficCounters      traffic.TopicRef
	topicHash            uint32
	hasHistory           bool              // the topic has a history of its own
	hasSharedHistory     bool              // a history without per_topic records the topic
	isStored             bool              // a replay buffer or any history stores the topic's events
	historyLimits        route.TopicLimits // the limits of that history
	historyDisks         int               // its option disks, or 0
}

func (m *topicMatches) recompute(x *realmCache, keptTopics *eventstore.Topics, topic []byte) {
	m.entries = x.snapshot.Broker.Match(topic, m.entries[:0])
	m.keptSubscriptionKeys = m.keptSubscriptionKeys[:0]
	if keptTopics != nil {
		m.keptSubscriptionKeys = keptTopics.Match(m.keptSubscriptionKeys, x.realm, topic)
	}

	m.workers = 0
	m.nodes = topics.NodeSet{}
	m.cacheGeneration = x.generation
	for _, e := range m.entries {
		m.workers |= e.Workers
		m.nodes.Or(e.Nodes)
	}

	m.hasHistory = false
	m.historyDisks = 0
	if x.histories != nil {
		var entry route.TopicHistory
		entry, m.hasHistory = x.histories.Entry(wamp.UnsafeString(topic))
		m.historyLimits = entry.TopicLimits
		m.historyDisks = entry.Disks
	}

	m.hasSharedHistory = false
	for i := 0; i < len(x.sharedHistories) && !m.hasSharedHistory; i++ {
		m.hasSharedHistory = x.sharedHistories[i].Matches(wamp.UnsafeString(topic))
	}
	m.isStored = len(m.keptSubscriptionKeys) > 0 || m.hasHistory || m.hasSharedHistory
}

// seenOnceTableSize is the size of matchCache.seenOnceTopicHashes. A topic is cached only if it is
// seen a second time soon after the first, so that many single-use topics neither fill the cache
// nor allocate.
const seenOnceTableSize = 1024

// matchCache caches the matches of the topics in use, by realm, as long as the realm's snapshot and
// the kept subscriptions stay the same. It holds only valid, unreserved topics, so a hit needs no
// URI validation. The node's own events have reserved topics, and are not cached.
type matchCache struct {
	realms           []*realmCache // by index; nil for a realm without a cache
	lastGeneration   uint64
	policy           *route.Policy      // the policy that the last reload installed
	keptTopics       *eventstore.Topics // the topics of the kept subscriptions, from the latest eventstore.View
	keptVersion      uint64             // counts the changes of keptTopics
	cachedTopicCount int                // the number of cached topics in all realms
	// seenOnceTopicHashes holds the fingerprints of recent topics that are not cached.
	seenOnceTopicHashes [seenOnceTableSize]uint32
	uncachedMatches     topicMatches // the matches of the last topic that was not cached
}

type realmCache struct {
	realm    string
	snapshot *route.Snapshot
	// With a pointer, each quiet realm would hold an old copy of all realms' kept subscriptions.
	keptVersion uint64
	// generation changes with snapshot or keptVersion, which makes the cached matches outdated. No
	// value is used twice, because the entries of the procedureCache outlive a realmCache.
	generation uint64
	topics     map[string]*topicMatches

	histories       route.TopicHistories
	sharedHistories []route.HistoryConfig // the histories without per_topic
}

// setPolicy drops the cached matches, because a reload may have changed the histories.
func (c *matchCache) setPolicy(p *route.Policy) {
	clear(c.realms)
	c.cachedTopicCount = 0
	c.policy = p
}

// realmCacheOf returns the realm's cache. If the snapshot or the kept subscriptions have changed,
// it marks the entries as outdated.
func (c *matchCache) realmCacheOf(r *route.Realm) *realmCache {
	for r.Index >= len(c.realms) {
		c.realms = append(c.realms, nil)
	}

	x := c.realms[r.Index]
	if s := r.Cell.Load(); x == nil || s != x.snapshot || c.keptVersion != x.keptVersion {
		// If a new realm has taken over the index of a freed one, the cached topics may be invalid.
		if x == nil || x.realm != r.Name {
			x = &realmCache{realm: r.Name, histories: c.policy.TopicHistories(r.Name), sharedHistories: r.Histories()}
			c.realms[r.Index] = x
		}

		c.lastGeneration++
		x.generation = c.lastGeneration
		x.snapshot = s
		x.keptVersion = c.keptVersion
	}
	return x
}

// cachedMatches returns the topic's up-to-date matches, or nil if the topic is not cached.
func (c *matchCache) cachedMatches(x *realmCache, topic []byte) *topicMatches {
	m := x.topics[string(topic)]
	if m != nil && m.cacheGeneration != x.generation {
		m.recompute(x, c.keptTopics, topic)
	}
	return m
}

// computeMatches computes the matches of a valid topic that is not cached. The result is valid
// until the next call of computeMatches.
func (c *matchCache) computeMatches(x *realmCache, topic []byte) *topicMatches {
	m := &c.uncachedMatches
	m.trafficCounters = traffic.TopicRef{}

	h := nonZeroHash(topic)
	if c.seenOnceTopicHashes[h%seenOnceTableSize] != h {
		c.seenOnceTopicHashes[h%seenOnceTableSize] = h
	} else if !wamp.IsReservedURI(topic) {
		c.seenOnceTopicHashes[h%seenOnceTableSize] = 0
		m = c.addTopic(x, topic)
	}

	m.topicHash = h
	m.recompute(x, c.keptTopics, topic)
	return m
}

// matchesOf returns the matches of a valid topic, from the cache if possible.
func (b *Broker) matchesOf(r *route.Realm, topic []byte) *topicMatches {
	x := b.topicMatchCache.realmCacheOf(r)
	if m := b.topicMatchCache.cachedMatches(x, topic); m != nil {
		return m
	}
	return b.topicMatchCache.computeMatches(x, topic)
}

func (c *matchCache) addTopic(x *realmCache, topic []byte) *topicMatches {
	if c.cachedTopicCount >= session.MaxCachedTopics {
		c.clear()
	}
	if x.topics == nil {
		x.topics = map[string]*topicMatches{}
	}

	c.cachedTopicCount++
	m := &topicMatches{}
	x.topics[string(topic)] = m
	return m
}

func (c *matchCache) clear() {
	c.cachedTopicCount = 0
	for _, x := range c.realms {
		if x != nil {
			x.topics = nil
		}
	}
}

// nonZeroHash returns the FNV-1a hash of b, with the lowest bit set so that it is never 0.
func nonZeroHash(b []byte) uint32 {
	h := uint32(2166136261)
	for _, c := range b {
		h = (h ^ uint32(c)) * 16777619
	}
	return h | 1
}

// ApplyPolicy drops the cached matches after a reload, which may have changed histories and valid
// URIs.
func (b *Broker) ApplyPolicy() { b.topicMatchCache.setPolicy(b.core.Config.Realms.Policy()) }

// ForgetRealm drops the cached matches of a realm that has been freed.
func (b *Broker) ForgetRealm(r *route.Realm) {
	if c := &b.topicMatchCache; r.Index < len(c.realms) {
		c.realms[r.Index] = nil
	}
}
