package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kleeblatt/chaos/faults/netlab"
)

const partitionUsage = `usage: kleeblatt-chaos partition [--FLAG VALUE]…

Partitions, kills and suspends real nodes in network namespaces, and checks what their clients received.
Requires Linux, root, iproute2 and nftables.

`

// runPartitionTest tests network partitions between real processes. It creates network namespaces,
// and then re-executes this program inside them.
func runPartitionTest(ctx context.Context, args []string, out, stderr io.Writer) error {
	cfg := netlab.Config{Lines: out}
	var summaryFile string
	var strict bool
	flags := flag.NewFlagSet("partition", flag.ContinueOnError)
	flags.IntVar(&cfg.Cuts, "cuts", 5, "number of faults")
	flags.IntVar(&cfg.Nodes, "nodes", 5, "number of nodes")
	flags.Uint64Var(&cfg.Seed, "seed", 1, "random seed for the faults")
	flags.Func("only", fmt.Sprintf("comma-separated `KINDS` of faults, from %v", netlab.Kinds()), func(v string) error {
		for _, word := range strings.Split(v, ",") {
			if !slices.Contains(netlab.Kinds(), netlab.Kind(word)) {
				return fmt.Errorf("unknown fault %q: use one of %v", word, netlab.Kinds())
			}
			cfg.Only = append(cfg.Only, netlab.Kind(word))
		}
		return nil
	})
	flags.StringVar(&cfg.Bin, "bin", pathBesideExecutable("kleeblatt"), "`PATH` of the kleeblatt binary")
	flags.StringVar(&cfg.Logs,
		"logs", "", "`DIR` for the node logs (default a temporary directory that is kept only after a failure)")
	flags.StringVar(&summaryFile, "json", "", "write the JSON summary to `FILE` instead of the last line of output")
	flags.BoolVar(&strict, "strict", false, "also fail on a missed performance goal, not only on a violated guarantee")
	if err := parseFlags(flags, args, partitionUsage, out, stderr); err != nil {
		return err
	}
	if flags.NArg() > 0 || cfg.Cuts < 1 || cfg.Nodes < netlab.NodesMin || cfg.Nodes > netlab.NodesMax {
		return usageError(
			"partition needs --cuts of at least 1 and %d to %d nodes, and accepts no positional arguments",
			netlab.NodesMin, netlab.NodesMax)
	}
	if _, err := os.Stat(cfg.Bin); err != nil {
		return usageError("kleeblatt binary not found: %v; run make build or set --bin", err)
	}
	if !netlab.Inside() {
		return exitWith(netlab.Enter(ctx, out, stderr))
	}
	report, err := netlab.Run(ctx, cfg)
	if report != nil {
		report.Text(out)
		err = errors.Join(err, writeJSON(report, summaryFile, out))
	}
	if err == nil && (len(report.Violations) > 0 || (strict && len(report.Missed()) > 0)) {
		return errReported
	}
	return err
}

// pathBesideExecutable returns the path of a program in the same directory as this one.
func pathBesideExecutable(name string) string {
	self, err := os.Executable()
	if err != nil {
		return name
	}
	return filepath.Join(filepath.Dir(self), name)
}

func writeJSON(r interface{ JSON(io.Writer) error }, file string, out io.Writer) error {
	if file == "" {
		return r.JSON(out)
	}
	var b bytes.Buffer
	return errors.Join(r.JSON(&b), os.WriteFile(file, b.Bytes(), 0o644))
}
