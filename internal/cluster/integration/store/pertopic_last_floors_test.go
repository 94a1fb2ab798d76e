package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

func (c *client) publishOnce(topic string, numbers ...int) {
	for _, n := range numbers {
		c.publish(topic, fmt.Sprint(n), dict{"x_once": []any{"stream", n}})
	}
}

func (c *client) open(isKept bool) *client {
	if isKept {
		return c.keep()
	}
	return c.subscribe(room, dict{})
}

func TestFloorDiscardsRetries(t *testing.T) {
	for name, test := range map[string]struct {
		isKept, moves, readsAgain bool
		before, after             time.Duration
	}{
		"plain":         {after: 4 * time.Minute},
		"kept":          {isKept: true, after: 4 * time.Minute},
		"old events":    {isKept: true, before: 6 * time.Minute},
		"resumed twice": {isKept: true, moves: true},
		"second read":   {readsAgain: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, route.TopicLimits{Events: 50}, 0, "a", "b", "c")
			p := w.join(w.live[0], 0, tenant)
			p.publishOnce(room, 1, 2, 3)
			p.publish(room, "other", nil)
			w.Advance(test.before)
			c := w.join(w.live[1], 0, tenant).open(test.isKept)
			expect(t, c.last(2).texts(), "3", "other")
			if test.readsAgain {
				c.last(1)
			}
			for worker := 0; test.moves && worker < 2; worker++ {
				c.connect(w.live[2], worker, tenant)
				c.keep()
			}
			w.Advance(test.after)
			c.got = nil
			p.connect(w.live[0], 1, tenant)
			p.publishOnce(room, 1, 2, 3, 4)
			w.Advance(time.Second)
			if test.isKept {
				expect(t, c.got, "4")
			} else {
				expect(t, c.got, "1", "2", "4")
			}
			if len(c.gaps) > 0 {
				t.Errorf("the gaps are %v", c.gaps)
			}
		})
	}
}

// The next session takes the same slot. A session with many subscriptions is cleaned up in steps.
func TestFloorsEndWithTheirSession(t *testing.T) {
	for _, otherTopics := range []int{0, 300} {
		w := newWorld(t, route.TopicLimits{Events: 50}, 0, "a")
		p := w.join(w.live[0], 0, tenant)
		c := w.join(w.live[0], 1, tenant)
		p.publishOnce(room, 1)
		for i := range otherTopics {
			c.subscribe(fmt.Sprint("other.", i), dict{})
		}
		c.keep().last(1)
		c.Disconnect()
		w.Advance(time.Second)
		next := w.join(w.live[0], 1, tenant).open(false)
		p.publishOnce(room, 1)
		w.Advance(time.Second)
		if len(next.seen) != 1 {
			t.Errorf("after a session with %d other topics, the next one gets %d events", otherTopics, len(next.seen))
		}
	}
}

func TestResultCountsAfterItsSubscriptionBecomesKept(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 50}, 0, "a", "b")
	p := w.join(w.live[0], 0, tenant)
	p.publishOnce(room, 1)
	c := w.join(w.live[1], 0, tenant).open(false)
	c.last(5)
	c.keep()
	c.connect(w.live[1], 1, tenant)
	c.keep()
	p.publishOnce(room, 1, 2)
	w.Advance(time.Second)
	expect(t, c.got, "1", "2")
}

func TestFloorSparesTheSequencesOtherTopics(t *testing.T) {
	const other = "app.other"
	w := newWorld(t, route.TopicLimits{Events: 50}, 0, "a", "b", "c")
	p := w.join(w.live[0], 0, tenant)
	c := w.join(w.live[1], 0, tenant).keepTopic(other)
	otherID := c.subscription
	p.publishOnce(room, 2)
	c.subscribe(room, dict{"x_keep": true}).last(1)
	c.subscription = otherID
	p.connect(w.live[2], 0, tenant)
	p.publishOnce(other, 1)
	w.Advance(time.Second)
	expect(t, c.got, "2", "1")
}

// The history has already dropped some of the events in transit.
func TestFloorSparesEventsInTransit(t *testing.T) {
	for _, isKept := range []bool{false, true} {
		w := newWorld(t, route.TopicLimits{Events: 2}, 0, "a", "b", "c")
		replicas, others := w.roles()
		reader := replicas[0]
		replica := replicas[1]
		source := others[0]
		p := w.join(source, 0, tenant)
		c := w.join(reader, 0, tenant).open(isKept)
		startRead := c.sendLastUntilConfirmed(reader)
		w.Hold(reader.Name(), replica.Name())
		startRead()
		w.Advance(10 * time.Millisecond)
		w.Hold(source.Name(), reader.Name())
		for n := 1; n <= 4; n++ {
			p.send(wamp.Publish, dict{"x_once": []any{"stream", n}}, room, []string{fmt.Sprint(n)})
			w.Advance(10 * time.Millisecond)
		}
		w.Release(reader.Name(), replica.Name())
		c.await(c.lastCall)
		c.got = nil
		w.Release(source.Name(), reader.Name())
		w.Advance(time.Second)
		expect(t, c.got, "1", "2", "3", "4")
	}
}

// A second handler reads the past while the first one still lacks the events of an unreachable
// node.
func TestFloorWithAnEarlierHandler(t *testing.T) {
	for i := range 6 {
		isKept := i%2 == 0
		fault := []string{"stall", "crash", "partition"}[i/2]
		w := newWorld(t, route.TopicLimits{Events: 50}, 0, "a", "b", "c", "d")
		replicas, others := w.roles()
		reader := others[0]
		source := others[1]
		p := w.join(source, 0, tenant)
		c := w.join(reader, 0, tenant).open(isKept)
		c.last(1)
		w.Hold(source.Name(), reader.Name())
		for n := 1; n <= 3; n++ {
			p.send(wamp.Publish, dict{"x_once": []any{"stream", n}}, room, []string{fmt.Sprint(n)})
		}
		w.Advance(10 * time.Millisecond)
		switch fault {
		case "crash":
			w.kill(source)
		case "partition":
			w.SetPartitioned(source, true)
		}
		c.last(1)
		p.connect(replicas[0], 0, tenant)
		p.publishOnce(room, 1, 2, 3, 4)
		w.Advance(10 * time.Second)
		if !isKept {
			expect(t, c.live[:2], "1", "2")
			continue
		}
		if !slices.IsSorted(c.got) {
			t.Errorf("%s: older events follow the past: %q", fault, c.got)
		}
		expect(t, c.live, "1", "2", "3", "4")
	}
}

func TestFloorReportsAHoleInAnIncompletePast(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 50}, 0, "a", "b", "c")
	p := w.join(w.live[0], 0, tenant)
	p.publishOnce(room, 1, 3)
	w.SetPartitioned(w.live[2], true)
	c := w.join(w.live[1], 0, tenant).keep()
	c.last(5)
	c.connect(w.live[0], 1, tenant)
	c.keep()
	p.connect(w.live[0], 0, tenant)
	p.publishOnce(room, 2, 3, 4)
	w.Advance(time.Second)
	expect(t, c.got, "1", "3", "4")
	if !slices.ContainsFunc(c.gaps, func(gap any) bool { return gap.(dict)["reason"] == "out_of_order" }) {
		t.Errorf("the gaps are %v", c.gaps)
	}
}

// resumeDirectlyAfterLast reads the past, and moves with the position that the client had when the
// result arrived.
func (c *client) resumeDirectlyAfterLast(n int, meanwhile func(), to *simtest.Node) {
	c.last(n)
	c.position = c.positionAtResult
	c.connect(to, 1, tenant)
	meanwhile()
	c.keep()
}

func TestFloorsTravelDespiteAWrongClock(t *testing.T) {
	for _, skew := range []time.Duration{0, time.Hour} {
		w := newWorld(t, route.TopicLimits{Events: 50}, 0)
		w.Skew = map[string]time.Duration{"a": today, "b": today, "c": today + skew}
		w.start("a")
		w.start("b")
		reader := w.start("c")
		p := w.join(w.live[0], 0, tenant)
		p.publishOnce(room, 1)
		c := w.join(reader, 0, tenant).keep()
		c.resumeDirectlyAfterLast(5, func() { p.publishOnce(room, 1, 2) }, w.live[1])
		expect(t, c.got, "1", "2")
	}
}

func TestPastOfAnUnreachableNodeIsNotReplayedAfterAResume(t *testing.T) {
	for _, readsOnNewNode := range []bool{false, true} {
		w := newWorld(t, route.TopicLimits{Events: 50}, 0, "a", "b", "c")
		replicas, others := w.roles()
		source := others[0]
		reader := replicas[0]
		w.join(source, 0, tenant).keep() // makes the source buffer the room
		if !readsOnNewNode {
			w.Hold(source.Name(), reader.Name())
		}
		w.publishVia(source, "1", "2")
		w.Advance(100 * time.Millisecond)
		w.SetPartitioned(source, true)
		if readsOnNewNode {
			reader = w.start("d")
		}
		w.Advance(10 * time.Second)
		c := w.join(reader, 0, tenant).keep()
		c.resumeDirectlyAfterLast(1, func() { w.SetPartitioned(source, false) }, source)
		w.Advance(5 * time.Second)
		expect(t, c.got, "2")
		if len(c.gaps) == 0 {
			t.Error("an earlier handler would miss the skipped events without a notice")
		}
	}
}

func TestLastWaitsForTheReplayOfAStoppedNode(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 50}, 0, "a", "b")
	c := w.join(w.live[0], 0, tenant).keep()
	c.last(1)
	c.Disconnect()
	p := w.join(w.live[1], 0, tenant)
	p.publishOnce(room, 1)
	for n := 2; n <= 45; n++ { // several pages
		p.await(p.send(wamp.Publish, dict{"acknowledge": true}, room,
			[]string{fmt.Sprint(n), strings.Repeat("x", 20<<10)}))
	}
	w.stop(w.live[1])
	c.connect(w.start("c"), 0, tenant)
	c.await(c.send(wamp.Subscribe, dict{"x_keep": true}, wamp.TopicPosition))
	c.subscribe(room, dict{"x_keep": true})
	w.Latency = 50 * time.Millisecond
	c.send(wamp.Call, dict{}, wamp.ProcedureResume, []any{c.position, c.seen, []uint64{c.subscription}})
	expect(t, c.last(1).texts(), "45")
	w.Advance(time.Second)
	if len(c.live) != 45 || len(c.gaps) > 0 {
		t.Errorf("the earlier handler has %q and the gaps %v", c.live, c.gaps)
	}
}

// A crashed node has delivered an event to the worker, but has not recorded it. The subscription
// becomes kept before the retry.
func TestUnrecordedEventOfASubscriptionThatBecomesKept(t *testing.T) {
	for _, readsFirst := range []bool{false, true} {
		w := newWorld(t, route.TopicLimits{Events: 50}, 0, "a", "b", "c", "d")
		replicas, others := w.roles()
		p := w.join(others[0], 0, tenant)
		c := w.join(others[1], 0, tenant).open(false)
		for _, n := range replicas {
			w.Hold(others[0].Name(), n.Name())
		}
		p.send(wamp.Publish, dict{"x_once": []any{"stream", 1}}, room, []string{"1"})
		w.Run()
		w.kill(others[0])
		w.declareDead(others[0])
		w.Advance(70 * time.Second)
		if readsFirst {
			c.last(5)
			c.keep()
		} else {
			c.keep().last(5)
		}
		c.gaps = nil
		p.connect(replicas[0], 0, tenant)
		p.publishOnce(room, 1)
		w.Advance(time.Second)
		if !slices.Contains(c.got, "1") && len(c.gaps) == 0 {
			t.Errorf("reads first: %t: the handler has %q and no notice", readsFirst, c.got)
		}
	}
}

func TestFloorsLeavePositionsSmall(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 300}, 0, "a")
	p := w.join(w.live[0], 0, tenant)
	for i := range 300 {
		p.publish(room, "x", dict{"x_once": []any{fmt.Sprint(i), 1}})
	}
	c := w.join(w.live[0], 1, tenant).keep()
	size := func() int { return len(c.position.(string)) }
	before := size()
	c.last(300)
	full := size()
	w.Advance(7 * time.Minute)
	c.last(300) // the events are old now
	if full > before+2000 || size() > before+8 {
		t.Errorf("the position has %d bytes before the result, %d after it, and %d later", before, full, size())
	}
}
