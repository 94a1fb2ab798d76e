package integration

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

func threadTime() time.Duration {
	const clockThreadCPUTime = 3
	var t syscall.Timespec
	syscall.Syscall(syscall.SYS_CLOCK_GETTIME, clockThreadCPUTime, uintptr(unsafe.Pointer(&t)), 0)
	return time.Duration(t.Nano())
}

// BenchmarkKeptTopics reports the CPU time of the longest loop iteration in each phase of the life
// of 100,000 kept topics, on three nodes of two workers. The garbage collector runs between the
// phases: all nodes share one heap here.
func BenchmarkKeptTopics(b *testing.B) {
	for _, sessions := range []int{100, 2} {
		b.Run(fmt.Sprint(sessions, "sessions"), func(b *testing.B) {
			for b.Loop() {
				keptTopics(b, sessions, 100_000/sessions)
			}
		})
	}
}

func keptTopics(b *testing.B, sessions, each int) {
	const perRead = 256 // requests that one loop iteration reads
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	w := newResumeWorld(b, 2, "a", "b", "c")
	phase := func(name string, do func()) {
		var longest time.Duration
		w.AroundIteration = func(turn func()) {
			start := threadTime()
			turn()
			longest = max(longest, threadTime()-start)
		}
		do()
		w.Advance(2 * time.Second)
		b.ReportMetric(float64(longest)/1e6, name+"-ms")
		runtime.GC()
	}
	topic := func(session, i int) string { return fmt.Sprint("room.", session, ".", i) }
	all := make([]*session, sessions)
	positions := make([]any, sessions)
	events := 0
	resume := func(node string) {
		for n := range all {
			s := w.session(node, n%2)
			all[n] = s
			id := s.await(s.ask(wamp.Subscribe, codec.Dict{}, wamp.TopicPosition))[2]
			s.onEvent = func(subscription, _ uint64, args []any) {
				if subscription == id {
					positions[n] = args[0]
				} else {
					events++
				}
			}
			for i := range each {
				s.queue(wamp.Subscribe, codec.Dict{{Key: "x_keep", Value: true}}, topic(n, i))
				if i%perRead == 0 {
					w.Run()
				}
			}
			w.Run()
			s.await(s.ask(wamp.Call, codec.Dict{}, wamp.ProcedureResume, []any{positions[n], nil, nil}))
		}
	}
	phase("subscribe", func() { resume("a") })
	phase("idle", func() { w.Advance(15 * time.Second) })
	phase("kill", func() { w.Kill(w.node("a")) })
	phase("publish", func() {
		pub := w.session("c", 1)
		for i := range sessions * each {
			pub.queue(wamp.Publish, codec.Dict{}, topic(i/each, i%each), []any{i})
			if i%perRead == 0 {
				w.Run()
			}
		}
	})
	phase("resume", func() { resume("b") })
	if events != sessions*each {
		b.Fatalf("%d events were replayed", events)
	}
	phase("join", func() { w.add("d") })
	phase("lapse", func() {
		for _, s := range all {
			s.Loop.OnSend = func(transport.ConnID, []byte) {}
			s.close()
		}
		w.Advance(7 * time.Minute)
	})
}
