package main

import (
	"context"
	"flag"
	"io"

	"kleeblatt/chaos/faults/continuity"
	"kleeblatt/chaos/faults/netlab"
)

const partitionUsage = `usage: kleeblatt-chaos partition [--FLAG VALUE]…

Partitions, kills and suspends real nodes in network namespaces, and checks what their clients received.
Requires Linux, root, iproute2 and nftables.

`

// maxPartitionNodes is the largest cluster that a two-CPU machine can run alongside the clients.
const maxPartitionNodes = 16

// runPartitionTest runs the plain workload of package continuity. It first re-executes this program
// inside new network namespaces.
func runPartitionTest(ctx context.Context, args []string, out, stderr io.Writer) error {
	cfg := continuity.Config{Plain: true, Lines: out}
	flags := flag.NewFlagSet("partition", flag.ContinueOnError)
	summaryFile := addSceneFlags(flags, &cfg)
	flags.IntVar(&cfg.Faults, "faults", 5, "number of faults")
	strict := flags.Bool("strict", false, "also fail on a missed performance goal, not only on a violated guarantee")
	if err := parseFlags(flags, args, partitionUsage, out, stderr); err != nil {
		return err
	}
	if flags.NArg() > 0 || cfg.Faults < 1 || cfg.Nodes < continuity.NodesMin || cfg.Nodes > maxPartitionNodes {
		return usageError("partition needs at least 1 fault and %d to %d nodes, and accepts no positional arguments",
			continuity.NodesMin, maxPartitionNodes)
	}

	if !netlab.Inside() {
		return exitWith(netlab.Enter(ctx, out, stderr))
	}
	report, err := playScenes(ctx, cfg, *summaryFile, out)
	if err == nil && *strict && report.Plain.MissesAGoal() {
		return errReported
	}
	return err
}
