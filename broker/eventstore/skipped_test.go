package eventstore

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// Ranges beyond the limits, and those that release 0.7 has passed on, must widen to all
// subscriptions.
func TestSkippedRangesSurviveAResume(t *testing.T) {
	for name, test := range map[string]struct {
		streams, subscriptions uint64
		isPassedOn, isExact    bool
	}{
		"within the limits":  {streams: 4, subscriptions: maxSkippedRanges - 1, isExact: true},
		"many subscriptions": {streams: 1, subscriptions: 3 * maxSkippedRanges},
		"many streams":       {streams: maxListedStreams - 10, subscriptions: 3},
		"packed streams":     {streams: maxStreamsPerReader, subscriptions: 3},
		"passed on":          {streams: 1, subscriptions: 3, isPassedOn: true},
	} {
		t.Run(name, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 1))
			s := New(Config{}, silentHost{})
			r, _ := s.Resume(1, &Resume{})
			skipped := map[uint64][]skippedRange{}
			for id := range test.subscriptions + 1 { // starts with allSubscriptions
				if id != allSubscriptions {
					r.AddSubscription(1, id, id, 0)
				}
				for stream := uint64(1); stream <= test.streams; stream++ {
					after := random.Uint64N(20)
					k := skippedRange{id, after, after + 2}
					r.useStream(stream, func(x *onceStreamState) { r.recordSkipped(x, k) })
					skipped[stream] = append(skipped[stream], k)
				}
			}
			body, _ := s.signer.decodeToken(purposePositionToken, "", slices.Clone(r.encodePosition()))
			if test.isPassedOn {
				body[1]++ // the issuer
			}
			p, err := parsePosition(1, body)
			if err != nil {
				t.Fatal(err)
			}
			next, _ := s.Resume(1,
				&Resume{SessionSlot: 1, Position: p, KeptSubscriptions: []ResumingSubscription{{ID: 1}}})
			if got := next.onceStreams.count; got != len(skipped) {
				t.Fatalf("the next session has %d streams, want %d", got, len(skipped))
			}
			for stream, ranges := range skipped {
				x := next.onceStreams.find(stream, s)
				for _, own := range ranges[1:] {
					for n := range uint64(25) {
						want := slices.ContainsFunc(ranges, func(k skippedRange) bool {
							return (k == own || k == ranges[0] || test.isPassedOn) && k.after < n && n <= k.upTo
						})
						got := x.skippedAfter < n && n <= x.skippedUpTo && x.mayLack(own.subscription, n)
						if got != want && (want || test.isExact) {
							t.Fatalf("subscription %d gets a notice for %d of stream %d: got %t, want %t",
								own.subscription, n, stream, got, want)
						}
					}
				}
			}
		})
	}
}
