package integration

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport/link"
)

// newConfiguredWorld returns a cluster of three nodes with further settings.
func newConfiguredWorld(t *testing.T, configure func(*simnode.Config)) *world {
	w := newWorld(t, route.TopicLimits{Events: 50, Bytes: 1 << 20}, 0)
	common := w.Configure
	w.Configure = func(c *simnode.Config) {
		common(c)
		configure(c)
	}
	for _, name := range []string{"a", "b", "c"} {
		w.start(name)
	}
	return w
}

// sendLastUntilConfirmed returns when the other nodes have confirmed the call. Its read starts
// after startRead.
func (c *client) sendLastUntilConfirmed(n *simtest.Node) (startRead func()) {
	startRead = c.w.stall(n.Loops[1])
	c.sendLast(10)
	c.w.Advance(10 * time.Millisecond)
	return startRead
}

// The event is too late for the read, the link drops its frame, and its replay precedes the result.
func TestLastHasAnEventThatIsReplayedDuringTheRead(t *testing.T) {
	t.Parallel()
	w := newConfiguredWorld(t, func(c *simnode.Config) {
		c.Link = func(l *link.Config) {
			l.Inflight = 64 << 10
			l.Window = 448 << 10
			l.MaxMessage = 128 << 10
		}
		c.Config = func(cfg *config.Config) { cfg.SlowLink = config.DropEvents }
	})
	replicas, others := w.roles()
	reader := others[0]
	source := replicas[0]
	slow := replicas[1]
	w.join(reader, 0, tenant).subscribe("bulk", dict{})
	pub := w.join(source, 0, tenant)
	c := w.join(reader, 0, tenant).keep()

	startRead := c.sendLastUntilConfirmed(reader)
	w.Hold(slow.Name(), reader.Name())
	startRead()
	w.Advance(10 * time.Millisecond)

	w.Hold(source.Name(), reader.Name())
	for range 40 {
		pub.publish("bulk", strings.Repeat("x", 16<<10), nil)
	}
	pub.send(wamp.Publish, dict{}, room, []string{"1", strings.Repeat("x", 16<<10)})
	w.Run()
	w.Release(source.Name(), reader.Name())
	w.until("the event is replayed", func() bool { return len(c.seen) > 0 })

	w.Release(slow.Name(), reader.Name())
	if m := c.await(c.lastCall); !m.complete() || !slices.Equal(m.texts(), []string{"0", "1"}) {
		t.Errorf("%q with the details %v", m.texts(), m[2])
	}
}

// readWhileOvertaken calls last without keep. The history has the events 1 and 2, but 1 reaches the
// reader only after release.
func readWhileOvertaken(t *testing.T) (w *world, c *client, release func()) {
	w = newWorld(t, route.TopicLimits{Events: 50, Bytes: 1 << 20}, 0, "a", "b", "c")
	replicas, others := w.roles()
	reader := replicas[0]
	replica := replicas[1]
	source := others[0]
	pub := w.join(source, 0, tenant)
	c = w.join(reader, 0, tenant).subscribe(room, dict{})
	c.last(1) // for an earlier handler

	startRead := c.sendLastUntilConfirmed(reader)
	w.Hold(reader.Name(), replica.Name())
	startRead()
	w.Advance(10 * time.Millisecond)

	w.Hold(source.Name(), reader.Name())
	published := pub.await(pub.send(wamp.Publish, dict{"acknowledge": true, "x_once": []any{"stream", 1}}, room,
		[]string{"1"}))
	pub.connect(replica, 0, tenant)
	pub.send(wamp.Publish, dict{"x_once": []any{"stream", 2}, "x_after": published[3].(dict)["x_receipt"]}, room,
		[]string{"2"})
	w.Run()

	w.Release(reader.Name(), replica.Name())
	return w, c, func() { w.Release(source.Name(), reader.Name()) }
}

func TestLastHasAnEventThatItsSuccessorHasOvertaken(t *testing.T) {
	t.Parallel()
	w, c, release := readWhileOvertaken(t)
	c.await(c.lastCall)
	release()
	w.Advance(time.Second)
	expect(t, c.got, "0", "1", "2")
}

func TestEarlierHandlerGetsAnOvertakenEventOfThePast(t *testing.T) {
	t.Parallel()
	w, c, release := readWhileOvertaken(t)
	w.Advance(100 * time.Millisecond)
	release()
	w.Advance(100 * time.Millisecond)
	expect(t, c.got, "0", "1", "2")
	expect(t, c.live, "2", "1")
}

// The event reaches the subscriber's worker but no history, so the subscription will discard its
// retry.
func TestLastAfterACrashBetweenDeliveryAndRecording(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ isKept, crashesDuringRead, publishesDuringRead bool }{
		"plain":                       {},
		"kept":                        {isKept: true},
		"crash during the read":       {crashesDuringRead: true},
		"publication during the read": {crashesDuringRead: true, publishesDuringRead: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, route.TopicLimits{Events: 50, Bytes: 1 << 20}, 0, "a", "b", "c", "d")
			replicas, others := w.roles()
			reader := others[0]
			source := others[1]
			pub := w.join(source, 0, tenant)
			c := w.join(reader, 0, tenant)
			if test.isKept {
				c.keep()
			} else {
				c.subscribe(room, dict{})
			}
			for _, n := range replicas {
				w.Hold(source.Name(), n.Name())
			}
			once := dict{"acknowledge": true, "x_once": []any{"stream", 1}}
			if !test.publishesDuringRead {
				pub.send(wamp.Publish, once, room, []string{"1"})
				w.Run()
			}
			startRead := func() { c.sendLast(10) }
			if test.crashesDuringRead {
				startRead = c.sendLastUntilConfirmed(reader)
			}
			if test.publishesDuringRead {
				pub.send(wamp.Publish, once, room, []string{"1"})
				w.Run()
			}
			w.kill(source)
			if !test.crashesDuringRead {
				w.declareDead(source)
			}
			startRead()
			past := c.await(c.lastCall)

			pub.connect(replicas[0], 0, tenant)
			pub.publish(room, "1", once)
			w.Advance(time.Second)
			if past.complete() || test.publishesDuringRead {
				expect(t, c.got, "0", "1")
			}
			if m := w.join(reader, 0, tenant).subscribe(room, dict{}).last(10); !m.complete() || len(m.texts()) != 2 {
				t.Errorf("after the retry: %q with the details %v", m.texts(), m[2])
			}
		})
	}
}

// A topic that is evicted as a whole forgets which x_once events it has had.
func TestLastDoesNotTakeAnEvictedEventForAnUnrecordedOne(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 50, Bytes: 1 << 20}, 16<<10, "a", "b")
	reader := w.live[0]
	source := w.live[1]
	c := w.join(reader, 0, tenant).subscribe(room, dict{})
	pub := w.join(reader, 0, tenant)
	w.join(source, 0, tenant).publish(room, "evicted", dict{"x_once": []any{"stream", 1}})
	w.Advance(time.Second)
	w.kill(source)
	w.declareDead(source)
	for i := range 100 {
		pub.publish(room+strings.Repeat("x", i+1), "filler", nil)
		w.Advance(time.Millisecond)
	}
	pub.publish(room, "new", nil)
	w.Advance(time.Second)
	expectDetails(t, c.last(2), `{"complete":false,"more":true,"reason":"evicted"}`)
	expectDetails(t, c.last(1), `{"more":true}`)
}
