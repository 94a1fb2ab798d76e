package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// tinyBudget holds no event of overBudget bytes.
	tinyBudget = 16 << 10
	overBudget = 20 << 10
)

// move is a subscriber's planned move, step by step.
type move struct {
	sub  *subscriber
	next *session
	ids  []uint64
}

// beginMove lets the subscriber's node leave, and subscribes on another one.
func (s *subscriber) beginMove(from, to string) *move {
	s.w.node(from).Leave(time.Millisecond)
	s.w.Advance(100*time.Millisecond + 2*s.w.Latency)

	m := &move{sub: s, next: s.w.session(to, s.w.node(to).Workers()-1)}
	m.next.await(m.next.ask(wamp.Subscribe, keepOption, wamp.TopicPosition))
	for _, topic := range s.topics {
		m.ids = append(m.ids, m.next.await(m.next.ask(wamp.Subscribe, keepOption, topic))[2].(uint64))
	}
	return m
}

// leaveOldSession flushes the old session, and ignores it from then on.
func (m *move) leaveOldSession() {
	old := m.sub.session
	old.await(
		old.ask(wamp.Call, codec.Dict{}, wamp.ProcedureFlush, []any{}, codec.Dict{{Key: "incoming", Value: true}}),
	)
	old.deaf = true
}

func (m *move) resume() {
	s := m.sub
	m.next.onEvent = s.onEvent
	s.session = m.next
	s.await(s.ask(wamp.Call, codec.Dict{}, wamp.ProcedureResume, []any{s.position, append([]any{}, s.seen...), m.ids}))
}

func TestPlannedMoveNeedsNoReplayBuffer(t *testing.T) {
	t.Parallel()
	for _, publisherNode := range []string{"a", "b", "c"} {
		for _, padding := range []int{overBudget, 1 << 20} {
			t.Run(fmt.Sprint(padding, " bytes from ", publisherNode), func(t *testing.T) {
				w := newReplayBudgetWorld(t, tinyBudget, 2, "a", "b", "c")
				sub := w.subscriber("a", "t", "u")
				pub := w.session(publisherNode, 0)
				w.Latency = 5 * time.Millisecond
				published := 0
				publish := func() {
					for _, topic := range []string{"t", "u", "t"} {
						published++
						pub.emit(topic, published, padding)
					}
				}

				publish()
				m := sub.beginMove("a", "b")
				publish()
				m.leaveOldSession()
				publish()
				m.resume()
				publish()
				w.Advance(time.Second)

				sub.has(count(1, 12))
			})
		}
	}
}

func TestPlannedMoveLosesNoVolatileEvent(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	volatile := codec.DictEntry{Key: "x_volatile", Value: true}

	m := sub.beginMove("a", "b")
	pub.emit("t", 1, 0, volatile)
	m.leaveOldSession()
	pub.emit("t", 2, 0, volatile)
	m.resume()

	sub.has("1 2")
}

func TestPlannedMoveOutlastsTheOldNode(t *testing.T) {
	t.Parallel()
	w := newReplayBudgetWorld(t, tinyBudget, 1, "a", "b")
	sub := w.subscriber("a", "t")
	pub := w.session("a", 0)

	m := sub.beginMove("a", "b")
	m.leaveOldSession()
	pub.emit("t", 1, overBudget)
	pub.emit("t", 2, overBudget)
	w.stop("a")
	w.Advance(time.Second)
	m.resume()

	sub.has("1 2")
}

// A client of another library sends its resume call without waiting for SUBSCRIBED.
func TestPipelinedResumeWaitsForTheSubscriptionsOfAMove(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", "t")
	pub := w.session("a", 0)
	id := sub.subscribe("t", false)
	w.slowDown(time.Second)
	w.node("a").Leave(time.Millisecond)
	w.Advance(time.Second)
	sub.close()
	pub.emit("t", 1, 0)

	m := &move{sub: sub, next: w.session("b", 0), ids: []uint64{id}}
	m.next.ask(wamp.Subscribe, keepOption, wamp.TopicPosition)
	m.next.ask(wamp.Subscribe, keepOption, "t")
	m.resume()

	sub.has("1")
}

// The session has a cursor until the source confirms the new subscription. An ordinary subscription
// gets the live events meanwhile.
func TestSubscribingDuringAnOutageLosesNoLiveEvent(t *testing.T) {
	t.Parallel()
	w := newReplayBudgetWorld(t, tinyBudget, 1, "a", "b")
	sub := w.subscriber("b", "t")
	pub := w.session("a", 0)

	w.Hold("b", "a")
	sub.subscribe("u", true)
	for n := 1; n <= 60; n++ {
		pub.emit("t", n, overBudget)
	}
	w.Release("b", "a")
	w.Advance(10 * time.Second)

	if got := fmt.Sprint(sub.events); got != "["+count(1, 60)+"]" {
		t.Errorf("got the events %s with the gaps %q, want all 60", got, sub.gaps)
	}
}

// Each page takes a round trip, in which the source publishes more than its budget holds.
func TestLiveEventsOutlastALongReplay(t *testing.T) {
	t.Parallel()
	w := newReplayBudgetWorld(t, budgetForFiveEvents, 1, "a", "b")
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	sub.close()
	for n := 1; n <= 4; n++ {
		pub.await(pub.emit("t", n, 200<<10))
	}
	w.Latency = roundTrip / 2

	sub.beginResume("a")
	for len(sub.events) == 0 {
		w.Advance(time.Millisecond)
	}
	for n := 5; n <= 12; n++ {
		pub.emit("t", n, 200<<10)
	}
	w.Advance(2 * time.Second)

	sub.has("1 "+count(5, 12), "evicted b t")
}

func TestLeavingNodeLearnsWhenItsPeersExpectMoves(t *testing.T) {
	t.Parallel()
	w := newDistantWorld(t)
	roster := w.node("a").Cluster().Roster()

	w.node("a").Leave(time.Millisecond)
	w.Advance(roundTrip / 4)
	if roster.PeersHaveStatus() {
		t.Error("the peer counts as informed before the status can have arrived")
	}

	w.Advance(roundTrip)
	if !roster.PeersHaveStatus() {
		t.Error("the peer has not confirmed the status after a round trip")
	}
}
