package bench

import (
	"crypto/rand"
	"encoding/hex"
	"math"
	"runtime"
	"runtime/metrics"
	"slices"
	"time"
)

// randomRunName returns a random name for a run's URIs, so that several runs can share a realm.
func randomRunName() string {
	var b [4]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

// schedLatencyMetric is the time that runnable goroutines waited for a CPU.
const schedLatencyMetric = "/sched/latencies:seconds"

// generatorLoadMonitor measures the load on this process during the measured period.
type generatorLoadMonitor struct {
	startedAt          time.Time
	cpuTimeAtStart     time.Duration
	schedLatencyCounts []uint64
	Elapsed            time.Duration // the wall time of the measured period
	CPUUtilization     float64       // the fraction of the available CPUs that the process used, or -1 if unknown
	SchedulerWaitP99   time.Duration // the 99th percentile of the time that runnable goroutines waited for a CPU
}

func (m *generatorLoadMonitor) beginMeasuring() {
	m.startedAt = time.Now()
	m.cpuTimeAtStart = processCPUTime()
	m.schedLatencyCounts = slices.Clone(readSchedLatencies().Counts)
}

func (m *generatorLoadMonitor) endMeasuring() {
	m.Elapsed = time.Since(m.startedAt)
	m.CPUUtilization = -1
	if used := processCPUTime() - m.cpuTimeAtStart; used > 0 && m.Elapsed > 0 {
		m.CPUUtilization = used.Seconds() / m.Elapsed.Seconds() / float64(runtime.GOMAXPROCS(0))
	}

	h := readSchedLatencies()
	for i := range m.schedLatencyCounts {
		m.schedLatencyCounts[i] = h.Counts[i] - m.schedLatencyCounts[i]
	}
	m.SchedulerWaitP99 = quantile(m.schedLatencyCounts, h.Buckets, 0.99)
}

func readSchedLatencies() *metrics.Float64Histogram {
	s := []metrics.Sample{{Name: schedLatencyMetric}}
	metrics.Read(s)
	if s[0].Value.Kind() != metrics.KindFloat64Histogram {
		return &metrics.Float64Histogram{}
	}
	return s[0].Value.Float64Histogram()
}

// quantile returns the upper bound of the bucket that contains quantile q. Bucket i ranges from
// bucketBounds[i] to bucketBounds[i+1] seconds.
func quantile(counts []uint64, bucketBounds []float64, q float64) time.Duration {
	var all uint64
	for _, c := range counts {
		all += c
	}

	rank := uint64(math.Ceil(q * float64(all)))
	for i, c := range counts {
		if c >= rank && rank > 0 {
			end := bucketBounds[i+1]
			if math.IsInf(end, 1) {
				end = bucketBounds[i]
			}
			return time.Duration(end * 1e9)
		}
		rank -= c
	}
	return 0
}
