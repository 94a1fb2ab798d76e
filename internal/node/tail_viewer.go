package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/session/tail"
	"kleeblatt/transport"
)

// tailOutputInterval is how often a viewer gets the lines that are due.
const tailOutputInterval = 100 * time.Millisecond

// watchTail implements admin.TailSource. It decodes and formats on the caller's goroutine. While
// send blocks, nothing is polled, so the taps fill up and expire.
func (n *Node) watchTail(ctx context.Context, f tail.Filter, send func([]admin.TailLine) error) error {
	defer n.tail.viewers.Add(-1)
	viewers := n.tail.viewers.Add(1)
	if viewers > tail.MaxViewers {
		return fmt.Errorf(
			"this node already has %d viewers, which is the limit: stop another kleeblatt tail, or close a status page",
			tail.MaxViewers)
	}

	type arrival struct {
		at int64
		tail.Response
	}
	arrivals := make(chan arrival, 2*topics.MaxNodes)
	poller := NewTailPoller(Core{n}, tail.Request{Viewer: rand.Uint64(), Filter: f}, func(r tail.Response) {
		select {
		case arrivals <- arrival{transport.Nanotime(), r}:
		default: // the merger notices the gap
		}
	})

	defer poller.Stop()
	poller.Poll()
	merger := tail.NewMerger()
	merger.ShowsPayloads = f.Payloads

	polls := time.Tick(tail.PollInterval)
	outputs := time.Tick(tailOutputInterval)
	for {
		select {
		case a := <-arrivals:
			merger.OnResponse(a.at, a.Response)
		case <-polls:
			merger.OnPoll(transport.Nanotime())
			poller.Poll()
		case <-outputs:
			now := transport.Nanotime()

			wall := time.Now()
			var lines []admin.TailLine
			for _, l := range merger.TakeLines(now) {
				at := wall.Add(time.Duration(l.At - now)).Round(time.Microsecond)
				lines = append(lines, admin.TailLine{Time: at, Line: l})
			}
			if err := send(lines); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
