package integration

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
)

// A machine reboots without closing its sockets, while the cluster key changes. Its peer therefore
// dials the new run on a link that still counts as up.
func TestRetryDuringTheHandshakeOfANewIncarnation(t *testing.T) {
	t.Parallel()
	const events = 20
	w := newResumeWorld(t, 1, "a", "b")
	w.listener("b", 0)

	old := w.node("b")
	w.Loops = slices.DeleteFunc(w.Loops, func(l *simtest.Loop) bool { return l.Node == old })
	w.Configure = func(c *simnode.Config) { c.Incarnation.Epoch++ }
	w.Start("b", 1)
	w.Run()

	sub := w.listener("b", 0)
	pub := &oncePublisher{w: w}
	pub.connect("b")
	for n := 1; n <= events; n++ {
		pub.emit("t.x", n, 0)
	}

	w.Latency = 10 * time.Millisecond
	w.SetMember(w.node("b"), w.node("a"), true)
	for _, n := range []*simtest.Node{w.node("b"), w.node("a")} {
		n.Later(0, func() { n.Cluster().Mesh().SetKeys([]byte("the next key of the cluster"), nil) })
	}

	pub.connect("a")
	for n := 1; n <= events; n++ {
		pub.emit("t.x", n, 0)
		w.Advance(w.Latency / 2)
	}
	w.Advance(time.Second)

	sub.has(count(1, events))
}
