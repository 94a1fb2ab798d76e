package histogram

import (
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// twin is the reference model. It keeps every value instead of buckets.
type twin []int64

func (t twin) quantile(q float64) int64 {
	if len(t) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(t))
	rank := int(math.Ceil(q * float64(len(t))))
	return sorted[min(max(rank, 1), len(t))-1]
}

func of(values []int64) *Histogram {
	h := &Histogram{}
	for _, v := range values {
		h.Record(v)
	}
	return h
}

// durations are spread over the powers of two, as latencies are.
func durations() *rapid.Generator[[]int64] {
	return rapid.SliceOf(rapid.Custom(func(t *rapid.T) int64 {
		return rapid.Int64Range(0, 1<<rapid.IntRange(0, valueBits).Draw(t, "power")-1).Draw(t, "value")
	}))
}

func TestErrorBound(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		values := durations().Draw(t, "values")
		h := of(values)
		q := rapid.Float64Range(0, 1).Draw(t, "q")
		want := twin(values).quantile(q)
		got := h.Quantile(q)
		if got < want || got-want > want/bucketsPerPowerOfTwo {
			t.Fatalf("quantile %v is %d, want %d up to %d", q, got, want, want+want/bucketsPerPowerOfTwo)
		}
		if h.Count() != uint64(len(values)) || h.Max() != twin(values).quantile(1) || h.Quantile(1) != h.Max() {
			t.Fatalf("count %d, max %d", h.Count(), h.Max())
		}
	})
}

func TestQuantilesGrow(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := of(durations().Draw(t, "values"))
		a := rapid.Float64Range(0, 1).Draw(t, "a")
		b := rapid.Float64Range(0, 1).Draw(t, "b")
		if h.Quantile(min(a, b)) > h.Quantile(max(a, b)) {
			t.Fatal("a greater share has a smaller bound")
		}
	})
}

// TestBuckets checks that the buckets are contiguous, and that top returns the end of each.
func TestBuckets(t *testing.T) {
	for i := range bucketCount - 1 {
		if bucketIndex(bucketUpperBound(i)) != i || bucketIndex(bucketUpperBound(i)+1) != i+1 {
			t.Fatalf("bucket %d ends at %d, which lies in %d; the next value lies in %d",
				i, bucketUpperBound(i), bucketIndex(bucketUpperBound(i)), bucketIndex(bucketUpperBound(i)+1))
		}
	}
}

func TestValuesOutOfRange(t *testing.T) {
	h := of([]int64{-5, math.MinInt64, math.MaxInt64, 1 << valueBits})
	if h.Quantile(0.5) != 0 || h.Quantile(1) != math.MaxInt64 || h.Count() != 4 {
		t.Errorf("values out of range gave median %d, maximum %d and count %d, want 0, MaxInt64 and 4",
			h.Quantile(0.5), h.Quantile(1), h.Count())
	}
	if (&Histogram{}).Quantile(0.5) != 0 {
		t.Error("nothing has a quantile")
	}
}

func TestRecordAllocatesNothing(t *testing.T) {
	h := &Histogram{}
	if n := testing.AllocsPerRun(100, func() { h.Record(123456) }); n != 0 {
		t.Errorf("%v allocations per value", n)
	}
}
