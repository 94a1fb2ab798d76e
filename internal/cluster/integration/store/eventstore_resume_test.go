package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
)

// Histories that break a naive implementation of resume. Each runs the production nodes in virtual
// time.

func TestResumeAfterKill(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b", "c")
	sub := w.subscriber("a", "t")
	pub := w.session("c", 0)
	pub.publish("t", 1, 2)
	w.Kill(w.node("a"))
	pub.publish("t", 3, 4)
	sub.connect("b")
	pub.publish("t", 5)
	sub.has("1 2 3 4 5", "crashed a t")
	if got := fmt.Sprint(sub.result); got != "[{replayed 2} {complete true} {pending false}]" {
		t.Errorf("result: %s", got)
	}
}

func TestAcknowledgedEventsOutliveTheirNode(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b", "c", "d", "e")
	sub := w.subscriber("a", "t")
	sub.close()
	w.session("a", 0).publish("t", 1, 2, 3)
	replicas := w.replicas("a")
	w.Kill(w.node("a"))
	w.Advance(time.Second)
	for _, name := range replicas { // by now each has passed its copy on
		w.Kill(w.node(name))
		w.Advance(time.Second)
	}
	w.add("f")
	sub.connect("f")
	slices.Sort(sub.gaps)
	sub.has("1 2 3",
		"crashed a t", "crashed "+min(replicas[0], replicas[1])+" t", "crashed "+max(replicas[0], replicas[1])+" t")
}

func TestRollingRestartHasNoGap(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b", "c")
	away := w.subscriber("a", "t")
	stays := w.subscriber("c", "t")
	away.close()
	for i, name := range []string{"a", "b", "c"} {
		w.session(name, 1).publish("t", i)
		w.stop(name)
		if name == "c" {
			stays.connect("a")
		}
		w.add(name)
	}
	away.connect("b")
	slices.Sort(away.events) // three publishers
	away.has("0 1 2")
	stays.has("0 1 2")
}

func TestSubscriberStaysThroughPartition(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		seconds int
		events  string
		gaps    []string
	}{
		{20, count(0, 20), nil},
		// the link was reset, and the buffer fills the hole
		{40, count(0, 40), []string{"unreachable a t"}},
		{100, "0 " + count(41, 100), []string{"unreachable a t", "evicted a t"}}, // it holds a minute
	} {
		t.Run(fmt.Sprint(c.seconds, "s"), func(t *testing.T) {
			w := newResumeWorld(t, 2, "a", "b")
			sub := w.subscriber("b", "t")
			pub := w.session("a", 1)
			pub.publish("t", 0)
			w.Isolated["b"] = true
			for i := 1; i <= c.seconds; i++ {
				pub.emit("t", i, 0)
				w.Advance(time.Second)
			}
			w.Isolated["b"] = false
			w.Advance(10 * time.Second)
			if c.seconds > 60 { // the redial takes up to 5 s, and events expire meanwhile
				if n := len(sub.events); n < 55 || n > 61 {
					t.Fatalf("%d events", n)
				}
				c.events = "0 " + count(c.seconds+2-len(sub.events), c.seconds)
			}
			sub.has(c.events, c.gaps...)
		})
	}
}

func TestReplayKeepsOrderAcrossTopics(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b")
	sub := w.subscriber("a", "even", "odd")
	pub := w.session("b", 0)
	sub.close()
	for i := range 3000 { // several pages
		pub.emit([]string{"even", "odd"}[i%2], i, 200)
	}
	sub.connect("a")
	sub.has(count(0, 2999))
}

func TestConnectionDropsBetweenEventsOfOnePublication(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", "t.x", "t.")
	sub.after = func() {
		sub.deaf = true
		sub.after = nil
	}
	w.session("b", 0).publish("t.x", 1)
	sub.has("t.x:1")
	sub.connect("b")
	sub.has("t.x:1 t.:1")
}

// The gap comes with a position, so a copy that still has the evicted events cannot deliver them
// after later ones.
func TestFullerCopyAfterGap(t *testing.T) {
	t.Parallel()
	w := newReplayBudgetWorld(t, budgetForFiveEvents, 1, "a", "b")
	sub := w.subscriber("b", "big", "small")
	pub := w.session("a", 0)
	sub.close()
	pub.await(pub.emit("big", 1, 200<<10))
	w.Advance(time.Second)
	w.Hold("a", "b") // b's copy keeps event 1
	pub.emit("small", 2, 0)
	for i := 3; i <= 8; i++ {
		pub.emit("big", i, 200<<10)
	}
	sub.after = func() {
		sub.deaf = true
		sub.after = nil
	}
	sub.beginResume("a")
	w.Advance(300 * time.Millisecond) // the merge waits for b
	sub.has("2", "evicted a big")
	w.Kill(w.node("a"))
	sub.connect("b")
	sub.has("2", "evicted a big", "crashed a big,small")
}

// Acknowledged events are only on replicas that the node no longer names. The new copies must not
// pass for complete.
func TestNodeDiesBeforeNewReplicasCatchUp(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c", "d")
	old := w.replicas("a")
	spare := slices.DeleteFunc([]string{"b", "c", "d"}, func(n string) bool { return slices.Contains(old, n) })[0]
	sub := w.subscriber(spare, "t")
	sub.close()
	pub := w.session("a", 0)
	for i := range 4 { // more than one batch
		pub.await(pub.emit("t", i, 200<<10))
	}
	w.Latency = 20 * time.Millisecond
	w.Kill(w.node(old[0]))
	w.Kill(w.node(old[1]))
	w.Advance(w.Latency) // the new status arrives, and the first batch
	if got := w.replicas("a"); !slices.Equal(got, []string{spare}) {
		t.Fatalf("replicas: %v", got)
	}
	w.InFlight = nil
	w.Latency = 0
	w.Kill(w.node("a"))
	sub.connect(spare)
	w.Advance(3 * time.Second)
	if len(sub.events) == 4 || !slices.Contains(sub.gaps, "unreachable a t") ||
		slices.Contains(sub.gaps, "crashed a t") {
		t.Errorf("events %q, gaps %q", sub.events, sub.gaps)
	}
}

// A survey from before the crash lacks the last acknowledged event, so it must not decide.
func TestSurveyBeforeLastAcknowledgementIsNotFinal(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("b", "t")
	pub := w.session("a", 0)
	pub.publish("t", 1)
	sub.close()
	b := w.node("b")
	b.Cluster().Roster().LinkDown(w.Now, b.Peer("a").Slot()) // only b considers a unreachable
	b.Loops[0].Wake()
	w.Hold("a", "b")
	w.Hold("c", "b")
	sub.beginResume("b") // the survey is answered, and the responses are on their way
	pub.publish("t", 2)
	w.Kill(w.node("a"))
	w.Release("c", "b")
	w.Advance(2 * time.Second)
	sub.has("1 2", "crashed a t")
}

func TestAcknowledgedAloneIsNeverCalledComplete(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("b", "t")
	pub := w.session("a", 0)
	w.Isolated["a"] = true
	pub.publish("t", 1)
	w.Kill(w.node("a"))
	w.Advance(30 * time.Second)
	sub.has("", "unreachable a t")
}

func TestSlowReplicaDoesNotDelayPublishers(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("b", "t")
	pub := w.session("a", 0)
	w.Hold("a", "c")
	for i := range 500 {
		if pub.response(pub.emit("t", i, 10<<10)) == nil {
			t.Fatalf("publication %d waits", i)
		}
	}
	sub.has(count(0, 499))
}

func TestPublishedWaitsForAReplicaAndStaysInOrder(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	w.subscriber("a", "kept")
	pub := w.session("a", 0)
	w.Hold("a", "b")
	first := pub.emit("kept", 1, 0)
	second := pub.emit("other", 2, 0)
	if other := w.session("a", 0); pub.response(first) != nil || pub.response(second) != nil ||
		other.response(other.emit("other", 3, 0)) == nil {
		t.Fatal("only the kept publication, and what its session sends after it, should wait")
	}
	w.Release("a", "b")
	if got := pub.messages[1:]; len(got) != 2 || got[0][1] != first || got[1][1] != second {
		t.Errorf("responses: %v", got)
	}
}

func TestRepeatsAreDeliveredOnce(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("c", "t")
	pub := &oncePublisher{w: w}
	pub.connect("a")
	pub.publish("t", 1)
	pub.emit("t", 2, 0) // delivered, but its PUBLISHED is lost
	w.Advance(15 * time.Second)
	sub.connect("a") // from a position behind 2
	pub.connect("b")
	pub.publish("t", 2, 3)
	sub.has("1 2 3")
}

// Nothing that the publisher sent at b concerns the subscriber, so c has to name a as well.
func TestPublisherMovesTwice(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c", "d")
	sub := w.subscriber("d", "t")
	pub := &oncePublisher{w: w}
	w.Hold("a", "d")
	pub.connect("a")
	pub.publish("t", 1)
	pub.connect("b")
	pub.publish("other", 2)
	pub.connect("c")
	pub.publish("t", 3)
	w.Advance(500 * time.Millisecond)
	sub.has("")
	w.Release("a", "d")
	w.Advance(100 * time.Millisecond)
	sub.has("1 3")
}

func TestSkippedRangeStaysSkippedAfterResume(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("b", "t")
	pub := &oncePublisher{w: w}
	pub.connect("a")
	pub.publish("t", 7)
	w.Isolated["a"] = true
	pub.publish("t", 8)
	earlier := sub.position
	seen := sub.seen
	pub.connect("c")
	pub.publish("t", 11)
	sub.after = func() { seen = append(seen, sub.seen[len(sub.seen)-1]) }
	w.Advance(3 * time.Second)
	sub.has("7 11")
	sub.close()
	w.Isolated["a"] = false
	w.Advance(5 * time.Second)
	w.Latency = 10 * time.Millisecond // a's own page comes first
	sub.position = earlier
	sub.seen = seen
	sub.connect("a")
	w.Advance(time.Second)
	sub.has("7 11", "out_of_order a t")
}

func TestWaitForALostPredecessorRepeatsFewPages(t *testing.T) {
	t.Parallel()
	const eventBytes = 20 << 10
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("b", "t")
	pub := &oncePublisher{w: w}
	pub.connect("a")
	pub.publish("t", 1)
	w.Isolated["a"] = true
	pub.publish("t", 2)
	w.Advance(3 * time.Second)

	link := w.node("c").Cluster().Peer("b").Link()
	before := link.Stats().BytesOut
	pub.connect("c")
	pub.emit("t", 3, eventBytes)
	w.Advance(2100 * time.Millisecond)

	sub.has("1 3")
	if copies := (link.Stats().BytesOut - before) / eventBytes; copies > 10 {
		t.Errorf("the event has crossed the link %d times, want at most 10", copies)
	}
}

func TestFlushWaitsForEveryNode(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b", "c")
	sub := w.session("b", 1)
	pub := w.session("a", 1)
	sub.await(sub.ask(wamp.Subscribe, codec.Dict{}, "t"))
	w.Hold("a", "b")
	pub.publish("t", 1)
	flush := pub.ask(wamp.Call, codec.Dict{}, wamp.ProcedureFlush)
	w.node("a").Leave(time.Second)
	w.Run()
	inDrain := pub.emit("t", 2, 0)
	w.Advance(500 * time.Millisecond)
	if pub.response(flush) != nil || pub.response(inDrain) != nil {
		t.Fatal("b does not have the events yet")
	}
	w.Release("a", "b")
	if pub.response(flush) == nil || pub.response(inDrain) == nil || len(sub.messages) != 4 {
		t.Errorf("publisher: %v, subscriber: %v", pub.messages[1:], sub.messages[1:])
	}
}

func TestGapsAtResume(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		meanwhile func(w *resumeWorld, sub *subscriber, pub *session)
		events    string
		gaps      []string
	}{
		"a busy topic does not evict a quiet one": {func(w *resumeWorld, _ *subscriber, pub *session) {
			pub.publish("u", 0)
			for i := 1; i <= 8; i++ {
				pub.emit("t", i, 200<<10)
			}
		}, "0 4 5 6 7 8", []string{"evicted b t"}},
		"an event that exceeds the budget": {func(w *resumeWorld, _ *subscriber, pub *session) {
			pub.publish("t", 0)
			pub.emit("t", 1, 2<<20)
			pub.emit("u", 1, 2<<20, codec.DictEntry{Key: "eligible", Value: []uint64{pub.id}})
			pub.publish("t", 2)
		}, "0 2", []string{"evicted b t"}},
		"away for longer than the topics are kept": {func(w *resumeWorld, _ *subscriber, pub *session) {
			w.Advance(100 * time.Second)
			pub.publish("t", 1)
		}, "", []string{"evicted b t,u"}},
		"away for long while nothing was published": {func(w *resumeWorld, _ *subscriber, _ *session) {
			w.Advance(5 * time.Minute)
		}, "", nil},
		"a stale position": {func(w *resumeWorld, _ *subscriber, _ *session) {
			w.Advance(11 * time.Minute)
		}, "", []string{"unreachable t,u"}},
		"a subscription is not held": {func(_ *resumeWorld, sub *subscriber, _ *session) {
			sub.topics = []string{"t"}
		}, "", []string{"not_resumed u"}},
		"a listed subscription is not in the position": {func(_ *resumeWorld, sub *subscriber, _ *session) {
			sub.topics = append(sub.topics, "v")
		}, "", []string{"no_start v"}},
		"the whole cluster was restarted": {func(w *resumeWorld, _ *subscriber, _ *session) {
			w.Kill(w.node("a"))
			w.Kill(w.node("b"))
			w.add("a")
		}, "", []string{"unreachable t,u"}},
		"the client's own events and those for other sessions": {func(_ *resumeWorld, sub *subscriber, pub *session) {
			pub.emit("t", 1, 0, codec.DictEntry{Key: "exclude", Value: []uint64{sub.id}})
			pub.emit("t", 2, 0, codec.DictEntry{Key: "eligible", Value: []uint64{sub.id}})
			pub.emit("t", 3, 0, codec.DictEntry{Key: "eligible", Value: []uint64{pub.id}})
		}, "2", nil},
	} {
		t.Run(name, func(t *testing.T) {
			w := newReplayBudgetWorld(t, budgetForFiveEvents, 2, "a", "b")
			sub := w.subscriber("a", "t", "u")
			if strings.Contains(name, "own") {
				sub.publish("t", 0)
			}
			sub.close()
			c.meanwhile(w, sub, w.session("b", 0))
			sub.connect("a")
			sub.has(c.events, c.gaps...)
			if complete := lookup(sub.result, "complete"); complete != (len(c.gaps) == 0) {
				t.Errorf("result: %v", sub.result)
			}
		})
	}
}

func TestSubscribeWhileANodeIsUnreachable(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("b", "t")
	pub := w.session("a", 0)
	w.Isolated["a"] = true
	w.Advance(5 * time.Second)
	sub.subscribe("u", true)
	pub.publish("u", 1)
	pub.publish("t", 2)
	w.Isolated["a"] = false
	w.Advance(5 * time.Second)
	pub.publish("u", 3)
	sub.has("2 3", "no_start a u")
}

func TestSubscribeWaitsForABusySource(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b")
	sub := w.subscriber("a", "t")
	pub := w.session("b", 1)
	pub.publish("u", 1)
	allLoops := w.Loops
	w.Loops = allLoops[:len(allLoops)-1] // the publisher's worker is busy, but its node's link works
	request := sub.ask(wamp.Subscribe, codec.Dict{{Key: "x_keep", Value: true}}, "u")
	w.Advance(2 * time.Second)
	w.Loops = allLoops
	sub.await(request)
	w.Advance(time.Second)
	sub.has("")
}

func TestLargePositionPrecedesASingleSubscribed(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", strings.Fields(count(1, 1000))...)
	sub.subscribe("t", true)
	sub.close()
	w.session("b", 0).publish("t", 1)
	sub.connect("b")
	sub.has("1")
}

func TestLargeMessagesAreAnnounced(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a")
	asks := w.session("a", 0)
	other := w.session("a", 0)
	large := asks.await(asks.ask(wamp.Subscribe, codec.Dict{}, wamp.TopicLarge))[2]
	asks.ask(wamp.Subscribe, codec.Dict{}, "t")
	other.ask(wamp.Subscribe, codec.Dict{}, "t")
	pub := w.session("a", 0)
	pub.emit("t", 1, 100)
	pub.emit("t", 2, 100_000)
	got := asks.messages[3:]
	if len(got) != 3 || got[1][1] != large || got[1][4].([]any)[0].(uint64) < 100_000 || len(other.messages) != 4 {
		t.Errorf("%d and %d messages: %.200v", len(got), len(other.messages), got)
	}
}

func TestCopiesSurviveSuccessiveCrashes(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c", "d", "e")
	sub := w.subscriber("a", "t")
	sub.close()
	w.session("a", 0).publish("t", 1, 2, 3)
	w.stop("a")
	for _, name := range []string{"b", "c", "d", "e"} {
		w.Kill(w.node(name))
		w.add(name)
	}
	sub.connect("e")
	slices.Sort(sub.gaps)
	sub.has("1 2 3", "crashed b t", "crashed c t", "crashed d t", "crashed e t")
}

// An overloaded replica answers late. That is no reason to give the acknowledged events up.
func TestSlowSurveyIsAwaited(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b", "c")
	sub := w.subscriber("b", "t")
	for _, stalled := range w.node("c").Loops[1:] { // its link stays up, since the first loop has it
		w.Loops = slices.DeleteFunc(w.Loops, func(l *simtest.Loop) bool { return l == stalled })
	}
	w.Kill(w.node("a"))
	w.Advance(8 * time.Second)
	w.Loops = append(w.Loops, w.node("c").Loops[1])
	w.Advance(2 * time.Second)
	sub.has("", "crashed a t")
}

// The position from the result of a resume is old for a source that answers later, so another one
// has to follow.
func TestPositionFollowsLateCatchUp(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	pub := w.session("a", 0)
	sub := w.subscriber("b", "t")
	pub.publish("t", 1)
	w.Advance(15 * time.Second)
	sub.close()
	w.Advance(40 * time.Second) // the subscription lapses
	w.Isolated["a"] = true
	sub.connect("b")
	w.Isolated["a"] = false
	w.Advance(3 * time.Second)
	pub.publish("t", 2)
	sub.connect("b")
	sub.has("1 2")
}

func TestListedSubscriptionThatIsNotHeld(t *testing.T) {
	t.Parallel()
	s := newResumeWorld(t, 1, "a").session("a", 0)
	s.ask(wamp.Subscribe, codec.Dict{}, wamp.TopicPosition)
	result := s.await(s.ask(wamp.Call, codec.Dict{}, wamp.ProcedureResume, []any{nil, nil, []uint64{7}}))
	if all := fmt.Sprint(s.messages); !strings.Contains(all, "{reason not_resumed} {subscriptions [7]}") ||
		lookup(result[3].([]any)[0], "complete") != false {
		t.Errorf("messages: %s", all)
	}
}

func TestPositionLargerThanTheClientAccepts(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a")
	w.maxMessage = 4096
	sub := w.subscriber("a")
	for i := range 500 {
		sub.ask(wamp.Subscribe, codec.Dict{{Key: "x_keep", Value: true}}, fmt.Sprint("t", i))
	}
	w.Advance(time.Second)
	if last := sub.messages[len(sub.messages)-1]; last[0] != uint64(wamp.Abort) ||
		last[2] != wamp.ErrPayloadSizeExceeded {
		t.Errorf("the last message is %v", last)
	}
}

func TestRevokedSubscriptionGetsNoFurtherReplay(t *testing.T) {
	w := newResumeWorld(t, 1, "a", "b")
	c := w.subscriber("b", "hr.pay", "shop.sold")
	p := w.session("a", 0)
	c.close()
	p.publish("hr.pay", 1)
	p.publish("shop.sold", 2)
	p.publish("hr.pay", 3)

	// The node reloads while the resume waits for the replay from the other node.
	n := w.node("b")
	rules, _ := auth.NewRules([]auth.Rule{{URI: "shop.", Match: wamp.Prefix, Allow: auth.ActionsOf(auth.Subscribe)}})
	c.whileResuming = func() {
		n.Realms().Reload([]route.RealmConfig{
			{Name: "realm1", Roles: map[string]*route.RoleConfig{auth.RoleAnonymous: {Rules: rules}}},
		}, nil, nil)
		c.Loop.Later(func() {
			n.Post(0, worker.Input{Kind: worker.InReloaded})
			n.Handler(0).Woken()
		})
	}
	c.connect("b")
	p.publish("hr.pay", 4)
	p.publish("shop.sold", 5)
	w.Advance(time.Second)
	c.has("2 5")
}
