package histogram

import (
	"math"
	"math/bits"
)

const (
	// subBucketBits is the logarithm of the number of buckets per power of two. 64 buckets limit
	// the error to 1.6 %, which is less than the variation between runs.
	subBucketBits        = 6
	bucketsPerPowerOfTwo = 1 << subBucketBits
	// valueBits limits the range of the buckets: 2^43 ns are 2.4 hours, longer than a run. Larger
	// values share the last bucket.
	valueBits   = 43
	bucketCount = (valueBits - subBucketBits + 1) * bucketsPerPowerOfTwo
)

// Histogram counts durations in nanoseconds, with the precision of its buckets. The zero value is
// empty and ready for use. It takes 19 KB.
type Histogram struct {
	bucketCounts [bucketCount]uint64
	valueCount   uint64
	maxValue     int64
}

// Record adds one value; a negative one counts as 0.
func (h *Histogram) Record(v int64) {
	v = max(v, 0)
	h.bucketCounts[bucketIndex(v)]++
	h.valueCount++
	h.maxValue = max(h.maxValue, v)
}

// Count returns the number of values.
func (h *Histogram) Count() uint64 { return h.valueCount }

// Max returns the exact largest value, or 0 if there is none.
func (h *Histogram) Max() int64 { return h.maxValue }

// Quantile returns an upper bound for quantile q (0 to 1): at least the value of rank ⌈q·n⌉, and at
// most 1/64 above it. It returns 0 if there are no values.
func (h *Histogram) Quantile(q float64) int64 {
	if h.valueCount == 0 {
		return 0
	}

	rank := min(max(uint64(math.Ceil(q*float64(h.valueCount))), 1), h.valueCount)
	for i := range h.bucketCounts {
		if h.bucketCounts[i] >= rank {
			return min(bucketUpperBound(i), h.maxValue)
		}
		rank -= h.bucketCounts[i]
	}
	return h.maxValue
}

// bucketIndex returns the index of v's bucket, from its highest set bit and the bits that follow
// it.
func bucketIndex(v int64) int {
	if v < bucketsPerPowerOfTwo {
		return int(v)
	}
	power := bits.Len64(uint64(v)) - 1
	if power >= valueBits {
		return bucketCount - 1
	}
	return (power-subBucketBits)<<subBucketBits + int(v>>(power-subBucketBits))
}

// bucketUpperBound returns the largest value of bucket i.
func bucketUpperBound(i int) int64 {
	if i < bucketsPerPowerOfTwo {
		return int64(i)
	}
	if i == bucketCount-1 {
		return math.MaxInt64
	}
	shift := i>>subBucketBits - 1
	return (int64(i-shift<<subBucketBits)+1)<<shift - 1
}
