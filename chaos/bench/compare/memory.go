package compare

import (
	"context"
	"fmt"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

const (
	// releaseTime is how long a node must be quiet until it collects garbage and returns memory to
	// the system.
	releaseTime = 5 * time.Second
	// rows100KB is the number of table rows in a document of 100 KB.
	rows100KB = 490
)

// grownBy returns how much a memory figure has grown once f has run and the node has collected its
// garbage.
func (p process) grownBy(ctx context.Context, read func() (float64, error), f func() error) (float64, error) {
	before, err := read()
	if err != nil {
		return 0, err
	}
	if err := f(); err != nil {
		return 0, err
	}
	if err := task.Pause(ctx, releaseTime); err != nil {
		return 0, err
	}
	if err := p.awaitIdle(ctx); err != nil {
		return 0, err
	}
	after, err := read()
	return after - before, err
}

// idleAfterLargeMessage measures the resident memory in KB for each of 3,000 TLS sessions that have
// sent and received one message of 100 KB.
func (t *trial) idleAfterLargeMessage(ctx context.Context) ([]float64, error) {
	c, err := t.launch(ctx, setup{clientTLS: certs.Loopback().PEM})
	if err != nil {
		return nil, err
	}
	at, err := c.clientsAt(0, wamp.JSON, true)
	if err != nil {
		return nil, err
	}
	n := t.scaled(3000)
	node := c.process(0)
	grown, err := node.grownBy(ctx, func() (float64, error) {
		return node.memory(procfs.ResidentMemory)
	}, func() error {
		_, err := at.openMany(ctx, n, func(i int, b *client.BareSession) error {
			topic := fmt.Sprint("compare.idle.t", i)
			if err := subscribe(b, topic); err != nil {
				return err
			}
			return newStream(b, b, topic, rows100KB).roundTrip()
		})
		return err
	})
	return []float64{grown / float64(n) / 1000}, err
}
