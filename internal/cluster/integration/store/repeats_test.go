package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// strandedEvent is event 1 of the topic t, which the cut-off node a has acknowledged.
type strandedEvent struct {
	pub    *oncePublisher
	sentAt int64
}

func (w *resumeWorld) strandEvent(options ...codec.DictEntry) strandedEvent {
	pub := &oncePublisher{w: w, options: options}
	pub.connect("a")
	w.Isolated["a"] = true
	w.Advance(time.Second)

	e := strandedEvent{pub, w.Now}
	pub.publish("t", 1)
	w.Advance(3 * time.Second)
	return e
}

// repeatOnB repeats the event, and publishes event 2.
func (e strandedEvent) repeatOnB() {
	w := e.pub.w
	e.pub.connect("b")
	e.pub.repeat("t", 1, time.Duration(w.Now-e.sentAt))
	e.pub.publish("t", 2)
	w.Advance(3 * time.Second)
}

func (s *subscriber) hasEvents(want string) {
	s.w.T.Helper()
	if got := strings.Join(s.events, " "); got != want {
		s.w.T.Errorf("events: got %.300q, want %.300q", got, want)
	}
}

// returnsOf lists what a subscriber does while the repeats are published.
var returnsOf = map[string]func(s *subscriber, repeat func()){
	"stays":             func(_ *subscriber, repeat func()) { repeat() },
	"reconnects before": func(s *subscriber, repeat func()) { s.connect("c"); repeat() },
	"moves before":      func(s *subscriber, repeat func()) { s.connect("b"); repeat() },
	"reconnects after": func(s *subscriber, repeat func()) {
		s.close()
		repeat()
		s.w.Advance(15 * time.Second)
		s.connect("c")
	},
	"moves after": func(s *subscriber, repeat func()) {
		s.close()
		repeat()
		s.w.Advance(15 * time.Second)
		s.connect("b")
	},
}

func TestRepeatReachesOnlyEarlierSubscriptions(t *testing.T) {
	t.Parallel()
	for name, act := range returnsOf {
		for _, agent := range []string{"", wamp.BridgeAgent} {
			t.Run(name+" "+agent, func(t *testing.T) {
				w := newResumeWorld(t, 2, "a", "b", "c")
				w.agent = agent
				earlier, extended := w.subscriber("c", "t"), w.subscriber("c", "other")
				e := w.strandEvent()
				later := w.subscriber("c", "t")
				extended.subscribe("t", true)

				act(earlier, func() { act(extended, func() { act(later, e.repeatOnB) }) })
				w.Advance(3 * time.Second)

				later.hasEvents("2")
				extended.hasEvents("2")
				earlier.hasEvents("1 2")
			})
		}
	}
}

func TestOriginalOfAWithheldRepeatCausesNoNotice(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	w.subscriber("b", "t")
	pub := &oncePublisher{w: w}
	pub.connect("a")
	w.Isolated["a"] = true
	sentAt := w.Now
	pub.publish("t", 0)
	sub := w.subscriber("c", "t")

	pub.connect("b")
	pub.repeat("t", 0, time.Duration(w.Now-sentAt))
	pub.publish("t", 1)
	w.Advance(20 * time.Millisecond)
	sub.connect("a")
	w.Isolated["a"] = false
	w.Advance(10 * time.Second)

	sub.has("1")
}

// The time of the absence must not count as time before the subscription.
func TestRepeatOfAnEventFromAnAbsenceArrives(t *testing.T) {
	t.Parallel()
	for _, node := range []string{"b", "c"} {
		w := newResumeWorld(t, 1, "a", "b", "c")
		sub := w.subscriber("c", "t")
		sub.close()
		e := w.strandEvent()
		w.Advance(10 * time.Second)

		sub.connect(node)
		e.repeatOnB()

		sub.has("1 2")
	}
}

func TestRepeatReachesOnlyEarlierPlainSubscriptions(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	earlier, later, upgraded := w.subscriber("c"), w.subscriber("c"), w.subscriber("c")
	earlier.subscribe("t", false)
	upgraded.subscribe("t", false)
	e := w.strandEvent()
	later.subscribe("t", false)
	upgraded.subscribe("t", true)

	e.repeatOnB()

	earlier.hasEvents("1 2")
	upgraded.hasEvents("1 2")
	later.hasEvents("2")
}

func newWorldWithHistory(t *testing.T) *resumeWorld {
	w := newResumeWorld(t, 1)
	w.Configure = func(c *simnode.Config) {
		limits := route.TopicLimits{Events: 10, Bytes: 1 << 20}
		c.TopicHistories = route.TopicHistories{{Match: wamp.Exact, Pattern: "t", TopicLimits: limits}}
	}
	w.StartCluster(1, "a", "b", "c")
	w.Advance(time.Second)
	return w
}

func TestRepeatReachesALaterReaderOfThePast(t *testing.T) {
	t.Parallel()
	reads := map[string]func(s *subscriber, id uint64){
		"retained": func(s *subscriber, _ uint64) {
			s.await(s.ask(wamp.Subscribe, codec.Dict{{Key: "get_retained", Value: true}}, "t"))
		},
		"history": func(s *subscriber, id uint64) {
			s.await(s.ask(wamp.Call, codec.Dict{}, wamp.ProcedureLast, []any{id, 10}))
		},
	}
	for name, act := range returnsOf {
		for kind, read := range reads {
			t.Run(name+" "+kind, func(t *testing.T) {
				w := newWorldWithHistory(t)
				e := w.strandEvent(codec.DictEntry{Key: "retain", Value: true})
				sub := w.subscriber("c")
				read(sub, sub.subscribe("t", true))

				act(sub, e.repeatOnB)
				w.Advance(3 * time.Second)

				sub.hasEvents("1 2")
			})
		}
	}
}

// fleet is a session that publishes in more sequences than a subscriber remembers.
type fleet struct {
	*session
	w        *resumeWorld
	receipts [1400]any
	sentAt   map[int]int64
}

// report publishes the n-th event of each device, or repeats it.
func (f *fleet) report(node string, n int, isRepeat, isMoving bool) {
	if !isRepeat {
		f.sentAt[n] = f.w.Now
	}

	var awaits []func()
	for device := range f.receipts {
		if device%50 == 0 { // a session can continue only 64 sequences
			f.session = f.w.session(node, 0)
		}

		options := []codec.DictEntry{{Key: "x_once", Value: []any{fmt.Sprint("device", device), n}}}
		if isMoving || isRepeat {
			options = append(options, codec.DictEntry{Key: "x_after", Value: f.receipts[device]})
		}
		if isRepeat {
			age := time.Duration(f.w.Now-f.sentAt[n]).Milliseconds() + 1
			options = append(options, codec.DictEntry{Key: wamp.OptionRepeat, Value: uint64(age)})
		}

		s := f.session
		request := s.emit("t", n*10_000+device, 0, options...)
		awaits = append(awaits, func() {
			if receipt := lookup(s.await(request)[3], "x_receipt"); !isRepeat {
				f.receipts[device] = receipt
			}
		})
	}

	for _, await := range awaits {
		await()
	}
}

func (s *subscriber) hasEachOnce(want int) {
	s.w.T.Helper()
	distinct := map[string]bool{}
	for _, e := range s.events {
		distinct[e] = true
	}

	if len(distinct) != want || len(s.events) != want {
		s.w.T.Errorf("got %d events, of which %d differ, want %d", len(s.events), len(distinct), want)
	}
}

func TestRepeatsOfManyPublishersReachNoCollectorTwice(t *testing.T) {
	t.Parallel()
	for name, act := range returnsOf {
		for _, agent := range []string{"", wamp.BridgeAgent} {
			t.Run(name+" "+agent, func(t *testing.T) {
				w := newResumeWorld(t, 1, "a", "b", "c")
				w.agent = agent
				collector := w.subscriber("c", "t")
				devices := &fleet{w: w, sentAt: map[int]int64{}}
				devices.report("a", 0, false, false)
				w.Isolated["a"] = true
				w.Advance(4 * time.Second)

				act(collector, func() { devices.report("b", 0, true, false) })
				w.Advance(3 * time.Second)

				collector.hasEachOnce(len(devices.receipts))
			})
		}
	}
}

// The collector has the first event of each device, and gets the second as a repeat.
func TestPartitionOfManyPublishersDuplicatesNothing(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	collector := w.subscriber("c", "t")
	devices := &fleet{w: w, sentAt: map[int]int64{}}
	devices.report("a", 1, false, false)
	w.Isolated["a"] = true
	devices.report("a", 2, false, true)

	devices.report("b", 1, true, false)
	devices.report("b", 2, true, false)
	w.Advance(3 * time.Second)
	collector.hasEachOnce(2 * len(devices.receipts))

	w.Isolated["a"] = false
	w.Advance(10 * time.Second)
	collector.hasEachOnce(2 * len(devices.receipts))
}
