package scenario

import (
	"context"
	"sync"
	"time"

	"kleeblatt/chaos/netlab"
	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

const (
	// paperClients publish and are subscribed, all to one topic.
	paperClients = 10
	// paperTimer is the period at which each of them publishes.
	paperTimer = time.Millisecond
)

// perPublication writes what the paper called latency: how long a publication takes a client. Without an
// acknowledgement that is the time until the message is on its way, which says little of the router. So the
// time with one stands beside it. Each of the two is measured for the given duration.
func (l *lab) perPublication(ctx context.Context, lasts time.Duration) error {
	var clients []*client.Client
	defer func() {
		for _, c := range clients {
			c.Close()
		}
	}()
	for i := range paperClients {
		c, err := client.Dial(ctx, l.config(i%l.cell.Nodes))
		if err != nil {
			return err
		}
		clients = append(clients, c)
		if _, err := c.Subscribe(ctx, "scenario.paper", wamp.Exact, func(client.Event) {}); err != nil {
			return err
		}
	}
	for _, way := range []struct {
		name        string
		acknowledge bool
	}{{"milliseconds per publication, sent", false}, {"milliseconds per publication, acknowledged", true}} {
		ms, err := publications(ctx, clients, way.acknowledge, lasts)
		if err != nil {
			return err
		}
		l.figure(way.name, quantile(ms, 0.5), "ms", len(ms))
	}
	return nil
}

// publications lets all clients publish by their timers, and returns how long a publication took each of them
// on average, in milliseconds.
func publications(ctx context.Context, clients []*client.Client, acknowledge bool, lasts time.Duration) (ms []float64, err error) {
	var all sync.WaitGroup
	var mu sync.Mutex
	until := time.Now().Add(lasts)
	for _, c := range clients {
		all.Go(func() {
			var sum float64
			var failed error
			n := 0
			for ; failed == nil && time.Now().Before(until); n++ {
				at := time.Now()
				_, failed = c.Publish(ctx, "scenario.paper", client.Payload{}, &client.PublishOptions{Acknowledge: acknowledge})
				sum += since(at)
				netlab.Pause(ctx, paperTimer-time.Since(at))
			}
			mu.Lock()
			defer mu.Unlock()
			ms = append(ms, sum/float64(n))
			if failed != nil {
				err = failed
			}
		})
	}
	all.Wait()
	return ms, err
}
