package integration

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// newLargeWorld returns a world with node a, whose budget has room for millions of subscriptions.
func newLargeWorld(t testing.TB) *simtest.World {
	w := simtest.NewWorld(t, 1)
	w.Configure = func(c *simnode.Config) {
		c.Config = func(c *config.Config) { c.Limits.TablesTotalBytes = 16 << 30 }
	}
	w.StartCluster(1, "a")
	return w
}

// subscribeDistinct subscribes to n new topics of 24 bytes, with 1,000 on each session.
func subscribeDistinct(w *simtest.World, node *simtest.Node, n int) {
	const perSession, perRead = 1000, 250
	var c *simtest.Client
	var msg []byte
	before := node.Realm("realm1").Broker.Len()
	for i := range n {
		if i%perSession == 0 {
			c = w.Join(node, 0)
		}
		msg = codec.AppendSubscribe(msg[:0], simtest.Serializer, uint64(i%perSession+1),
			fmt.Sprintf("com.example.item.%07d", before+i), wamp.Exact)
		c.Loop.Handler.Received(c.Conn, msg)
		c.Loop.Due = true
		if (i+1)%perRead == 0 {
			w.Run()
		}
	}
	w.Advance(time.Second)
	if got := node.Realm("realm1").Broker.Len() - before; got != n {
		w.T.Fatalf("%d subscriptions, want %d", got, n)
	}
}

// heapPer returns by how many bytes and objects the live heap grows during f, divided by n.
func heapPer(n int, f func()) (bytes, objects float64) {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	f()
	runtime.GC()
	runtime.ReadMemStats(&after)
	return (float64(after.HeapAlloc) - float64(before.HeapAlloc)) / float64(n),
		(float64(after.HeapObjects) - float64(before.HeapObjects)) / float64(n)
}

// The figures depend a little on how full the index's last level is: 302 bytes at this size, and
// 295 at a million.
func TestMemoryPerSubscription(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const n, maxBytes, maxObjects = 20_000, 320, 3.2
	w := newLargeWorld(t)
	subscribeDistinct(w, w.Nodes[0], 10_000) // so that the change log and the buffers have their final size
	bytes, objects := heapPer(n, func() { subscribeDistinct(w, w.Nodes[0], n) })
	t.Logf("%.0f bytes in %.1f objects", bytes, objects)
	if bytes > maxBytes || objects > maxObjects {
		t.Errorf("a subscription takes %.0f bytes in %.1f objects, want at most %d in %.1f",
			bytes, objects, maxBytes, maxObjects)
	}
	runtime.KeepAlive(w)
}

// BenchmarkSubscriptionMemory reports the live heap for each of a million distinct subscriptions,
// on the subscribers' node and on a peer.
func BenchmarkSubscriptionMemory(b *testing.B) {
	const n = 1_000_000
	for b.Loop() {
		w := newLargeWorld(b)
		bytes, objects := heapPer(n, func() { subscribeDistinct(w, w.Nodes[0], n) })
		b.ReportMetric(bytes, "B/subscription")
		b.ReportMetric(objects, "objects/subscription")
		bytes, _ = heapPer(n, func() {
			w.StartCluster(1, "b")
			w.Advance(15 * time.Second)
		})
		b.ReportMetric(bytes, "peer-B/subscription")
		runtime.KeepAlive(w)
	}
}
