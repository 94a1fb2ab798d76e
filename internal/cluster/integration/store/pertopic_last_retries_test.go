package integration

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// A node crashes before it records the event "2". The subscriber's worker does not remember it, but
// has seen a later event of its sequence.
func TestLastBeforeTheRetryOfAnUnrecordedEvent(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		isKept, moves, reachesWorker, isRecorded bool
		pause                                    time.Duration
		laterEvents                              int
	}{
		"unseen":               {},
		"seen long ago":        {reachesWorker: true, pause: 70 * time.Second},
		"seen many events ago": {reachesWorker: true, laterEvents: 1100},
		"recorded":             {isRecorded: true},
		"kept":                 {isKept: true, pause: 70 * time.Second},
		"kept and resumed":     {isKept: true, pause: 70 * time.Second, moves: true},
		"kept and recorded":    {isKept: true, pause: 70 * time.Second, isRecorded: true},
	} {
		t.Run(name, func(t *testing.T) {
			const otherRoom = room + "x"
			w := newWorld(t, route.TopicLimits{Events: 50, Bytes: 1 << 20}, 0, "a", "b", "c", "d")
			replicas, others := w.roles()
			reader := others[0]
			source := others[1]
			pub := w.join(source, 0, tenant)
			c := w.join(reader, 0, tenant)
			bystander := w.join(reader, 0, tenant)
			if test.isKept {
				c.keepTopic(otherRoom)
			} else {
				c.subscribe(otherRoom, dict{})
			}
			if test.reachesWorker {
				bystander.subscribe(room, dict{}).last(10)
			}
			w.Advance(time.Second)
			once := func(n int) dict { return dict{"x_once": []any{"stream", n}} }
			pub.publish(room, "1", once(1))
			for _, n := range replicas {
				if !test.isRecorded {
					w.Hold(source.Name(), n.Name())
				}
			}
			pub.send(wamp.Publish, once(2), room, []string{"2"})
			for i := range test.laterEvents + 1 {
				pub.send(wamp.Publish, once(3+i), otherRoom, []string{"later"})
			}
			w.Advance(10 * time.Millisecond)
			w.kill(source)
			w.declareDead(source)
			w.Advance(test.pause)

			if past := c.subscribe(room, dict{"x_keep": test.isKept}).last(10); !past.complete() {
				t.Fatalf("%q with the details %v", past.texts(), past[2])
			}
			w.Advance(70 * time.Second)
			if test.moves {
				c.connect(replicas[1], 0, tenant)
				c.keep()
			}
			c.gaps = nil
			for _, n := range replicas {
				pub.connect(n, 0, tenant)
				pub.publish(room, "1", once(1))
				pub.publish(room, "2", once(2))
			}
			w.Advance(time.Second)

			wantsNotice := test.isKept && !test.isRecorded
			if hasNotice := len(c.gaps) > 0; hasNotice != wantsNotice ||
				(!hasNotice && !slices.Equal(c.got, []string{"0", "1", "2"})) {
				t.Errorf("%q with the gaps %v", c.got, c.gaps)
			}
			if test.reachesWorker {
				expect(t, bystander.got, "0", "1", "2")
			}
		})
	}
}

// The past ends with a live event, so the retry of its unrecorded predecessor cannot follow it.
func TestLastReportsAnUnrecordedEventBeforeALiveOne(t *testing.T) {
	t.Parallel()
	w := newWorld(t, route.TopicLimits{Events: 50, Bytes: 1 << 20}, 0, "a", "b", "c", "d")
	replicas, others := w.roles()
	reader := others[0]
	source := others[1]
	pub := w.join(source, 0, tenant)
	for _, n := range replicas {
		w.Hold(source.Name(), n.Name())
	}
	pub.send(wamp.Publish, dict{"x_once": []any{"stream", 1}}, room, []string{"1"})
	w.Run()
	c := w.join(reader, 0, tenant).subscribe(room, dict{})
	startRead := c.sendLastUntilConfirmed(reader)
	pub.send(wamp.Publish, dict{"x_once": []any{"stream", 2}}, room, []string{"2"})
	w.Run()
	w.kill(source)
	startRead()
	if c.await(c.lastCall).complete() {
		expect(t, c.got, "0", "1", "2")
	}
}
