package integration

import (
	"runtime"
	"runtime/debug"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"kleeblatt/internal/testing/simnode/simtest"
)

func threadTime() time.Duration {
	const clockThreadCPUTime = 3
	var t syscall.Timespec
	syscall.Syscall(syscall.SYS_CLOCK_GETTIME, clockThreadCPUTime, uintptr(unsafe.Pointer(&t)), 0)
	return time.Duration(t.Nano())
}

// BenchmarkLargeTable reports the CPU time of the longest loop iteration of any node while the
// cluster changes around a node with a million subscriptions. All nodes share one heap here, so the
// garbage collector runs between the phases.
func BenchmarkLargeTable(b *testing.B) {
	for b.Loop() {
		largeTable(b, 1_000_000)
	}
}

func largeTable(b *testing.B, n int) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	w := newLargeWorld(b)
	large := w.Nodes[0]
	subscribeDistinct(w, large, n)
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	phase := func(name string, routed int, do func()) {
		runtime.GC()
		var longest time.Duration
		w.AroundIteration = func(turn func()) {
			start := threadTime()
			turn()
			longest = max(longest, threadTime()-start)
		}
		do()
		w.Advance(5 * time.Second)
		b.ReportMetric(float64(longest)/1e6, name+"-ms")
		if got := w.Nodes[1].Realm("realm1").Broker.Len(); got != routed {
			b.Fatalf("%s: the peer routes %d topics, want %d", name, got, routed)
		}
	}
	kill := func(dead *simtest.Node) {
		w.Kill(dead)
		for _, n := range w.Nodes {
			if n != dead {
				w.SetMember(n, dead, false)
			}
		}
	}
	phase("join", n, func() { w.StartCluster(1, "b") })
	phase("partition", n, func() {
		w.Isolated["a"] = true
		w.Advance(simtest.IdleDetection)
		w.SetMember(w.Nodes[1], large, false)
	})
	phase("heal", n, func() { w.SetPartitioned(large, false) })
	w.StartCluster(1, "c")
	w.Advance(5 * time.Second)
	phase("evict", n, func() { // another node shuts down, and later loses its slot
		c := w.Nodes[2]
		c.Cluster().Retire()
		c.Loops[0].Wake()
		w.Advance(time.Second)
		kill(c)
		w.Advance(15 * time.Minute)
		if large.Peer("c") != nil {
			b.Fatal("c was not evicted")
		}
	})
	phase("die", 0, func() { kill(large) })
	phase("forget", 0, func() { w.Advance(15 * time.Minute) })
}
