package topics

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
	"strings"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/pattern"
)

// RetainedEvent is a publication that is stored for later subscribers
// (advanced/pubsub_event_retention.md).
type RetainedEvent struct {
	Topic string
	ID    uint64 // the publication ID
	// Publisher is the session ID of the publisher.
	Publisher uint64
	ExcludeMe bool // the event is not delivered to its publisher
	// Void marks a tombstone: a placeholder for an event that was deleted or could not be stored.
	// If the latest event for a new subscriber is a tombstone, the subscriber receives no retained
	// event, because it would mistake an older event for the latest one.
	Void   bool
	Filter Filter // restricts which subscribers may receive the event
	Body   string // the event's other details and its payload, in an encoding that is opaque to this package

	// Clock is the value of the hybrid logical clock when the event was retained, and Node is the
	// name of the node that retained it. Of two events with the same key, the one with the greater
	// (Clock, Node) pair wins.
	Clock uint64
	Node  string
}

// Newer reports whether e supersedes x, an event with the same topic and filter.
func (e *RetainedEvent) Newer(x *RetainedEvent) bool {
	return cmp.Or(cmp.Compare(e.Clock, x.Clock), strings.Compare(e.Node, x.Node)) > 0
}

// Key identifies the event's topic and filter. An event replaces the one with the same key.
func (e *RetainedEvent) Key() string { return e.Topic + " " + e.Filter.canonicalKey() }

// Admits reports whether the given subscriber would have received the event when it was published.
func (e *RetainedEvent) Admits(session uint64, authID, authRole string) bool {
	return !(e.ExcludeMe && session == e.Publisher) && e.Filter.Admits(session, authID, authRole)
}

// retainedEventOverhead approximates an event's memory besides its strings: the struct and the
// references to it.
const retainedEventOverhead = 400

// Size returns the approximate memory usage of the event in bytes.
func (e *RetainedEvent) Size() int { return retainedEventOverhead + len(e.Topic) + len(e.Body) }

// Retained holds the retained events of one realm: the latest event for each topic and filter. A
// subscriber that is excluded from the latest event therefore receives the latest one that it is
// eligible for (RET-04).
//
// A Retained is immutable and safe for concurrent reads, but only one goroutine may make edits. A
// nil or zero Retained is empty.
type Retained struct {
	topics          pattern.Map[TopicEvents]
	tombstoneTopics pattern.Map[TopicEvents] // the topics that have only tombstones (Void events), which Scan skips
	topicsByName    *tree[string]            // the keys of topics, in order

	eventCount, totalBytes int
	// the number and size of the tombstones, which also count toward the two totals above
	tombstoneCount, tombstoneBytes int
}

// Len returns the number of events.
func (r *Retained) Len() int {
	if r == nil {
		return 0
	}
	return r.eventCount
}

// Bytes returns the approximate memory usage of the events.
func (r *Retained) Bytes() int {
	if r == nil {
		return 0
	}
	return r.totalBytes
}

// Live returns the number and approximate size of the events, excluding tombstones (see
// [RetainedEvent.Void]).
func (r *Retained) Live() (events, bytes int) {
	if r == nil {
		return 0, 0
	}
	return r.eventCount - r.tombstoneCount, r.totalBytes - r.tombstoneBytes
}

// Get returns the event of topic whose filter equals f, or nil if there is none.
func (r *Retained) Get(topic string, f *Filter) *RetainedEvent { return r.Of(topic).Get(f) }

// Of returns the events of a topic, or nil if it has none.
func (r *Retained) Of(topic string) *TopicEvents {
	if r == nil {
		return nil
	}

	if t := r.topics.Get(wamp.Exact, topic); t != nil {
		return t
	}
	return r.tombstoneTopics.Get(wamp.Exact, topic)
}

// With returns a Retained in which e replaces the event with the same topic and filter. It sorts
// the filter of e and takes ownership of e.
func (r *Retained) With(e *RetainedEvent) *Retained {
	e.Filter.Sort()

	out := &Retained{}
	if r != nil {
		*out = *r
	}

	before := r.Of(e.Topic)
	others := before
	if old := before.Get(&e.Filter); old != nil {
		others = before.without(old)
		out.adjustTotals(old, -1)
	}

	out.adjustTotals(e, 1)
	out.setTopicEvents(e.Topic, before, others.with(e))
	return out
}

func (r *Retained) adjustTotals(e *RetainedEvent, sign int) {
	r.eventCount += sign
	r.totalBytes += sign * e.Size()
	if e.Void {
		r.tombstoneCount += sign
		r.tombstoneBytes += sign * e.Size()
	}
}

// maxCopiedTopicBytes is the longest name of which topicsByName has its own copy, so that a new
// event leaves the tree unchanged. The copy of a longer name would exceed what the budgets charge.
const maxCopiedTopicBytes = 128

// setTopicEvents replaces the events of a topic.
func (r *Retained) setTopicEvents(topic string, before, after *TopicEvents) {
	oldMap := r.topicMapFor(before)
	newMap := r.topicMapFor(after)
	if oldMap != nil && oldMap != newMap {
		*oldMap = oldMap.Without(wamp.Exact, topic)
	}
	if oldMap == &r.topics && oldMap != newMap {
		r.topicsByName = r.topicsByName.without(positionOfTopic(topic))
	}

	if newMap == nil {
		return
	}

	*newMap = newMap.With(wamp.Exact, after.latest.Topic, after)

	// A name in the tree must not keep a replaced event in memory.
	switch {
	case newMap != &r.topics:
	case len(topic) > maxCopiedTopicBytes:
		r.topicsByName = r.topicsByName.with(after.latest.Topic, positionOfTopic(topic))
	case oldMap != newMap:
		r.topicsByName = r.topicsByName.with(strings.Clone(topic), positionOfTopic(topic))
	}
}

func positionOfTopic(topic string) func(string) int {
	return func(other string) int { return strings.Compare(topic, other) }
}

// topicMapFor returns the map in which a topic with these events belongs: r.tombstoneTopics if all
// are tombstones, and otherwise r.topics. It returns nil if there are no events.
func (r *Retained) topicMapFor(events *TopicEvents) *pattern.Map[TopicEvents] {
	switch {
	case events == nil:
		return nil
	case events.HasValue():
		return &r.topics
	}
	return &r.tombstoneTopics
}

// Last returns the next event to evict, or nil if r is empty. It takes the last topic in the order
// of [Retained.All], and of that topic's events the one whose encoded filter sorts last. It returns
// a tombstone only if all events are tombstones.
//
// The eviction order of two events depends neither on other events nor on clocks. Nodes that have
// seen the same topics and filters, and hold the same number of events, therefore hold the same
// events.
func (r *Retained) Last() *RetainedEvent {
	if r.Len() == 0 {
		return nil
	}

	topics := &r.topics
	if r.tombstoneCount == r.eventCount {
		topics = &r.tombstoneTopics
	}

	return topics.LastExactValue().nextToEvict()
}

// Without returns a Retained without e, which must be in r.
func (r *Retained) Without(e *RetainedEvent) *Retained {
	before := r.Of(e.Topic)
	after := before.without(e)

	out := *r
	out.adjustTotals(e, -1)
	out.setTopicEvents(e.Topic, before, after)
	return &out
}

// AppendFor appends the retained events for a new subscriber to dst, sorted by topic. For each
// topic that matches k, this is the latest event that the subscriber would have received.
func (r *Retained) AppendFor(dst []*RetainedEvent, k Key, session uint64, authID, authRole string) []*RetainedEvent {
	for _, events := range r.Scan(k, "") {
		if e := events.LatestFor(session, authID, authRole); e != nil {
			dst = append(dst, e)
		}
	}
	return dst
}

// Scan iterates in order over the topics that match k and sort after the given topic. It yields
// each topic with its events. For a wildcard pattern, it also visits topics that
// share the pattern's first components but do not match. It yields those with nil events, so that
// the calling code can bound its work and continue from any topic.
func (r *Retained) Scan(k Key, after string) iter.Seq2[string, *TopicEvents] {
	return func(yield func(string, *TopicEvents) bool) {
		if r == nil {
			return
		}

		if k.Match == wamp.Exact {
			if t := r.topics.Get(wamp.Exact, k.Topic); t != nil && t.latest.Topic > after {
				yield(t.latest.Topic, t)
			}
			return
		}

		prefix := k.Topic
		var wildcard pattern.Map[Key]
		if k.Match == wamp.Wildcard {
			wildcard = wildcard.With(k.Match, k.Topic, &k)
			if empty := strings.Index("."+prefix, ".."); empty >= 0 {
				prefix = prefix[:empty]
			}
		}

		r.topicsByName.ascendFrom(positionOfTopic(max(prefix, after)), func(topic string) bool {
			switch {
			case !strings.HasPrefix(topic, prefix):
				return false
			case topic == after:
				return true
			case k.Match == wamp.Wildcard && wildcard.BestMatch(wamp.UnsafeBytes(topic)) == nil:
				return yield(topic, nil)
			}
			return yield(topic, r.Of(topic))
		})
	}
}

// All iterates over the events, in an order that is determined only by the events themselves.
func (r *Retained) All(yield func(*RetainedEvent) bool) {
	if r == nil {
		return
	}

	for _, topics := range [...]*pattern.Map[TopicEvents]{&r.tombstoneTopics, &r.topics} {
		for t := range topics.All {
			for e := range t.LatestFirst {
				if !yield(e) {
					return
				}
			}
		}
	}
}

// Topics iterates in no particular order over the topics that have an event other than a tombstone.
func (r *Retained) Topics(yield func(topic string) bool) {
	if r == nil {
		return
	}
	for t := range r.topics.All {
		if !yield(t.latest.Topic) {
			return
		}
	}
}

// canonicalKey returns a string that is equal for filters with the same lists, regardless of the
// order within each list.
func (f *Filter) canonicalKey() string { return string(f.appendCanonicalKey(nil)) }

func (f *Filter) appendCanonicalKey(b []byte) []byte {
	if f.Has == 0 {
		return b
	}

	b = append(b, byte(f.Has))
	for _, l := range [...][]uint64{f.Exclude, f.Eligible} {
		if !slices.IsSorted(l) {
			l = slices.Clone(l)
			slices.Sort(l)
		}

		b = binary.AppendUvarint(b, uint64(len(l)))
		for _, id := range l {
			b = binary.AppendUvarint(b, id)
		}
	}

	for _, l := range [...][][]byte{f.ExcludeAuthID, f.ExcludeAuthRole, f.EligibleAuthID, f.EligibleAuthRole} {
		if len(l) > 1 && !slices.IsSortedFunc(l, bytes.Compare) {
			l = slices.Clone(l)
			slices.SortFunc(l, bytes.Compare)
		}

		b = binary.AppendUvarint(b, uint64(len(l)))
		for _, t := range l {
			b = append(binary.AppendUvarint(b, uint64(len(t))), t...)
		}
	}
	return b
}

// Prefers returns a node's rendezvous hashing score for an item. The node with the highest score
// owns the item. Nodes with the same view of the cluster choose the same owner without
// coordination, and a membership change moves as few items as possible. The first argument is the
// [Hash] of the node's name, and the second is the Hash of the item's name or a random ID.
func Prefers(node, item uint64) uint64 {
	h := node ^ item
	// The splitmix64 finalizer spreads the bits, because names often differ only at the end.
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}

// Hash returns the 64-bit FNV-1a hash of name, which is the same on all nodes.
func Hash(name string) uint64 {
	h := uint64(14695981039346656037) // the offset basis of FNV-1a
	for i := range len(name) {
		h = (h ^ uint64(name[i])) * 1099511628211
	}
	return h
}
