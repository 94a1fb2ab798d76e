package eventstore

import (
	"container/list"
	"encoding/binary"
	"strings"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/pattern"
)

const (
	// removalNoticePeriod is the delay between raising keptSubscriptions.expiredUpTo for an expired
	// subscription and removing the subscription. The delay lets the replicas learn of the removal
	// before it happens.
	removalNoticePeriod = 2 * second
	// keptSubscriptionOverheadBytes approximates the memory of a kept subscription in bytes.
	// resumeGracePeriodOverheadBytes is the additional memory while the subscription is kept
	// without subscribers.
	keptSubscriptionOverheadBytes  = 112
	resumeGracePeriodOverheadBytes = 176
	// uriComponentBytes approximates the memory for one URI component of a pattern in Topics. At
	// most maxURIComponents components are charged.
	uriComponentBytes = 176
	maxURIComponents  = 64
)

// SubscriptionKeepDuration returns how long a subscription is kept after its last subscriber has
// left, given the setting resume_grace. The time covers both the age that an idle session's
// position can have and the time for which the client may then be disconnected. A shorter time
// would cause gap notices: once any kept subscription has expired, a replica cannot prove that it
// has all events for older cursors.
func SubscriptionKeepDuration(grace int64) int64 {
	return grace + max(2*grace, housekeepingInterval+maxPositionLateness)
}

// Subscription identifies a kept subscription.
type Subscription struct {
	Realm string
	Match wamp.Match
	Topic string
}

// Element returns the table element by which a node announces that it keeps the subscription.
func (s *Subscription) Element() string {
	var scratch [128]byte
	return string(wire.AppendElementKey(scratch[:0], wire.KeptSubscription, s.Realm, s.Match, s.Topic))
}

func parseSubscription(element string) (Subscription, error) {
	e, err := wire.ParseElement(element)
	return Subscription{e.Realm, e.Match, e.URI}, err
}

func (s *Subscription) key() uint64 {
	return SubscriptionKey(s.Realm, s.Match, wamp.UnsafeBytes(s.Topic))
}

// memoryBytes approximates the memory that keeping the subscription takes.
func (s *Subscription) memoryBytes() int {
	n := len(s.Realm) + len(s.Topic)
	n += keptSubscriptionOverheadBytes + n/8
	if s.Match != wamp.Exact {
		n += uriComponentBytes * min(strings.Count(s.Topic, ".")+1, maxURIComponents)
	}
	return n
}

// keptSubscription is a node's entry for one kept subscription. Every node has an entry for each
// kept topic of the cluster, so the struct is limited to 48 bytes. Workers read only the first two
// fields, which never change.
type keptSubscription struct {
	key           [8]byte                // the result of Key; Topics.byKey uses these bytes as its string key
	bufferedSince timedPublicationNumber // every matching publication numbered above this point is buffered
	// the encoded subscription; shares its memory with the element in a subscribing node's set
	element     string
	subscribers *subscriberSet
}

func (k *keptSubscription) keyAsUint64() uint64 { return binary.BigEndian.Uint64(k.key[:]) }

func (k *keptSubscription) subscription() Subscription {
	s, _ := parseSubscription(k.element) // cannot fail, because the element was parsed or encoded before it was stored
	return s
}

// subscriberSet holds the nodes and workers that have subscribers of a kept subscription. Values
// are immutable and shared.
type subscriberSet struct {
	nodes   topics.NodeSet   // other nodes with subscribers
	workers topics.WorkerSet // workers of this node with subscribers
	// the remaining time for which the subscription is kept; nil while it has subscribers
	resumeGracePeriod *resumeGracePeriod
	wasLocal          bool // this node has had subscribers, or still has them
}

// resumeGracePeriod is the period for which a subscription is still kept after its last subscriber
// has left.
type resumeGracePeriod struct {
	subscription *keptSubscription
	// when the subscription lost its last subscriber, and a publication number above all used until
	// then
	startedAtPublication timedPublicationNumber
	endsAt               int64
	listElement          *list.Element // its entry in keptSubscriptions.resumeGracePeriods; nil if it has ended
	realm                *realmGracePeriods
	bytes                int // the memory of the subscription and the period
}

// keptSubscriptions tracks which subscriptions a node keeps: those with an x_keep subscriber on any
// node, and those whose last such subscriber left less than SubscriptionKeepDuration ago. The
// former are charged to a budget, and the latter use what is left of it (keeps_unheld.go).
type keptSubscriptions struct {
	resumeGrace          int64
	chargeRealmMemory    func(realm string, bytes int) // see RosterConfig.ChargeMemory
	mutableTopics        Topics
	lastTopicsSnapshot   *Topics // the last immutable copy of mutableTopics; nil if it was empty
	snapshotBatchNumber  uint64
	changedSinceSnapshot bool

	// shared values for the sets that have at most one node or worker
	internedSubscribers map[subscriberSet]*subscriberSet
	// how many kept subscriptions have subscribers on each node, indexed by slot
	countByNode [topics.MaxNodes]int

	// the periods for which subscriptions without subscribers are still kept, ordered by due
	resumeGracePeriods list.List
	// awaitingRemoval holds the periods from resumeGracePeriods that have ended, and whose
	// subscriptions have yet to be removed, ordered by due. An entry is outdated if its
	// subscription has had a subscriber since.
	awaitingRemoval []*resumeGracePeriod
	// expiredUpTo is the highest resumeGracePeriod.startedAtPublication of the periods that have
	// ended.
	expiredUpTo timedPublicationNumber
	unheld      unheldMemory
}

// add starts to keep a subscription. The parameter next is the point at which the next View takes
// effect, and from which the subscription's events are buffered. The caller must set the
// subscribers of the result.
func (k *keptSubscriptions) add(key uint64, element string, next timedPublicationNumber) *keptSubscription {
	x := &keptSubscription{bufferedSince: next, element: element, subscribers: k.internSubscribers(subscriberSet{})}
	binary.BigEndian.PutUint64(x.key[:], key)

	s := x.subscription()
	k.chargeRealmMemory(s.Realm, s.memoryBytes())

	k.mutableTopics.byKey = k.mutableTopics.byKey.With(wamp.Exact, wamp.UnsafeString(x.key[:]), x)
	k.mutableTopics.latestBufferingStart = next.number
	k.changedSinceSnapshot = true

	if s.Match != wamp.Exact {
		k.setPatterns(s.Realm, k.patternsOfRealm(s.Realm).With(s.Match, s.Topic, x))
	}
	return x
}

// remove deletes a kept subscription whose grace period has ended.
func (k *keptSubscriptions) remove(x *keptSubscription) {
	s := x.subscription()
	k.mutableTopics.byKey = k.mutableTopics.byKey.Without(wamp.Exact, wamp.UnsafeString(x.key[:]))
	k.changedSinceSnapshot = true
	if s.Match != wamp.Exact {
		k.setPatterns(s.Realm, k.patternsOfRealm(s.Realm).Without(s.Match, s.Topic))
	}
}

func (k *keptSubscriptions) patternsOfRealm(realm string) (m pattern.Map[keptSubscription]) {
	if p := k.mutableTopics.patterns.Get(wamp.Exact, realm); p != nil {
		m = *p
	}
	return m
}

func (k *keptSubscriptions) setPatterns(realm string, m pattern.Map[keptSubscription]) {
	if m.Len() == 0 {
		k.mutableTopics.patterns = k.mutableTopics.patterns.Without(wamp.Exact, realm)
	} else {
		k.mutableTopics.patterns = k.mutableTopics.patterns.With(wamp.Exact, realm, &m)
	}
}

// internSubscribers returns a pointer to a value that equals h. Sets with at most one node or
// worker, which are the most common, share one value and so need no allocation.
func (k *keptSubscriptions) internSubscribers(h subscriberSet) *subscriberSet {
	if h.nodes.Len()+h.workers.Len() > 1 {
		return new(h)
	}
	if k.internedSubscribers[h] == nil {
		k.internedSubscribers[h] = new(h)
	}
	return k.internedSubscribers[h]
}

// setSubscribed sets the subscribers of x, of which there is at least one, and cancels any pending
// expiry of x.
func (k *keptSubscriptions) setSubscribed(x *keptSubscription, nodes topics.NodeSet, workers topics.WorkerSet) {
	if l := x.subscribers.resumeGracePeriod; l != nil {
		s := x.subscription()
		k.chargeRealmMemory(s.Realm, s.memoryBytes())
		k.removeGracePeriod(l)
	}

	subscribers := k.internSubscribers(subscriberSet{
		nodes:    nodes,
		workers:  workers,
		wasLocal: x.subscribers.wasLocal || !workers.Empty(),
	})
	k.setSubscribers(x, subscribers)
}

// startResumeGracePeriod starts the period for which x is still kept without subscribers. It does
// nothing if that period has already started.
func (k *keptSubscriptions) startResumeGracePeriod(x *keptSubscription, next timedPublicationNumber) {
	if x.subscribers.resumeGracePeriod != nil {
		return
	}

	l := &resumeGracePeriod{
		subscription:         x,
		startedAtPublication: next,
		endsAt:               next.timeNanos + SubscriptionKeepDuration(k.resumeGrace),
	}

	k.addGracePeriod(l)
	k.setSubscribers(x, &subscriberSet{resumeGracePeriod: l, wasLocal: x.subscribers.wasLocal})
}

func (k *keptSubscriptions) setSubscribers(x *keptSubscription, h *subscriberSet) {
	for node := range x.subscribers.nodes.Each {
		k.countByNode[node]--
	}
	for node := range h.nodes.Each {
		k.countByNode[node]++
	}
	x.subscribers = h
}

func (k *keptSubscriptions) oldestResumeGracePeriod() *resumeGracePeriod {
	return k.resumeGracePeriods.Front().Value.(*resumeGracePeriod)
}

// removeExpired removes the kept subscriptions that have had no subscriber for too long. It reports
// whether k.expiredUpTo has risen.
func (k *keptSubscriptions) removeExpired(now int64) (raised bool) {
	before := k.expiredUpTo
	for n := 0; n < maxExpirationsPerTick && k.resumeGracePeriods.Len() > 0; n++ {
		l := k.oldestResumeGracePeriod()
		if l.endsAt > now {
			break
		}
		k.endGracePeriod(l, now)
	}

	for n := 0; n < maxExpirationsPerTick && len(k.awaitingRemoval) > 0 && k.awaitingRemoval[0].endsAt <= now; n++ {
		k.removeOldestEnded()
	}

	if len(k.awaitingRemoval) == 0 {
		k.awaitingRemoval = nil
	}

	return k.expiredUpTo != before
}

// wakeAt returns when removeExpired has work next, or 0. Deadlines are rounded up to a second,
// because after each expiry every worker notifies its replicas.
func (k *keptSubscriptions) wakeAt() (at int64) {
	if len(k.awaitingRemoval) > 0 {
		at = k.awaitingRemoval[0].endsAt
	}
	if k.resumeGracePeriods.Len() > 0 {
		at = machine.EarlierDeadline(at, k.oldestResumeGracePeriod().endsAt)
	}

	step := min(max(k.resumeGrace/2, 50*millisecond), second)
	return (at + step - 1) / step * step
}

// snapshotTopics returns an immutable copy of the kept subscriptions, or nil if there are none.
func (k *keptSubscriptions) snapshotTopics() *Topics {
	if !k.changedSinceSnapshot {
		return k.lastTopicsSnapshot
	}

	k.snapshotBatchNumber++
	t := k.mutableTopics
	t.byKey = k.mutableTopics.byKey.SnapshotAndStartBatch(k.snapshotBatchNumber)

	k.changedSinceSnapshot = false
	k.lastTopicsSnapshot = &t
	if t.Len() == 0 {
		k.lastTopicsSnapshot = nil
	}
	return k.lastTopicsSnapshot
}
