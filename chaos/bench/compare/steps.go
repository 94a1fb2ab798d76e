package compare

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"

	"kleeblatt/internal/testing/child"
)

// serveSteps writes an empty report to signal that the generator is ready. It then runs each step
// from in and writes its report.
func serveSteps[Step, Report any](
	ctx context.Context,
	in *json.Decoder,
	out io.Writer,
	run func(context.Context, Step) (Report, error),
) (err error) {
	var report Report
	for err == nil {
		if err := json.NewEncoder(out).Encode(report); err != nil {
			return err
		}
		var step Step
		if err := in.Decode(&step); err != nil {
			return err
		}
		report, err = run(ctx, step)
	}
	return err
}

// stepGenerator is a process that runs serveSteps.
type stepGenerator[Report any] struct {
	*child.Piped
	steps   *json.Encoder
	reports *json.Decoder
	stderr  strings.Builder
}

func startStepGenerator[Report any](ctx context.Context, r *run, l load) (*stepGenerator[Report], error) {
	g, cmd := new(stepGenerator[Report]), r.generatorCommand(ctx)
	cmd.Stderr = &g.stderr
	started, err := child.StartPiped(cmd)
	if err != nil {
		return nil, err
	}
	g.Piped = started
	g.steps = json.NewEncoder(g.In)
	g.reports = json.NewDecoder(g.Out)
	g.steps.Encode(l) // a failure shows in the next report
	return g, nil
}

func (g *stepGenerator[Report]) nextReport() (report Report, err error) {
	if err := g.reports.Decode(&report); err != nil {
		g.stop()
		return report, fmt.Errorf("the load generator failed: %s (%w)", strings.TrimSpace(g.stderr.String()), err)
	}
	return report, nil
}

// stop lets the generator reset its connections, so that the next round finds their ports free.
func (g *stepGenerator[Report]) stop() {
	g.In.Close()
	g.Stop(os.Interrupt)
	g.Wait()
}
