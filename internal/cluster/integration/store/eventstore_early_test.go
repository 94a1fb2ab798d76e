package integration

import (
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// subscribeEarly subscribes with x_early, and returns the request id at the first of two responses.
func (s *subscriber) subscribeEarly(topic string, options ...codec.DictEntry) uint64 {
	s.w.T.Helper()
	options = append(options, keepOption[0], codec.DictEntry{Key: wamp.OptionEarly, Value: true})
	request := s.ask(wamp.Subscribe, codec.Dict(options), topic)

	response := s.await(request)
	if len(response) != 4 || lookup(response[3], wamp.OptionEarly) != true {
		s.w.T.Fatalf("the first response to SUBSCRIBE is %v, want an early one", response)
	}

	s.names[response[2].(uint64)] = topic
	s.topics = append(s.topics, topic)
	return request
}

// unsubscribeAndAwaitPosition ends a subscription, and waits for the position that this causes. The
// client then no longer reports its earlier events as seen.
func (s *subscriber) unsubscribeAndAwaitPosition(id uint64, remainingTopics ...string) {
	s.w.T.Helper()
	s.ask(wamp.Unsubscribe, id)
	s.topics = remainingTopics

	s.w.Advance(300 * time.Millisecond)
	if len(s.seen) != 0 {
		s.w.T.Fatal("the client has no position from after the event")
	}
}

func (s *subscriber) isConfirmed(request uint64) bool { return len(s.response(request)) == 3 }

func TestEarlyEventsKeepTheirPlaceBesideAFrozenNode(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b", "c")
	sub := w.subscriber("a", "list")
	pub := w.session("b", 0)
	w.Hold("c", "a")

	request := sub.subscribeEarly("job")
	pub.emit("job", 1, 0)
	pub.emit("list", 2, 0)

	sub.has("1 2")
	if sub.isConfirmed(request) {
		t.Error("the subscription is confirmed before the frozen node has responded")
	}

	w.Release("c", "a")
	w.Advance(time.Second)
	if !sub.isConfirmed(request) {
		t.Errorf("after the node's response, the last response is %v, want the final SUBSCRIBED", sub.response(request))
	}

	sub.close()
	pub.publish("job", 3)
	sub.connect("c")
	sub.has("1 2 3")
}

func TestPromptConfirmationNeedsNoEarlyResponse(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b")
	sub := w.subscriber("a", "list")

	response := sub.await(sub.ask(wamp.Subscribe, codec.Dict{keepOption[0], {Key: wamp.OptionEarly, Value: true}},
		"job"))
	w.Advance(time.Second)

	responses := 0
	for _, m := range sub.messages {
		if m[0] == uint64(wamp.Subscribed) && m[1] == response[1] {
			responses++
		}
	}
	if responses != 1 || len(response) != 3 {
		t.Errorf("SUBSCRIBE gets %d responses, the last one %v, want only the final one", responses, response)
	}
}

func TestSecondSubscribeToAnEarlySubscriptionWaitsForTheConfirmation(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", "list")
	w.Hold("b", "a")
	sub.subscribeEarly("job")

	second := sub.ask(wamp.Subscribe, keepOption, "job")
	if response := sub.response(second); response != nil {
		t.Errorf("a SUBSCRIBE without x_early gets %v before the confirmation, want no response", response)
	}

	w.Release("b", "a")
	sub.await(second)
}

func TestEarlyEventIsNotRepeatedAfterAResume(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("a", "list")
	pub := &oncePublisher{w: w}
	pub.connect("b")
	w.Hold("c", "a")
	sub.subscribeEarly("job")
	pub.emit("job", 1, 0)
	sub.has("1")

	sub.close()
	w.Release("c", "a")
	sub.connect("c")
	pub.connect("c")
	pub.publish("job", 1, 2) // a retry, and a new event

	sub.has("1 2", "no_start job")
}

// The position covers the event, so the client does not report it as seen.
func TestRetryIsNotRepeatedIfAllSubscriptionsWereEarly(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("a")
	list := sub.subscribe("list", true)
	pub := &oncePublisher{w: w}
	pub.connect("b")
	w.Hold("c", "a")
	sub.subscribeEarly("job")
	pub.emit("job", 1, 0)
	sub.has("1")

	sub.unsubscribeAndAwaitPosition(list, "job")
	sub.close()
	w.Release("c", "a")
	sub.connect("c")
	pub.connect("c")
	pub.publish("job", 1, 2) // a retry, and a new event

	sub.has("1 2", "no_start job")
}

// The client does not report the event, because a position has followed it. The next node has yet to
// get it.
func TestEarlyEventIsNotRepeatedByANodeThatIsBehind(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("a")
	list := sub.subscribe("list", true)
	pub := w.session("b", 0)
	w.Hold("c", "a")
	w.Hold("b", "c")
	sub.subscribeEarly("job")
	pub.emit("job", 1, 0)
	sub.has("1")

	sub.unsubscribeAndAwaitPosition(list, "job")
	sub.close()
	w.Hold("a", "c")
	sub.connect("c")
	w.Release("c", "a")
	w.Release("a", "c")
	w.Release("b", "c")
	w.Advance(time.Second)
	pub.publish("job", 2)

	sub.has("1 2", "no_start job")
}

// The next node has not heard of the event's source.
func TestEarlyEventIsNotRepeatedFromAnUnknownNode(t *testing.T) {
	t.Parallel()
	for _, resumesTwice := range []bool{false, true} {
		w := newResumeWorld(t, 1, "a", "c")
		sub := w.subscriber("a")
		list := sub.subscribe("list", true)
		w.Hold("a", "c")
		b := w.Start("b", 1)
		introduceTo := func(name string) {
			w.SetMember(b, w.node(name), true)
			w.SetMember(w.node(name), b, true)
		}
		introduceTo("a")
		w.Advance(200 * time.Millisecond)

		pub := w.session("b", 0)
		sub.subscribeEarly("job")
		pub.emit("job", 1, 0)
		sub.has("1")
		sub.unsubscribeAndAwaitPosition(list, "job")

		sub.close()
		sub.connect("c")
		if resumesTwice {
			sub.close()
			sub.connect("a")
		}

		w.Release("a", "c")
		introduceTo("c")
		w.Advance(5 * time.Second)
		pub.publish("job", 2)

		sub.has("1 2", "no_start job")
	}
}

// The subscription has the id of an ended one, which the client's last position lists.
func TestEarlySubscriptionDoesNotResumeAnEndedOne(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("a", "list")
	pub := w.session("b", 0)
	id := sub.subscribe("job", true)
	sub.topics = []string{"list"}
	w.Hold("c", "a")

	sub.ask(wamp.Unsubscribe, id)
	pub.emit("job", 1, 0)
	pub.emit("list", 2, 0)
	sub.subscribeEarly("job")
	sub.close()
	w.Release("c", "a")
	sub.connect("b")

	sub.has("2", "no_start job")
}

// An ordinary subscriber makes the far node forward the topic, and it does so without numbers until
// it learns that the topic is kept.
func TestEarlySubscriptionGetsEventsThatAreNotKeptYet(t *testing.T) {
	t.Parallel()
	w := newDistantWorld(t)
	sub := w.subscriber("a", "list")
	sub.subscribe("job", false)
	pub := &oncePublisher{w: w}
	pub.connect("b")
	w.Advance(time.Second)

	pub.emit("job", 1, 0)
	pub.emit("list", 2, 0)
	sub.subscribeEarly("job")
	w.Advance(time.Second)
	pub.publish("job", 1, 3)
	w.Advance(time.Second)

	sub.has("1 2 3")
}

// The far node's unrelated events are in no replay buffer, which is no loss for the new
// subscription.
func TestEarlySubscriptionBesideABusyFarNodeHasNoGap(t *testing.T) {
	t.Parallel()
	w := newDistantWorld(t)
	sub := w.subscriber("a", "list")
	far := w.session("b", 0)

	sub.subscribeEarly("job")
	far.emit("unrelated", 1, 0)
	w.Advance(time.Second)
	sub.close()
	far.publish("job", 2)
	sub.connect("a")

	sub.has("2")
}

// When the subscription starts, the reader is still fetching from before those unrelated events.
func TestEarlySubscriptionThatStartsBehindASourceHasNoGapAfterAResume(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	w.Latency = roundTrip / 2
	sub := w.subscriber("a", "list")
	far := w.session("b", 0)
	pub := &oncePublisher{w: w}
	pub.connect("c")
	w.Hold("c", "a")
	pub.publish("list", 1)
	pub.connect("b")

	far.emit("unrelated", 0, 0)
	pub.emit("list", 2, 0) // it waits for the event from c, so the reader has to fetch it
	request := sub.subscribeEarly("job")
	w.Release("c", "a")
	for !sub.isConfirmed(request) {
		w.Advance(time.Millisecond)
	}

	sub.close()
	far.publish("job", 3)
	sub.connect("c")

	sub.has("1 2 3")
}

func TestEarlySubscriptionCountsOnceTowardsTheLimit(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1)
	w.Configure = func(c *simnode.Config) {
		c.Config = func(c *config.Config) { c.Limits.SubscriptionsPerSession = 3 }
	}
	w.StartCluster(1, "a", "b")
	w.Advance(time.Second)
	sub := w.subscriber("a", "list")
	refusesAnother := func() bool {
		return sub.await(sub.ask(wamp.Subscribe, codec.Dict{}, "other"))[0] == uint64(wamp.Error)
	}

	w.Hold("b", "a")
	sub.subscribeEarly("job1")
	sub.subscribeEarly("job2")
	if !refusesAnother() {
		t.Error("a fourth subscription is granted while two are early, want an error")
	}

	w.Release("b", "a")
	w.Advance(time.Second)
	if !refusesAnother() {
		t.Error("a fourth subscription is granted after the confirmations, want an error")
	}
}
