package compare

import (
	"context"
	"fmt"
	"time"

	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/wamp"
)

const (
	documentPairs = 8
	documentBatch = 16 // events in one write
	// documentSlices is how often the two routers alternate in a round. The first slice is the
	// warm-up.
	documentSlices = 6
)

// documents measures events with a JSON document of that many rows, whose subscribers use the
// serializer to. The figure is the throughput relative to the null router, which forwards the same
// document in MessagePack without reading it.
//
// Both routers get batches of the same size. In the generator's closed loop, the faster router
// would get smaller batches, and the cost of their system calls would hide the cost of the payload.
func documents(what string, rows int, to wamp.Serializer) experiment {
	measure := func(t *trial, ctx context.Context) ([]float64, error) {
		node, err := t.launch(ctx, setup{})
		if err != nil {
			return nil, err
		}
		null, err := t.launchNull(ctx)
		if err != nil {
			return nil, err
		}
		ours, err := openBatches(ctx, node, rows, wamp.JSON, to)
		if err != nil {
			return nil, err
		}
		limit, err := openBatches(ctx, null, rows, wamp.MsgPack, wamp.MsgPack)
		if err != nil {
			return nil, err
		}
		for slice := range documentSlices {
			for _, b := range []*batches{ours, limit} {
				if err := b.run(t.Duration/(documentSlices-1), slice > 0); err != nil {
					return nil, err
				}
			}
		}
		return []float64{ours.throughput() / limit.throughput()}, nil
	}
	return experiment{figures: []figure{{what: what + ", relative to the null router"}}, measure: measure}
}

func (t *trial) launchNull(ctx context.Context) (startedProgram, error) {
	s, err := systems.Load(nullSystem)
	if err != nil {
		return startedProgram{}, err
	}
	c, err := t.start(ctx, s, 1, 1)
	t.own(c)
	return startedProgram{c, &program{system: nullSystem}}, err
}

// batches are the pairs of one router, and the cost of their events so far.
type batches struct {
	router  process
	streams []*stream
	events  int
	cpu     time.Duration
}

func openBatches(ctx context.Context, c startedProgram, rows int, from, to wamp.Serializer) (*batches, error) {
	b := &batches{router: c.process(0)}
	for i := range documentPairs {
		s, err := c.openStream(ctx, fmt.Sprint("compare.rows.t", i), rows, from, to)
		if err != nil {
			return nil, err
		}
		b.streams = append(b.streams, s)
	}
	return b, nil
}

// run sends batches for the time d, and counts them if measured is set.
func (b *batches) run(d time.Duration, measured bool) error {
	events := 0
	used, err := b.router.cost(func() (err error) {
		for end := time.Now().Add(d); err == nil && time.Now().Before(end); events += documentPairs * documentBatch {
			err = b.send()
		}
		return err
	})
	if measured {
		b.events = b.events + events
		b.cpu = b.cpu + used
	}
	return err
}

// send publishes one batch for each pair, and then receives them all.
func (b *batches) send() error {
	for _, s := range b.streams {
		if err := s.publish(documentBatch); err != nil {
			return err
		}
	}
	for _, s := range b.streams {
		if err := s.receive(); err != nil {
			return err
		}
	}
	return nil
}

// throughput returns the events per CPU second of the router.
func (b *batches) throughput() float64 { return float64(b.events) / b.cpu.Seconds() }
