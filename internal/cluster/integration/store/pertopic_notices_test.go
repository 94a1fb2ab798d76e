package integration

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode/simtest"
)

const (
	evictedNotice = `{"complete":false,"reason":"evicted"}`
	// today is a wall clock that has been set.
	today = 56 * 365 * 24 * time.Hour
)

func expectDetails(t *testing.T, m message, want string) {
	t.Helper()
	if got, _ := json.Marshal(m[2]); string(got) != want {
		t.Errorf("the details of %d events are %s, want %s", len(m.events()), got, want)
	}
}

func TestLastReportsOlderEvents(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 3}, 0, "a", "b", "c")
	p := w.join(w.live[0], 0, tenant)
	p.publish(room, "hidden", dict{"eligible_authid": []string{"nobody"}})
	p.publish(room, "1", nil)
	p.publish(room, "2", nil)
	c := w.join(w.live[1], 0, tenant).subscribe(room, dict{})
	expectDetails(t, c.last(2), `{}`)
	expectDetails(t, c.last(1), `{"more":true}`)
	first := c.last(2).events()[0]["publication"]
	after := dict{"after_publication": uint64(first.(float64))}
	p.publish(room, "3", nil)
	expectDetails(t, c.last(5), `{"more":true}`)
	expectDetails(t, c.getEvents(after), `{}`)
	p.publish(room, "4", nil)
	expectDetails(t, c.getEvents(after), evictedNotice)
	expect(t, c.getEvents(after).texts(), "2", "3", "4")
}

func TestReadThatReachesEvictedEventsGetsANotice(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 1000}, 64<<10, "a")
	c := w.join(w.live[0], 0, tenant).subscribe(room, dict{})
	for range 100 {
		c.publish(room, strings.Repeat("x", 1<<10), nil)
		w.Advance(time.Millisecond)
	}
	oldest := c.last(100).events()[0]
	expectDetails(t, c.last(100), `{"complete":false,"more":true,"reason":"evicted"}`)
	expectDetails(t, c.last(10), `{"more":true}`)
	expectDetails(t, c.getEvents(dict{}), evictedNotice)
	expectDetails(t, c.getEvents(dict{"limit": 10}), evictedNotice)
	expectDetails(t, c.getEvents(dict{"limit": 10, "reverse": true}), `{}`)
	expectDetails(t, c.getEvents(dict{"from_publication": uint64(oldest["publication"].(float64))}), `{}`)
	expectDetails(t, c.getEvents(dict{"after_time": oldest["timestamp"]}), `{}`)
}

func TestReadIsIncompleteUntilALostNodeIsForgotten(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 3}, 0, "a", "b")
	a := w.live[0]
	b := w.live[1]
	w.SetPartitioned(b, true)
	w.Advance(simtest.IdleDetection + time.Minute)
	c := w.join(a, 0, tenant).subscribe(room, dict{})
	expectDetails(t, c.getEvents(dict{}), `{"complete":false}`)
	a.Later(0, func() { a.Cluster().Forget("b") })
	w.Run()
	expectDetails(t, c.getEvents(dict{}), `{}`)
}

func TestLateCopyOfADroppedEventIsNotRecorded(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 2}, 0, "a", "b", "c")
	p := w.join(w.live[0], 0, tenant)
	for n := 1; n <= 4; n++ {
		p.publish(room, fmt.Sprint(n), dict{"x_once": []any{"stream", n}})
	}
	for _, n := range w.live {
		w.Advance(time.Millisecond)
		w.join(n, 0, tenant).publish(room, "1", dict{"x_once": []any{"stream", 1}})
		expect(t, w.read(n, tenant, room), "3", "4")
	}
}

func TestOneWrongClockExpiresNothing(t *testing.T) {
	for _, wrong := range []time.Duration{48 * time.Hour, -48 * time.Hour} {
		w := newWorld(t, route.TopicLimits{Events: 3, MaxAge: 24 * time.Hour}, 0)
		w.Skew = map[string]time.Duration{"a": today, "b": today, "c": today, "d": today + wrong}
		a, _, _ := w.start("a"), w.start("b"), w.start("c")
		publish := func(n *simtest.Node, text string) {
			p := w.join(n, 0, tenant)
			for i := range 8 {
				p.publish(fmt.Sprint("app.room.", i), text, nil)
			}
			p.Disconnect()
		}
		publish(a, "1")
		d := w.start("d")
		publish(d, "2")
		w.Advance(2 * time.Minute)
		w.stop(d)
		for i := range 8 {
			expect(t, w.read(a, tenant, fmt.Sprint("app.room.", i)), "1", "2")
		}
	}
}

func TestEarlierWrongClockDoesNotVoteWithTheNextOne(t *testing.T) {
	const slow = today - 48*time.Hour
	for name, repair := range map[string]func(*world){
		"corrected": func(w *world) { w.Skew["c"] = today },
		"replaced": func(w *world) {
			w.stop(w.live[2])
			w.start("d")
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, route.TopicLimits{Events: 3, MaxAge: 24 * time.Hour}, 0)
			w.Skew = map[string]time.Duration{"a": today, "b": today, "c": slow, "d": today}
			w.start("a")
			w.start("b")
			w.start("c")
			repair(w)
			w.Advance(3 * time.Second)
			w.Skew["b"] = slow
			third := w.live[2]
			third.Later(0, func() { third.Cluster().CompareSettings(true) })
			w.Advance(3 * time.Second)
			w.publishVia(w.live[1], "1")
			w.Advance(time.Second)
			w.publishVia(third, "2")
			expect(t, w.read(w.live[0], tenant, room), "1", "2")
		})
	}
}
