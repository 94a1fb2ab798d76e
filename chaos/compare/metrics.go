package compare

import (
	"context"
	"fmt"
	"time"

	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/testing/testbed"
)

// metricsPoll is the pause between two scrapes while an experiment waits for a condition.
const metricsPoll = 100 * time.Millisecond

// awaitMetric waits until the sum of a metric's series satisfies a condition. It retries failed scrapes, because a busy
// node may not respond in time.
func (c contestant) awaitMetric(ctx context.Context, node int, prefix string, reached func(float64) bool) error {
	return task.Retry(ctx, metricsPoll, func() error {
		value, err := testbed.Metric(ctx, c.Cluster, node, prefix)
		if err == nil && !reached(value) {
			err = fmt.Errorf("waiting for %s, which is %v", prefix, value)
		}
		return err
	})
}
