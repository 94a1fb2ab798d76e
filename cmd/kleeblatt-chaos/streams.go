package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime/pprof"
	"time"

	"kleeblatt/chaos/netlab"
	"kleeblatt/cmd/kleeblatt-chaos/internal/streambench"
)

const streamsUsage = `usage: kleeblatt-chaos streams throughput|many|backlog|line [--FLAG VALUE]…

Measures resumable calls and outboxes on real nodes, by default of the Go client. It fails if a figure misses its goal.

  throughput  one stream moves at least half as many bytes per second as plain progressive results
  many        one callee serves 10,000 streams of 20 items a second
  backlog     10,000 devices that return with a backlog delay another realm's calls by at most 100 ms at p99
  line        each --adapter moves downloads and backlogs at 70 % of a slow line, with at most 1.1 times the bytes

`

func runStreamsCommand(args []string, out, stderr io.Writer) int {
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
	flags.Func("adapter", "line: `NAME=COMMAND` of a client's adapter, as for the command clients; may be repeated", func(v string) error {
		adapter, err := parseAdapter(v)
		cfg.Adapters = append(cfg.Adapters, adapter)
		return err
	})
	flags.Func("run", "line: run only the transfers that match `REGEXP`, such as go/512kbit/download/64KiB", func(v string) (err error) {
		cfg.Transfers, err = regexp.Compile(v)
		return err
	})
	profile := flags.String("cpuprofile", "", "write a CPU profile of the clients to `FILE`")
	if status, ok := parseFlags(flags, args, streamsUsage, out, stderr); !ok {
		return status
	}
	if benchmark == nil || flags.NArg() > 0 {
		fmt.Fprint(stderr, streamsUsage)
		return 2
	}
	if min(cfg.Nodes, cfg.StreamOrDeviceCount, cfg.RecordsPerDevice) < 1 || cfg.Duration <= 0 {
		fmt.Fprintln(stderr, "streams needs --nodes, --count, --records and --duration above 0")
		return 2
	}
	if err := runStreamsBenchmark(benchmark, cfg, *profile); err != nil {
		fmt.Fprintln(stderr, err)
		return 1
	}
	return 0
}

func runStreamsBenchmark(benchmark streambench.Benchmark, cfg streambench.Config, profile string) error {
	ctx, stop := netlab.Interrupted()
	defer stop()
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
