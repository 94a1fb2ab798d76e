package worker_test

import (
	"testing"
	"time"

	"kleeblatt/internal/router/worker"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
)

// A drain spreads many sessions over the available time, but closes a few immediately.
func TestDrainClosesSessionsGradually(t *testing.T) {
	const within, look = 4 * time.Second, 10 * time.Millisecond
	for _, many := range []int{10, 3000} {
		c := routertest.New(t, 1, 1, 0, worker.Limits{GoodbyeTimeout: time.Hour})
		notified := 0
		for range many {
			c.Join("client", 0, 0, wamp.JSON).OnReceive = func(string, []byte) { notified++ }
		}
		c.FeedAllWorkers(worker.Input{Kind: worker.InDrain, On: true, Within: int64(within)})
		elapsed, most := time.Duration(0), notified
		for notified < many && elapsed < within {
			before := notified
			elapsed += look
			c.Now += int64(look)
			c.FeedAllWorkers(worker.Input{Kind: worker.InTick})
			most = max(most, notified-before)
		}
		switch {
		case notified != many:
			t.Errorf("%d of %d sessions got GOODBYE within %v", notified, many, within)
		case many < 100 && elapsed > 0:
			t.Errorf("%d sessions leave within %v, and not at once", many, elapsed)
		case many > 100 && (elapsed < within/2 || most > many/50):
			t.Errorf("%d sessions leave within %v, up to %d at a time", many, elapsed, most)
		}
		c.DisconnectAll()
	}
}
