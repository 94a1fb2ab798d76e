package integration

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

// newKeptRoom returns a subscriber on the first worker of a, in a room with one event.
func newKeptRoom(t *testing.T) (*world, *client) {
	w := newWorld(t, route.TopicLimits{Events: 50, Bytes: 1 << 20}, 0, "a", "b", "c")
	w.join(w.Nodes[1], 0, tenant).publish(room, "old", nil)
	return w, w.join(w.Nodes[0], 0, tenant).keep()
}

// stall stops a loop until the result is called.
func (w *world) stall(l *simtest.Loop) (resume func()) {
	w.Loops = slices.DeleteFunc(w.Loops, func(x *simtest.Loop) bool { return x == l })
	return func() { w.Loops = append(w.Loops, l) }
}

func (c *client) expectPast(earlyReads, repeatedReads uint64, texts ...string) {
	c.w.T.Helper()
	m := c.await(c.lastCall)
	s := c.Loop.Worker().Stats()
	if !m.complete() || !slices.Equal(m.texts(), texts) || s.EarlyReads != earlyReads ||
		s.RepeatedReads != repeatedReads {
		c.w.T.Errorf("%q with the details %v, after %d early and %d repeated reads",
			m.texts(), m[2], s.EarlyReads, s.RepeatedReads)
	}
}

func TestKeptRoomIsReadInTwoRoundTrips(t *testing.T) {
	t.Parallel()
	w, c := newKeptRoom(t)
	w.Latency = 100 * time.Millisecond
	start := w.Now
	c.sendLast(10)
	c.expectPast(1, 0, "old")
	if time.Duration(w.Now-start) > 5*w.Latency {
		t.Errorf("the read takes %v", time.Duration(w.Now-start))
	}
}

func TestEarlyReadIsRepeatedIfItLacksAnEvent(t *testing.T) {
	t.Parallel()
	w, c := newKeptRoom(t)
	pub := w.join(w.Nodes[1], 1, tenant)
	resume := w.stall(pub.Loop)
	c.sendLast(10)
	w.Advance(100 * time.Millisecond)
	if c.past != nil {
		t.Fatal("the result precedes a confirmation")
	}
	pub.send(wamp.Publish, dict{}, room, []string{"new"})
	resume()
	c.expectPast(1, 1, "old", "new")
}

// A new node makes the reader fetch, and fetched events bypass the call.
func TestEarlyReadIsRepeatedAfterAnInterruption(t *testing.T) {
	t.Parallel()
	w, c := newKeptRoom(t)
	resume := w.stall(w.Nodes[1].Loops[1])
	c.sendLast(10)
	w.Advance(100 * time.Millisecond)
	w.start("d")
	resume()
	c.expectPast(1, 1, "old")
}

func TestEarlyReadWaitsForTheWorkersOfItsNode(t *testing.T) {
	t.Parallel()
	w, c := newKeptRoom(t)
	resume := w.stall(w.Nodes[0].Loops[1])
	c.sendLast(10)
	w.Advance(100 * time.Millisecond)
	resume()
	c.expectPast(0, 0, "old")
}

// The second event overtakes the first, so the subscriber has to fetch it later.
func TestPastIncludesEventsOfAPausedReplay(t *testing.T) {
	t.Parallel()
	w, c := newKeptRoom(t)
	pub := w.join(w.Nodes[1], 0, tenant)
	w.Hold("b", "a")
	published := pub.await(pub.send(wamp.Publish, dict{"acknowledge": true, "x_once": []any{"stream", 1}}, room,
		[]string{"1"}))
	pub.connect(w.Nodes[2], 0, tenant)
	pub.publish(room, "2", dict{"x_once": []any{"stream", 2}, "x_after": published[3].(dict)["x_receipt"]})
	w.Release("b", "a")
	c.sendLast(10)
	c.expectPast(0, 0, "old", "1", "2")
	w.Advance(time.Second)
	expect(t, c.got, "old", "1", "2")
}
