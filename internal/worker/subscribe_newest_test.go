package worker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// Held events are bounded, and an event beyond the limit is delivered immediately instead of being
// dropped.
func TestNewestIsBounded(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	w := c.Nodes[0].Workers[0]
	a := c.Join("a", 0, 0, wamp.MsgPack)
	b := c.Join("b", 0, 0, wamp.MsgPack)
	c.SendAndSettle(b, `[32,1,{"match":"prefix","x_newest":60000},"a"]`)
	b.Received = nil
	const topics = worker.MaxNewestTopics + 10
	for round := range 2 {
		for i := range topics {
			a.Send(fmt.Sprintf(`[16,1,{},"a.t%d",[%d]]`, i, round))
		}
	}
	c.Settle()
	if len(b.Received) != topics+10 {
		t.Errorf("%d events arrived immediately, want %d", len(b.Received), topics+10)
	}
	if n := w.Stats().Limited[route.LimitNewest]; n != 20 {
		t.Errorf("%d events were counted beyond the limit, want 20", n)
	}

	b.Received = nil
	long := strings.Repeat("x", worker.MaxNewestBytes/2)
	for i := range 4 {
		a.Send(fmt.Sprintf(`[16,1,{},"a.t%d",[%q]]`, i, long))
	}
	c.Settle()
	if len(b.Received) != 3 {
		t.Errorf("%d of 4 large events arrived immediately, want 3", len(b.Received))
	}
	b.Received = nil
	c.Now += int64(time.Minute)
	c.FeedAllWorkers(worker.Input{Kind: worker.InTick})
	c.Settle()
	if len(b.Received) != worker.MaxNewestTopics-3 {
		t.Errorf("%d events arrived at the end of the interval", len(b.Received))
	}
	c.Disconnect(b)
	c.Now += int64(time.Minute)
	c.FeedAllWorkers(worker.Input{Kind: worker.InTick})
	if n := w.Timers(); n != 0 {
		t.Errorf("%d timers are left", n)
	}
}

func TestUnsubscribeRemovesOnlyItsOwnOverdueTopics(t *testing.T) {
	const subscriptions, topicsEach = 10, 3
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	feed := c.Join("feed", 0, 0, wamp.JSON)
	viewer := c.Join("viewer", 0, 0, wamp.JSON)
	windowBytes := 0
	c.Nodes[0].Workers[0].SetWindowBytes(func(session.Conn) int { return windowBytes })

	var ids [subscriptions]uint64
	for i := range ids {
		viewer.Received = nil
		c.SendAndSettle(viewer, fmt.Sprintf(`[32,1,{"match":"prefix","x_newest":100},"list%d."]`, i))
		if _, err := fmt.Sscanf(viewer.Received[0], "[33,1,%d]", &ids[i]); err != nil {
			t.Fatalf("subscribing got %q: %v", viewer.Received, err)
		}
	}

	var want []string
	for row := range topicsEach {
		for i := range ids {
			topic := fmt.Sprintf("list%d.row%d", i, row)
			c.SendAndSettle(feed, fmt.Sprintf(`[16,1,{},%q]`, topic))
			if i%3 == 0 {
				want = append(want, topic)
			}
		}
	}

	for i, id := range ids {
		if i%3 != 0 {
			c.SendAndSettle(viewer, fmt.Sprintf(`[34,1,%d]`, id))
		}
	}
	viewer.Received = nil
	windowBytes = 1 // one event at a time
	for range subscriptions * topicsEach {
		c.Now += int64(50 * time.Millisecond)
		c.FeedAllWorkers(worker.Input{Kind: worker.InTick})
		c.Settle()
	}

	if !slices.EqualFunc(viewer.Received, want, strings.Contains) {
		t.Errorf("the viewer got %q, want the events of %q", viewer.Received, want)
	}
}

// Subscribers that wait for the same event get it in one fanout per serializer.
func TestNewestIsSentOnce(t *testing.T) {
	b := routertest.NewBench(t, 1)
	pub, _ := b.Join(wamp.MsgPack)
	for i := range 60 {
		b.Join(routertest.AllSerializers[i%3], `[32,1,{"x_newest":100},"a.b"]`)
	}
	m := routertest.EncodeFromJSON(t, wamp.MsgPack, `[16,1,{},"a.b",`+routertest.SamplePayloadJSON+`]`)
	b.ExpectEffectKinds(b.FeedMessage(pub, m), session.FxFanout, session.FxFanout, session.FxFanout, session.FxWakeAt)
	b.ExpectEffectKinds(b.FeedMessage(pub, m))
	in := worker.Input{Kind: worker.InTick, Now: int64(time.Second)}
	fx := b.Worker.Step(&in, nil)
	b.ExpectEffectKinds(fx, session.FxFanout, session.FxFanout, session.FxFanout, session.FxWakeAt)
	for _, e := range fx[:3] {
		if len(e.Conns) != 20 {
			t.Errorf("an event goes to %d subscribers, want 20", len(e.Conns))
		}
	}
}

// The line carries half of the feed, and all topics are published in the same order each time.
func TestNewestIsFreshOnASlowLineAndStarvesNoTopic(t *testing.T) {
	t.Run("seen in the outbox", func(t *testing.T) {
		playSlowLine(t, func(w *worker.Worker, queuedBytes func() int) {
			w.SetBacklogBytes(func(session.Conn) int { return queuedBytes() })
		})
	})
	t.Run("seen in the window", func(t *testing.T) {
		playSlowLine(t, func(w *worker.Worker, queuedBytes func() int) {
			w.SetWindowBytes(func(session.Conn) int { return max(20_000-queuedBytes(), 0) })
		})
	})
}

// playSlowLine calls connect to show the worker how much output waits for the line.
func playSlowLine(t *testing.T, connect func(w *worker.Worker, queuedBytes func() int)) {
	const (
		topics, eventBytes = 200, 1000
		step               = 50 * time.Millisecond
		lineBytesPerStep   = topics * eventBytes / 20
	)

	c := routertest.New(t, 1, 1, 0, session.Limits{})
	feed := c.Join("feed", 0, 0, wamp.JSON)
	viewer := c.Join("viewer", 0, 0, wamp.JSON)
	c.SendAndSettle(viewer, `[32,1,{"match":"prefix","x_newest":100},"a"]`)
	viewer.Received = nil
	connect(c.Nodes[0].Workers[0], func() int { return len(viewer.Received) * eventBytes })

	padding := strings.Repeat("x", eventBytes-100)
	var shown [topics]time.Duration
	for now := time.Duration(0); now < 20*time.Second; now += step {
		if now%(10*step) == 0 {
			for i := range topics {
				feed.Send(fmt.Sprintf(`[16,1,{},"a.t%d",["at",%d,%d,%q]]`, i, i, now, padding))
			}
		}
		c.Settle()
		c.Now += int64(step)
		c.FeedAllWorkers(worker.Input{Kind: worker.InTick})
		c.Settle()

		carried := min(len(viewer.Received), lineBytesPerStep/eventBytes)
		for _, event := range viewer.Received[:carried] {
			var topic int
			var publishedAt time.Duration
			_, args, _ := strings.Cut(event, `["at",`)
			if _, err := fmt.Sscanf(args, "%d,%d", &topic, &publishedAt); err != nil {
				t.Fatalf("cannot read the topic and time of the event %.100s: %v", event, err)
			}
			shown[topic] = publishedAt
		}
		viewer.Received = viewer.Received[carried:]

		// One round through all topics takes a second.
		if oldest := slices.Min(shown[:]); now-oldest > 2500*time.Millisecond {
			t.Fatalf("after %v, topic %d shows its value from %v", now, slices.Index(shown[:], oldest), oldest)
		}
	}
}
