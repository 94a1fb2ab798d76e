package node_test

import (
	"fmt"
	"testing"

	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

// BenchmarkVisit measures the work of all nodes for a session that joins, subscribes to its own
// topic and leaves. Each loop iteration advances 32 sessions by one step.
func BenchmarkVisit(b *testing.B) {
	const together = 32
	hello := codec.AppendHello(nil, simtest.Serializer, "realm1", &codec.HelloDetails{Roles: simtest.Roles})
	info := &transport.Info{Framing: transport.RawSocket, Serializer: simtest.Serializer, MaxMessage: 1 << 24}
	for _, nodes := range []int{1, 7} {
		b.Run(fmt.Sprint(nodes, "nodes"), func(b *testing.B) {
			w := simtest.NewWorld(b, 1, []string{"a", "b", "c", "d", "e", "f", "g"}[:nodes]...)
			var conns [together]transport.ConnID
			for i := range conns {
				for _, l := range w.Loops {
					conns[i] = l.Open().ID
				}
			}
			var topic, msg []byte
			b.ReportAllocs()
			b.ResetTimer()
			for n := 0; n < b.N; n += together {
				l := w.Loops[n/together%nodes]
				each := func(step func(i int, c transport.ConnID)) {
					for i, c := range conns {
						step(i, c)
					}
					l.Due = true
					w.Run()
				}
				each(func(_ int, c transport.ConnID) {
					l.Handler.Opened(c, info)
					l.Handler.Received(c, hello)
				})
				each(func(i int, c transport.ConnID) {
					topic = fmt.Append(topic[:0], "com.example.visit.", n+i)
					msg = codec.AppendSubscribe(msg[:0], simtest.Serializer, 1, wamp.UnsafeString(topic), wamp.Exact)
					l.Handler.Received(c, msg)
				})
				if got := l.Worker().Stats().Subscriptions; got != together {
					b.Fatalf("%d of %d have subscribed", got, together)
				}
				each(func(_ int, c transport.ConnID) { l.Handler.Closed(c, nil) })
			}
		})
	}
}
