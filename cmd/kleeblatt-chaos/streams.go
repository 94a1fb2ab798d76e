package main

import (
	"context"
	"flag"
	"io"
	"os"
	"regexp"
	"runtime/pprof"
	"strings"
	"time"

	"kleeblatt/chaos/bench/streambench"
)

const streamsUsage = `usage: kleeblatt-chaos streams throughput|many|backlog|line [--FLAG VALUE]…

Measures resumable calls and outboxes on real nodes, by default of the Go client. It fails if a figure misses its goal.

  throughput  one stream moves at least half as many bytes per second as plain progressive results
  many        one callee serves 10,000 streams of 20 items a second
  backlog     10,000 devices that return with a backlog delay another realm's calls by at most 100 ms at p99
  line        each --adapter moves downloads and backlogs at 70 % of a slow link, with at most 1.1 times the bytes

`

func runStreamsCommand(ctx context.Context, args []string, out, stderr io.Writer) error {
	var benchmark streambench.Benchmark
	if len(args) > 0 && streambench.Benchmarks[args[0]] != nil {
		benchmark = streambench.Benchmarks[args[0]]
		args = args[1:]
	}
	cfg := streambench.Config{Out: out, Transfers: regexp.MustCompile("")}
	flags := flag.NewFlagSet("streams", flag.ContinueOnError)
	flags.StringVar(&cfg.Binary, "binary", pathBesideExecutable("kleeblatt"), "`PATH` of the kleeblatt binary")
	flags.IntVar(&cfg.Nodes, "nodes", 1, "number of nodes")
	flags.IntVar(&cfg.StreamOrDeviceCount, "count", 10_000, "number of streams or devices")
	flags.IntVar(&cfg.RecordsPerDevice, "records", 10, "number of records in each device's backlog")
	flags.DurationVar(&cfg.Duration, "duration", 6*time.Second, "`TIME` to measure for")
	flags.Func("adapter", "line: `NAME=COMMAND` of a client's adapter, as for the command clients; may be repeated",
		func(v string) error {
			adapter, err := parseAdapter(v)
			cfg.Adapters = append(cfg.Adapters, adapter)
			return err
		})
	flags.Func("run", "line: run only the transfers that match `REGEXP`, such as go/512kbit/download/64KiB",
		func(v string) (err error) {
			cfg.Transfers, err = regexp.Compile(v)
			return err
		})
	profile := flags.String("cpuprofile", "", "write a CPU profile of the clients to `FILE`")
	if err := parseFlags(flags, args, streamsUsage, out, stderr); err != nil {
		return err
	}
	if benchmark == nil || flags.NArg() > 0 {
		return usageError("%s", strings.TrimSuffix(streamsUsage, "\n"))
	}
	if min(cfg.Nodes, cfg.StreamOrDeviceCount, cfg.RecordsPerDevice) < 1 || cfg.Duration <= 0 {
		return usageError("streams needs --nodes, --count, --records and --duration above 0")
	}
	return runStreamsBenchmark(ctx, benchmark, cfg, *profile)
}

func runStreamsBenchmark(
	ctx context.Context,
	benchmark streambench.Benchmark,
	cfg streambench.Config,
	profile string,
) error {
	if profile != "" {
		f, err := os.Create(profile)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	return streambench.Run(ctx, benchmark, cfg)
}
