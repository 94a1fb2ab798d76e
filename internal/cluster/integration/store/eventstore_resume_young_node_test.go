package integration

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

// A real node's clock starts at zero with its process, so the earlier times that peers and
// positions report are negative.

type youngLoop struct {
	transport.Loop
	origin int64
}

func (l youngLoop) Now() int64 { return l.Loop.Now() - l.origin }

type youngHandler struct {
	transport.Handler
	origin int64
}

func (h youngHandler) EndIteration(now int64) (next int64, again bool) {
	next, again = h.Handler.EndIteration(now - h.origin)
	if next != 0 {
		next += h.origin
	}
	return next, again
}

// addYoung starts a node whose clock begins now, and joins it to the given peers.
func (w *resumeWorld) addYoung(name string, peers ...string) {
	origin := w.Now - 1
	w.Configure = func(c *simnode.Config) {
		for i, l := range c.Loops {
			c.Loops[i] = youngLoop{l, origin}
		}
	}
	n := w.Start(name, 1)
	w.Configure = nil
	n.Loops[0].Handler = youngHandler{n.Loops[0].Handler, origin}
	for _, peer := range peers {
		w.introduce(name, peer)
	}
	w.Advance(time.Second)
}

func TestYoungNodeDoesNotReportAnOldCrashAgain(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	early := w.subscriber("b", "t")
	w.session("a", 0).publish("t", 1)
	w.Kill(w.node("a"))
	w.Advance(5 * time.Second)
	late := w.subscriber("c", "t")
	early.close()
	late.close()
	w.Advance(time.Second)
	w.addYoung("d", "b", "c")
	early.connect("d")
	late.connect("d")
	w.Advance(5 * time.Second)
	early.has("1", "crashed a t")
	late.has("")
}

func TestYoungNodeWaitsForUnnamedPredecessors(t *testing.T) {
	t.Parallel()
	names := []string{"a", "b", "c", "d", "e"}
	w := newResumeWorld(t, 1, names...)
	sub := w.subscriber("c", "t")
	pub := &oncePublisher{w: w}
	sub.close()
	for n, topic := range []string{"t", "u", "u", "u", "t"} {
		pub.connect(names[n])
		pub.publish(topic, n+1)
	}
	w.Advance(20 * time.Second)
	w.addYoung("f", names...)
	w.Hold("f", "a")
	sub.beginResume("f")
	w.Advance(500 * time.Millisecond)
	w.Release("f", "a")
	w.Advance(time.Second)
	sub.has("1 5")
}

func TestYoungNodeCountsAnOutageFromItsBeginning(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	sub := w.subscriber("b", "t")
	w.Isolated["a"] = true
	w.Advance(25 * time.Second)
	w.addYoung("d", "b", "c")
	sub.connect("d")
	w.Advance(12 * time.Second)
	sub.has("", "unreachable a t")
}

func TestCrashBeforeConfirmingCausesOneNotice(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 8, "a", "b", "c")
	sub := w.subscriber("b", "t")
	w.subscriber("c", "other")
	for worker := range 8 {
		w.session("a", worker).publish("other", 1)
	}
	busy := w.node("a").Loops[1:] // the first loop sustains the links
	w.Loops = slices.DeleteFunc(w.Loops, func(l *simtest.Loop) bool { return slices.Contains(busy, l) })
	id := sub.await(sub.ask(wamp.Subscribe, codec.Dict{{Key: "x_keep", Value: true}}, "u"))[2].(uint64)
	sub.names[id] = "u"
	w.Kill(w.node("a"))
	w.Advance(10 * time.Second)
	slices.Sort(sub.gaps)
	sub.has("", "crashed a t,u", "no_start a u")
}

// c learns of a's crash only when it meets b, after the client has subscribed.
func TestCrashBeforeTheFirstSessionIsNotReplayed(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	w.subscriber("b", "t")
	w.session("a", 0).publish("t", 1)
	w.Kill(w.node("a"))
	w.Advance(5 * time.Second)
	w.addYoung("c")
	sub := w.subscriber("c", "t")
	w.introduce("c", "b")
	w.Advance(5 * time.Second)
	w.session("b", 0).publish("t", 2)
	sub.connect("b")
	w.Advance(5 * time.Second)
	sub.has("2")
}
