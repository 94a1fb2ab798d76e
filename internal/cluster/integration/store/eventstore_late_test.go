package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

var (
	retain      = codec.DictEntry{Key: "retain", Value: true}
	newest      = codec.DictEntry{Key: "x_newest", Value: 100}
	getRetained = codec.DictEntry{Key: "get_retained", Value: true}
)

// listener returns an ordinary subscriber of the topics below "t.".
func (w *resumeWorld) listener(node string, worker int, options ...codec.DictEntry) *subscriber {
	s := &subscriber{session: w.session(node, worker), w: w}
	s.onEvent = func(_, _ uint64, args []any) { s.events = append(s.events, fmt.Sprint(args[0])) }
	s.await(s.ask(wamp.Subscribe, append(codec.Dict{{Key: "match", Value: "prefix"}}, options...), "t."))
	w.Advance(100 * time.Millisecond)
	return s
}

func TestOvertakenEventsArriveLateButReplaceNoNewerValue(t *testing.T) {
	t.Parallel()
	excludeOthers := codec.DictEntry{Key: "exclude", Value: []uint64{1}}
	onlyOthers := codec.DictEntry{Key: "eligible", Value: []uint64{1}}
	for name, test := range map[string]struct {
		subscribe, early, overtaking codec.Dict
		otherPublisherOn             string // the node on which another publisher retains 9 on t.y
		want                         string
	}{
		"plain":                   {want: "3 1 2"},
		"retained":                {early: codec.Dict{retain}, overtaking: codec.Dict{retain}, want: "3 2"},
		"only the early retained": {early: codec.Dict{retain}, want: "3 1 2"},
		"only the newer retained": {overtaking: codec.Dict{retain}, want: "3 1 2"},
		"x_newest":                {subscribe: codec.Dict{newest}, want: "3 2"},
		"filter admits": {
			subscribe:  codec.Dict{newest},
			overtaking: codec.Dict{excludeOthers},
			want:       "3 2",
		},
		"filter excludes":           {subscribe: codec.Dict{newest}, overtaking: codec.Dict{onlyOthers}, want: "1 2"},
		"another publisher's newer": {early: codec.Dict{retain}, otherPublisherOn: "b", want: "3 9 1"},
		"another publisher's older": {early: codec.Dict{retain}, otherPublisherOn: "a", want: "3 9 1 2"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newResumeWorld(t, 1, "a", "b")
			subs := []*subscriber{w.listener("b", 0, test.subscribe...), w.listener("b", 0, test.subscribe...)}
			pub := &oncePublisher{w: w}
			w.Hold("a", "b")
			for _, node := range []string{"a", "b"} {
				pub.connect(node)
				if node == "b" {
					pub.options = test.overtaking
					pub.publish("t.x", 3)
				}
				if node == test.otherPublisherOn {
					w.session(node, 0).emit("t.y", 9, 0, retain)
				}
				if node == "a" {
					pub.options = test.early
					pub.publish("t.x", 1)
					pub.publish("t.y", 2)
				}
			}
			w.Advance(time.Second)
			w.Release("a", "b")
			pub.publish("t.x", 1, 3) // retries
			w.Advance(time.Second)
			for _, sub := range subs {
				sub.has(test.want)
			}
		})
	}
}

// Two sessions of the publisher are delayed, and the earlier one arrives last.
func TestLateValueDoesNotReplaceALessLateOne(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.listener("c", 0, newest)
	pub := &oncePublisher{w: w}
	for i, node := range []string{"a", "b"} {
		w.Hold(node, "c")
		pub.connect(node)
		pub.publish("t.x", i+1)
	}
	pub.connect("c")
	pub.publish("t.y", 3)
	w.Release("b", "c")
	w.Release("a", "c")
	w.Advance(time.Second)
	sub.has("3 2")
}

// With a fast clock, the late value has the higher version.
func TestLateValueDoesNotFollowTheRetainedEventOfANewSubscriber(t *testing.T) {
	t.Parallel()
	for _, skew := range []time.Duration{0, 5 * time.Second} {
		w := newResumeWorld(t, 2, "a", "b")
		w.Skew = map[string]time.Duration{"a": skew}
		w.listener("b", 0)
		pub := &oncePublisher{w: w, options: codec.Dict{retain}}
		w.Hold("a", "b")
		for i, node := range []string{"a", "b"} {
			pub.connect(node)
			pub.publish("t.x", i+1)
			w.Advance(10 * time.Millisecond)
		}

		sub := w.listener("b", 1, getRetained)
		w.Release("a", "b")
		w.Advance(time.Second)

		sub.has("2")
	}
}

func TestLateEventWithAFastClockIsNotRetained(t *testing.T) {
	t.Parallel()
	for _, option := range []string{"retain", "x_retain_required"} {
		w := newResumeWorld(t, 1, "a", "b")
		w.Skew = map[string]time.Duration{"a": 5 * time.Second}
		pub := &oncePublisher{w: w, options: codec.Dict{{Key: option, Value: true}}}
		w.Hold("a", "b")
		for i, node := range []string{"a", "a", "b"} {
			pub.connect(node)
			pub.publish("t.x", i+1)
			w.Advance(100 * time.Millisecond)
		}
		w.Release("a", "b")
		w.Advance(time.Second)
		w.listener("a", 0, getRetained).has("3")
		w.listener("b", 0, getRetained).has("3")
		pub.connect("a")
		pub.publish("t.x", 4)
		w.Advance(time.Second)
		w.listener("b", 0, getRetained).has("4")
	}
}

func TestRetryBeforeTheFirstResume(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a")
	sub := w.listener("a", 0)
	pub := &oncePublisher{w: w}
	pub.connect("a")
	pub.publish("t.x", 1)
	id := sub.response(sub.request)[2]
	sub.ask(wamp.Subscribe, keepOption, wamp.TopicPosition)
	sub.await(sub.ask(wamp.Call, codec.Dict{}, wamp.ProcedureResume, []any{nil, []any{}, []any{id}}))
	pub.publish("t.x", 1, 2)
	sub.events = slices.DeleteFunc(sub.events, func(e string) bool { return len(e) > 1 }) // positions
	sub.has("1 2")
}

func TestRetryAfterASubscriptionBecomesKept(t *testing.T) {
	t.Parallel()
	for _, moves := range []string{"", "b", "b a"} {
		w := newResumeWorld(t, 1, "a", "b")
		sub := w.subscriber("a")
		latecomer := w.subscriber("a")
		pub := &oncePublisher{w: w}
		sub.subscribe("t", false)
		pub.connect("a")
		pub.emit("u", 1, 0)
		pub.emit("t", 2, 0)
		pub.emit("t", 3, 0)
		latecomer.subscribe("t", false)
		latecomer.subscribe("t", true)
		sub.subscribe("u", true)
		sub.subscribe("t", true)
		for _, node := range strings.Fields(moves) {
			sub.connect(node)
		}
		w.Advance(4 * time.Minute)
		pub.connect("b")
		pub.publish("u", 1)
		pub.publish("t", 2, 3, 4)
		sub.has("2 3 1 4")
		latecomer.has("2 3 4")
	}
}

func TestLateEventArrivesAfterASubscriptionBecomesKept(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	w.subscriber("c", "t") // makes the source buffer the topic
	sub := w.subscriber("b")
	pub := &oncePublisher{w: w}
	sub.subscribe("t", false)
	w.Advance(time.Second)
	w.Hold("a", "b")
	for i, node := range []string{"a", "c"} {
		pub.connect(node)
		pub.publish("t", i+1)
	}
	sub.subscribe("t", true)
	w.Release("a", "b")
	w.Advance(5 * time.Second)
	pub.publish("t", 2, 3)
	sub.has("2 1 3")
}
