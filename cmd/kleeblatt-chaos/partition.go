package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"kleeblatt/chaos/faults/netlab"
	"kleeblatt/chaos/faults/partition"
)

const partitionUsage = `usage: kleeblatt-chaos partition [--FLAG VALUE]…

Partitions, kills and suspends real nodes in network namespaces, and checks what their clients received.
Requires Linux, root, iproute2 and nftables.

`

// maxPartitionNodes is the largest cluster that a two-CPU machine can run alongside the clients.
const maxPartitionNodes = 16

// runPartitionTest implements the partition command. It first re-executes this program inside new
// network namespaces.
func runPartitionTest(ctx context.Context, args []string, out, stderr io.Writer) error {
	cfg := partition.Config{Lines: out}
	flags := flag.NewFlagSet("partition", flag.ContinueOnError)
	addPartitionFlags(flags, &cfg)
	summaryFile := flags.String("json", "", "write the JSON summary to `FILE` instead of the last line of output")
	strict := flags.Bool("strict", false, "also fail on a missed performance goal, not only on a violated guarantee")
	if err := parseFlags(flags, args, partitionUsage, out, stderr); err != nil {
		return err
	}
	if flags.NArg() > 0 || cfg.Faults < 1 || cfg.Nodes < partition.NodesMin || cfg.Nodes > maxPartitionNodes {
		return usageError("partition needs at least 1 fault and %d to %d nodes, and accepts no positional arguments",
			partition.NodesMin, maxPartitionNodes)
	}

	if !netlab.Inside() {
		return exitWith(netlab.Enter(ctx, out, stderr))
	}

	report, err := partition.Run(ctx, cfg)
	if report != nil {
		report.Text(out)
		err = errors.Join(err, writePartitionSummary(report, *summaryFile, out))
	}
	if err == nil && (!report.Good() || (*strict && report.Plain.MissesAGoal())) {
		return errReported
	}
	return err
}

func addPartitionFlags(flags *flag.FlagSet, cfg *partition.Config) {
	kinds := partition.SceneKinds()
	flags.Func("only", fmt.Sprintf("comma-separated `KINDS` of --faults, from %v", kinds), func(v string) error {
		for word := range strings.SplitSeq(v, ",") {
			if !slices.Contains(kinds, partition.SceneKind(word)) {
				return fmt.Errorf("unknown scene %q: use one of %v", word, kinds)
			}
		}
		cfg.Only = v
		return nil
	})

	flags.IntVar(&cfg.Faults, "faults", 5, "number of faults")
	flags.IntVar(&cfg.Nodes, "nodes", 5, "number of nodes")
	flags.Uint64Var(&cfg.Seed, "seed", 1, "random seed for the faults")
	flags.DurationVar(&cfg.Longest, "longest", 0, "maximum duration of each fault (default no limit)")
	flags.StringVar(&cfg.Logs, "logs", "",
		"`DIR` for the node logs (default a temporary directory that is kept only after a failure)")
}

func writePartitionSummary(report *partition.Report, file string, out io.Writer) error {
	if file == "" {
		return report.JSON(out)
	}

	var b bytes.Buffer
	return errors.Join(report.JSON(&b), os.WriteFile(file, b.Bytes(), 0o644))
}
