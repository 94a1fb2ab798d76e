package pertopic

import (
	"cmp"
	"container/heap"
	"maps"
	"slices"
	"strings"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

const (
	// These approximate the memory of the structs and their entries in maps and lists.
	realmOverheadBytes         = 512
	evictionGroupOverheadBytes = 128
	topicOverheadBytes         = 288
	recordOverheadBytes        = 56
	// smallTopicBytes is the size up to which topics count as equal in eviction. Otherwise
	// abandoned topics would displace every new one whose first event is slightly larger.
	smallTopicBytes = 2 << 10
)

// Key names a topic.
type Key struct{ Realm, Topic string }

// Store holds events in memory, within a budget. Past the budget it evicts the oldest event of the
// largest topic of the largest configuration entry in the largest realm. The zero Store is empty
// and has no budget to spend.
type Store struct {
	BudgetBytes int // in bytes

	headroom          *Headroom // may be nil
	bytes             int
	evictedEventCount uint64
	onEviction        func(wire.HistoryRecord) // may be nil
	realms            map[string]*realm
	realmsBySize      evictionHeap[*realm] // the realms that have events, ordered for eviction
	topicList         []*Topic
	deficits          deficitCounts
	clearedTopicPool  reserve.Pool       // the memory of the cleared topics without events, by realm
	syncedBudget      *route.RealmBudget // the memory of the synced topics, which bytes does not include
	syncedExpiry      syncedExpiry

	clockLead int64 // see logEditor.clockLead
	// is called when a topic without events may lack some; may be nil
	onTopicEvicted func(addressedCell)
	changeListener ChangeListener // may be nil
	// reports whether this node is not a replica of a topic; may be nil
	onlyForwards    func(*Topic) bool
	onRetryReplaced func(k Key, retry, original int64) // see logEditor.onRetryReplaced
}

type realm struct {
	evictionRank
	name                 string
	topics               map[string]*Topic
	evictionGroupsBySize evictionHeap[*evictionGroup]
	peakTopicCount       int // the peak size of the topics map

	evictableTopicCount, syncedTopicCount int
}

// evictionGroup holds the topics of a realm that one configuration entry matches.
type evictionGroup struct {
	evictionRank
	match        wamp.Match
	pattern      string
	topicsBySize evictionHeap[*Topic]
}

// Topic is the history of one topic. Until it is removed, it has at least one event, has been
// cleared, or has to recognize retries of its dropped events.
type Topic struct {
	evictionRank
	realm *realm
	// the topics of the same configuration entry; nil if this topic is synced, or cleared and
	// without events
	evictionGroup *evictionGroup
	name          string
	limits        route.TopicLimits
	storeIndex    int // the index in Store.topicList; -1 once it is removed
	eventLog
	replicaPlacement
}

// Key returns the topic's name.
func (t *Topic) Key() Key { return Key{t.realm.name, t.name} }

// IsRemoved reports whether the store no longer has t. It may have a new Topic with the same key.
func (t *Topic) IsRemoved() bool { return t.storeIndex < 0 }

// Len returns the number of topics.
func (s *Store) Len() int { return len(s.topicList) }

// TopicAt returns a topic by its index. Removing a topic moves the last one, so a loop that counts
// down misses none.
func (s *Store) TopicAt(i int) *Topic { return s.topicList[i] }

// Bytes returns the approximate memory in use, which does not exceed the budget and its headroom.
func (s *Store) Bytes() int { return s.bytes }

// EvictedEventCount returns the number of events that were evicted because of the budget.
func (s *Store) EvictedEventCount() uint64 { return s.evictedEventCount }

// Get returns a topic, or nil.
func (s *Store) Get(k Key) *Topic {
	if r := s.realms[k.Realm]; r != nil {
		return r.topics[k.Topic]
	}
	return nil
}

// merge merges the dropSummary m, which may be nil, and the records into the topic k, and returns
// the topic. If nothing remains of the topic, its IsRemoved method returns true. entry is the
// configuration for a new topic, and wallMillis is the Unix time in milliseconds.
func (s *Store) merge(
	wallMillis int64,
	k Key,
	entry route.TopicHistory,
	m *dropSummary,
	records []wire.HistoryRecord,
) *Topic {
	bytesBefore := s.bytes
	t := s.Get(k)
	if t == nil {
		t = s.createTopic(k, entry)
	}
	s.setDisks(t, entry)

	if t.evictionGroup == nil && !t.isSynced() {
		s.chargeClearedTopic(t, 0)
		s.addToEvictionGroup(t, entry)
	}

	s.editLog(wallMillis, t, func(e logEditor) {
		e.defersDeletions = t.isSynced()
		e.unite(m, records)
		s.trim(t, e)
	})

	if t.isSynced() {
		return t
	}

	limit := s.BudgetBytes
	if s.bytes > limit && s.headroom.isOpen() {
		limit += s.headroom.usableBytes(bytesBefore)
	}
	for s.bytes > limit && len(s.realmsBySize) > 0 {
		s.evictOne(wallMillis)
	}

	// Nothing is left to evict, so cleared topics fill the budget. The bound holds even then.
	if s.bytes > limit && !t.IsRemoved() {
		s.Remove(t)
	}
	return t
}

func (s *Store) evictOne(wallMillis int64) {
	s.evictFrom(wallMillis, s.realmsBySize[0].evictionGroupsBySize[0].topicsBySize[0])
}

// evictFrom drops the oldest event of t. If that is the last one, it also drops what t has stored
// to recognize retries.
func (s *Store) evictFrom(wallMillis int64, t *Topic) {
	s.editLog(wallMillis, t, func(e logEditor) {
		if len(e.records) > 0 {
			if s.onEviction != nil {
				s.onEviction(e.records[0])
			}
			s.evictedEventCount++
			e.evictOldest()
		}

		if len(e.records) == 0 && e.dropSummary.clearedAt == 0 {
			e.dropSummary.droppedSequences = nil
		}
	})
}

// trim applies the size limits to the log of t, which e edits.
func (s *Store) trim(t *Topic, e logEditor) {
	// onlyForwards may have to compute the placement, so it is called only if there is something to
	// trim.
	e.isPartial = t.exceeds(t.limits) && s.onlyForwards != nil && s.onlyForwards(t)
	e.trimToLimits()
}

// editLog changes the log of t.
func (s *Store) editLog(wallMillis int64, t *Topic, change func(logEditor)) {
	before := t.bounds()
	isNew := len(t.records) == 0 && t.dropSummary == nil
	wasStored := t.dropSummary != nil

	e := logEditor{
		eventLog:        &t.eventLog,
		limits:          t.limits,
		wallMillis:      wallMillis,
		clockLead:       s.clockLead,
		key:             t.Key(),
		changeListener:  s.changeListener,
		onRetryReplaced: s.onRetryReplaced,
	}
	change(e)

	if len(t.records) == 0 && t.dropSummary != nil {
		s.settleEmptyTopic(t, e, isNew)
	}

	switch m := t.dropSummary; {
	case s.changeListener == nil:
		// There is no listener to notify.
	case m == nil && wasStored:
		s.changeListener.BoundsRemoved(t.Key(), false)
	case m != nil && (m.Bounds != before || m.sequencesHaveChanged):
		m.sequencesHaveChanged = false
		s.changeListener.BoundsChanged(t.Key())
	}

	if len(t.records) <= cap(t.records)/3 {
		t.records = append([]wire.HistoryRecord(nil), t.records...)
	}

	s.updateSizeAccounting(t)
}

// settleEmptyTopic reports the events that a topic without events may lack, and drops its
// dropSummary unless that is still needed. isNew is true if the topic has never had events on this
// node.
func (s *Store) settleEmptyTopic(t *Topic, e logEditor, isNew bool) {
	m := t.dropSummary
	if e.trimHasExpired(m.lastTrimmed) {
		m.Bounds = Bounds{evictedUpToTimestamp: m.evictedUpToTimestamp, clearedAt: m.clearedAt}
	}

	lostUpTo := m.evictedUpToTimestamp
	isPreserved := s.preservesEmptyTopic(t)
	// lastTrimmed is about to disappear with the topic. If a read would have derived a notice from
	// it, the evictionTable takes over.
	if !isPreserved && !isNew && e.mayLackTrimmedEvents(m.lastTrimmed) {
		lostUpTo = max(lostUpTo, m.lastTrimmed.timestamp)
	}

	if g := t.evictionGroup; lostUpTo != 0 && g != nil && s.onTopicEvicted != nil {
		s.onTopicEvicted(cellOfTopic(t.Key(), entryHashOf(g.match, g.pattern), t.limits.MaxAge, lostUpTo))
	}
	if !isPreserved {
		t.dropSummary = nil
	}
}

// Configure assigns t to an entry of the history configuration. The entry's limits take effect with
// the next TrimToLimits.
func (s *Store) Configure(t *Topic, entry route.TopicHistory) {
	t.limits = entry.TopicLimits
	s.setDisks(t, entry)
	if t.evictionGroup != nil && !t.evictionGroup.belongsToConfigEntry(entry) {
		s.setTopicSize(t, 0)
		s.removeFromEvictionGroup(t)
		s.addToEvictionGroup(t, entry)
	}
}

// TrimToLimits drops the events of t that exceed its limits or have expired.
func (s *Store) TrimToLimits(wallMillis int64, t *Topic) {
	s.editLog(wallMillis, t, func(e logEditor) {
		s.trim(t, e)
		e.removeExpired()
	})
}

// applySizeLimits is TrimToLimits without the maximum age.
func (s *Store) applySizeLimits(wallMillis int64, t *Topic) {
	s.editLog(wallMillis, t, func(e logEditor) {
		e.defersDeletions = t.isSynced()
		s.trim(t, e)
	})
}

// Remove drops a topic.
func (s *Store) Remove(t *Topic) { s.remove(t, false) }

func (s *Store) remove(t *Topic, handedOver bool) {
	if s.changeListener != nil {
		for _, r := range t.records {
			s.changeListener.EventDropped(t.Key(), r, handedOver)
		}
		if t.dropSummary != nil {
			s.changeListener.BoundsRemoved(t.Key(), handedOver)
		}
	}

	t.eventLog = eventLog{}
	s.updateSizeAccounting(t)
}

func (s *Store) createTopic(k Key, entry route.TopicHistory) *Topic {
	r := s.realms[k.Realm]
	if r == nil {
		if s.realms == nil {
			s.realms = map[string]*realm{}
		}
		r = &realm{name: strings.Clone(k.Realm), topics: map[string]*Topic{}}
		r.bytes = realmOverheadBytes + allocatedBytes(len(r.name))
		s.realms[r.name] = r
	}

	t := &Topic{realm: r, name: strings.Clone(k.Topic), limits: entry.TopicLimits, storeIndex: len(s.topicList)}
	r.topics[t.name] = t
	s.topicList = append(s.topicList, t)
	r.peakTopicCount = max(r.peakTopicCount, len(r.topics))
	t.disks = uint8(entry.Disks)
	s.countTopic(t, 1)
	return t
}

func (g *evictionGroup) belongsToConfigEntry(entry route.TopicHistory) bool {
	return g.match == entry.Match && g.pattern == entry.Pattern
}

// addToEvictionGroup adds t to the group of a configuration entry. The accounted size of t must
// be 0.
func (s *Store) addToEvictionGroup(t *Topic, entry route.TopicHistory) {
	r := t.realm
	if len(r.evictionGroupsBySize) == 0 {
		heap.Push(&s.realmsBySize, r)
	}

	i := slices.IndexFunc(r.evictionGroupsBySize, func(g *evictionGroup) bool { return g.belongsToConfigEntry(entry) })
	if i >= 0 {
		t.evictionGroup = r.evictionGroupsBySize[i]
	} else {
		t.evictionGroup = &evictionGroup{match: entry.Match, pattern: entry.Pattern}
		r.bytes += evictionGroupOverheadBytes
		s.bytes += evictionGroupOverheadBytes
		heap.Push(&r.evictionGroupsBySize, t.evictionGroup)
	}

	heap.Push(&t.evictionGroup.topicsBySize, t)
}

// removeFromEvictionGroup removes t from its group. The accounted size of t must be 0.
func (s *Store) removeFromEvictionGroup(t *Topic) {
	r := t.realm
	g := t.evictionGroup
	heap.Remove(&g.topicsBySize, t.heapIndex)

	switch {
	case len(g.topicsBySize) == 0:
		heap.Remove(&r.evictionGroupsBySize, g.heapIndex)
		r.bytes -= evictionGroupOverheadBytes
		s.bytes -= evictionGroupOverheadBytes
	case len(g.topicsBySize) < cap(g.topicsBySize)/4:
		g.topicsBySize = slices.Clone(g.topicsBySize)
	}

	if len(r.evictionGroupsBySize) == 0 {
		heap.Remove(&s.realmsBySize, r.heapIndex)
	}
	t.evictionGroup = nil
}

// setTopicSize sets the size of t, and updates the eviction order of the topics and groups in its
// realm.
func (s *Store) setTopicSize(t *Topic, bytes int) {
	r := t.realm
	g := t.evictionGroup
	growth := bytes - t.bytes

	t.bytes = bytes
	g.bytes += growth
	r.bytes += growth
	s.bytes += growth

	g.newestTimestamp = max(g.newestTimestamp, t.newestTimestamp)
	r.newestTimestamp = max(r.newestTimestamp, t.newestTimestamp)

	heap.Fix(&g.topicsBySize, t.heapIndex)
	heap.Fix(&r.evictionGroupsBySize, g.heapIndex)
}

// updateSizeAccounting updates the sizes and the eviction order after t has changed. It removes t
// if t has neither events nor dropSummary.
func (s *Store) updateSizeAccounting(t *Topic) {
	r := t.realm
	switch n := len(t.records); {
	case t.isSynced():
		s.accountSyncedTopic(t)
	case n > 0:
		t.newestTimestamp = t.records[n-1].Stamp
		s.setTopicSize(t, t.memoryBytes())
	case t.evictionGroup != nil && t.dropSummary != nil && t.dropSummary.clearedAt == 0:
		// The topic can still be evicted.
		s.setTopicSize(t, t.memoryBytes())
	default:
		s.accountEmptyTopic(t)
	}

	if len(r.evictionGroupsBySize) > 0 {
		heap.Fix(&s.realmsBySize, r.heapIndex)
	}
	if len(r.topics) == 0 {
		delete(s.realms, r.name)
	}
}

func (s *Store) accountEmptyTopic(t *Topic) {
	if t.evictionGroup != nil {
		s.setTopicSize(t, 0)
		s.removeFromEvictionGroup(t)
	}

	if t.dropSummary != nil {
		s.chargeClearedTopic(t, t.memoryBytes())
		return
	}

	s.chargeClearedTopic(t, 0)
	s.unlinkTopic(t)
}

// memoryBytes returns the approximate size of t.
func (t *Topic) memoryBytes() int {
	records := allocatedBytes(cap(t.records)*recordOverheadBytes) + t.payloadBytes + t.payloadBytes/8 + 8*len(t.records)
	return topicOverheadBytes + allocatedBytes(len(t.name)) + records + t.dropSummary.memoryBytes()
}

func (s *Store) unlinkTopic(t *Topic) {
	r := t.realm
	last := len(s.topicList) - 1
	delete(r.topics, t.name)
	s.deficits.set(t, lacksNothing)
	s.countTopic(t, -1)

	moved := s.topicList[last]
	s.topicList[t.storeIndex] = moved
	moved.storeIndex = t.storeIndex
	s.topicList[last] = nil
	s.topicList = s.topicList[:last]
	t.storeIndex = -1

	if len(r.topics) < r.peakTopicCount/4 { // rebuild the map to free memory, because Go maps do not shrink
		r.topics = maps.Collect(maps.All(r.topics))
		r.peakTopicCount = len(r.topics)
	}
}

// allocatedBytes approximates the size that the allocator reserves for n bytes.
func allocatedBytes(n int) int { return n + n/8 + 8 }

// evictionRank holds the sort keys and the index of a realm, group or topic in an evictionHeap.
type evictionRank struct {
	bytes           int
	newestTimestamp int64 // the ordering timestamp of the latest event
	heapIndex       int
}

func (r *evictionRank) evictionRankOf() *evictionRank { return r }

// evictionHeap is a heap whose first item is the next to evict from: the largest, and among equals
// the one that has been idle longest.
type evictionHeap[T interface{ evictionRankOf() *evictionRank }] []T

func (h evictionHeap[T]) Len() int { return len(h) }

func (h evictionHeap[T]) Less(i, j int) bool {
	a := h[i].evictionRankOf()
	b := h[j].evictionRankOf()
	return cmp.Or(cmp.Compare(max(b.bytes, smallTopicBytes), max(a.bytes, smallTopicBytes)),
		cmp.Compare(a.newestTimestamp, b.newestTimestamp)) < 0
}

func (h evictionHeap[T]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].evictionRankOf().heapIndex = i
	h[j].evictionRankOf().heapIndex = j
}

func (h *evictionHeap[T]) Push(x any) {
	x.(T).evictionRankOf().heapIndex = len(*h)
	*h = append(*h, x.(T))
}

func (h *evictionHeap[T]) Pop() any {
	last := len(*h) - 1
	x := (*h)[last]
	*h = slices.Delete(*h, last, last+1)
	return x
}
