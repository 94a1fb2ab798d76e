package scenario

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"kleeblatt/chaos/lab/bare"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// churners is the number of requests that each client has in flight.
const churners = 64

// churn subscribes and unsubscribes in two equal phases, and compares the
// nodes' memory after each.
func churn(ctx context.Context, l *lab) error {
	o, err := client.NewBareSessionOpener(l.anywhere(0))
	if err != nil {
		return err
	}
	var cycles [2]atomic.Int64
	var memory [2]float64
	l.clients = l.cell.Nodes
	for half := range cycles {
		end := time.Now().Add(l.cell.For / 2)
		err := task.Parallel(l.cell.Nodes, l.cell.Nodes, func(i int) error {
			defer l.report(i + 1)
			return cycle(ctx, o, i, end, &cycles[half])
		})
		if err != nil {
			return err
		}
		if err := task.Pause(ctx, sampleEvery); err != nil {
			return err
		}
		m, err := l.cluster.Memory()
		if err != nil {
			return err
		}
		memory[half] = float64(m.RSS)
	}
	first := cycles[0].Load()
	second := cycles[1].Load()
	if second == 0 {
		return fmt.Errorf("no subscribe/unsubscribe cycle completed")
	}
	l.figure("cycles", float64(first+second), "", int(first+second))
	l.figure("cycles per second", float64(first+second)/l.cell.For.Seconds(), "1/s", int(first+second))
	l.figure("resident, all nodes, after the first half", memory[0]/(1<<20), "MiB", int(first))
	l.figure("resident, all nodes, after the second half", memory[1]/(1<<20), "MiB", int(second))
	l.figure("memory after churn, per cycle", (memory[1]-memory[0])/float64(second), "bytes", int(second))
	return nil
}

// cycle runs one client that subscribes and unsubscribes until end.
func cycle(ctx context.Context, o *client.BareSessionOpener, node int, end time.Time, cycles *atomic.Int64) error {
	b, err := o.Open(ctx, node, client.BareOptions{})
	if err != nil {
		return err
	}
	defer b.Close()
	defer context.AfterFunc(ctx, b.Close)()
	topic := 0
	subscribe := func() {
		topic++
		bare.Subscribe(b, fmt.Sprintf("scenario.churn.%d.%d", node, topic), codec.SubscribeOptions{Match: wamp.Exact})
	}
	for range churners {
		subscribe()
	}
	var m codec.Message
	for inFlight := churners; inFlight > 0; {
		if err := b.FlushAndReceive(&m); err != nil {
			return err
		}
		switch m.Type {
		case wamp.Subscribed:
			bare.Unsubscribe(b, m.ID)
		case wamp.Unsubscribed:
			cycles.Add(1)
			if time.Now().After(end) {
				inFlight--
				continue
			}
			subscribe()
		case wamp.Error:
			return fmt.Errorf("refused: %s", m.URI)
		}
	}
	return nil
}
