package eventstore

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// Ranges beyond the limits must widen to all subscriptions.
func TestSkippedRangesSurviveAResume(t *testing.T) {
	for name, test := range map[string]struct {
		sequences, subscriptions uint64
		isExact, acceptsParts    bool
	}{
		"within the limits":      {sequences: 4, subscriptions: maxSkippedRanges - 1, isExact: true},
		"many subscriptions":     {sequences: 1, subscriptions: 3 * maxSkippedRanges},
		"many streams":           {sequences: maxSequencesPerReader, subscriptions: 3},
		"in a base":              {sequences: 20, subscriptions: 2, isExact: true, acceptsParts: true},
		"many streams in a base": {sequences: maxSequencesPerReader, subscriptions: 3, acceptsParts: true},
	} {
		t.Run(name, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 1))
			s := New(Config{}, silentHost{})
			r, _ := s.Resume(1, &Resume{AcceptsParts: test.acceptsParts})
			skipped := map[uint64][]skippedRange{}
			for id := range test.subscriptions + 1 { // starts with allSubscriptions
				if id != allSubscriptions {
					r.AddSubscription(1, id, id, 0)
				}
				for sequence := uint64(1); sequence <= test.sequences; sequence++ {
					after := random.Uint64N(20)
					k := skippedRange{id, after, after + 2}
					r.useSequence(sequence, func(x *onceSequenceState) { r.recordSkipped(x, k) })
					skipped[sequence] = append(skipped[sequence], k)
				}
			}
			text := slices.Clone(r.encodePosition())
			p, err := s.ParsePosition(1, "", text)
			if err != nil {
				t.Fatal(err)
			}
			next, _ := s.Resume(1,
				&Resume{SessionSlot: 1, Position: p, KeptSubscriptions: []ResumingSubscription{{ID: 1}}})
			if got := next.onceSequences.count; got != len(skipped) {
				t.Fatalf("the next session has %d streams, want %d", got, len(skipped))
			}
			for sequence, ranges := range skipped {
				x := next.onceSequences.find(sequence, s)
				for _, own := range ranges[1:] {
					for n := range uint64(25) {
						want := slices.ContainsFunc(ranges, func(k skippedRange) bool {
							return (k == own || k == ranges[0]) && k.after < n && n <= k.upTo
						})
						got := x.skippedAfter < n && n <= x.skippedUpTo && x.mayLack(own.subscription, n)
						if got != want && (want || test.isExact) {
							t.Fatalf("subscription %d gets a notice for %d of stream %d: got %t, want %t",
								own.subscription, n, sequence, got, want)
						}
					}
				}
			}
		})
	}
}
