package worker_test

import (
	"testing"
	"time"

	"kleeblatt/internal/router/worker"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
)

// A slow reader appears stuck until its TCP window reopens. Its senders wait for that, unless
// waiting would delay other receivers.
func TestSenderWaitsForASoleReceiverToProveThatItReads(t *testing.T) {
	const halfFull, readUnknown = 1, 7
	const subscribe, publish = `[32,1,{},"a.b"]`, `[16,1,{},"a.b"]`
	for name, c := range map[string]struct {
		receive, send, other string
		waits                bool
	}{
		"the only subscriber":  {subscribe, publish, "", true},
		"a callee":             {`[64,1,{},"a.b"]`, `[48,1,{},"a.b"]`, "", true},
		"a second subscriber":  {subscribe, publish, subscribe, false},
		"a pattern subscriber": {subscribe, publish, `[32,1,{"match":"prefix"},"a."]`, false},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := routertest.New(t, 1, 1, 0, worker.Limits{})
			sender, receiver := cluster.Join("sender", 0, 0, wamp.JSON), cluster.Join("receiver", 0, 0, wamp.JSON)
			cluster.SendAndSettle(receiver, c.receive)
			if c.other != "" {
				cluster.SendAndSettle(cluster.Join("other", 0, 0, wamp.JSON), c.other)
			}
			report := func(level uint8) {
				cluster.FeedAllWorkers(worker.Input{Kind: worker.InOutboxPressure, Conn: receiver.ID, Level: level})
			}
			advance := func(d time.Duration) {
				cluster.Now += int64(d)
				cluster.FeedAllWorkers(worker.Input{Kind: worker.InTick})
				cluster.Settle()
			}
			report(halfFull)
			report(readUnknown)
			cluster.SendAndSettle(sender, c.send)
			for range 50 {
				advance(20 * time.Millisecond)
				report(readUnknown)
			}
			if sender.Paused != c.waits {
				t.Errorf("after 1 s the sender is paused: %v", sender.Paused)
			}
			advance(time.Second)
			if sender.Paused {
				t.Error("the sender still waits for a receiver that has turned out to be stuck")
			}
		})
	}
}
