package tables

import (
	"slices"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// metaEvents derives the meta events of all registrations and subscriptions in the cluster for this
// node's subscribers (advanced/meta_api_registrations.md, meta_api_subscriptions.md). Events follow
// the order in which the changes arrive. on_create precedes the event of the first session, and
// on_delete follows that of the last, so every subscriber sees a consistent sequence.
//
// A registration's element names its session, but a subscription's element does not. A node
// therefore reports its subscribers with notes: elements that it adds to its set and removes at
// once. It does so only while there is a listener, which is a client that subscribes to these meta
// events (Snapshot.Watched). If a node misses a note during a partition, it reports the unsubscribe
// when the session or the subscription ends.
//
// A node that becomes unreachable causes no events. When it returns, the differences are reported,
// removals first. Without listeners, the only state is the count of subscriptions to these events.
//
// Subscriptions to reserved topics cause no events (UMA-04), because a listener would otherwise
// receive events about its own subscription.
type metaEvents struct {
	tables    *Tables
	directory *Directory
	realms    []realmMetaEvents
	nodes     [topics.MaxNodes]nodeMetaEvents
	// the permanently lost nodes, whose subscriptions have ended even if they are still in the
	// tables
	lostNodes topics.NodeSet

	// unreportedRemovalCounts counts, for each registration or subscription, the callees or
	// interests that were removed because their node is unreachable, and whose removal has not
	// caused a meta event yet.
	unreportedRemovalCounts map[tableKey]int
	// the number of callees per registration whose on_register is still deferred
	unreportedCalleeCounts map[tableKey]int
}

// realmMetaEvents is the meta event state of one realm. Its maps are empty while no local client
// subscribes to subscription meta events.
type realmMetaEvents struct {
	// the numbers of subscriptions in the cluster to subscription and registration meta events
	subscriptionListenerCount, registrationListenerCount int
	// the number of subscriptions in the cluster to users' online and offline events
	userListenerCount int

	// new subscriptions, whose on_create waits until their first subscriber is known
	topicsAwaitingCreateEvent map[tableKey]struct{}
	// the subscriptions for which on_subscribe was published, by session
	topicsBySession map[uint64][]tableKey
	// the subscribers for which on_subscribe was published, by subscription
	subscribersByTopic     map[tableKey][]trackedSubscriber
	trackedSubscriberCount int                 // the total number of subscribers in subscribersByTopic
	lastUnsubscriber       map[tableKey]uint64 // the session that unsubscribed last, for on_delete
}

type trackedSubscriber struct {
	session uint64
	node    route.NodeSlot
}

// nodeMetaEvents records the callees and interests of an unreachable node, so that the differences
// can be reported when it returns.
type nodeMetaEvents struct {
	// the node's callees when it became unreachable, with their registration ids
	calleesBeforeUnreachable map[sessionEntryKey]uint64
	topicsBeforeUnreachable  map[tableKey]struct{} // the node's interests when it became unreachable
	// untrackedRealms holds the realms in which no local client listened to meta events when the
	// node became unreachable. The node's callees and interests in these realms were not recorded,
	// so their changes cannot be reported.
	untrackedRealms map[int]struct{}
	addedCallees    []sessionEntryKey // the callees added while the node resends its set, whose on_register is deferred
}

// sessionEntryKey identifies a callee of a registration or a subscriber of a subscription.
type sessionEntryKey struct {
	tableKey
	session uint64
}

const (
	// maxTrackedSubscribers bounds the subscribers that are tracked for one realm while it has a
	// listener. Each takes about 150 bytes. If a node crashes, no on_unsubscribe is published for
	// those beyond the limit.
	maxTrackedSubscribers = 1 << 18
	// maxLastUnsubscribers bounds realmMetaEvents.lastUnsubscriber. The map is simply cleared when
	// it is full. That loses little, because an entry is used only if its subscription is deleted
	// right after the unsubscribe.
	maxLastUnsubscribers = 1 << 12
)

const (
	metaEventCreate         = iota // on_create of a subscription or registration
	metaEventSessionAdded          // on_subscribe or on_register
	metaEventSessionRemoved        // on_unsubscribe or on_unregister
	metaEventDelete
	numMetaEventKinds
)

var (
	subscriptionMetaTopics = [numMetaEventKinds]string{
		wamp.TopicSubscriptionCreate, wamp.TopicSubscribe, wamp.TopicUnsubscribe, wamp.TopicSubscriptionDelete,
	}
	registrationMetaTopics = [numMetaEventKinds]string{
		wamp.TopicRegistrationCreate, wamp.TopicRegister, wamp.TopicUnregister, wamp.TopicRegistrationDelete,
	}
)

// TellBy connects t to the directory d, which then publishes the meta events of registrations and
// subscriptions. It must be called once, while t and d are empty.
func (t *Tables) TellBy(d *Directory) {
	a := &metaEvents{
		tables:                  t,
		directory:               d,
		unreportedRemovalCounts: map[tableKey]int{},
		unreportedCalleeCounts:  map[tableKey]int{},
	}
	t.metaEvents = a
	d.metaEvents = a
}

func (m *metaEvents) realmState(i int) *realmMetaEvents {
	for len(m.realms) <= i {
		m.realms = append(m.realms, realmMetaEvents{})
	}
	return &m.realms[i]
}

// matchesAnyMetaTopic reports whether a subscription matches one of the topics.
func matchesAnyMetaTopic(match wamp.Match, uri string, topics *[numMetaEventKinds]string) bool {
	return slices.ContainsFunc(topics[:], func(topic string) bool { return auth.Matches(match, uri, topic) })
}

// hasListener reports whether this node has a subscriber for one of the meta event topics. The
// listeners parameter is the cluster-wide number of subscriptions to those topics, and lets the
// method return early if it is 0.
func (m *metaEvents) hasListener(realm, listeners int, topics *[numMetaEventKinds]string) bool {
	if listeners == 0 {
		return false
	}

	m.directory.addNewRealms()
	for _, topic := range topics {
		if m.directory.hasSubscriberIn(realm, topic) {
			return true
		}
	}
	return false
}

// hasSubscriptionListener reports whether a local client subscribes to the realm's subscription
// meta events. If none does, it also discards the realm's records of subscribers, which only those
// events need.
func (m *metaEvents) hasSubscriptionListener(realm int) bool {
	r := m.realmState(realm)
	if m.hasListener(realm, r.subscriptionListenerCount, &subscriptionMetaTopics) {
		return true
	}

	if r.trackedSubscriberCount > 0 || len(r.topicsAwaitingCreateEvent) > 0 || len(r.lastUnsubscriber) > 0 {
		*r = realmMetaEvents{
			subscriptionListenerCount: r.subscriptionListenerCount,
			registrationListenerCount: r.registrationListenerCount,
			userListenerCount:         r.userListenerCount,
		}
	}
	return false
}

// queueEvent queues a meta event that a session has caused. That session does not receive it
// (UMA-05).
func (m *metaEvents) queueEvent(k tableKey, eventKind int, session uint64, detail any) {
	topics := &subscriptionMetaTopics
	if k.kind == wire.Registration {
		topics = &registrationMetaTopics
	}
	if m.directory.hasSubscriberIn(k.realmIndex, topics[eventKind]) {
		m.directory.metaEventQueue.events = append(m.directory.metaEventQueue.events, queuedMetaEvent{
			realmIndex:        k.realmIndex,
			topic:             topics[eventKind],
			args:              []any{session, detail},
			excludedSessionID: session,
		})
	}
}

// hasSubscribers reports whether the subscription has subscribers on this node or on one that is
// not gone.
func (m *metaEvents) hasSubscribers(e *topics.Entry) bool {
	if e == nil {
		return false
	}
	nodes := e.Nodes
	nodes.AndNot(m.lostNodes)
	return e.Workers != 0 || !nodes.Empty()
}

// onInterestChanged updates the meta event state after a node has gained or lost its interest in a
// topic. The parameters before and after are the subscription's table entries before and after the
// change, and either may be nil.
func (m *metaEvents) onInterestChanged(
	k tableKey,
	id uint64,
	node route.NodeSlot,
	hasInterest bool,
	before, after *topics.Entry,
) {
	m.updateListenerCounts(k, before, after)
	if wamp.IsReservedURI(wamp.UnsafeBytes(k.uri)) {
		return
	}

	n := &m.nodes[node]
	hasLocalListener := m.hasSubscriptionListener(k.realmIndex)
	switch {
	case hasInterest:
		if _, wasHidden := n.topicsBeforeUnreachable[k]; wasHidden {
			delete(n.topicsBeforeUnreachable, k)
			m.decrementOrDelete(m.unreportedRemovalCounts, k)
			return
		}

		isTracked := hasLocalListener && !n.isUntracked(k.realmIndex)
		if isTracked && !m.hasSubscribers(before) && m.unreportedRemovalCounts[k] == 0 {
			m.deferCreateEvent(k)
		}
	case node != 0 && m.lostNodes.Has(uint8(node)):
		return // already reported by nodeGone
	case node != 0 && m.tables.unroutedNodes.Has(uint8(node)):
		if !hasLocalListener {
			n.setUntracked(k.realmIndex)
			return
		}

		if n.topicsBeforeUnreachable == nil {
			n.topicsBeforeUnreachable = map[tableKey]struct{}{}
		}
		n.topicsBeforeUnreachable[k] = struct{}{}
		m.unreportedRemovalCounts[k]++
	case hasLocalListener:
		m.reportInterestRemoved(k, id, node, after)
	}
}

func (m *metaEvents) deferCreateEvent(k tableKey) {
	r := m.realmState(k.realmIndex)
	if r.topicsAwaitingCreateEvent == nil {
		r.topicsAwaitingCreateEvent = map[tableKey]struct{}{}
	}
	if len(r.topicsAwaitingCreateEvent) < maxTrackedSubscribers {
		r.topicsAwaitingCreateEvent[k] = struct{}{}
	}
}

// updateListenerCounts updates the counts of subscriptions to meta events, and Snapshot.Watched.
func (m *metaEvents) updateListenerCounts(k tableKey, before, after *topics.Entry) {
	if (before == nil) == (after == nil) || (k.match == wamp.Exact && !wamp.IsReservedURI(wamp.UnsafeBytes(k.uri))) {
		return
	}

	delta := 1
	if after == nil {
		delta = -1
	}

	r := m.realmState(k.realmIndex)
	if matchesAnyMetaTopic(k.match, k.uri, &subscriptionMetaTopics) {
		r.subscriptionListenerCount += delta
		m.tables.draftSnapshots[k.realmIndex].Watched = r.subscriptionListenerCount > 0
	}
	if matchesAnyMetaTopic(k.match, k.uri, &registrationMetaTopics) {
		r.registrationListenerCount += delta
	}
	if auth.Matches(k.match, k.uri, TopicOnline) || auth.Matches(k.match, k.uri, TopicOffline) {
		r.userListenerCount += delta
	}
}

// reportInterestRemoved queues on_unsubscribe for a node's subscribers of a topic, and on_delete if
// the subscription has no other subscribers.
func (m *metaEvents) reportInterestRemoved(k tableKey, id uint64, node route.NodeSlot, after *topics.Entry) {
	for _, x := range slices.Clone(m.realmState(k.realmIndex).subscribersByTopic[k]) {
		if x.node == node {
			m.reportUnsubscribe(k, id, x.session)
		}
	}

	if !m.hasSubscribers(after) && m.unreportedRemovalCounts[k] == 0 {
		m.reportTopicDeleted(k, id)
	}
}

// reportTopicDeleted queues on_delete for a subscription, unless its on_create is still pending.
func (m *metaEvents) reportTopicDeleted(k tableKey, id uint64) {
	r := m.realmState(k.realmIndex)
	if _, createPending := r.topicsAwaitingCreateEvent[k]; createPending {
		delete(r.topicsAwaitingCreateEvent, k)
		return
	}

	session := r.lastUnsubscriber[k]
	delete(r.lastUnsubscriber, k)
	m.queueEvent(k, metaEventDelete, session, id)
}

// Subscriber handles OpSubscribed and OpUnsubscribed of a local session, and sends a
// wire.SubscriptionNote to the other nodes if they have listeners for subscription meta events. The
// caller must call it after adding the first subscriber's interest, and before removing the last
// one's.
func (t *Tables) Subscriber(op *route.Op, out []Effect) []Effect {
	r := t.openRealm(op.Realm)
	a := t.metaEvents
	if r == nil || a == nil {
		return out
	}

	k := tableKey{realmIndex: r.Index, kind: wire.Interest, match: op.Match, uri: op.URI}
	a.subscriberChanged(k, 0, op.Session, op.Kind == route.OpSubscribed)
	if !a.hasRemoteListener(r.Index) {
		return out
	}

	note := string(wire.AppendSubscriptionNote(t.scratchBuffer[:0], op.Realm, op.Match, op.URI, op.Session,
		op.Kind == route.OpSubscribed))
	out = append(out, Effect{Kind: TxPropose, Op: SetChange{Add: true, Element: note}})
	return append(out, Effect{Kind: TxPropose, Op: SetChange{Element: note}})
}

// hasRemoteListener reports whether a client of another node subscribes to the realm's subscription
// meta events.
func (m *metaEvents) hasRemoteListener(realm int) bool {
	if m.realmState(realm).subscriptionListenerCount == 0 {
		return false
	}
	for _, topic := range subscriptionMetaTopics {
		for _, e := range m.tables.draftSnapshots[realm].Broker.Match(wamp.UnsafeBytes(topic), nil) {
			if !e.Nodes.Empty() {
				return true
			}
		}
	}
	return false
}

// subscriberChanged queues the meta events for a session that has subscribed or unsubscribed.
func (m *metaEvents) subscriberChanged(k tableKey, node route.NodeSlot, session uint64, subscribed bool) {
	if wamp.IsReservedURI(wamp.UnsafeBytes(k.uri)) || !m.hasSubscriptionListener(k.realmIndex) {
		return
	}

	r := m.realmState(k.realmIndex)
	id := m.tables.existingOrNewEntryID(k)
	_, createPending := r.topicsAwaitingCreateEvent[k]
	switch {
	case subscribed && createPending:
		delete(r.topicsAwaitingCreateEvent, k)
		created := m.tables.wallClockMillis
		if e := m.tables.subscriptionEntry(k); e != nil {
			created = e.Created
		}
		m.queueEvent(k, metaEventCreate, session, subscriptionDetails(id, created, k.match, k.uri))
		fallthrough
	case subscribed:
		m.queueEvent(k, metaEventSessionAdded, session, id)
		r.trackSubscriber(k, trackedSubscriber{session, node})
	case !createPending:
		m.reportUnsubscribe(k, id, session)
	}
}

// reportUnsubscribe queues on_unsubscribe and stops tracking the subscriber.
func (m *metaEvents) reportUnsubscribe(k tableKey, id, session uint64) {
	r := m.realmState(k.realmIndex)
	r.untrackSubscriber(k, session)
	if r.lastUnsubscriber == nil || len(r.lastUnsubscriber) >= maxLastUnsubscribers {
		r.lastUnsubscriber = map[tableKey]uint64{}
	}
	r.lastUnsubscriber[k] = session
	m.queueEvent(k, metaEventSessionRemoved, session, id)
}

func (r *realmMetaEvents) trackSubscriber(k tableKey, x trackedSubscriber) {
	if r.trackedSubscriberCount >= maxTrackedSubscribers || slices.Contains(r.topicsBySession[x.session], k) {
		return
	}

	if r.topicsBySession == nil {
		r.topicsBySession = map[uint64][]tableKey{}
		r.subscribersByTopic = map[tableKey][]trackedSubscriber{}
	}

	r.trackedSubscriberCount++
	r.topicsBySession[x.session] = append(r.topicsBySession[x.session], k)
	r.subscribersByTopic[k] = append(r.subscribersByTopic[k], x)
}

func (r *realmMetaEvents) untrackSubscriber(k tableKey, session uint64) {
	keys := r.topicsBySession[session]
	i := slices.Index(keys, k)
	if i < 0 {
		return
	}

	r.trackedSubscriberCount--
	keys = slices.Delete(keys, i, i+1)
	if len(keys) == 0 {
		delete(r.topicsBySession, session)
	} else {
		r.topicsBySession[session] = keys
	}

	remaining := slices.DeleteFunc(r.subscribersByTopic[k], func(x trackedSubscriber) bool {
		return x.session == session
	})
	if len(remaining) == 0 {
		delete(r.subscribersByTopic, k)
	} else {
		r.subscribersByTopic[k] = remaining
	}
}

// sessionEnded queues on_unsubscribe for all tracked subscriptions of a session that has ended. It
// is called before the session's on_leave event is queued.
func (m *metaEvents) sessionEnded(realm int, session uint64) {
	if m == nil || realm >= len(m.realms) {
		return
	}
	for _, k := range slices.Clone(m.realms[realm].topicsBySession[session]) {
		m.reportUnsubscribe(k, m.tables.existingOrNewEntryID(k), session)
	}
}

// calleeAdded queues or defers the meta events for a new callee. The before parameter is the
// registration as it was without that callee, or nil.
func (m *metaEvents) calleeAdded(k tableKey, id uint64, c *procedures.Callee, before *procedures.Registration) {
	// If the callee count is unchanged, c only replaced an entry of the same session.
	if before != nil && len(before.Callees) == len(m.tables.registration(k).Callees) {
		return
	}

	n := &m.nodes[c.Node]
	key := sessionEntryKey{k, c.Session}
	hiddenID, wasHidden := n.calleesBeforeUnreachable[key]
	switch {
	case wasHidden:
		delete(n.calleesBeforeUnreachable, key)
		m.decrementOrDelete(m.unreportedRemovalCounts, k)

		if c.ID != 0 && c.ID != hiddenID { // the session has registered again meanwhile
			m.reportUnregister(k, hiddenID, c.Session, 0)
			m.reportRegister(k, id, c.Session, 0)
		}
	case n.isUntracked(k.realmIndex):
		return
	case c.Node != 0 && m.directory.sessionsByNode[c.Node].isSyncing:
		n.addedCallees = append(n.addedCallees, key)
		m.unreportedCalleeCounts[k]++
	default:
		m.reportRegister(k, id, c.Session, m.reportedCalleeCount(k, before))
	}
}

// reportedCalleeCount returns the number of a registration's callees for which on_register has been
// published, but not yet on_unregister.
func (m *metaEvents) reportedCalleeCount(k tableKey, r *procedures.Registration) int {
	n := m.unreportedRemovalCounts[k] - m.unreportedCalleeCounts[k]
	if r != nil {
		n += len(r.Callees)
	}
	return n
}

func (m *metaEvents) hasRegistrationListener(realm int) bool {
	return m.hasListener(realm, m.realmState(realm).registrationListenerCount, &registrationMetaTopics)
}

func (m *metaEvents) reportRegister(k tableKey, id, session uint64, otherCalleeCount int) {
	if !m.hasRegistrationListener(k.realmIndex) {
		return
	}

	// For listeners, a callee with an id of its own is a registration of its own.
	if r := m.tables.registration(k); r != nil && (otherCalleeCount <= 0 || id != r.KeyID) {
		created := *r
		created.ID = id
		m.queueEvent(k, metaEventCreate, session, registrationDetails(&created))
	}
	m.queueEvent(k, metaEventSessionAdded, session, id)
}

// calleeRemoved queues or defers the meta events for a removed callee. The after parameter is the
// registration without that callee, or nil if the registration has ended.
func (m *metaEvents) calleeRemoved(k tableKey, id uint64, c *procedures.Callee, after *procedures.Registration) {
	n := &m.nodes[c.Node]
	key := sessionEntryKey{k, c.Session}
	if i := slices.Index(n.addedCallees, key); i >= 0 {
		n.addedCallees = slices.Delete(n.addedCallees, i, i+1)
		m.decrementOrDelete(m.unreportedCalleeCounts, k)
		return
	}

	switch {
	case c.Node != 0 && m.lostNodes.Has(c.Node):
		return
	case c.Node != 0 && m.tables.unroutedNodes.Has(c.Node):
		if !m.hasRegistrationListener(k.realmIndex) {
			n.setUntracked(k.realmIndex)
			return
		}

		if n.calleesBeforeUnreachable == nil {
			n.calleesBeforeUnreachable = map[sessionEntryKey]uint64{}
		}
		n.calleesBeforeUnreachable[key] = id
		m.unreportedRemovalCounts[k]++
	default:
		m.reportUnregister(k, id, c.Session, m.reportedCalleeCount(k, after))
	}
}

func (m *metaEvents) reportUnregister(k tableKey, id, session uint64, otherCalleeCount int) {
	if !m.hasRegistrationListener(k.realmIndex) {
		return
	}
	m.queueEvent(k, metaEventSessionRemoved, session, id)

	// For listeners, a callee with an id of its own is a registration of its own.
	if r := m.tables.registration(k); otherCalleeCount <= 0 || (r != nil && id != r.KeyID) {
		m.queueEvent(k, metaEventDelete, session, id)
	}
}

func (m *metaEvents) decrementOrDelete(counts map[tableKey]int, k tableKey) {
	counts[k]--
	if counts[k] == 0 {
		delete(counts, k)
	}
}
