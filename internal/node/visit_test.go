package node

import (
	"fmt"
	"testing"

	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

// BenchmarkVisit is a session that comes, subscribes to a topic of its own and goes, with what that costs all nodes. 32 of
// them take each step in the same turn.
func BenchmarkVisit(b *testing.B) {
	const together = 32
	hello := codec.AppendHello(nil, ser, "realm1", &codec.HelloDetails{Roles: allRoles})
	info := &transport.Info{Framing: transport.RawSocket, Serializer: ser, MaxMessage: 1 << 24}
	for _, nodes := range []int{1, 7} {
		b.Run(fmt.Sprint(nodes, "nodes"), func(b *testing.B) {
			w := newWorld(b, 1, []string{"a", "b", "c", "d", "e", "f", "g"}[:nodes]...)
			var conns [together]transport.ConnID
			for i := range conns {
				for _, l := range w.loops {
					conns[i] = l.open(nil).id
				}
			}
			var topic, msg []byte
			b.ReportAllocs()
			b.ResetTimer()
			for n := 0; n < b.N; n += together {
				l := w.loops[n/together%nodes]
				each := func(step func(i int, c transport.ConnID)) {
					for i, c := range conns {
						step(i, c)
					}
					l.due = true
					w.run()
				}
				each(func(_ int, c transport.ConnID) { l.h.Opened(c, info); l.h.Received(c, hello) })
				each(func(i int, c transport.ConnID) {
					topic = fmt.Append(topic[:0], "com.example.visit.", n+i)
					msg = codec.AppendSubscribe(msg[:0], ser, 1, wamp.Text(topic), wamp.Exact)
					l.h.Received(c, msg)
				})
				if got := l.h.worker.Stats().Subscriptions; got != together {
					b.Fatalf("%d of %d have subscribed", got, together)
				}
				each(func(_ int, c transport.ConnID) { l.h.Closed(c, nil) })
			}
		})
	}
}
