package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

var keepOption = codec.Dict{{Key: "x_keep", Value: true}}

// stall stops a node until the result is called. Its input waits meanwhile.
func (w *resumeWorld) stall(name string) (resume func()) {
	n := w.node(name)
	w.Loops = slices.DeleteFunc(w.Loops, func(l *simtest.Loop) bool { return l.Node == n })
	return func() { w.Loops = append(w.Loops, n.Loops...) }
}

// reject lets a node's connections fall silent and refuses new ones, like a firewall that sends
// ICMP errors.
func (w *resumeWorld) reject(name string) {
	w.Isolated[name] = true
	w.Refusing[name] = true
}

func TestConnectionBreaksAfterManySubscriptions(t *testing.T) {
	t.Parallel()
	for _, n := range []int{40, 400} { // within and beyond the allowance for positions
		w := newResumeWorld(t, 1, "a")
		sub := w.subscriber("a")
		for i := range n {
			sub.subscribe(fmt.Sprint("room", i), true)
		}
		sub.close()
		w.session("a", 0).publish(sub.topics[n-1], 1)
		sub.connect("a")
		sub.has("1")
	}
}

func TestSubscriptionsBeyondTheAllowanceShareAPositionAndDelayNoOtherSession(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a")
	sub := w.subscriber("a")
	other := w.subscriber("a")
	positions := 0
	sub.onEvent = func(uint64, uint64, []any) { positions++ }
	for i := range 400 {
		sub.ask(wamp.Subscribe, keepOption, fmt.Sprint("room", i))
	}
	if other.response(other.ask(wamp.Subscribe, keepOption, "t")) == nil {
		t.Error("the other session waits")
	}
	sub.await(sub.request)
	if positions > 300 {
		t.Errorf("%d positions", positions)
	}
}

// The resume still waits for b, but its subscription already delivers events.
func TestPositionCoversTheSubscriptionsOfAnUnfinishedResume(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub, pub := &subscriber{w: w, topics: []string{"t"}, names: map[uint64]string{}}, w.session("a", 0)
	w.Isolated["b"] = true
	sub.beginResume("a")
	for n := 1; len(sub.events) == 0; n++ {
		w.Advance(50 * time.Millisecond)
		pub.emit("t", n, 0)
	}
	if sub.position == nil {
		t.Error("an event precedes the first position")
	}
}

func TestStalledNodeIsNoWitness(t *testing.T) {
	t.Parallel()
	for _, wakesFirst := range []bool{false, true} {
		w := newResumeWorld(t, 1, "a", "b")
		sub := w.subscriber("a", "t")
		pub := w.session("b", 0)
		pub.publish("t", 1)
		resume := w.stall("a")
		w.session("b", 0).ask(wamp.Subscribe, codec.Dict{}, "u") // a finds something to read
		w.Hold("b", "a")
		w.Advance(8 * time.Second)
		pub.publish("t", 2)
		if wakesFirst {
			resume()
			w.Advance(100 * time.Millisecond)
		}
		w.Kill(w.node("b"))
		if !wakesFirst {
			resume()
		}
		w.Advance(35 * time.Second)
		sub.has("1", "unreachable b t")
	}
}

func TestCrashOfAnIdleDistantNodeIsWitnessed(t *testing.T) {
	t.Parallel()
	for idle := 20 * time.Second; idle < 22*time.Second; idle += 330 * time.Millisecond {
		for _, names := range [][2]string{{"a", "b"}, {"b", "a"}} {
			w := newResumeWorld(t, 1, "a", "b")
			w.Latency = 150 * time.Millisecond
			sub := w.subscriber(names[0], "t")
			w.Advance(idle)
			w.Kill(w.node(names[1]))
			w.Advance(time.Second)
			sub.has("", "crashed "+names[1]+" t")
		}
	}
}

func TestRejectingFirewallIsAPartition(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	w.reject("b")
	request := pub.emit("t", 1, 0)
	w.Advance(2900 * time.Millisecond)
	if pub.response(request) != nil {
		t.Error("b acknowledges alone while a could still vouch for its replica")
	}
	w.Advance(12 * time.Second)
	w.Restore(w.node("b"))
	w.Advance(10 * time.Second)
	sub.has("1")
}

func TestSubscriptionBehindARejectingFirewallGetsANotice(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	pub := w.session("b", 0)
	w.reject("b")
	w.Advance(10 * time.Second)
	sub := w.subscriber("a", "t")
	pub.emit("t", 1, 0)
	w.Kill(w.node("b"))
	w.Advance(30 * time.Second)
	late := w.subscriber("a", "t")
	w.Advance(time.Minute)
	sub.has("", "no_start b t", "unreachable b t")
	late.has("")
}

// A frame names only the last three nodes of its publisher. The two publishers move in opposite
// directions, so each replay has an event that waits for the other.
func TestReplayWaitsForUnnamedPredecessors(t *testing.T) {
	t.Parallel()
	names := []string{"a", "b", "c", "d", "e"}
	for _, slow := range []string{"a", "e"} {
		w := newResumeWorld(t, 1, names...)
		sub := w.subscriber("c", "t")
		sub.close()
		for i := range 2 {
			pub := &oncePublisher{w: w, sequence: fmt.Sprint(onceSequenceName, i)}
			for n, topic := range []string{"t", "u", "u", "u", "t"} {
				pub.connect(names[n])
				pub.publish(topic, 10*i+n+1)
				w.Advance(10 * time.Millisecond)
			}
			slices.Reverse(names)
		}
		w.Hold("c", slow)
		sub.beginResume("c")
		w.Advance(500 * time.Millisecond)
		w.Release("c", slow)
		w.Advance(time.Second)
		sub.has("1 5 11 15")
	}
}

// The node's first loop sustains its links, while the worker with the predecessor is busy.
func TestReplayOfAPredecessorHasNoTimeout(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b")
	sub := w.subscriber("b", "t")
	pub := &oncePublisher{w: w, session: w.session("a", 1)}
	sub.close()
	pub.publish("t", 1)
	pub.connect("b")
	pub.publish("t", 2)
	busy := w.node("a").Loops[1]
	w.Loops = slices.DeleteFunc(w.Loops, func(l *simtest.Loop) bool { return l == busy })
	sub.connect("b")
	w.Advance(5 * time.Second)
	w.Loops = append(w.Loops, busy)
	w.Advance(time.Second)
	sub.has("1 2")
}

func TestCrashDuringASubscribeSparesTheEarlierSubscriptions(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	sub := w.subscriber("a", "t")
	other := w.session("a", 0)
	sub.names[other.await(other.ask(wamp.Subscribe, codec.Dict{}, "u"))[2].(uint64)] = "u"
	w.Hold("a", "b")
	sub.ask(wamp.Subscribe, keepOption, "u")
	w.Kill(w.node("b"))
	w.Advance(2 * time.Second)
	sub.has("", "no_start b u", "crashed b t,u")
}

func TestFlushReportsItsTimeout(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	pub := w.session("a", 0)
	for _, want := range []any{nil, false} {
		pub.publish("t", 1)
		if m := pub.await(pub.ask(wamp.Call, codec.Dict{}, wamp.ProcedureFlush)); lookup(m[2], "complete") != want {
			t.Errorf("the result is %v, want complete: %v", m, want)
		}
		w.Hold("a", "b")
	}
}

// No dial is refused, and the new process needs several round trips to report itself.
func TestQuickRestartOfAnIdleDistantNodeIsWitnessed(t *testing.T) {
	t.Parallel()
	for idle := 20 * time.Second; idle < 22*time.Second; idle += 330 * time.Millisecond {
		w := newResumeWorld(t, 1, "a", "b")
		w.Latency = 150 * time.Millisecond
		sub := w.subscriber("a", "t")
		w.Advance(idle)
		w.stall("b")
		w.Isolated["b"] = true
		for l, i := w.node("b").Loops[0], 0; i < len(l.Conns); i++ {
			l.Reset(l.Conns[i].ID)
		}
		w.Run()
		w.add("b")
		w.Advance(5 * time.Second)
		sub.has("", "crashed b t")
	}
}
