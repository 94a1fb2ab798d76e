package compare

import (
	"context"
	"fmt"
	"time"

	"kleeblatt/chaos/bench/rooms"
	"kleeblatt/chaos/lab/blocks"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/task"
)

// The rooms workload has the shape of Supabase Realtime's broadcast benchmark: 32,000 clients and
// 224,000 deliveries a second.
const (
	roomsName = "rooms"
	// roomProcesses is the number of nodes, and of generators. Each then needs 16,000 file
	// descriptors.
	roomProcesses     = 2
	roomsPerGenerator = 2667
	roomsSeed         = 1
	roomRounds        = 3
	// The rates of a round rise from firstRoomRate to fullRoomRate, in deliveries per second.
	firstRoomRate = 28_000
	roomRateStep  = 14_000
	fullRoomRate  = 224_000
	// A step is measured for roomPeriods times the duration of a run, after roomWarmup.
	roomPeriods = 8
	roomWarmup  = time.Second
	// A rate is sustained if p99 is at most sustainedP99 milliseconds, and sustainedShare of it
	// arrives during the step.
	sustainedP99   = 250
	sustainedShare = 0.99
)

// The indexes into the values of a step's result.
const (
	roomDelivered = iota
	roomP50
	roomP99
	roomSendDelay
	roomNodeCPU
	roomGeneratorCPU
	roomUnsent
	roomOffered
	roomValueCount
)

// measureRooms runs the rounds of the rooms workload.
func (r *run) measureRooms(ctx context.Context) error {
	return r.runRoomTrials(ctx, roomsName, roomRounds, func(t *trial, ctx context.Context) error {
		return t.withRooms(ctx, t.raiseRoomRate)
	})
}

// runRoomTrials runs the rounds of a part that records its own results.
func (r *run) runRoomTrials(
	ctx context.Context,
	name string,
	maxRounds int,
	measure func(*trial, context.Context) error,
) error {
	return r.runExperiments(ctx, []experiment{{
		figures: []figure{{what: name}}, rounds: maxRounds,
		measure: func(t *trial, ctx context.Context) ([]float64, error) { return nil, measure(t, ctx) },
	}})
}

// withRooms starts the nodes, connects the clients, and calls measure with a function that runs one
// step at a rate.
func (t *trial) withRooms(ctx context.Context, measure func(runStep roomStepFunc) error) error {
	c, err := t.launch(ctx, setup{nodes: roomProcesses})
	if err != nil {
		return err
	}
	var generators []*stepGenerator[rooms.Report]
	for i := range roomProcesses {
		cfg := rooms.Config{
			URLs:     c.URLs,
			Protocol: rooms.WAMP,
			Realm:    c.System.Realm,
			Name:     fmt.Sprint("g", i),
			Rooms:    t.scaled(roomsPerGenerator),
			Seed:     roomsSeed,
		}
		g, err := startStepGenerator[rooms.Report](ctx, t.run, load{Rooms: &cfg})
		if err != nil {
			return err
		}
		defer g.stop()
		generators = append(generators, g)
	}
	for i, g := range generators {
		if _, err := g.nextReport(); err != nil {
			return err
		}
		if err := c.process(i).awaitIdle(ctx); err != nil {
			return err
		}
	}

	return measure(func(rate int) ([]float64, error) { return t.runRoomStep(ctx, c, generators, t.scaled(rate)) })
}

type roomStepFunc func(rate int) (values []float64, err error)

// raiseRoomRate raises the rate until it is not sustained. It always ends with the full rate.
func (t *trial) raiseRoomRate(runStep roomStepFunc) error {
	for rate := firstRoomRate; rate <= fullRoomRate; rate += roomRateStep {
		values, err := runStep(rate)
		if err != nil {
			return fmt.Errorf("at %d deliveries a second: %w", rate, err)
		}
		t.record(Result{Round: t.round, What: roomsName, Program: roomStepName(rate), Values: &values})
		fmt.Fprintf(t.Progress, "  %d deliveries a second: %.4g\n", rate, values)
		if !isSustained(values) {
			rate = max(rate, fullRoomRate-roomRateStep)
		}
	}
	return nil
}

func roomStepName(rate int) string { return fmt.Sprintf("%dk", rate/1000) }

func isSustained(values []float64) bool {
	return values[roomUnsent] == 0 && values[roomP99] <= sustainedP99 &&
		values[roomDelivered] >= sustainedShare*values[roomOffered]
}

// runRoomStep runs all generators at a total rate. Each percentile is the highest among the
// generators.
func (t *trial) runRoomStep(
	ctx context.Context,
	c startedProgram,
	generators []*stepGenerator[rooms.Report],
	rate int,
) ([]float64, error) {
	period := roomPeriods * t.Duration
	step := rooms.Step{DeliveriesPerSecond: float64(rate) / roomProcesses, Start: time.Now()}
	step.MeasureFrom = step.Start.Add(roomWarmup)
	step.End = step.MeasureFrom.Add(period)
	var generatorPIDs []int
	for _, g := range generators {
		g.steps.Encode(step) // a failure shows in the next report
		generatorPIDs = append(generatorPIDs, g.PID())
	}
	if err := task.Pause(ctx, time.Until(step.MeasureFrom)); err != nil {
		return nil, err
	}
	var generatorCPU time.Duration
	nodeCPU, cpuErr := cpuTimeDuring(c.PIDs(), func() (err error) {
		generatorCPU, err = cpuTimeDuring(generatorPIDs, func() error { return task.Pause(ctx, time.Until(step.End)) })
		return err
	})
	values := make([]float64, roomValueCount)
	values[roomOffered] = float64(rate)
	values[roomNodeCPU] = 100 * nodeCPU.Seconds() / period.Seconds()
	values[roomGeneratorCPU] = 100 * generatorCPU.Seconds() / period.Seconds()
	for _, g := range generators {
		report, err := g.nextReport()
		if err != nil {
			return nil, err
		}
		values[roomDelivered] += float64(report.Delivered) / period.Seconds()
		values[roomUnsent] += float64(report.Unsent)
		for index, d := range map[int]time.Duration{
			roomP50:       report.P50,
			roomP99:       report.P99,
			roomSendDelay: report.SendDelayP99,
		} {
			values[index] = max(values[index], d.Seconds()*1e3)
		}
	}
	return values, cpuErr
}

// roomsTable has a row for each rate that was offered.
func roomsTable(results []Result) string {
	var rows [][]string
	for rate := firstRoomRate; rate <= fullRoomRate; rate += roomRateStep {
		steps := valuesOf(results, roomsName, roomStepName(rate))
		if len(steps) == 0 {
			continue
		}
		sustained := 0
		for _, values := range steps {
			if isSustained(values) {
				sustained++
			}
		}
		rows = append(rows, []string{
			roomStepName(rate),
			short(stats.Median(column(steps, roomDelivered))),
			fmt.Sprintf("%d of %d", sustained, len(steps)),
			rounded(stats.Median(column(steps, roomP50))),
			withRange(column(steps, roomP99), rounded),
			rounded(stats.Median(column(steps, roomSendDelay))),
			fmt.Sprintf("%.0f %%", stats.Median(column(steps, roomNodeCPU))),
			fmt.Sprintf("%.0f %%", stats.Median(column(steps, roomGeneratorCPU))),
		})
	}
	head := []string{
		"deliveries offered", "delivered", "rounds sustained", "p50 (ms)", "p99 (ms)", "send delay p99 (ms)",
		"nodes' CPU", "generators' CPU",
	}
	return blocks.Table(head, rows)
}
