package sim

import (
	"encoding/json"
	"fmt"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
)

// With rooms, up to 1,000 publisher sequences each send one message to a page, among volatile
// cursors. The page misses some of both, and resumes on a random node. The oldest sequences then
// retry their messages. Each scene has new clients, in a realm that the ledger does not record.
// These rules apply:
//
//   - The page gets no event twice, and no cursor that was acknowledged while it was away.
//   - While no fault affects the nodes, it gets each message or a gap notice, and each cursor that
//     was sent while it was live.

const (
	largeRoomRealm = "rooms"
	ruleVolatile   = "a volatile event is only delivered live"

	roomSceneTime = 10 * time.Second
	// Each step has one cursor and messagesPerRoomStep messages.
	roomStepInterval    = 40 * time.Millisecond
	messagesPerRoomStep = 10
	roomRetryCount      = 30
	roomSessionCount    = 3 // the sessions that the sequences share
	// roomDeliveryTime is how long the page may wait for an event without a fault.
	roomDeliveryTime = int64(3 * time.Second)
)

func roomHooks(w *World) featureHooks {
	var current *roomScene
	isStopped := false

	var playNext func(t *workload)
	playNext = func(t *workload) {
		current.end()
		if !isStopped {
			current = startRoomScene(t)
			w.scheduleAfter(roomSceneTime, func() { playNext(t) })
		}
	}

	return featureHooks{
		adjustParams: func(d *runParams) { d.idBits = 53 }, // a resume needs the same ids on all nodes
		configure: func(_ *process, c *simnode.Config) {
			c.ExtraRealms = append(c.ExtraRealms, route.RealmConfig{Name: largeRoomRealm})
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

// roomScene is one conversation with one resume.
type roomScene struct {
	world     *World
	workload  *workload
	startedAt int64
	hasEnded  bool
	topic     string

	users         []*jsonClient
	events        []*roomEvent
	messagesToSay int

	page              *jsonClient
	position          any
	seen              [][2]uint64
	hasGap            bool
	resumedAt, liveAt int64 // when the page called resume in its second session, and got the result
}

// roomEvent is a message, which has a publisher sequence of its own, or a cursor.
type roomEvent struct {
	number, user    int
	isCursor        bool
	sentAt, ackedAt int64
	hasArrived      bool
}

// startRoomScene returns nil during a fault, because the events would fill the links' windows
// sooner than the other checkers expect.
func startRoomScene(t *workload) *roomScene {
	w := t.world
	s := &roomScene{world: w, workload: t, startedAt: w.now, topic: fmt.Sprint("room.", w.now)}
	if !t.areAllNodesHealthySince(s.startedAt) {
		return nil
	}

	s.messagesToSay = pickRandom(w.random, []int{50, 400, 1000})
	for range roomSessionCount {
		s.users = append(s.users, w.connectJSON(pickRandom(w.random, w.sites), largeRoomRealm))
	}

	s.connectPage(s.talk)
	return s
}

// connectPage resumes on a random node, and calls then when the page is live.
func (s *roomScene) connectPage(then func()) {
	w := s.world
	s.page = w.connectJSON(pickRandom(w.random, w.sites), largeRoomRealm)
	s.page.onEvent = s.onEvent
	s.workload.recordKeptSubscription(s.page.conn, s.topic)

	onResult := func(response []any) {
		if response[0] == float64(wamp.Result) && response[3].([]any)[0].(map[string]any)["pending"] == false {
			then()
		}
	}
	onSubscribed := func(response []any) {
		if response[0] != float64(wamp.Subscribed) {
			return
		}

		if s.position != nil {
			s.resumedAt = w.now
		}
		arguments, _ := json.Marshal([]any{s.position, s.seen, []uint64{uint64(response[2].(float64))}})
		s.page.request(onResult, wamp.Call, `{},%q,%s`, wamp.ProcedureResume, arguments)
	}

	s.page.request(ignoreResponse, wamp.Subscribe, `{},%q`, wamp.TopicPosition)
	s.page.request(onSubscribed, wamp.Subscribe, `{"x_keep":true},%q`, s.topic)
}

// talk publishes one step. The page leaves before the last one.
func (s *roomScene) talk() {
	if s.hasEnded || !s.workload.areAllNodesHealthySince(s.startedAt) {
		return
	}

	next := s.talk
	s.messagesToSay -= messagesPerRoomStep
	if s.messagesToSay == 0 {
		s.page.onEvent = ignoreResponse
		s.page.conn.close()
		next = s.returnToRoom
	}

	s.publish(s.newEvent(true))
	for range messagesPerRoomStep {
		s.publish(s.newEvent(false))
	}
	s.world.scheduleAfter(roomStepInterval, next)
}

func (s *roomScene) returnToRoom() {
	if s.hasEnded {
		return
	}

	s.connectPage(func() {
		s.liveAt = s.world.now
		s.publish(s.newEvent(true))
		for _, e := range s.events[:roomRetryCount] {
			if !e.isCursor {
				s.publish(e)
			}
		}
	})
}

func (s *roomScene) newEvent(isCursor bool) *roomEvent {
	e := &roomEvent{number: len(s.events), isCursor: isCursor, sentAt: s.world.now}
	e.user = s.world.random.IntN(len(s.users))
	s.events = append(s.events, e)
	return e
}

func (s *roomScene) publish(e *roomEvent) {
	option := fmt.Sprintf(`%q:["%s.%d",1]`, wamp.OptionOnce, s.topic, e.number)
	if e.isCursor {
		option = fmt.Sprintf(`%q:true`, wamp.OptionVolatile)
	}

	e.user = (e.user + 1) % len(s.users) // a retry needs another session
	s.users[e.user].request(func(response []any) {
		if response[0] == float64(wamp.Published) {
			e.ackedAt = earliestNonZero(e.ackedAt, s.world.now)
		}
	}, wamp.Publish, `{"acknowledge":true,%s},%q,[%d]`, option, s.topic, e.number)
}

func (s *roomScene) onEvent(event []any) {
	args := event[4].([]any)
	number, isPublication := args[0].(float64)
	if !isPublication {
		gaps, _ := args[1].([]any)
		s.position = args[0]
		s.seen = nil
		s.hasGap = s.hasGap || len(gaps) > 0
		return
	}

	e := s.events[int(number)]
	switch {
	case e.hasArrived:
		s.fail("no duplicates", e, "twice")
	case e.isCursor && e.ackedAt != 0 && e.ackedAt < s.resumedAt:
		s.fail(ruleVolatile, e, "in its replay")
	}

	e.hasArrived = true
	s.seen = append(s.seen, [2]uint64{uint64(event[1].(float64)), uint64(event[2].(float64))})
}

// end checks what the page has received, and disconnects the clients. s may be nil.
func (s *roomScene) end() {
	if s == nil || s.hasEnded {
		return
	}

	s.hasEnded = true
	hasWaited := s.liveAt != 0 && s.world.now-s.liveAt > roomDeliveryTime
	if hasWaited && !s.hasGap && !s.page.conn.isClosed && s.workload.areAllNodesHealthySince(s.startedAt) {
		s.checkLosses()
	}

	s.page.conn.close()
	for _, c := range s.users {
		c.conn.close()
	}
}

func (s *roomScene) checkLosses() {
	s.world.counters.strictness.RoomsJudged++
	for _, e := range s.events {
		isOwed := e.ackedAt != 0 && (!e.isCursor || e.sentAt >= s.liveAt)
		if isOwed && !e.hasArrived {
			s.fail(ruleNoUnannouncedLoss, e, "never")
			return
		}
	}
}

func (s *roomScene) fail(rule string, e *roomEvent, how string) {
	s.world.reportViolation("%s: a page that resumed on node %d at %v gets event %d of %d (cursor: %t, %v) %s",
		rule, s.page.conn.site.index, timeSinceRunStart(s.resumedAt),
		e.number, len(s.events), e.isCursor, timeSinceRunStart(e.sentAt), how)
}
