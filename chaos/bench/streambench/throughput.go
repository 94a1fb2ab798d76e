package streambench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/testing/stats"
	"kleeblatt/transport/client"
)

const (
	throughputRounds   = 5
	minThroughputRatio = 0.5
	plainProcedure     = "bench.plain"
)

var itemSizes = []int{128, 4 << 10, 64 << 10}

// benchmarkThroughput compares one stream with one call that has progressive results. Both run the
// same handler. It measures each of them for Duration with each size of items, in interleaved
// rounds.
func benchmarkThroughput(ctx context.Context, s *benchmarkEnv) error {
	err := errors.Join(
		s.startCallee(ctx, procedure, client.RegisterOptions{Resumable: &client.ResumableOptions{}}, sendItems),
		s.startCallee(ctx, plainProcedure, client.RegisterOptions{}, sendItems))
	if err != nil {
		return err
	}
	caller, err := s.dial(ctx, false)
	if err != nil {
		return err
	}
	period := s.Duration / throughputRounds
	isMet := true
	for _, size := range itemSizes {
		var plain, streamed, ratios []float64
		for round := range throughputRounds {
			plainRate, plainErr := bytesPerSecond(size, func() (int, error) {
				return callWithProgress(ctx, caller, size, period)
			})
			streamRate, streamErr := bytesPerSecond(size, func() (int, error) {
				return callStream(ctx, caller, size, period)
			})
			if err := errors.Join(plainErr, streamErr); err != nil {
				return fmt.Errorf("items of %d bytes, round %d: %w", size, round, err)
			}
			plain = append(plain, plainRate)
			streamed = append(streamed, streamRate)
			ratios = append(ratios, streamRate/plainRate)
		}
		fmt.Fprintf(
			s.Out,
			"items of %5d bytes: progressive results %4.0f MB/s, stream %4.0f MB/s, ratio %.2f (%.2f to %.2f; goal %.1f)\n",
			size,
			stats.Median(plain)/1e6,
			stats.Median(streamed)/1e6,
			stats.Median(ratios),
			slices.Min(ratios),
			slices.Max(ratios),
			minThroughputRatio,
		)
		isMet = isMet && stats.Median(ratios) >= minThroughputRatio
	}
	return checkGoal(isMet)
}

// sendItems sends strings of the given size for the given time, and returns their number.
func sendItems(_ context.Context, call *client.Invocation) (any, error) {
	var size int
	var period time.Duration
	if err := call.Decode(&size, &period); err != nil {
		return nil, err
	}
	item := client.Args(strings.Repeat("a", size))
	sent := 0
	for began := time.Now(); time.Since(began) < period; sent++ {
		if err := call.Progress(item); err != nil {
			return nil, err
		}
	}
	return sent, nil
}

func callWithProgress(ctx context.Context, c *client.Client, size int, period time.Duration) (items int, err error) {
	result, err := c.Call(ctx, plainProcedure, &client.CallOptions{Progress: func(client.Values) {
		items++
	}}, size, period)
	return items, checkItemCount(items, result, err)
}

func callStream(ctx context.Context, c *client.Client, size int, period time.Duration) (items int, err error) {
	run, err := c.Stream(ctx, procedure, nil, size, period)
	if err != nil {
		return 0, err
	}
	for range run.Items() { // Result repeats an error
		items++
	}
	result, err := run.Result()
	return items, checkItemCount(items, result, err)
}

// checkItemCount compares the number of received items with the handler's result.
func checkItemCount(received int, result client.Values, err error) error {
	var sent int
	if err == nil {
		err = result.Decode(&sent)
	}
	if err == nil && sent != received {
		err = fmt.Errorf("%d items were sent and %d received", sent, received)
	}
	return err
}

func bytesPerSecond(size int, receive func() (items int, err error)) (float64, error) {
	began := time.Now()
	items, err := receive()
	return float64(items*size) / time.Since(began).Seconds(), err
}
