package compare

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"kleeblatt/internal/testing/systems"
)

// The benchmarks in this file are programs of their own. Their figures are read from their output,
// which the raw results keep. They also exit with 1 if a figure misses a goal, so a run fails only
// if its output is incomplete.

// streamExperiments run `kleeblatt-chaos streams`.
var streamExperiments = []experiment{
	streams(
		"throughput",
		1,
		`(?s)128 bytes.*?stream +(\d+) MB/s, ratio (\S+).*4096 bytes.*?stream +(\d+) MB/s, ratio (\S+).*65536 bytes.*?stream +(\d+) MB/s, ratio (\S+)`,
		figure{"one stream with items of 128 bytes", " MB/s"},
		figure{"the same relative to plain progressive results", ""},
		figure{"one stream with items of 4 KiB", " MB/s"},
		figure{"the same relative to plain progressive results", ""},
		figure{"one stream with items of 64 KiB", " MB/s"},
		figure{"the same relative to plain progressive results", ""},
	),
	streams("many", 1, `streams: (\d+) of .* p99 (\S+); all streams complete; the nodes used (\S+) CPUs`,
		figure{"10,000 streams offer 200,000 items a second: items delivered per second", ""},
		figure{"the same: delay of an item at p99", " ms"},
		figure{"the same: CPUs that the node used", ""}),
	streams("backlog", 1, `(?s)p99 (\S+) alone.*?p99 (\S+), max.*the nodes used (\S+) CPUs.*stored within (\S+)`,
		figure{"calls in another realm at p99, before 10,000 devices return with a backlog", " ms"},
		figure{"the same while they return", " ms"},
		figure{"CPUs that the node used meanwhile", ""},
		figure{"time until all 100,000 records are stored", " s"}),
}

// streams returns the experiment for a stream benchmark. pattern has one group for each figure.
func streams(name string, rounds int, pattern string, figures ...figure) experiment {
	measure := func(t *trial, ctx context.Context) ([]float64, error) {
		program, err := systems.Find("single", t.Program)
		if err != nil {
			return nil, err
		}
		err = t.runBenchmark(exec.CommandContext(ctx, t.generator, "streams", name, "--binary", program.Path()))
		match := regexp.MustCompile(pattern).FindStringSubmatch(t.output)
		if match == nil {
			return nil, fmt.Errorf("streams %s did not print its figures (%v): %s", name, err, t.output)
		}
		values := make([]float64, len(figures))
		for i, f := range figures {
			values[i], err = f.parse(match[i+1])
			if err != nil {
				return nil, err
			}
		}
		return values, nil
	}
	return experiment{figures: figures, rounds: rounds, measure: measure}
}

// parse converts a number, or a duration if the figure is one, to the figure's unit.
func (f figure) parse(text string) (float64, error) {
	unit, isDuration := map[string]time.Duration{" ms": time.Millisecond, " s": time.Second}[f.unit]
	if !isDuration {
		return strconv.ParseFloat(text, 64)
	}
	d, err := time.ParseDuration(text)
	return float64(d) / float64(unit), err
}

// runBenchmark runs a program and keeps its output. The program gets time to stop its nodes if the
// trial is interrupted.
func (t *trial) runBenchmark(cmd *exec.Cmd) error {
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = generatorGrace
	output, err := cmd.CombinedOutput()
	t.output, _, _ = strings.Cut(string(output), "The logs of the nodes are in")
	return err
}
