package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// slowStart is a cluster whose node b has just started, and needs many round trips for the tables
// of node a.
type slowStart struct {
	*resumeWorld
	isReady bool
}

// newSlowStart returns a slowStart whose duration is about 1 s for each 100 subscriptions.
func newSlowStart(t *testing.T, subscriptionCount int) *slowStart {
	w := &slowStart{resumeWorld: newResumeWorld(t, 2)}
	w.Configure = func(c *simnode.Config) {
		c.TopicHistories = histories(route.TopicLimits{Events: 10})
		c.Ready = func() { w.isReady = c.Name == "b" }
		c.Gossip = func(c *gossip.Config) {
			c.FrameBytes = 1
			c.LogOps = 128
		}
	}
	w.StartCluster(2, "a")
	w.Advance(time.Second)
	w.subscriber("a", strings.Fields(count(1, subscriptionCount))...)

	w.Latency = 40 * time.Millisecond
	w.add("b")
	return w
}

// awaitReady returns as soon as node b would accept its first client.
func (s *slowStart) awaitReady() {
	s.T.Helper()
	for range 100_000 {
		if s.isReady {
			return
		}
		s.Advance(time.Millisecond)
	}
	s.T.Fatal("the node does not become ready")
}

func TestSubscribeDoesNotWaitForTheStartOfANode(t *testing.T) {
	t.Parallel()
	w := newSlowStart(t, 1000)

	before := w.Now
	sub := w.subscriber("a", "t")
	if took := time.Duration(w.Now - before); took > 1500*time.Millisecond {
		t.Errorf("the subscription took %v, want at most 1.5 s", took)
	}
	if w.isReady {
		t.Fatal("the node was ready before the subscription had started")
	}

	w.awaitReady()
	w.session("b", 1).publish("t", 1)
	w.Advance(time.Second)
	sub.has("1")
}

func TestLongStartOfANodeCausesNoGapNotice(t *testing.T) {
	t.Parallel()
	w := newSlowStart(t, 4500)
	sub := w.subscriber("a", "t")

	w.Advance(35 * time.Second)
	if w.isReady {
		t.Fatal("the node was ready within the time after which a source counts as unreachable")
	}

	w.awaitReady()
	w.session("b", 1).publish("t", 1)
	w.Advance(time.Second)
	sub.has("1")
}

func TestPastEventsAreCompleteDuringTheStartOfANode(t *testing.T) {
	t.Parallel()
	w := newSlowStart(t, 1500)
	sub := w.subscriber("a")
	id := sub.subscribe(room, true)

	result := sub.await(sub.ask(wamp.Call, codec.Dict{}, wamp.ProcedureLast, []any{id, 5}))
	if w.isReady {
		t.Fatal("the node was ready before the result")
	}
	if result[0] != uint64(wamp.Result) || strings.Contains(fmt.Sprint(result), "complete") {
		t.Errorf("the call returns %v, want a result without a notice", result)
	}
}

// The node's first status names no replicas, because it has not heard from its peers yet.
func TestCrashAtAnyMomentOfAStartIsConfirmed(t *testing.T) {
	t.Parallel()
	noticeCount := 0
	for uptime := 50 * time.Millisecond; uptime < time.Second; uptime += 25 * time.Millisecond {
		w := newResumeWorld(t, 1, "a")
		sub := w.subscriber("a", "t")
		w.Latency = 40 * time.Millisecond

		b := w.Start("b", 1)
		w.SetMember(b, w.node("a"), true)
		w.SetMember(w.node("a"), b, true)
		w.Advance(uptime)
		w.Kill(b)
		w.Advance(35 * time.Second)

		noticeCount += len(sub.gaps)
		if slices.Contains(sub.gaps, "unreachable b t") {
			t.Errorf("a crash after %v causes the notices %q, want no unreachable", uptime, sub.gaps)
		}
	}
	if noticeCount == 0 {
		t.Error("no crash has caused a notice, so the nodes have never met")
	}
}
