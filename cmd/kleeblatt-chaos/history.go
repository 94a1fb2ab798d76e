package main

import (
	"context"
	"flag"
	"io"
	"os/exec"
	"slices"
	"strings"

	"kleeblatt/chaos/faults/netlab"
	"kleeblatt/cmd/kleeblatt-chaos/internal/histories"
	"kleeblatt/internal/testing/testbed"
)

const historyUsage = `usage: kleeblatt-chaos history open|publish|handover [--FLAG VALUE]…

Measures histories with per_topic on real nodes. With several --binary flags, it runs them in alternation, and prints the ratio of
the last to the first. It fails if the last one loses messages or sends unnecessary gap notices.

  open      10,000 pages open one of 100,000 rooms on 8 nodes: all up, in a rolling restart, and with one node frozen
  publish   publish with once on 3 nodes, to 1,000 rooms and to topics without a history
  handover  restart 3 nodes with 200 MB of history at 100 Mbit/s (Linux, root, iproute2, nftables)

`

func runHistoryCommand(ctx context.Context, args []string, out, stderr io.Writer) error {
	name := ""
	if len(args) > 0 && slices.Contains([]string{"open", "publish", "handover"}, args[0]) {
		name = args[0]
		args = args[1:]
	}
	cfg := histories.Config{Out: out}
	flags := flag.NewFlagSet("history", flag.ContinueOnError)
	flags.Func("binary", "`PATH` of a kleeblatt binary; repeatable (default the one next to this program)",
		func(path string) error {
			cfg.Binaries = append(cfg.Binaries, path)
			_, err := exec.LookPath(path)
			return err
		})
	flags.IntVar(&cfg.Rounds, "rounds", 1, "number of measurements of each binary")
	flags.Float64Var(&cfg.Scale, "scale", 1, "factor for the numbers of rooms and pages, above 0 and at most 1")
	if err := parseFlags(flags, args, historyUsage, out, stderr); err != nil {
		return err
	}
	if name == "" || flags.NArg() > 0 {
		return usageError("%s", strings.TrimSuffix(historyUsage, "\n"))
	}
	if valid := cfg.Rounds >= 1 && cfg.Scale > 0 && cfg.Scale <= 1; !valid {
		return usageError("history needs --rounds of at least 1, and --scale above 0 and at most 1")
	}
	if cfg.Binaries == nil {
		cfg.Binaries = []string{pathBesideExecutable("kleeblatt")}
	}
	if name == "handover" && !netlab.Inside() {
		return exitWith(netlab.Enter(ctx, out, stderr))
	}
	return runHistoryBenchmark(ctx, name, cfg)
}

func runHistoryBenchmark(ctx context.Context, name string, cfg histories.Config) error {
	benchmark := histories.BenchmarkOpenRooms
	switch name {
	case "publish":
		benchmark = histories.BenchmarkPublish
	case "handover":
		network, err := netlab.NewNetwork(histories.HandoverNodes)
		if err != nil {
			return err
		}
		benchmark = histories.NewHandoverBenchmark(network)
	}
	return testbed.WithLogDir("", "kleeblatt-history", func(dir string) error {
		cfg.Dir = dir
		return histories.CompareBinaries(ctx, cfg, benchmark)
	})
}
