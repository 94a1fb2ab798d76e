package compare

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"kleeblatt/chaos/netlab"
)

// metricsPoll is the pause between two scrapes while an experiment waits for a condition.
const metricsPoll = 100 * time.Millisecond

// metric returns the values of the series of a node that begin with prefix, in the order of the scrape.
func (c contestant) metric(ctx context.Context, node int, prefix string) ([]float64, error) {
	text, err := c.Get(ctx, node, c.System.Metrics)
	if err != nil {
		return nil, fmt.Errorf("metrics of node %d: %w", node, err)
	}
	values := series(string(text), prefix)
	if len(values) == 0 {
		return nil, fmt.Errorf("node %d has no metric %s", node, prefix)
	}
	return values, nil
}

// series reads the Prometheus text format. prefix is a metric's name, which may be followed by all of its labels.
func series(text, prefix string) (values []float64) {
	for line := range strings.Lines(text) {
		rest, ok := strings.CutPrefix(strings.TrimSpace(line), prefix)
		if !ok || rest == "" || rest[0] != ' ' && rest[0] != '{' {
			continue
		}
		if v, err := strconv.ParseFloat(rest[strings.LastIndexByte(rest, ' ')+1:], 64); err == nil {
			values = append(values, v)
		}
	}
	return values
}

// awaitMetric waits until the sum of a metric's series satisfies a condition. It retries failed scrapes, because a busy
// node may not respond in time.
func (c contestant) awaitMetric(ctx context.Context, node int, prefix string, reached func(float64) bool) error {
	for {
		values, err := c.metric(ctx, node, prefix)
		if err == nil && reached(sum(values)) {
			return nil
		}
		if ended := netlab.Pause(ctx, metricsPoll); ended != nil {
			return errors.Join(fmt.Errorf("waiting for %s, which is %v: %w", prefix, values, ended), err)
		}
	}
}

func sum(values []float64) (total float64) {
	for _, v := range values {
		total += v
	}
	return total
}
