package integration

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// unsubscribeAll ends the subscriptions, and waits for the position without them.
func (s *subscriber) unsubscribeAll() {
	for id := range s.names {
		s.await(s.ask(wamp.Unsubscribe, id))
	}
	s.topics = nil
	s.w.Advance(time.Second)
}

// The client has had events on a cut-off node. It subscribes again on the larger side, which gets
// those events only after the partition.
func TestNewSubscriptionStartsAfterTheEventsOfEndedOnes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		move func(*subscriber)
		gaps []string
	}{
		{"ended before the move", func(s *subscriber) {
			s.unsubscribeAll()
			s.connect("b")
		}, nil},
		{"ended after the move", func(s *subscriber) {
			s.w.Advance(12 * time.Second) // for a periodic position
			s.connect("b")
			s.unsubscribeAll()
		}, nil},
		{"ended while disconnected", func(s *subscriber) {
			s.w.Advance(12 * time.Second)
			s.topics = nil
			s.connect("b")
		}, []string{"not_resumed t"}},
		{"two moves", func(s *subscriber) {
			s.unsubscribeAll()
			s.connect("b")
			s.connect("c")
		}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newResumeWorld(t, 2, "a", "b", "c")
			w.subscriber("c", "t")
			sub := w.subscriber("a", "t")
			pub := w.session("a", 0)

			w.Isolated["a"] = true
			pub.publish("t", 1, 2)
			c.move(sub)
			sub.subscribe("t", true)
			pub.publish("t", 3)

			w.Isolated["a"] = false
			w.Advance(10 * time.Second)
			sub.has("1 2 3", c.gaps...)
		})
	}
}

// No position shows how far the client has read, so the node skips what it may have had.
func TestEventsSinceTheLastPositionAreNotRepeatedToANewSubscription(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	w.subscriber("c", "u")
	sub := w.subscriber("a", "t")
	pub := w.session("a", 0)

	w.Isolated["a"] = true
	pub.publish("u", 1)
	pub.publish("t", 2)
	sub.topics = nil
	sub.connect("b")
	sub.subscribe("u", true)

	w.Isolated["a"] = false
	w.Advance(10 * time.Second)
	pub.publish("u", 3)
	w.Advance(time.Second)
	sub.has("2 3", "not_resumed t", "no_start a u")
}

func TestRetryFromBeforeAReconnectIsNotRepeatedToANewSubscription(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", "t")
	pub := &oncePublisher{w: w}
	pub.connect("a")
	pub.publish("t", 1)

	sub.unsubscribeAll()
	sub.connect("b")
	sub.subscribe("t", true)
	pub.receipt = nil
	pub.connect("b")
	pub.publish("t", 1, 2)

	w.Advance(time.Second)
	sub.has("1 2")
}

// An early start would have to skip the events of every source that has not responded to the resume.
func TestSubscriptionThatFollowsAResumeWithoutSubscriptionsGetsNoNotice(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	w.subscriber("a", "u")
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	pub.publish("t", 1)

	sub.topics = nil
	w.Hold("a", "b")
	sub.beginResume("a")
	request := sub.ask(wamp.Subscribe, codec.Dict{keepOption[0], {Key: wamp.OptionEarly, Value: true}}, "u")
	w.Advance(100 * time.Millisecond)
	pub.emit("u", 2, 0)

	w.Release("a", "b")
	sub.await(request)
	w.Advance(time.Second)
	pub.publish("u", 3)
	sub.has("1 3", "not_resumed t")
}

// The client has had events on a. It subscribes again on b, which meets a only later.
func TestNewSubscriptionStartsAfterTheEventsFromAnUnknownNode(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		move func(*subscriber) // ends with a subscription to t
		gaps []string
	}{
		{"ended before the move", func(s *subscriber) {
			s.unsubscribeAll()
			s.connect("b")
			s.subscribe("t", true)
		}, nil},
		{"ended after the move", func(s *subscriber) {
			s.w.Advance(12 * time.Second) // for a periodic position
			s.connect("b")
			s.unsubscribeAll()
			s.subscribe("t", true)
		}, []string{"unreachable t"}},
		{"reconnects before and after the new subscription", func(s *subscriber) {
			s.unsubscribeAll()
			s.connect("b")
			s.connect("b")
			s.subscribe("t", true)
			s.connect("b")
		}, nil},
		{"returns to the source", func(s *subscriber) {
			s.unsubscribeAll()
			s.connect("b")
			s.subscribe("t", true)
			s.w.introduce("a", "b")
			s.connect("a")
		}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newResumeWorld(t, 2, "a")
			w.subscriber("a", "t")
			sub := w.subscriber("a", "t")
			pub := w.session("a", 0)
			w.addAlone("b")

			pub.publish("t", 1, 2)
			c.move(sub)
			pub.publish("t", 3)

			w.introduce("a", "b")
			w.Advance(5 * time.Second)
			sub.has("1 2 3", c.gaps...)
		})
	}
}

// The node hears of the source from a third one, and cannot reach it yet.
func TestStartSurvivesUntilAnUnknownNodeIsReachable(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a")
	w.subscriber("a", "t")
	sub := w.subscriber("a", "t")
	pub := w.session("a", 0)
	w.addAlone("b")
	w.addAlone("c")
	pub.publish("t", 1, 2)

	sub.unsubscribeAll()
	sub.connect("b")
	w.introduce("a", "c")
	w.introduce("b", "c")
	sub.subscribe("t", true)
	pub.publish("t", 3)

	w.introduce("a", "b")
	w.Advance(5 * time.Second)
	sub.has("1 2 3")
}

// The subscription has begun on b without a notice about a. A node that knows of a's crash must
// still deliver the events that a had accepted since.
func TestUnknownNodeOfAnEndedSubscriptionCausesNoSilentLoss(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "c")
	w.subscriber("c", "t")
	sub := w.subscriber("a", "t")
	pub := w.session("a", 0)
	w.addAlone("b")
	pub.publish("t", 1)

	sub.unsubscribeAll()
	sub.connect("b")
	sub.subscribe("t", true)
	pub.publish("t", 2)
	w.Kill(w.node("a"))
	w.Advance(10 * time.Second)
	sub.connect("b") // for a position from after the crash

	sub.connect("c")
	w.Advance(5 * time.Second)
	sub.has("1 2", "unreachable t", "no_start a t", "crashed a t")
}

func TestRestartOfTheWholeClusterCausesNoNoticeForALaterSubscription(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a")
	sub := w.subscriber("a", "t")
	w.session("a", 0).publish("t", 1)
	sub.unsubscribeAll()

	w.Kill(w.node("a"))
	w.add("a")
	sub.connect("a")
	sub.subscribe("t", true)
	w.Advance(5 * time.Second)
	sub.connect("a")
	sub.subscribe("u", true)

	w.session("a", 0).publish("t", 2)
	w.Advance(5 * time.Second)
	sub.has("1 2")
}

// No position covers the event, and its node is cut off, so only the client's report identifies the
// retry.
func TestRetryOfAReportedEventIsNotRepeatedToANewSubscription(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		move func(*subscriber)
		want string
	}{
		{"the first subscription has ended", func(s *subscriber) {
			s.topics = nil
			s.connect("b")
			s.subscribe("t.", true)
		}, "1 t.:2"},
		{"the client reconnects again", func(s *subscriber) {
			s.topics = nil
			s.connect("b")
			s.subscribe("t.", true)
			s.connect("b")
		}, "1 t.:2"},
		{"the first subscription continues", func(s *subscriber) {
			s.connect("b")
			s.subscribe("t.", true)
		}, "1 t.a:2 t.:2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newResumeWorld(t, 1, "a")
			w.addAlone("b")
			sub := w.subscriber("a", "t.a")
			pub := &oncePublisher{w: w}
			pub.connect("a")
			pub.publish("t.a", 1)

			c.move(sub)
			pub.receipt = nil
			pub.connect("b")
			pub.publish("t.a", 1, 2)

			w.Advance(time.Second)
			if got := strings.Join(sub.events, " "); got != c.want {
				t.Errorf("events: got %q, want %q", got, c.want)
			}
		})
	}
}

// Positions omit an early subscription, and the client does not list one that has ended.
func TestEventOfAnEndedEarlySubscriptionIsNotRepeatedToANewOne(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("a", "list")
	pub := &oncePublisher{w: w}
	pub.connect("b")
	w.Hold("c", "a")
	sub.subscribeEarly("job")
	pub.emit("job", 1, 0)

	sub.close()
	sub.topics = []string{"list"}
	w.Release("c", "a")
	sub.connect("c")
	sub.subscribe("job", true)
	pub.connect("c")
	pub.publish("job", 1, 2) // a retry, and a new event

	w.Advance(time.Second)
	sub.has("1 2")
}
