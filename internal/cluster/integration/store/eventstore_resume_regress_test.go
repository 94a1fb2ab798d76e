package integration

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/broker/eventstore"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// These tests reproduce histories that the simulator has found.

// addAlone starts a node that has not met the others.
func (w *resumeWorld) addAlone(name string) {
	w.Start(name, w.Nodes[0].Workers())
	w.Advance(time.Second)
}

func (w *resumeWorld) introduce(a, b string) {
	w.SetMember(w.node(a), w.node(b), true)
	w.SetMember(w.node(b), w.node(a), true)
	w.Advance(time.Second)
}

// The position is behind event 2, and c cannot tell where that is in a's sequence.
func TestNewSubscriptionStartsAfterSeenEvents(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	w.subscriber("b", "u")
	sub := w.subscriber("b", "t")
	pub := w.session("a", 0)
	w.Isolated["c"] = true
	w.Advance(5 * time.Second)
	pub.publish("u", 1)
	pub.publish("t", 2)
	sub.connect("c")
	sub.subscribe("u", true)
	w.Isolated["c"] = false
	w.Advance(10 * time.Second)
	pub.publish("u", 3)
	if !slices.Equal(sub.events, []string{"2", "3"}) || !slices.Contains(sub.gaps, "no_start a u") {
		t.Errorf("events %q, gaps %q", sub.events, sub.gaps)
	}
}

// A client that declares its kept subscriptions lists those that it resumes. An unlisted one is
// new, even if the position still has an earlier subscription to the same topic.
func TestRenewedSubscriptionStartsAtTheHead(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("b", "t", "u")
	pub := w.session("a", 0)
	sub.close()
	pub.publish("u", 0)
	w.session("b", 0).publish("t", 1)
	s := w.session("b", 0)
	keep := codec.Dict{{Key: "x_keep", Value: true}}
	positions := s.await(s.ask(wamp.Subscribe, keep, wamp.TopicPosition))[2]
	var events []any
	position := sub.position
	s.onEvent = func(subscription, _ uint64, args []any) {
		if subscription == positions {
			position, events = args[0], append(events, args[1].([]any)...)
		} else {
			events = append(events, args[0])
			if position == sub.position {
				t.Error(
					"an event precedes the position without the earlier subscription, so the next resume could replay that",
				)
			}
		}
	}
	listed := s.await(s.ask(wamp.Subscribe, keep, "t"))[2]
	s.await(s.ask(wamp.Subscribe, keep, "u"))
	s.await(s.ask(wamp.Call, codec.Dict{}, wamp.ProcedureResume, []any{sub.position, []any{}, []any{listed}}))
	pub.publish("u", 2)
	if !slices.Equal(events, []any{uint64(1), uint64(2)}) {
		t.Errorf("events and gaps: %v", events)
	}
}

// An application reloads its state when it gets the notice, so every later event has to arrive.
func TestNoStartNoticeFollowsTheStart(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("b", "t")
	pub := w.session("b", 0)
	sub.topics = append(sub.topics, "u")
	w.Hold("a", "b") // the start waits for a
	sub.beginResume("b")
	for len(sub.gaps) == 0 {
		w.Advance(10 * time.Millisecond)
	}
	pub.emit("u", 1, 0)
	w.Release("a", "b")
	w.Advance(3 * time.Second)
	sub.has("1", "no_start u")
}

// A copy does not record since when its source has kept a subscription.
func TestCopyOfANodeThatKeptTheSubscriptionLate(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a")
	sub := w.subscriber("a", "t")
	sub.close()
	w.addAlone("b")
	pub := w.session("b", 0)
	pub.publish("t", 1)
	w.introduce("a", "b")
	w.subscriber("a", "t")
	pub.publish("t", 2)
	w.add("c")
	w.Advance(5 * time.Second)
	w.Kill(w.node("b"))
	sub.connect("c")
	sub.has("2", "no_start b t", "crashed b t")
}

// b takes a higher epoch, so it still has c's subscriptions but a new link. The repeat must not be
// queued without its sequence.
func TestRepeatBeforeTheLinkIsUp(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.session("c", 0)
	pub := &oncePublisher{w: w}
	sub.await(sub.ask(wamp.Subscribe, codec.Dict{}, "t"))
	var events []any
	sub.onEvent = func(_, _ uint64, args []any) { events = append(events, args[0]) }
	pub.connect("a")
	pub.publish("t", 1, 2)
	pub.connect("b")
	w.Hold("c", "b")
	w.node("b").OnMembership(swim.Event{Kind: swim.EvGhost, Incarnation: swim.Incarnation{Epoch: 5}})
	w.Advance(100 * time.Millisecond)
	pub.emit("t", 1, 0)
	w.Release("c", "b")
	w.introduce("b", "c")
	w.Advance(10 * time.Second)
	if len(events) != 2 {
		t.Errorf("events: %v", events)
	}
}

// The position passes through a node that has never heard of a.
func TestFinishedCursorSurvivesAnUnawareNode(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("b", "t")
	w.session("a", 0).publish("t", 1)
	w.stop("a")
	w.Advance(time.Second)
	w.addAlone("c")
	sub.connect("c")
	sub.connect("b")
	w.Advance(5 * time.Second)
	if !slices.Equal(sub.events, []string{"1"}) {
		t.Errorf("events %q, gaps %q", sub.events, sub.gaps)
	}
}

// b cannot check the position's proof of the earlier session. That may cost events, but must not
// disclose any.
func TestExclusionHoldsAtANodeThatDoesNotKnowTheIssuer(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a")
	sub := w.subscriber("a", "t")
	exclude := codec.DictEntry{Key: "exclude", Value: []uint64{sub.id}}
	w.addAlone("b")
	sub.connect("b")
	sub.connect("b")
	pub := w.session("b", 0)
	pub.emit("t", 1, 0, exclude)
	pub.publish("t", 2)
	sub.has("2", "unreachable t")
}

// b cannot verify the earlier session, so it withholds the events addressed to that session, and
// reports each of them.
func TestEventForAnUnverifiedSessionIsReported(t *testing.T) {
	t.Parallel()
	for _, isReplayed := range []bool{false, true} {
		w := newResumeWorld(t, 1, "a")
		sub := w.subscriber("a", "t")
		eligible := codec.DictEntry{Key: "eligible", Value: []uint64{sub.id}}
		w.addAlone("b")
		sub.connect("b")
		w.Advance(time.Minute)
		sub.subscribe("u", true)
		w.Advance(time.Second)
		sub.gaps = nil
		if isReplayed {
			sub.close()
		}
		pub := w.session("b", 0)
		pub.emit("t", 1, 0, eligible, codec.DictEntry{Key: "eligible_authrole", Value: []any{"another"}})
		pub.emit("u", 2, 0, eligible)
		pub.publish("u", 3)
		if isReplayed {
			sub.connect("b")
		}
		sub.has("3", "unreachable u")
	}
}

// The reader learns of c from a, and asks a's copy. The page arrives when c is linked, and cannot
// be used.
func TestCopyRespondsAfterTheSourceIsBack(t *testing.T) {
	t.Parallel()
	for delay := range 30 { // the order depends on a few round trips
		w := newResumeWorld(t, 1, "a", "b")
		sub := w.subscriber("b", "t")
		w.addAlone("c")
		w.Latency = 20 * time.Millisecond
		w.SetMember(w.node("a"), w.node("c"), true)
		w.SetMember(w.node("c"), w.node("a"), true)
		w.Advance(time.Duration(delay) * 10 * time.Millisecond)
		w.introduce("b", "c")
		w.session("c", 0).publish("t", 1)
		w.Advance(5 * time.Second)
		sub.has("1")
	}
}

// Publications that follow each other within one read take a shortcut, which must not hide their
// numbers from the store.
func TestSubscriptionStartsAfterPublishBatch(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	w.subscriber("b", "u")
	sub := w.subscriber("a", "t")
	pub := w.session("a", 0)
	w.Hold("b", "a") // the start waits for b
	request := sub.ask(wamp.Subscribe, codec.Dict{{Key: "x_keep", Value: true}}, "u")
	for i := range 3 {
		_, p := codec.AppendPayload(nil, simtest.Serializer,
			[]any{uint64(wamp.Publish), i + 1, codec.Dict{}, "u", []any{i}}, nil)
		pub.Loop.Handler.Received(pub.Conn, p.Raw)
	}
	pub.Loop.Due = true
	pub.request = 3
	w.Run()
	w.Release("b", "a")
	sub.await(request)
	pub.publish("t", 3)
	sub.topics = append(sub.topics, "u")
	sub.connect("a")
	sub.has("3")
}

// Both ends dial after a restart, so the link may come up twice before the new process has sent its
// status.
func TestLinkComesUpTwiceAfterARestart(t *testing.T) {
	t.Parallel()
	const slot, protocol, second = 1, 3, int64(time.Second)
	roster := func(id uint64, name string) *eventstore.Roster {
		return eventstore.NewRoster(eventstore.RosterConfig{ID: id, Name: name, Workers: 1, Now: second})
	}
	a := roster(1, "a")
	b := roster(2, "b")
	a.LinkUp(second, slot, 100, false)
	b.LinkUp(second, slot, 200, false)
	for _, m := range b.Messages() {
		if err := a.Receive(second, slot, m.Bytes, 0); err != nil {
			t.Fatal(err)
		}
	}
	a.Ended(2*second, slot, false, 0)
	a.LinkUp(3*second, slot, 101, false)
	a.LinkUp(3*second, slot, 101, true)
	if old := a.View().Nodes.All[1]; old.ID != 2 || old.Up || !old.Ended {
		t.Errorf("the process that has ended: %+v", old)
	}
}

// Only seen tells that the client has had event 2, and it has had it through a subscription that it
// no longer holds.
func TestSequenceOrderOutlivesASubscription(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("b", "t", "u")
	pub := &oncePublisher{w: w}
	w.Isolated["a"] = true
	pub.connect("a")
	pub.publish("t", 1)
	pub.connect("b")
	pub.publish("u", 2)
	w.Advance(3 * time.Second)
	sub.topics = []string{"t"}
	sub.connect("a")
	w.Advance(time.Second)
	sub.has("2", "not_resumed u", "out_of_order a t")
}

// An overloaded node drops a link for a moment. If that is the link to a replica of a crashed node,
// the verdict waits.
func TestCrashVerdictWaitsForAReplicaThatIsBrieflyUnreachable(t *testing.T) {
	t.Parallel()
	for stall, gap := range map[time.Duration]string{8 * time.Second: "crashed a t", time.Minute: "unreachable a t"} {
		w := newResumeWorld(t, 1, "a", "b", "c")
		sub := w.subscriber("b", "t")
		w.session("a", 0).publish("t", 1)
		w.Advance(time.Second)
		w.Isolated["c"] = true
		w.Kill(w.node("a"))
		w.Advance(stall)
		w.Isolated["c"] = false
		w.Advance(5 * time.Second)
		if len(sub.gaps) == 0 || sub.gaps[0] != gap {
			t.Errorf("after a stall of %v: gaps %q, want %q", stall, sub.gaps, gap)
		}
	}
}

// c reads a's events from the copy at b, and a does not know that the subscriber is back.
func TestSubscriptionLapsesWhileItIsReadFromACopy(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	w.subscriber("b", "u")
	sub := w.subscriber("b", "t")
	pub := w.session("a", 0)
	sub.close()
	w.Advance(80 * time.Second)
	w.addAlone("c")
	w.introduce("b", "c")
	pub.publish("t", 1)
	sub.connect("c")
	w.Advance(15 * time.Second)
	pub.publish("t", 2)
	pub.publish("u", 0)
	w.Advance(3 * time.Second)
	w.introduce("a", "c")
	pub.publish("t", 3)
	sub.has("1 3", "evicted a t")
}

// The client hears from a again, so the first notice no longer tells that a is unreachable.
func TestSecondOutageGetsItsOwnNotice(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("b", "t")
	pub := w.session("a", 0)
	w.Isolated["a"] = true
	w.Advance(40 * time.Second)
	pub.publish("t", 1)
	sub.after = func() {
		sub.deaf = true
		sub.after = nil
	}
	sub.beginResume("a")
	sub.connect("b")
	w.Advance(5 * time.Second)
	sub.has("1", "unreachable a t", "unreachable a t")
}

func TestNewSubscriptionGetsGapForUnknownNode(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a")
	sub := w.subscriber("a", "t")
	w.addAlone("b")
	sub.connect("b")
	sub.subscribe("u", true)
	w.Advance(time.Second)
	sub.has("", "unreachable t", "unreachable t,u")
}

// a first hears of c from b, so the subscriber's position lists c as unconfirmed until a has a link
// to it.
func TestPositionFollowsALateConfirmation(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", "t")
	w.addAlone("c")
	w.introduce("b", "c")
	w.Advance(time.Second)
	w.introduce("a", "c")
	w.Advance(time.Second)
	sub.close()
	w.stop("c")
	sub.connect("b")
	w.Advance(5 * time.Second)
	sub.has("")
}

// The connection breaks before a position lists the new subscription, and the next node has not
// heard of its events.
func TestSubscriptionThatThePositionLacksGetsNoDuplicates(t *testing.T) {
	t.Parallel()
	for _, earlier := range [][]string{{"t"}, nil} {
		w := newResumeWorld(t, 1, "a", "b")
		sub := w.subscriber("a", earlier...)
		pub := w.session("a", 0)
		position := sub.position
		sub.subscribe("u", true)
		w.Hold("a", "b")
		pub.emit("u", 1, 0)
		w.Run()
		sub.position = position
		sub.connect("b")
		w.Release("a", "b")
		w.Advance(10 * time.Second)
		pub.publish("u", 2)
		if got := strings.Join(sub.events, " "); got != "1 2" || !slices.Contains(sub.gaps, "no_start u") {
			t.Errorf("earlier subscriptions %v: events %q, gaps %q", earlier, got, sub.gaps)
		}
	}
}

// A resumed session reads all its subscriptions from the replay buffers until the source responds.
func TestLossOfAnEstablishedSubscriptionIsAnEvictionWhileAnotherOneStarts(t *testing.T) {
	t.Parallel()
	w := newReplayBudgetWorld(t, budgetForFiveEvents, 1, "a", "b")
	sub := w.subscriber("b", "t")
	pub := w.session("a", 0)
	pub.publish("t", 1)
	w.Hold("b", "a")
	sub.connect("b")
	sub.subscribe("u", true)
	for n := 2; n <= 8; n++ { // more than the budget
		pub.emit("t", n, 200<<10)
	}
	w.Release("b", "a")
	w.Advance(10 * time.Second)
	if !slices.Contains(sub.gaps, "evicted a t") || slices.Contains(sub.gaps, "no_start a t") {
		t.Errorf("events %q, gaps %q", sub.events, sub.gaps)
	}
}

// The client reads a part of a new node's events, and then subscribes to another topic on a node
// that has not heard of that one.
func TestLaterSubscriptionGetsNoOlderEventsOfANewNode(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", "t")
	w.subscriber("b", "u")
	w.SetPartitioned(w.node("a"), true)
	w.add("c")
	pub := w.session("c", 0)
	pub.publish("u", 1)
	pub.publish("t", 2)
	sub.after = func() { sub.deaf = true }
	sub.beginResume("c")
	sub.after = nil
	sub.connect("a")
	sub.subscribe("u", true)
	sub.connect("c")
	pub.publish("u", 3)
	if !slices.Equal(sub.events, []string{"2", "3"}) {
		t.Errorf("the client has the events %q", sub.events)
	}
}
