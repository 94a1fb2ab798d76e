package compare

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"kleeblatt/chaos/bench/rooms"
	"kleeblatt/internal/testing/systems"
)

// contestIdleTime is the period with which a page renews its heartbeats.
const contestIdleTime = 20 * time.Second

// contestRoomRates are well below the rate at which latency depends only on the backlog.
var contestRoomRates = []int{firstRoomRate, 2 * firstRoomRate}

// contests returns one for each row and program.
func (t *table) contests(programs []program) (all []contest) {
	figures := []contestFigure{
		{"messages per CPU second", true}, {"p99 (µs)", false}, {"acknowledgement p99 (µs)", false},
	}
	for _, w := range t.rows {
		for _, p := range programs {
			if !p.runs(&w) {
				continue
			}
			measure := func(t *trial, ctx context.Context) ([]float64, error) { return t.measureRow(ctx, &w, p) }
			all = append(all, contest{what: w.what + ": " + p.name, figures: figures, measure: measure})
		}
	}
	return all
}

// measureRow starts a program, and returns its throughput and latencies under a row's load.
func (t *trial) measureRow(ctx context.Context, w *row, p program) ([]float64, error) {
	started, err := t.startAll(ctx, &table{programs: []program{p}}, w.tls)
	for _, s := range started {
		t.own(s.Cluster)
	}
	if err != nil {
		return nil, err
	}

	result, err := t.measure(ctx, t.round, w, started[0])
	if err != nil {
		return nil, err
	}
	if result.Error != "" {
		return nil, errLoadFailed
	}
	return []float64{perSecond(result.Report), result.Report.Latency.P99, acknowledgements(result.Report).P99}, nil
}

func appContests() (all []contest) {
	var figures []contestFigure
	for _, o := range appOperations {
		figures = append(figures, contestFigure{o.what + " per CPU second", true})
	}
	figures = append(figures, contestFigure{"memory per page (bytes)", false})

	for _, nodes := range []int{1, appRivalNodes} {
		shape := appShape{nodes, defaultWorkers}
		measure := func(t *trial, ctx context.Context) ([]float64, error) {
			s, err := t.kleeblattServer(shape)
			if err != nil {
				return nil, err
			}
			return s.measureOperations(ctx, t.run)
		}
		all = append(all, contest{what: "app on " + nodeCount(nodes), figures: figures, measure: measure})
	}
	return append(all, idleContest())
}

func idleContest() contest {
	var starting sync.Mutex // concurrent starts could choose the same ports
	measure := func(t *trial, ctx context.Context) ([]float64, error) {
		s, err := t.kleeblattServer(asInstalled)
		if err != nil {
			return nil, err
		}
		defer s.stop()

		starting.Lock()
		err = s.startIdle(ctx, t.run, contestIdleTime)
		starting.Unlock()
		if err != nil {
			return nil, err
		}
		return s.measurePings(ctx)
	}

	return contest{what: appPings, measure: measure, isConcurrent: true, figures: []contestFigure{
		idleBytes:        {what: "bytes per page and minute"},
		idleMicroseconds: {what: "CPU time per page and minute (µs)"},
		idlePackets:      {what: "packets per page and minute"},
	}}
}

func connectionsContests() []contest {
	c := contest{what: connectionsName, measure: func(t *trial, ctx context.Context) ([]float64, error) {
		s, err := systems.Load("single")
		if err != nil {
			return nil, err
		}
		return t.loadServer(ctx, s, rooms.KeptWAMP)
	}}
	for _, f := range connectionFigures {
		c.figures = append(c.figures, contestFigure{f.what, strings.HasSuffix(f.what, "per CPU second")})
	}
	return []contest{c}
}

func roomsContests() []contest {
	c := contest{what: roomsName, measure: func(t *trial, ctx context.Context) (values []float64, err error) {
		err = t.withRooms(ctx, func(runStep roomStepFunc) error {
			for _, rate := range contestRoomRates {
				step, err := runStep(rate)
				if err != nil {
					return err
				}
				values = append(values, step[roomNodeCPU], step[roomP99])
			}
			return nil
		})
		return values, err
	}}
	for _, rate := range contestRoomRates {
		c.figures = append(c.figures,
			contestFigure{what: fmt.Sprintf("%s deliveries: nodes' CPU (%%)", roomStepName(rate))},
			contestFigure{what: fmt.Sprintf("%s deliveries: p99 (ms)", roomStepName(rate))})
	}
	return []contest{c}
}

func experimentContests(experiments []experiment) (all []contest) {
	for _, e := range experiments {
		c := contest{what: e.figures[0].what, measure: e.measure}
		for _, f := range e.figures {
			what := f.what
			if f.unit != "" {
				what += " (" + strings.TrimSpace(f.unit) + ")"
			}
			c.figures = append(c.figures, contestFigure{what, f.isRate()})
		}
		all = append(all, c)
	}
	return all
}

// isRate reports whether a higher value of the figure is better.
func (f figure) isRate() bool {
	for _, phrase := range []string{"per second", "per CPU second", "throughput", "relative to plain"} {
		if strings.Contains(f.what, phrase) {
			return true
		}
	}
	return f.unit == " MB/s"
}
