package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

// With replays, users on random nodes take turns to publish. A page misses the first events, and
// resumes while they continue. It may be congested during its replay, and may add a subscription.
// Each scene has new clients, in a realm that the ledger does not record. These rules apply while
// no fault affects the nodes, and the page gets no gap notice:
//
//   - The page gets each user's events once, in order and without a hole.
//   - It gets each missed event before those that were published over a round trip later, unless
//     its node has counted a merge that reached a limit.
//
// The node has had a response from every source before it sends the first event. So the page's wait
// for that event is an upper bound of the round trips by which the node has compared the clocks.

const (
	replayRealm     = "replays"
	ruleReplayOrder = "a replay has the order of publication"

	replaySceneTime = 4 * time.Second
	// replayClockSlack covers the drift that a node assumes for the clocks of its peers.
	replayClockSlack = int64(time.Millisecond)

	replayUserCount = 4
	// The page keeps two topics from the start, and may add the last one during its resume.
	replayTopicCount = 3
	addedReplayTopic = replayTopicCount - 1
)

func replayHooks(w *World) featureHooks {
	var current *replayScene
	isStopped := false

	var playNext func(t *workload)
	playNext = func(t *workload) {
		current.end()
		if !isStopped {
			current = startReplayScene(t)
			w.scheduleAfter(replaySceneTime, func() { playNext(t) })
		}
	}

	return featureHooks{
		adjustParams: func(d *runParams) { d.idBits = 53 }, // a resume needs the same ids on all nodes
		configure: func(_ *process, c *simnode.Config) {
			c.ExtraRealms = append(c.ExtraRealms, route.RealmConfig{Name: replayRealm})
		},
		start: func(t *workload) {
			w.scheduleAfter(w.randomDuration(2*time.Second, 6*time.Second), func() { playNext(t) })
		},
		stopActions: func() {
			isStopped = true
			current.end()
		},
	}
}

// replayScene is one conversation with one resume.
type replayScene struct {
	world     *World
	workload  *workload
	startedAt int64
	hasEnded  bool

	users        []*jsonClient
	turns        []*replayTurn
	missedCount  int // the turns before the page reconnects
	maxPause     time.Duration
	paddingBytes int

	page           *jsonClient
	position       any // the page's last position; nil before the first
	hasGap         bool
	received       []*replayTurn
	resumedAt      int64  // when the page called resume in its second session
	firstEventAt   int64  // when it got its first event
	topicAddedAt   int64  // when it got SUBSCRIBED for addedReplayTopic
	limitsAtResume uint64 // the value of mergeLimits at resumedAt
}

// replayTurn is one publication of a replayScene.
type replayTurn struct {
	number, user, topic int
	sentAt, ackedAt     int64
}

// startReplayScene returns nil during a fault, because the events would fill the links' windows
// sooner than the other checkers expect.
func startReplayScene(t *workload) *replayScene {
	w := t.world
	s := &replayScene{world: w, workload: t, startedAt: w.now}
	if !t.areAllNodesHealthySince(s.startedAt) {
		return nil
	}

	s.missedCount = 6 + w.random.IntN(24)
	s.maxPause = pickRandom(w.random, []time.Duration{2, 10, 40}) * time.Millisecond
	s.paddingBytes = w.random.IntN(200)
	for range replayUserCount {
		s.users = append(s.users, w.connectJSON(pickRandom(w.random, w.sites), replayRealm))
	}

	s.connectPage(func(ids string) {
		s.page.request(func([]any) {
			s.page.conn.close()
			s.takeTurn()
		}, wamp.Call, `{},%q,[null,[],%s]`, wamp.ProcedureResume, ids)
	})
	return s
}

func (s *replayScene) topicName(topic int) string {
	return fmt.Sprint("talk.", s.startedAt, ".", topic)
}

// connectPage opens a session on a random node, and passes the ids of its subscriptions to then.
func (s *replayScene) connectPage(then func(ids string)) {
	s.page = s.world.connectJSON(pickRandom(s.world.random, s.world.sites), replayRealm)
	s.page.onEvent = s.onEvent
	s.page.request(ignoreResponse, wamp.Subscribe, `{},%q`, wamp.TopicPosition)

	var ids []string
	for topic := range addedReplayTopic {
		s.subscribe(topic, func(id float64) {
			ids = append(ids, fmt.Sprintf("%.0f", id))
			if len(ids) == addedReplayTopic {
				then("[" + strings.Join(ids, ",") + "]")
			}
		})
	}
}

func (s *replayScene) subscribe(topic int, then func(id float64)) {
	s.workload.recordKeptSubscription(s.page.conn, s.topicName(topic))
	s.page.request(func(response []any) {
		if response[0] == float64(wamp.Subscribed) {
			then(response[2].(float64))
		}
	}, wamp.Subscribe, `{"x_keep":true},%q`, s.topicName(topic))
}

// takeTurn lets a random user publish, and schedules the next turn.
func (s *replayScene) takeTurn() {
	w := s.world
	if s.hasEnded || len(s.turns) == s.missedCount+40 {
		return
	}
	if len(s.turns) == s.missedCount {
		s.connectPage(s.resume)
	}

	turn := &replayTurn{
		number: len(s.turns),
		user:   w.random.IntN(replayUserCount),
		topic:  w.random.IntN(replayTopicCount),
		sentAt: w.now,
	}
	s.turns = append(s.turns, turn)
	s.users[turn.user].request(func(response []any) {
		if response[0] == float64(wamp.Published) {
			turn.ackedAt = w.now
		}
	}, wamp.Publish, `{"acknowledge":true},%q,[%d,%q]`,
		s.topicName(turn.topic), turn.number, strings.Repeat("x", s.paddingBytes))

	w.scheduleAfter(w.randomDuration(0, s.maxPause), s.takeTurn)
}

func (s *replayScene) resume(ids string) {
	w := s.world
	position, _ := json.Marshal(s.position)
	s.resumedAt = w.now
	s.limitsAtResume = s.mergeLimits()
	s.page.request(ignoreResponse, wamp.Call, `{},%q,[%s,[],%s]`, wamp.ProcedureResume, position, ids)

	replayTime := 2 * (w.params.maxClientDelay + w.params.maxPacketDelay)
	if w.withProbability(0.5) {
		s.duringMerge(w.randomDuration(0, 2*replayTime), s.congestPage)
	}
	if w.withProbability(0.3) {
		w.scheduleAfter(w.randomDuration(0, replayTime/2), s.addTopic)
	}
}

// duringMerge calls act as soon as the page's worker holds events, or else after the timeout.
func (s *replayScene) duringMerge(timeout time.Duration, act func()) {
	const maxPolls = 100
	conn := s.page.conn

	var poll func(count int)
	poll = func(count int) {
		if count == maxPolls || conn.process.simNode.Worker(conn.nodeEnd.loop.index).Stats().Store.HeldBytes > 0 {
			act()
		} else {
			s.world.scheduleAfter(timeout/maxPolls, func() { poll(count + 1) })
		}
	}
	poll(0)
}

// congestPage reports a half full outbox for a while, without the megabytes that would fill it.
func (s *replayScene) congestPage() {
	conn := s.page.conn
	report := func(level transport.Level) {
		if !conn.isClosed {
			conn.nodeEnd.reportPressure(level)
		}
	}

	report(transport.HalfFull)
	s.world.scheduleAfter(s.world.randomDuration(0, 400*time.Millisecond), func() { report(transport.Drained) })
}

func (s *replayScene) addTopic() {
	if !s.page.conn.isClosed {
		s.subscribe(addedReplayTopic, func(float64) { s.topicAddedAt = s.world.now })
	}
}

func (s *replayScene) onEvent(event []any) {
	args := event[4].([]any)
	number, isTurn := args[0].(float64)
	if !isTurn {
		gaps, _ := args[1].([]any)
		s.position = args[0]
		s.hasGap = s.hasGap || len(gaps) > 0
		return
	}

	s.firstEventAt = earliestNonZero(s.firstEventAt, s.world.now)
	s.received = append(s.received, s.turns[int(number)])
}

// mergeLimits returns how many merges on the page's node have reached a limit.
func (s *replayScene) mergeLimits() (count uint64) {
	p := s.page.conn.process
	for i := range p.loops {
		stats := p.simNode.Worker(i).Stats().Store
		count += stats.MergeTimeouts + stats.MergeOverflows
	}
	return count
}

// areAllNodesHealthySince reports whether no fault, and no recovery from one, has affected any
// node.
func (wl *workload) areAllNodesHealthySince(at int64) bool {
	w := wl.world
	since := at - wl.ledger.tolerances.faultRecovery
	for _, a := range w.sites {
		for _, b := range w.sites {
			if w.faultJournal.faultLevel(a.index, b.index, since, w.now) != faultLevelHealthy {
				return false
			}
		}
	}
	return true
}

// end checks what the page has received, and disconnects the clients. s may be nil.
func (s *replayScene) end() {
	if s == nil || s.hasEnded {
		return
	}

	s.hasEnded = true
	if len(s.received) > 0 && !s.hasGap && !s.page.conn.isClosed && s.workload.areAllNodesHealthySince(s.startedAt) {
		s.checkEachUser()
		if s.mergeLimits() == s.limitsAtResume {
			s.checkOrder()
		}
	}

	s.page.conn.close()
	for _, c := range s.users {
		c.conn.close()
	}
}

func (s *replayScene) isOwed(turn *replayTurn) bool {
	isSubscribed := turn.topic != addedReplayTopic || (s.topicAddedAt != 0 && turn.sentAt > s.topicAddedAt)
	return isSubscribed && turn.ackedAt != 0
}

func (s *replayScene) checkEachUser() {
	var nextNumbers [replayUserCount]int
	for _, turn := range s.received {
		next := nextNumbers[turn.user]
		if turn.number < next {
			s.fail(ruleNoReorderings, turn, "after its publisher's event", next-1)
			return
		}

		for _, skipped := range s.turns[next:turn.number] {
			if skipped.user == turn.user && s.isOwed(skipped) {
				s.fail("no unannounced losses", turn, "without its publisher's event", skipped.number)
				return
			}
		}
		nextNumbers[turn.user] = turn.number + 1
	}
}

func (s *replayScene) checkOrder() {
	counters := &s.world.counters.strictness
	counters.ReplaysJudged++
	tolerance := s.firstEventAt - s.resumedAt + replayClockSlack

	for _, missed := range s.turns {
		if !s.isOwed(missed) || missed.ackedAt >= s.resumedAt {
			continue
		}

		index := slices.Index(s.received, missed)
		for i, later := range s.received {
			if later.user == missed.user || later.sentAt <= missed.ackedAt+tolerance {
				continue
			}

			counters.ReplayPairsJudged++
			if index < 0 || i < index {
				s.fail(ruleReplayOrder, later, "before the missed event", missed.number)
				return
			}
		}
	}
}

func (s *replayScene) fail(rule string, got *replayTurn, relation string, otherNumber int) {
	other := s.turns[otherNumber]
	s.world.reportViolation(
		"%s: a page that resumed on node %d at %v gets event %d (node %d, %v) %s %d (node %d, %v)",
		rule, s.page.conn.site.index, timeSinceRunStart(s.resumedAt),
		got.number, s.users[got.user].conn.site.index, timeSinceRunStart(got.sentAt), relation,
		other.number, s.users[other.user].conn.site.index, timeSinceRunStart(other.sentAt))
}
