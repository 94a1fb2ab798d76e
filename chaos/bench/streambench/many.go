package streambench

import (
	"context"
	"fmt"
	"sync"
	"time"

	"kleeblatt/internal/ops/bench/histogram"
	"kleeblatt/internal/testing/task"
	"kleeblatt/transport/client"
)

const (
	itemsPerSecond   = 20
	itemInterval     = time.Second / itemsPerSecond
	streamsPerCaller = 100
	// rampTime is the period over which the streams start, and settleTime the pause from its end to
	// the measurement.
	rampTime   = 3 * time.Second
	settleTime = 2 * time.Second
	// minDeliveredFraction is the fraction of the scheduled rate that must arrive during the
	// measurement.
	minDeliveredFraction = 0.99
)

// itemTally counts the items that arrive during the measurement.
type itemTally struct {
	measureFrom, measureUntil time.Time

	mu             sync.Mutex
	delayHistogram histogram.Histogram // from the time at which an item was due
	err            error               // the first failure of a stream
}

// benchmarkManyStreams has one callee produce the items of all streams on schedule, and checks that
// they arrive at that rate.
func benchmarkManyStreams(ctx context.Context, s *benchmarkEnv) error {
	resumable := &client.ResumableOptions{PerCaller: streamsPerCaller}
	if err := s.startCallee(ctx, procedure, client.RegisterOptions{Resumable: resumable}, sendOnSchedule); err != nil {
		return err
	}
	var callers []*client.Client
	for len(callers)*streamsPerCaller < s.StreamOrDeviceCount {
		c, err := s.dial(ctx, false)
		if err != nil {
			return err
		}
		callers = append(callers, c)
	}
	began := time.Now()
	t := &itemTally{
		measureFrom:  began.Add(rampTime + settleTime),
		measureUntil: began.Add(rampTime + settleTime + s.Duration),
	}
	var readers sync.WaitGroup
	for i := range s.StreamOrDeviceCount {
		readers.Go(func() {
			start := began.Add(rampTime * time.Duration(i) / time.Duration(s.StreamOrDeviceCount))
			t.recordFirstError(t.readStream(ctx, callers[i%len(callers)], start))
		})
	}
	task.Pause(ctx, time.Until(t.measureFrom))
	nodeCPUs := s.startCPUMeasurement()
	task.Pause(ctx, time.Until(t.measureUntil))
	used := nodeCPUs()
	readers.Wait()
	if t.err != nil {
		return t.err
	}
	rate := float64(t.delayHistogram.Count()) / s.Duration.Seconds()
	scheduled := float64(s.StreamOrDeviceCount * itemsPerSecond)
	fmt.Fprintf(
		s.Out,
		"%d streams: %.0f of %.0f items a second, delay p50 %v, p99 %v; all streams complete; the nodes used %.2f CPUs\n",
		s.StreamOrDeviceCount,
		rate,
		scheduled,
		quantile(&t.delayHistogram, 0.5),
		quantile(&t.delayHistogram, 0.99),
		used,
	)
	return checkGoal(rate >= minDeliveredFraction*scheduled)
}

// sendOnSchedule sends tokens at fixed intervals between two times, and returns their number.
func sendOnSchedule(_ context.Context, call *client.Invocation) (any, error) {
	var start, end time.Time
	if err := call.Decode(&start, &end); err != nil {
		return nil, err
	}
	sent := 0
	for due := start; due.Before(end); due = due.Add(itemInterval) {
		time.Sleep(time.Until(due))
		if err := call.Progress(" token"); err != nil {
			return nil, err
		}
		sent++
	}
	return sent, nil
}

func (t *itemTally) readStream(ctx context.Context, c *client.Client, start time.Time) error {
	if err := task.Pause(ctx, time.Until(start)); err != nil {
		return err
	}
	run, err := c.Stream(ctx, procedure, nil, start, t.measureUntil)
	if err != nil {
		return err
	}
	received := 0
	for range run.Items() { // Result repeats an error
		if now := time.Now(); now.After(t.measureFrom) && now.Before(t.measureUntil) {
			t.recordDelay(now.Sub(start) - time.Duration(received)*itemInterval)
		}
		received++
	}
	result, err := run.Result()
	return checkItemCount(received, result, err)
}

func (t *itemTally) recordDelay(delay time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.delayHistogram.Record(int64(max(delay, 0)))
}

func (t *itemTally) recordFirstError(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.err == nil {
		t.err = err
	}
}

func quantile(h *histogram.Histogram, q float64) time.Duration {
	return time.Duration(h.Quantile(q)).Round(100 * time.Microsecond)
}
