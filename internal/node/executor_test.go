package node_test

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/node"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

// In steady state a message causes no allocation on its way from one socket through workers and
// links to the others.
func TestAllocExecutor(t *testing.T) {
	if node.Raced {
		t.Skip("a sync.Pool drops what it is given now and then under the race detector")
	}
	for _, workers := range []int{1, 2} {
		t.Run(fmt.Sprint("workers ", workers), func(t *testing.T) {
			w := simtest.NewWorld(t, workers, "a", "b")
			a := w.Nodes[0]
			b := w.Nodes[1]
			pub := w.Join(a, 0)
			var subs []*simtest.Client
			for i := range workers {
				subs = append(subs, w.Join(a, i), w.Join(b, i))
			}
			for _, s := range subs {
				s.Send(codec.AppendSubscribe(nil, simtest.Serializer, 1, "t.x", wamp.Exact))
				s.Expect(wamp.Subscribed)
			}
			w.Advance(10 * time.Millisecond)
			payload := simtest.Number(7, 100)
			event := codec.AppendPublish(nil, simtest.Serializer, 1, nil, "t.x", payload)
			check := func(what string, count func() int, want int, f func()) {
				t.Helper()
				for range 2000 { // to size the buffers and fill the caches
					f()
				}
				before := count()
				f()
				if got := count() - before; got != want {
					t.Fatalf("%s: %d messages, want %d", what, got, want)
				}
				if n := testing.AllocsPerRun(2000, f); n != 0 {
					t.Errorf("%s allocates %v times", what, n)
				}
			}
			sent := func() (n int) {
				for _, l := range w.Loops {
					n += l.Sent
				}
				return n
			}
			check("publish, fan-out, relay out and in", sent, len(subs), func() {
				pub.Send(event)
				w.Advance(50 * time.Microsecond)
			})
			for i, callee := range subs {
				name := fmt.Sprint("t.proc", i)
				callee.Send(codec.AppendRegister(nil, simtest.Serializer, 2, nil, name))
				callee.Expect(wamp.Registered)
				w.Advance(10 * time.Millisecond)
				var call, yield []byte
				request := uint64(1)
				invocation := uint64(0)
				check("call and yield of "+name, sent, 2, func() {
					request++
					invocation++
					call = codec.AppendCall(call[:0], simtest.Serializer, request, nil, name, payload)
					pub.Send(call)
					yield = codec.AppendYield(yield[:0], simtest.Serializer, invocation, false, payload)
					callee.Send(yield)
					w.Advance(50 * time.Microsecond)
				})
				pub.Expect(wamp.Result)
			}
		})
	}
}

// A silent connection is closed in time, however many sessions have joined since.
func TestHelloTimeoutWithManySessions(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a")
	l := w.Loops[0]
	silent := l.Open()
	l.Handler.Opened(silent.ID,
		&transport.Info{Framing: transport.RawSocket, Serializer: simtest.Serializer, MaxMessage: 1 << 24})
	for range 1000 {
		w.Join(w.Nodes[0], 0)
	}
	w.Advance(time.Minute)
	if sessions := l.Worker().Sessions(); !silent.Closed || sessions != 1000 {
		t.Errorf("closed: %v; %d of 1000 sessions are left", silent.Closed, sessions)
	}
}
