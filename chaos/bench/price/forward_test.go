package price_test

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// BenchmarkForward measures publications to one subscriber on each of several other nodes, and
// calls to another node, at 64 per loop iteration. An op is the work of all nodes for one
// publication, or for one call and its result.
func BenchmarkForward(b *testing.B) {
	const perIteration = 64
	for _, x := range []struct{ workers, others, size int }{{1, 1, 128}, {1, 3, 128}, {2, 1, 128}, {1, 1, 8192}} {
		name := fmt.Sprintf("%dworkers,%dothers,%dbytes", x.workers, x.others, x.size)
		b.Run("publish,"+name, func(b *testing.B) {
			w, pub := forwarding(b, x.workers, x.others)
			event := codec.AppendPublish(nil, simtest.Serializer, 1, nil, "t.x", simtest.Number(7, x.size))
			for range b.N/perIteration + 1 {
				for range perIteration {
					pub.Loop.Handler.Received(pub.Conn, event)
				}
				pub.Loop.Due = true
				w.Advance(50 * time.Microsecond)
			}
		})
	}
	b.Run("call", func(b *testing.B) {
		w, caller := forwarding(b, 1, 1)
		callee := w.Join(w.Nodes[1], 0)
		callee.Send(codec.AppendRegister(nil, simtest.Serializer, 2, nil, "t.proc"))
		w.Advance(10 * time.Millisecond)
		var m []byte
		request := uint64(1)
		invocation := uint64(0)
		for range b.N/perIteration + 1 {
			for range perIteration {
				request++
				m = codec.AppendCall(m[:0], simtest.Serializer, request, nil, "t.proc", simtest.Number(7, 128))
				caller.Loop.Handler.Received(caller.Conn, m)
			}
			caller.Loop.Due = true
			w.Advance(50 * time.Microsecond)
			for range perIteration {
				invocation++
				m = codec.AppendYield(m[:0], simtest.Serializer, invocation, false, simtest.Number(7, 128))
				callee.Loop.Handler.Received(callee.Conn, m)
			}
			callee.Loop.Due = true
			w.Advance(50 * time.Microsecond)
		}
		caller.Expect(wamp.Result)
	})
}

// forwarding sets up a publisher on the last worker of one node, and a subscriber of t.x on each of
// others nodes.
func forwarding(b *testing.B, workers, others int) (*simtest.World, *simtest.Client) {
	w := simtest.NewWorld(b, workers, "a", "b", "c", "d")
	for i := range others {
		sub := w.Join(w.Nodes[1+i], 0)
		sub.Send(codec.AppendSubscribe(nil, simtest.Serializer, 1, "t.x", wamp.Exact))
		sub.Expect(wamp.Subscribed)
	}
	w.Advance(10 * time.Millisecond)
	return w, w.Join(w.Nodes[0], workers-1)
}
