package broker

import (
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/base/recent"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
)

// A replay sends the retained events of a subscription, in the order of their topics. It sends a
// limited amount, called a page, per loop iteration, and pauses while the session's output is
// backed up. Its only state is the last topic that it has visited, and each page reads the current
// retained events.
//
// Live events are not delayed by a replay. Before a live event is delivered on a topic that a
// replay has not reached, the replay sends that topic's retained event, unless the live event
// replaces the retained one. The worker then marks the topic, once for the whole realm, so that the
// running replays skip the topic later.

const (
	// maxReplayPageBytes and maxReplayPageWorkUnits limit how much a worker sends of retained
	// events per loop iteration, to about a millisecond of work. Visiting a retained event is one
	// unit of work.
	maxReplayPageBytes     = 256 << 10
	maxReplayPageWorkUnits = 8192
	workUnitsPerReplaySend = 7
	// replayPollInterval is how often a replay checks on a session in quarantine, because no
	// input reports its end.
	replayPollInterval = int64(10 * time.Millisecond)
	// liveEventTimesPruneSlack delays the pruning of a realm's liveEventTimes. They are pruned when
	// their number reaches twice the number of the realm's retained events plus this constant.
	liveEventTimesPruneSlack = 4096
)

// retainedReplay tracks the progress of sending the retained events of one subscription to one
// session.
type retainedReplay struct {
	subscription
	subscriptionID, sessionID uint64
	authID, authRole          string
	slot                      uint32
	suppressLiveCopies        bool   // the session must not get a replayed event a second time as a live event
	includesOwnEvents         bool   // the replay ignores exclude_me
	maxStartVersion           uint64 // the replay hides no live event from this version on

	lastVisitedTopic string // the last topic that the replay has visited
	// the value of retainedReplaySet.liveEventClock when the replay started; topics with a later
	// live event are skipped
	liveEventClockAtStart uint64
	subscriptionListIndex int // this replay's position in its list in retainedReplaySet.bySubscription
	repeatedSubscribes    []subscribeResponse
}

// subscribeResponse is a SUBSCRIBED that is due. If the retained events of its subscription are
// still being sent, it waits for the end of that replay. Clients pass retained events only to the
// listener of the latest SUBSCRIBED, so an earlier response would make the first listener miss the
// remaining events.
type subscribeResponse struct {
	requestID     uint64 // the request id, or 0 if SUBSCRIBED has already been sent
	wantsRetained bool
	isEarly       bool // a second response follows
}

// replayQueue holds a session's unfinished replays of retained events. Only the first one is
// sending.
type replayQueue struct {
	list        []*retainedReplay
	inReadyList bool // this queue is listed in retainedReplaySet.readyQueues
}

// liveEventTimes records which topics of a realm have had live events while retained events were
// being replayed.
type liveEventTimes struct {
	// retainedReplaySet.liveEventClock at each topic's latest live event, by topics.Hash of the
	// topic
	clockByTopicHash map[uint64]uint64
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
	sentEvents            recent.Map[replayKey, bool]
	startValues           recent.Map[startKey, startValue]
	wakeScheduled         bool

	broker          *Broker
	quarantine      *session.Quarantine
	pageByteLimit   int
	pageStartedAt   int64 // the time of the loop iteration to which bytesInPage and workUnitsInPage apply
	bytesInPage     int
	workUnitsInPage int
}

func (s *retainedReplaySet) init(b *Broker, q *session.Quarantine, outboxBytes int) {
	*s = retainedReplaySet{
		bySlotAndSubscription: map[slotSubscription]*retainedReplay{},
		bySubscription:        map[uint64][]*retainedReplay{},
		bySlot:                map[uint32]*replayQueue{},
		liveEventTimesByRealm: map[*route.Realm]*liveEventTimes{},
		broker:                b,
		quarantine:            q,
		pageByteLimit:         maxReplayPageBytes,
	}
	if outboxBytes > 0 { // a page must fit behind a gate that is half full
		s.pageByteLimit = min(s.pageByteLimit, outboxBytes/32)
	}
}

// find returns the unfinished replay of a session's subscription, or nil.
func (s *retainedReplaySet) find(slot uint32, id uint64) *retainedReplay {
	return s.bySlotAndSubscription[slotSubscription{id, slot}]
}

// start begins a replay of retained events. It sends the first page at once if it can, and queues
// the rest.
func (s *retainedReplaySet) start(r *retainedReplay, now int64) {
	if running := s.find(r.slot, r.subscriptionID); running != nil {
		running.repeatedSubscribes = append(running.repeatedSubscribes, subscribeResponse{wantsRetained: true})
		return
	}

	if now != s.pageStartedAt {
		s.newPage(now)
	}
	r.liveEventClockAtStart = s.liveEventClock
	q := s.bySlot[r.slot]
	mayStart := (q == nil || r.match == wamp.Exact) && !s.broker.core.IsBackedUp(r.slot)
	if mayStart && s.sendUntilPageFull(r) {
		return
	}

	// A later page must not hide what is published after SUBSCRIBED. Only synchronized clocks can
	// show that, on which a kept subscription must not depend.
	r.maxStartVersion = s.broker.core.Config.Realms.HybridClock().Latest()
	if s.broker.isKept(r.slot, r.subscriptionID) {
		r.maxStartVersion = 0
	}

	if q == nil {
		q = &replayQueue{}
		s.bySlot[r.slot] = q
	}
	if s.liveEventTimesByRealm[r.realm] == nil {
		s.liveEventTimesByRealm[r.realm] = &liveEventTimes{clockByTopicHash: map[uint64]uint64{}}
	}

	s.liveEventTimesByRealm[r.realm].replayCount++
	s.bySlotAndSubscription[slotSubscription{r.subscriptionID, r.slot}] = r
	s.unfinishedCount++
	r.subscriptionListIndex = len(s.bySubscription[r.subscriptionID])
	s.bySubscription[r.subscriptionID] = append(s.bySubscription[r.subscriptionID], r)
	q.list = append(q.list, r)

	s.scheduleSession(r.slot)
}

func (s *retainedReplaySet) newPage(now int64) {
	s.pageStartedAt = now
	s.bytesInPage = 0
	s.workUnitsInPage = 0
}

func (s *retainedReplaySet) pageFull() bool {
	return s.bytesInPage >= s.pageByteLimit || s.workUnitsInPage >= maxReplayPageWorkUnits
}

// sendUntilPageFull continues a replay until the page is full, and reports whether it has finished.
func (s *retainedReplaySet) sendUntilPageFull(r *retainedReplay) bool {
	marks := s.liveEventTimesByRealm[r.realm]
	cursor := r.lastVisitedTopic
	retained := r.realm.Retained()
	s.broker.retainedValues.readChanges()
	if s.isQuarantined(r) {
		return false
	}

	s.workUnitsInPage += workUnitsPerReplaySend
	for topic, events := range retained.Scan(topics.Key{Match: r.match, Topic: r.topic}, cursor) {
		if s.pageFull() {
			r.lastVisitedTopic = strings.Clone(cursor) // cloned, so that the event's memory can be freed
			return false
		}
		cursor = topic
		s.workUnitsInPage += events.SearchCost() + len(topic)/256

		e := r.latestOf(s.broker, events)
		if e != nil && (marks == nil || marks.clockByTopicHash[topics.Hash(topic)] <= r.liveEventClockAtStart) {
			s.bytesInPage += s.broker.sendRetained(r, e, false)
			s.workUnitsInPage += workUnitsPerReplaySend
		}
	}
	return true
}

func (s *retainedReplaySet) isQuarantined(r *retainedReplay) bool {
	return s.quarantine.IsImminent() || s.broker.isQuarantined(r.slot, r.subscriptionID)
}

// scheduleSession adds a session's unfinished replays of retained events, if it has any, to
// readyQueues.
func (s *retainedReplaySet) scheduleSession(slot uint32) {
	if q := s.bySlot[slot]; q != nil && !q.inReadyList {
		q.inReadyList = true
		s.readyQueues = append(s.readyQueues, q)
		s.requestTick(0)
	}
}

func (s *retainedReplaySet) requestTick(after int64) {
	if !s.wakeScheduled {
		s.wakeScheduled = true
		s.broker.scheduleReplayTick(after)
	}
}

// tick sends the next page of retained events, serving the ready sessions in turn.
func (s *retainedReplaySet) tick(now int64) {
	s.newPage(now)

	for n := len(s.readyQueues); n > 0 && !s.pageFull(); n-- {
		q := s.readyQueues[0]
		s.readyQueues[0] = nil
		s.readyQueues = s.readyQueues[1:]
		s.advanceSessionReplays(q)
	}

	s.wakeScheduled = false
	switch {
	case len(s.readyQueues) == 0:
		s.readyQueues = nil
	case s.pageFull():
		s.requestTick(0)
	default:
		s.requestTick(replayPollInterval)
	}

	s.newPage(now)
}

// advanceSessionReplays advances the replays of one session. If they are unfinished, it queues the
// session again, unless the session has to wait for Broker.ContinueReplays.
func (s *retainedReplaySet) advanceSessionReplays(q *replayQueue) {
	for len(q.list) > 0 {
		r := q.list[0]
		if s.broker.core.IsBackedUp(r.slot) {
			s.broker.core.CountCrossing(r.slot, crossing.BackedUpReplay)
			break
		}

		if s.pageFull() || !s.sendUntilPageFull(r) {
			s.readyQueues = append(s.readyQueues, q)
			return
		}
		if !s.confirmRepeatsAndRestart(r) {
			s.remove(r)
		}
	}
	q.inReadyList = false
}

// confirmRepeatsAndRestart responds to the repeated SUBSCRIBEs that have waited for a finished
// replay. If one of these requests asks for the retained events again, the function leaves the
// later requests waiting, resets the replay to its beginning and returns true.
func (s *retainedReplaySet) confirmRepeatsAndRestart(r *retainedReplay) bool {
	for len(r.repeatedSubscribes) > 0 {
		next := r.repeatedSubscribes[0]
		r.repeatedSubscribes = r.repeatedSubscribes[1:]
		if next.requestID != 0 {
			s.broker.confirmRepeatedSubscribe(r, next)
		}
		if next.wantsRetained {
			r.lastVisitedTopic = ""
			r.liveEventClockAtStart = s.liveEventClock
			r.suppressLiveCopies = false
			return true
		}
	}
	return false
}

func (s *retainedReplaySet) remove(r *retainedReplay) {
	delete(s.bySlotAndSubscription, slotSubscription{r.subscriptionID, r.slot})
	s.unfinishedCount--

	peers := s.bySubscription[r.subscriptionID]
	last := len(peers) - 1
	peers[r.subscriptionListIndex] = peers[last]
	peers[r.subscriptionListIndex].subscriptionListIndex = r.subscriptionListIndex
	peers[last] = nil
	s.bySubscription[r.subscriptionID] = peers[:last]
	if last == 0 {
		delete(s.bySubscription, r.subscriptionID)
	}

	q := s.bySlot[r.slot]
	at := slices.Index(q.list, r)
	q.list[at] = q.list[0]
	q.list[0] = nil
	q.list = q.list[1:]
	if len(q.list) == 0 {
		delete(s.bySlot, r.slot)
	}

	marks := s.liveEventTimesByRealm[r.realm]
	marks.replayCount--
	if marks.replayCount == 0 {
		delete(s.liveEventTimesByRealm, r.realm)
	}
}

// cancel ends the replay of retained events for a subscription that the session no longer holds.
func (s *retainedReplaySet) cancel(slot uint32, id uint64) {
	if r := s.find(slot, id); r != nil {
		for len(r.repeatedSubscribes) > 0 {
			s.confirmRepeatsAndRestart(r)
		}
		s.remove(r)
	}
}

// dropSessionReplays ends the replays of a session that has ended.
func (s *retainedReplaySet) dropSessionReplays(slot uint32) {
	for q := s.bySlot[slot]; q != nil && len(q.list) > 0; {
		s.remove(q.list[0])
	}
}

// beforeLiveEvent is called before a live publication is delivered to the subscriptions in entries.
// It sends the topic's retained event to the replays that have not reached it yet.
func (s *retainedReplaySet) beforeLiveEvent(
	f *wire.Frame,
	realm *route.Realm,
	entries []*topics.Entry,
	mayBeSkipped bool,
) {
	marks := s.liveEventTimesByRealm[realm]
	if marks == nil {
		return
	}

	topic := wamp.UnsafeString(f.URI)
	retains := f.Flags&wire.FlagRetain != 0 && !mayBeSkipped
	events := realm.Retained().Of(topic)
	s.broker.retainedValues.readChanges()
	if events == nil && !retains {
		return
	}

	live := topics.RetainedEvent{
		Publisher: f.From.Session,
		ExcludeMe: f.Flags&wire.FlagExcludeMe != 0,
		Filter:    f.Filter,
	}
	key := topics.Hash(topic)
	mark := marks.clockByTopicHash[key]
	for _, entry := range entries {
		for _, r := range s.bySubscription[entry.ID] {
			if s.isQuarantined(r) {
				// The session may miss the live event, so the replay must not skip the topic.
				r.liveEventClockAtStart = s.liveEventClock + 1
				continue
			}

			if mark > r.liveEventClockAtStart || topic <= r.lastVisitedTopic ||
				(retains && live.Admits(r.sessionID, r.authID, r.authRole)) {
				continue
			}
			if e := r.latestOf(s.broker, events); e != nil {
				s.broker.sendRetained(r, e, true)
			}
		}
	}

	marks.removeUnretainedTopics(realm.Retained())
	s.liveEventClock++
	marks.clockByTopicHash[key] = s.liveEventClock
}

// removeUnretainedTopics forgets the topics that have no retained event. It does nothing until such
// topics are the majority in t.
func (t *liveEventTimes) removeUnretainedTopics(retained *topics.Retained) {
	if len(t.clockByTopicHash) < 2*retained.Len()+liveEventTimesPruneSlack {
		return
	}

	live := map[uint64]uint64{}
	for topic := range retained.Topics {
		if key := topics.Hash(topic); t.clockByTopicHash[key] != 0 {
			live[key] = t.clockByTopicHash[key]
		}
	}
	t.clockByTopicHash = live
}
