package main

import (
	"context"
	"flag"
	"io"
	"strings"

	"kleeblatt/chaos/faults/durability"
	"kleeblatt/internal/testing/systems"
)

const durableUsage = `usage: kleeblatt-chaos durable kill|damage|startup|speed [--FLAG VALUE]…

Tests and measures durable realms with real nodes on the loopback interface.

  kill     kill all nodes at once under load, and check that at most the last 2 s are lost
  damage   start a node with truncated files and flipped bits, and as root on a full file system
  startup  measure the time until a node with 65,536 retained events and 100,000 topic histories is ready
  speed    compare retaining in a durable realm with a realm that is not durable

`

var durableTests = map[string]struct {
	run                     func(context.Context, durability.Config) error
	nodes, minNodes, rounds int
}{
	"kill": {durability.Kill, 3, 1, 200}, "damage": {durability.Damage, 3, 3, 70},
	"startup": {durability.Startup, 1, 1, 5}, "speed": {durability.Speed, 1, 1, 3},
}

func runDurabilityTest(ctx context.Context, args []string, out, stderr io.Writer) error {
	name := ""
	if len(args) > 0 && durableTests[args[0]].run != nil {
		name = args[0]
		args = args[1:]
	}
	test := durableTests[name]
	cfg := durability.Config{Out: out}
	flags := flag.NewFlagSet("durable", flag.ContinueOnError)
	flags.IntVar(&cfg.Nodes, "nodes", test.nodes, "number of nodes")
	flags.IntVar(&cfg.Rounds, "rounds", test.rounds, "number of kills, damaged files or measurements")
	flags.Uint64Var(&cfg.Seed, "seed", 1, "random seed for the writes, the times of the kills and the damage")
	parent := flags.String(
		"dir",
		"",
		"`DIR` on the disk to test. The data and logs go into a new directory there, which is kept only after a failure (default $TMPDIR)",
	)
	if err := parseFlags(flags, args, durableUsage, out, stderr); err != nil {
		return err
	}
	if test.run == nil || flags.NArg() > 0 {
		return usageError("%s", strings.TrimSuffix(durableUsage, "\n"))
	}
	if cfg.Nodes < test.minNodes || cfg.Nodes > durability.MaxNodes || cfg.Rounds < 1 {
		return usageError("durable %s needs %d to %d nodes and at least one round",
			name, test.minNodes, durability.MaxNodes)
	}
	return systems.WithLogDir(*parent, "kleeblatt-durable", func(dir string) error {
		cfg.Dir = dir
		return test.run(ctx, cfg)
	})
}
