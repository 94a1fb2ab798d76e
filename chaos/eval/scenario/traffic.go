package scenario

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/stats"
)

// traffic is the total that all nodes have sent to each other since they
// started.
type traffic struct {
	frames float64 // frames with client messages
	links  float64 // bytes on router links, including table updates and heartbeats
	log    float64 // bytes of Raft traffic, if any
}

// hasLinkMetrics reports whether the system has several nodes that report their
// link traffic.
func (l *lab) hasLinkMetrics() bool { return l.cell.Nodes > 1 && l.system.Metrics != "" }

// sent reads the counters without waiting. A node without a leader responds
// with an error status, but still includes its counter.
func (l *lab) sent(ctx context.Context) (sum traffic, err error) {
	for i := range l.cell.Nodes {
		text, err := l.cluster.Get(ctx, i, l.system.Metrics)
		if err != nil {
			return sum, fmt.Errorf("reading the traffic counters of node %d: %w", i+1, err)
		}
		sum.read(string(text))
		if l.system.Settled == "" {
			continue
		}
		var log struct{ Sent float64 }
		text, err = l.cluster.Get(ctx, i, l.system.Settled)
		if bad := json.Unmarshal(text, &log); bad != nil {
			err = errors.Join(err, bad)
			return sum, fmt.Errorf("reading the Raft traffic counter of node %d: %w", i+1, err)
		}
		sum.log += log.Sent
	}
	return sum, nil
}

// bytes returns the sum of link and Raft bytes.
func (t traffic) bytes() float64 { return t.links + t.log }

// read adds the counters in one node's metrics.
func (t *traffic) read(metrics string) {
	t.frames += stats.Sum(scrape.Values(metrics, "kleeblatt_relay_out_total"))
	t.links += stats.Sum(scrape.Values(metrics, "kleeblatt_link_written_bytes_total"))
}
