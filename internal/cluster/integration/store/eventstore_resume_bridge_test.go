package integration

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

// HTTP clients publish one event at a time, each through a random worker and some twice, on two
// topics. The replay has all events in their publishers' order, with valid, invalid and no
// receipts, and is faster than the publishers were.
func TestReplayOfPublishersBehindALoadBalancer(t *testing.T) {
	t.Parallel()
	const events, perPublisher, interval = 120, 1000, 10 * time.Millisecond
	for seed := range uint64(18) {
		receipts := []string{"valid", "invalid", "no"}[seed%3]
		publisherCount := 1 + int(seed/3%3)
		t.Run(fmt.Sprint(seed, " with ", receipts, " receipts"), func(t *testing.T) {
			w := newResumeWorld(t, 2, "a", "b", "c")
			random := rand.New(rand.NewPCG(seed, 0))
			sub := w.subscriber("c", "t", "u")
			sub.close()
			var sessions []*session
			for _, n := range w.Nodes {
				sessions = append(sessions, w.sessionOfAgent(n.Name(), 0, wamp.BridgeAgent),
					w.sessionOfAgent(n.Name(), 1, wamp.BridgeAgent))
			}
			publishers := make([]oncePublisher, publisherCount)
			numbers := make([]int, publisherCount)
			var want, got []int
			for range events {
				i := random.IntN(publisherCount)
				topic := []string{"t", "u"}[random.IntN(2)]
				p := &publishers[i]
				p.w, p.sequence = w, fmt.Sprint("stream ", i)
				numbers[i]++
				n := i*perPublisher + numbers[i]
				after := map[string]any{"valid": p.receipt, "invalid": "damaged"}[receipts]
				for range 1 + random.IntN(5)/4 {
					p.session = sessions[random.IntN(len(sessions))]
					p.after = after
					p.publish(topic, n)
				}
				want = append(want, n)
				w.Advance(interval)
			}
			sub.beginResume("c")
			w.Advance(events * interval)
			for _, e := range sub.events {
				n, _ := strconv.Atoi(e)
				got = append(got, n)
			}
			slices.SortStableFunc(got, func(a, b int) int { return a/perPublisher - b/perPublisher })
			slices.Sort(want)
			if !slices.Equal(got, want) || len(sub.gaps) > 0 {
				t.Errorf("got %d of %d events, and the gaps %q: %v", len(got), events, sub.gaps, got)
			}
		})
	}
}

func TestOvertakenHTTPPublicationIsReported(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c", "d")
	sub := w.subscriber("d", "t")
	w.Hold("a", "d")
	for i, node := range []string{"a", "b"} {
		(&oncePublisher{w: w, session: w.sessionOfAgent(node, 0, wamp.BridgeAgent)}).publish("t", i+1)
	}
	w.Release("a", "d")
	w.Advance(time.Second)
	sub.has("2", "out_of_order a t")
}
