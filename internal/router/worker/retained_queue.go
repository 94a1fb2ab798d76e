package worker

import (
	"slices"
	"strings"
	"time"

	"kleeblatt/broker"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/router/wire"
	"kleeblatt/internal/wamp"
)

// A replay sends the retained events of a subscription, in the order of their topics. It sends a limited amount, called
// a page, per loop iteration, and pauses while the session's outbox is congested. Its only state is the last topic that
// it has visited, and each page reads the current retained events.
//
// Live events are not delayed by a replay. Before a live event is delivered on a topic that a replay has not reached,
// the replay sends that topic's retained event, unless the live event replaces the retained one. The worker then marks
// the topic, once for the whole realm, so that the running replays skip the topic later.

const (
	// maxReplayPageBytes and maxReplayPageWorkUnits limit how much a worker sends of retained events per loop
	// iteration, to about a millisecond of work. Visiting a retained event is one unit of work.
	maxReplayPageBytes     = 256 << 10
	maxReplayPageWorkUnits = 8192
	workUnitsPerReplaySend = 7
	// replayPollInterval is how often a replay checks on a session whose output is held for a payload conversion
	// or a quarantine, because no input reports when that output is released.
	replayPollInterval = int64(10 * time.Millisecond)
	// liveEventTimesPruneSlack delays the pruning of a realm's liveEventTimes. They are pruned when their number reaches
	// twice the number of the realm's retained events plus this constant.
	liveEventTimesPruneSlack = 4096
)

// retainedReplay tracks the progress of sending the retained events of one subscription to one session.
type retainedReplay struct {
	subscription
	subscriptionID, sessionID uint64
	authID, authRole          string
	slot                      uint32
	suppressLiveCopies        bool // the session must not get a replayed event a second time as a live event

	lastVisitedTopic string // the last topic that the replay has visited
	// the value of retainedReplaySet.liveEventClock when the replay started; topics with a later live event are skipped
	liveEventClockAtStart uint64
	subscriptionListIndex int // this replay's position in its list in retainedReplaySet.bySubscription
	repeatedSubscribes    []repeatedSubscribe
}

// repeatedSubscribe is a further SUBSCRIBE to a subscription whose retained events are still being sent. Its response
// waits for the end of that replay. Clients pass retained events only to the listener of the latest SUBSCRIBED, so an
// earlier response would make the first listener miss the remaining events.
type repeatedSubscribe struct {
	requestID     uint64 // the request id, or 0 if SUBSCRIBED has already been sent
	wantsRetained bool
}

// replayQueue holds a session's unfinished replays of retained events. Only the first one is sending.
type replayQueue struct {
	list        []*retainedReplay
	inReadyList bool // this queue is listed in retainedReplaySet.readyQueues
}

// liveEventTimes records which topics of a realm have had live events while retained events were being replayed.
type liveEventTimes struct {
	clockByTopicHash map[uint64]uint64 // retainedReplaySet.liveEventClock at each topic's latest live event, by broker.Hash of the topic
	// replayCount is the number of the realm's unfinished replays.
	replayCount int
}

// retainedReplaySet holds a worker's unfinished replays of retained events.
type retainedReplaySet struct {
	unfinishedCount       int // the number of unfinished replays, which the publish path checks
	bySlotAndSubscription map[slotSubscription]*retainedReplay
	bySubscription        map[uint64][]*retainedReplay
	bySlot                map[uint32]*replayQueue
	liveEventTimesByRealm map[*route.Realm]*liveEventTimes
	readyQueues           []*replayQueue // the sessions whose replays can continue, served round-robin
	liveEventClock        uint64         // a logical clock that advances whenever a live event marks a topic
	sentEvents            replayedEvents
	wakeScheduled         bool

	worker          *Worker
	quarantine      *quarantine
	pageByteLimit   int
	pageStartedAt   int64 // the time of the loop iteration to which bytesInPage and workUnitsInPage apply
	bytesInPage     int
	workUnitsInPage int
}

func (x *retainedReplaySet) init(w *Worker, q *quarantine, outboxBytes int) {
	*x = retainedReplaySet{
		bySlotAndSubscription: map[slotSubscription]*retainedReplay{}, bySubscription: map[uint64][]*retainedReplay{}, bySlot: map[uint32]*replayQueue{},
		liveEventTimesByRealm: map[*route.Realm]*liveEventTimes{}, worker: w, quarantine: q, pageByteLimit: maxReplayPageBytes,
	}
	if outboxBytes > 0 {
		x.pageByteLimit = min(x.pageByteLimit, outboxBytes/8)
	}
}

// find returns the unfinished replay of a session's subscription, or nil.
func (x *retainedReplaySet) find(slot uint32, id uint64) *retainedReplay {
	return x.bySlotAndSubscription[slotSubscription{id, slot}]
}

// start begins a replay of retained events. It sends the first page at once if it can, and queues the rest.
func (x *retainedReplaySet) start(r *retainedReplay, now int64) {
	if running := x.find(r.slot, r.subscriptionID); running != nil {
		running.repeatedSubscribes = append(running.repeatedSubscribes, repeatedSubscribe{wantsRetained: true})
		return
	}
	if now != x.pageStartedAt {
		x.newPage(now)
	}
	r.liveEventClockAtStart = x.liveEventClock
	q := x.bySlot[r.slot]
	mayStart := (q == nil || r.match == wamp.Exact) && !x.worker.isCongested(r.slot) && !x.worker.isHeldOutputOverLimit(r.slot)
	if mayStart && x.sendUntilPageFull(r) {
		return
	}
	if q == nil {
		q = &replayQueue{}
		x.bySlot[r.slot] = q
	}
	if x.liveEventTimesByRealm[r.realm] == nil {
		x.liveEventTimesByRealm[r.realm] = &liveEventTimes{clockByTopicHash: map[uint64]uint64{}}
	}
	x.liveEventTimesByRealm[r.realm].replayCount++
	x.bySlotAndSubscription[slotSubscription{r.subscriptionID, r.slot}] = r
	x.unfinishedCount++
	r.subscriptionListIndex = len(x.bySubscription[r.subscriptionID])
	x.bySubscription[r.subscriptionID] = append(x.bySubscription[r.subscriptionID], r)
	q.list = append(q.list, r)
	x.scheduleSession(r.slot)
}

func (x *retainedReplaySet) newPage(now int64) {
	x.pageStartedAt = now
	x.bytesInPage = 0
	x.workUnitsInPage = 0
}

func (x *retainedReplaySet) pageFull() bool {
	return x.bytesInPage >= x.pageByteLimit || x.workUnitsInPage >= maxReplayPageWorkUnits
}

// sendUntilPageFull continues a replay until the page is full, and reports whether it has finished.
func (x *retainedReplaySet) sendUntilPageFull(r *retainedReplay) bool {
	marks, cursor := x.liveEventTimesByRealm[r.realm], r.lastVisitedTopic
	retained := r.realm.Retained()
	if x.isQuarantined(r) {
		return false
	}
	x.workUnitsInPage += workUnitsPerReplaySend
	for topic, events := range retained.Scan(broker.Key{Match: r.match, Topic: r.topic}, cursor) {
		if x.pageFull() {
			r.lastVisitedTopic = strings.Clone(cursor) // cloned, so that the event's memory can be freed
			return false
		}
		cursor = topic
		x.workUnitsInPage += max(len(events), 1) + len(topic)/256
		e := broker.LatestFor(events, r.sessionID, r.authID, r.authRole)
		if e != nil && (marks == nil || marks.clockByTopicHash[broker.Hash(topic)] <= r.liveEventClockAtStart) {
			x.bytesInPage += x.worker.sendRetained(r, e)
			x.workUnitsInPage += workUnitsPerReplaySend
		}
	}
	return true
}

func (x *retainedReplaySet) isQuarantined(r *retainedReplay) bool {
	return x.quarantine.isImminent() || x.quarantine.coversSubscription(r.slot, r.subscriptionID)
}

// scheduleSession adds a session's unfinished replays of retained events, if it has any, to readyQueues.
func (x *retainedReplaySet) scheduleSession(slot uint32) {
	if q := x.bySlot[slot]; q != nil && !q.inReadyList {
		q.inReadyList = true
		x.readyQueues = append(x.readyQueues, q)
		x.requestTick(0)
	}
}

func (x *retainedReplaySet) requestTick(after int64) {
	if !x.wakeScheduled {
		x.wakeScheduled = true
		x.worker.scheduleReplayTick(after)
	}
}

// tick sends the next page of retained events, serving the ready sessions in turn.
func (x *retainedReplaySet) tick(now int64) {
	x.newPage(now)
	for n := len(x.readyQueues); n > 0 && !x.pageFull(); n-- {
		q := x.readyQueues[0]
		x.readyQueues[0] = nil
		x.readyQueues = x.readyQueues[1:]
		x.advanceSessionReplays(q)
	}
	x.wakeScheduled = false
	switch {
	case len(x.readyQueues) == 0:
		x.readyQueues = nil
	case x.pageFull():
		x.requestTick(0)
	default:
		x.requestTick(replayPollInterval)
	}
	x.newPage(now)
}

// advanceSessionReplays advances the replays of one session. If they are unfinished, it queues the session again, unless the session
// has to wait for its outbox to drain.
func (x *retainedReplaySet) advanceSessionReplays(q *replayQueue) {
	for len(q.list) > 0 && !x.worker.isCongested(q.list[0].slot) {
		r := q.list[0]
		if x.pageFull() || x.worker.isHeldOutputOverLimit(r.slot) || !x.sendUntilPageFull(r) {
			x.readyQueues = append(x.readyQueues, q)
			return
		}
		if !x.confirmRepeatsAndRestart(r) {
			x.remove(r)
		}
	}
	q.inReadyList = false
}

// confirmRepeatsAndRestart responds to the repeated SUBSCRIBEs that have waited for a finished replay. If one of these
// requests asks for the retained events again, the function leaves the later requests waiting, resets the replay to its
// beginning and returns true.
func (x *retainedReplaySet) confirmRepeatsAndRestart(r *retainedReplay) bool {
	for len(r.repeatedSubscribes) > 0 {
		next := r.repeatedSubscribes[0]
		r.repeatedSubscribes = r.repeatedSubscribes[1:]
		if next.requestID != 0 {
			x.worker.confirmRepeatedSubscribe(r, next.requestID)
		}
		if next.wantsRetained {
			r.lastVisitedTopic = ""
			r.liveEventClockAtStart = x.liveEventClock
			r.suppressLiveCopies = false
			return true
		}
	}
	return false
}

func (x *retainedReplaySet) remove(r *retainedReplay) {
	delete(x.bySlotAndSubscription, slotSubscription{r.subscriptionID, r.slot})
	x.unfinishedCount--

	peers := x.bySubscription[r.subscriptionID]
	last := len(peers) - 1
	peers[r.subscriptionListIndex] = peers[last]
	peers[r.subscriptionListIndex].subscriptionListIndex = r.subscriptionListIndex
	peers[last] = nil
	x.bySubscription[r.subscriptionID] = peers[:last]
	if last == 0 {
		delete(x.bySubscription, r.subscriptionID)
	}

	q := x.bySlot[r.slot]
	at := slices.Index(q.list, r)
	q.list[at] = q.list[0]
	q.list[0] = nil
	q.list = q.list[1:]
	if len(q.list) == 0 {
		delete(x.bySlot, r.slot)
	}

	marks := x.liveEventTimesByRealm[r.realm]
	marks.replayCount--
	if marks.replayCount == 0 {
		delete(x.liveEventTimesByRealm, r.realm)
	}
}

// cancel ends the replay of retained events for a subscription that the session no longer holds.
func (x *retainedReplaySet) cancel(slot uint32, id uint64) {
	if r := x.find(slot, id); r != nil {
		for len(r.repeatedSubscribes) > 0 {
			x.confirmRepeatsAndRestart(r)
		}
		x.remove(r)
	}
}

// dropSessionReplays ends the replays of a session that has ended.
func (x *retainedReplaySet) dropSessionReplays(slot uint32) {
	for q := x.bySlot[slot]; q != nil && len(q.list) > 0; {
		x.remove(q.list[0])
	}
}

// beforeLiveEvent is called before a live publication is delivered to the subscriptions in entries. It sends the
// topic's retained event to the replays that have not reached it yet.
func (x *retainedReplaySet) beforeLiveEvent(f *wire.Frame, realm *route.Realm, entries []*broker.Entry, duplicate bool) {
	marks := x.liveEventTimesByRealm[realm]
	if marks == nil {
		return
	}
	topic, retains := wamp.UnsafeString(f.URI), f.Flags&wire.FlagRetain != 0 && !duplicate
	events := realm.Retained().Of(topic)
	if len(events) == 0 && !retains {
		return
	}
	live := broker.RetainedEvent{Publisher: f.From.Session, ExcludeMe: f.Flags&wire.FlagExcludeMe != 0, Filter: f.Filter}
	key := broker.Hash(topic)
	mark := marks.clockByTopicHash[key]
	for _, entry := range entries {
		for _, r := range x.bySubscription[entry.ID] {
			if x.isQuarantined(r) {
				r.liveEventClockAtStart = x.liveEventClock + 1 // the session may miss the live event, so the replay must not skip the topic
				continue
			}
			if mark > r.liveEventClockAtStart || topic <= r.lastVisitedTopic || retains && live.Admits(r.sessionID, r.authID, r.authRole) {
				continue
			}
			if e := broker.LatestFor(events, r.sessionID, r.authID, r.authRole); e != nil {
				x.worker.sendRetained(r, e)
			}
		}
	}
	marks.removeUnretainedTopics(realm.Retained())
	x.liveEventClock++
	marks.clockByTopicHash[key] = x.liveEventClock
}

// removeUnretainedTopics forgets the topics that have no retained event. It does nothing until such topics are the majority in m.
func (m *liveEventTimes) removeUnretainedTopics(retained *broker.Retained) {
	if len(m.clockByTopicHash) < 2*retained.Len()+liveEventTimesPruneSlack {
		return
	}
	live := map[uint64]uint64{}
	for topic := range retained.Topics {
		if key := broker.Hash(topic); m.clockByTopicHash[key] != 0 {
			live[key] = m.clockByTopicHash[key]
		}
	}
	m.clockByTopicHash = live
}
