package main

import (
	"context"
	"flag"
	"io"
	"strings"

	"kleeblatt/chaos/bench/capacity"
	"kleeblatt/internal/testing/systems"
)

const capacityUsage = `usage: kleeblatt-chaos capacity mesh|tables|failover [--FLAG VALUE]…

Measures real nodes with large numbers of peers and sessions (Linux).

  mesh      128 nodes start at once (at most 3 minutes)
  tables    one node joins 15 generated peers with 625,000 sessions each (20 GB of memory, 15 minutes)
  failover  100,000 QUIC sessions on 4 nodes, one of which is killed

`

var capacityBenchmarks = map[string]func(context.Context, capacity.Config) error{
	"mesh": capacity.BenchmarkMesh, "tables": capacity.BenchmarkTables, "failover": capacity.BenchmarkFailover,
}

func runCapacityCommand(ctx context.Context, args []string, out, stderr io.Writer) error {
	var benchmark func(context.Context, capacity.Config) error
	if len(args) > 0 && capacityBenchmarks[args[0]] != nil {
		benchmark = capacityBenchmarks[args[0]]
		args = args[1:]
	}
	cfg := capacity.Config{Out: out}
	flags := flag.NewFlagSet("capacity", flag.ContinueOnError)
	flags.StringVar(&cfg.Binary, "binary", pathBesideExecutable("kleeblatt"), "`PATH` of the kleeblatt binary")
	flags.Float64Var(&cfg.Scale, "scale", 1, "factor for the number of sessions or nodes, above 0 and at most 1")
	if err := parseFlags(flags, args, capacityUsage, out, stderr); err != nil {
		return err
	}
	if benchmark == nil || flags.NArg() > 0 {
		return usageError("%s", strings.TrimSuffix(capacityUsage, "\n"))
	}
	if valid := cfg.Scale > 0 && cfg.Scale <= 1; !valid {
		return usageError("capacity needs a --scale above 0 and at most 1")
	}
	return systems.WithLogDir("", "kleeblatt-capacity", func(dir string) error {
		cfg.Dir = dir
		return benchmark(ctx, cfg)
	})
}
