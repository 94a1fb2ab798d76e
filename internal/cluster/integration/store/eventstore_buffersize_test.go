package integration

import (
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode"
)

// The events take 3 MiB, and are replayed from a copy.
func TestKeptTopicBytesExtendsTheReplay(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1)
	w.Configure = func(c *simnode.Config) {
		c.Config = func(c *config.Config) { c.Limits.KeptTopicBytes = 4 << 20 }
	}
	w.StartCluster(1, "a", "b")
	w.Advance(time.Second)
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	sub.close()
	for i := 1; i <= 30; i++ {
		pub.await(pub.emit("t", i, 100<<10))
	}
	w.Kill(w.node("b"))
	w.Advance(time.Second)
	sub.connect("a")
	sub.has(count(1, 30), "crashed b t")
}
