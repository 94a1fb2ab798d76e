package eventstore

import (
	"math/rand/v2"
	"testing"

	"kleeblatt/internal/route/wire"
)

// A publisher uses four sessions, and retries what was not acknowledged. A worker gets some topics,
// in any interleaving of the sessions.
func TestOvertakenPublicationsAreDeliveredOnce(t *testing.T) {
	for seed := range uint64(5000) {
		random := rand.New(rand.NewPCG(seed, 0))
		var sessions [4][]wire.OnceSequencePosition
		var after []wire.OnceSequenceDependency
		subscribed := random.Uint64() | random.Uint64()
		acked := uint64(0)
		inFlight := 0
		for i := range sessions {
			sent := acked + 1 + random.Uint64N(6)
			for n := acked + 1; n <= sent; n++ {
				if subscribed>>n&1 != 0 {
					sessions[i] = append(sessions[i], wire.OnceSequencePosition{Sequence: 1, N: n, After: after})
					inFlight++
				}
			}
			acked += random.Uint64N(sent - acked + 1)
			// a batch shares a receipt
			after = append(after, wire.OnceSequenceDependency{N: acked + random.Uint64N(sent-acked+1)})
		}
		s := new(Store)
		seen := map[uint64]bool{}
		for inFlight > 0 {
			if q := &sessions[random.IntN(len(sessions))]; len(*q) > 0 {
				o := &(*q)[0]
				if s.PeekArrival(o).IsRepeat != seen[o.N] || s.RecordArrival(1, o, 0).IsRepeat != seen[o.N] {
					t.Fatalf("seed %d: wrong verdict for %+v after %v", seed, o, seen)
				}
				seen[o.N], *q, inFlight = true, (*q)[1:], inFlight-1
			}
		}
	}
}

// A proxy sends each request of a publisher to another node, and one node's link is interrupted.
func TestAlternatingPublisherLosesNothingWithinTheLimits(t *testing.T) {
	s := new(Store)
	now := int64(1)
	sequence := uint64(0)
	arrive := func(first, count uint64) (lateCount int) {
		for n := first; n <= 2*count; n += 2 {
			if s.RecordArrival(now, &wire.OnceSequencePosition{Sequence: sequence, N: n, Older: n - 1}, 0).IsLate() {
				lateCount++
			}
		}
		return lateCount
	}
	expectLate := func(delayed uint64, want int) {
		t.Helper()
		sequence++
		arrive(2, delayed)
		if got := arrive(1, delayed); got != want {
			t.Errorf("%d of %d delayed events arrive, want %d", got, delayed, want)
		}
	}
	expectLate(1000, 1000)
	expectLate(maxOvertakenRanges+1, maxOvertakenRanges)
	for range maxOvertakenRangesPerWorker / maxOvertakenRanges {
		sequence++
		arrive(2, maxOvertakenRanges)
	}
	expectLate(1000, reservedOvertakenRanges)
	now += 2 * onceSequenceRetention
	expectLate(1000, 1000)
}
