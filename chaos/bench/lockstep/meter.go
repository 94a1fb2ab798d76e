package lockstep

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/testing/simnode/simtest"
)

// garbageBytes may be allocated between two collections, or as much as the live heap if that is
// larger.
const garbageBytes = 64 << 20

// PrepareProcess turns the collector off, so that it runs only between iterations. It also maps
// memory, which keeps the first page faults out of the measurements.
func PrepareProcess() {
	debug.SetGCPercent(-1)

	memory := make([]byte, 2*garbageBytes)
	for i := 0; i < len(memory); i += os.Getpagesize() {
		memory[i] = 1
	}
}

// meter adds up the costs of a step.
type meter struct {
	inLoops, inClusterLoops time.Duration
	clientWrites            int

	allocatedAtStart      uint64
	allocatedAtCollection uint64
}

func microseconds(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// cpuTime returns the CPU time of this process. It is 0 on systems other than Linux.
func cpuTime() time.Duration {
	used, _ := procfs.CPUTime(0)
	return used
}

func heap() (allocated, live uint64) {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64(), samples[1].Value.Uint64()
}

func (m *meter) start() {
	*m = meter{}
	m.collect()
	m.allocatedAtStart = m.allocatedAtCollection
}

// turn gives each loop one iteration. The first loop of each node runs its cluster loop.
func (m *meter) turn(loops []*simtest.Loop, workers int) {
	before := cpuTime()
	for i, loop := range loops {
		loop.RunIteration()

		after := cpuTime()
		m.inLoops += after - before
		if i%workers == 0 {
			m.inClusterLoops += after - before
		}
		before = after
	}

	allocated, live := heap()
	if allocated-m.allocatedAtCollection > max(live, garbageBytes) {
		m.collect()
	}
}

// collect runs the collector, and returns its microseconds per live byte.
func (m *meter) collect() float64 {
	before := cpuTime()
	runtime.GC()
	used := cpuTime() - before

	allocated, live := heap()
	m.allocatedAtCollection = allocated
	return microseconds(used) / float64(live)
}

// stop returns the microseconds of the loops and of the collector. With GOGC=100, the collector
// visits one live byte for each allocated one.
func (m *meter) stop() float64 {
	perByte := m.collect()
	return microseconds(m.inLoops) + perByte*float64(m.allocatedAtCollection-m.allocatedAtStart)
}
