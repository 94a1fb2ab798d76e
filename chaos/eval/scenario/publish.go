package scenario

import (
	"context"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

const (
	// paperClients is the number of clients, all of which publish and subscribe
	// to one topic.
	paperClients = 10
	// paperTimer is the interval at which each client publishes.
	paperTimer = time.Millisecond
)

// perPublication measures what the paper called latency: the time that a
// publish call takes. Without an acknowledgement that is only the time to send
// the message, which reveals little about the router, so the acknowledged time
// is measured too. Each measurement runs for the given duration.
func (l *lab) perPublication(ctx context.Context, lasts time.Duration) error {
	clients := make([]*client.Client, paperClients)
	defer task.CloseAll(clients)
	for i := range paperClients {
		c, err := client.Dial(ctx, l.config(i%l.cell.Nodes))
		if err != nil {
			return err
		}
		clients[i] = c
		if _, err := c.Subscribe(ctx, "scenario.paper", wamp.Exact, func(client.Event) {}); err != nil {
			return err
		}
	}
	for _, variant := range []struct {
		name        string
		acknowledge bool
	}{{"milliseconds per publication, sent", false}, {"milliseconds per publication, acknowledged", true}} {
		ms, err := publications(ctx, clients, variant.acknowledge, lasts)
		if err != nil {
			return err
		}
		l.figure(variant.name, stats.Quantile(ms, 0.5), "ms", len(ms))
	}
	return nil
}

// publications has all clients publish every paperTimer, and returns each
// client's mean time per publication in milliseconds.
func publications(
	ctx context.Context,
	clients []*client.Client,
	acknowledge bool,
	lasts time.Duration,
) (ms []float64, err error) {
	ms = make([]float64, len(clients))
	until := time.Now().Add(lasts)
	err = task.Parallel(len(clients), len(clients), func(i int) (err error) {
		var sum float64
		n := 0
		for ; err == nil && time.Now().Before(until); n++ {
			at := time.Now()
			_, err = clients[i].Publish(ctx, "scenario.paper", client.Payload{},
				&client.PublishOptions{Acknowledge: acknowledge})
			sum += since(at)
			task.Pause(ctx, paperTimer-time.Since(at))
		}
		ms[i] = sum / float64(n)
		return err
	})
	return ms, err
}
