package traffic

import (
	"math"
	"time"
)

// Durations are counted in four buckets per power of two, from 16 µs to about 4 minutes. A quantile
// is therefore within 25 % of the true value, and typically within 10 %.
const (
	latencyOffsetNanos  = 1 << 14 // added to each duration before its histogram bucket is computed
	numLatencyBuckets   = 96
	numShortCallBuckets = 64 // the number of buckets needed for calls that take up to longCallThreshold

	// A duration's bucket number is derived from its float32 representation: shifting by
	// floatBitsToBucketShift leaves the exponent and the first two fraction bits.
	// firstBucketFloatBits is the result for latencyOffsetNanos, and is subtracted so that bucket
	// numbers start at 0.
	floatBitsToBucketShift = 21
	firstBucketFloatBits   = (127 + 14) << 2
)

// latencyBucketOf returns the bucket of a duration. The result may exceed the last bucket.
func latencyBucketOf(durationNanos int64) uint32 {
	return math.Float32bits(float32(durationNanos+latencyOffsetNanos))>>floatBitsToBucketShift - firstBucketFloatBits
}

// latencyBucketStart returns the shortest duration in a bucket.
func latencyBucketStart(i int) time.Duration {
	return time.Duration(math.Float32frombits(uint32(i+firstBucketFloatBits)<<floatBitsToBucketShift)) -
		latencyOffsetNanos
}

// Latency is the distribution of the durations of calls.
type Latency struct {
	First  int      `json:"first,omitempty"` // the number of the histogram bucket that Counts[0] belongs to
	Counts []uint64 `json:"counts,omitempty"`
	// the duration of the longest call; 0 if none exceeded longCallThreshold
	Longest time.Duration `json:"longest,omitempty"`
}

func (l *Latency) addBucket(bucket int, n uint64) {
	switch {
	case n == 0:
		return
	case len(l.Counts) == 0:
		l.First = bucket
	case bucket < l.First:
		l.Counts = append(make([]uint64, l.First-bucket), l.Counts...)
		l.First = bucket
	}

	for bucket >= l.First+len(l.Counts) {
		l.Counts = append(l.Counts, 0)
	}
	l.Counts[bucket-l.First] += n
}

// Add adds the calls of another distribution.
func (l *Latency) Add(other *Latency) {
	for i, n := range other.Counts {
		l.addBucket(other.First+i, n)
	}
	l.Longest = max(l.Longest, other.Longest)
}

// Count returns the number of calls that have ended.
func (l *Latency) Count() (total uint64) {
	for _, n := range l.Counts {
		total += n
	}
	return total
}

// Quantile returns the duration that the fraction q of the calls did not exceed, or 0 if there were
// none.
func (l *Latency) Quantile(q float64) time.Duration {
	rank := q * float64(l.Count())
	for i, n := range l.Counts {
		if n > 0 && rank <= float64(n) {
			from := latencyBucketStart(l.First + i)
			to := latencyBucketStart(l.First + i + 1)
			if l.Longest > 0 {
				to = min(to, l.Longest)
			}
			return max(from+time.Duration(float64(max(to-from, 0))*rank/float64(n)), time.Microsecond)
		}
		rank -= float64(n)
	}
	return 0
}
