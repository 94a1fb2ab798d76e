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

	"kleeblatt/chaos/faults/continuity"
)

// addSceneFlags adds the flags that partition and continue share.
func addSceneFlags(flags *flag.FlagSet, cfg *continuity.Config) (summaryFile *string) {
	kinds := cfg.SceneKinds()
	flags.Func("only", fmt.Sprintf("comma-separated `KINDS` of --faults, from %v", kinds), func(v string) error {
		for word := range strings.SplitSeq(v, ",") {
			if !slices.Contains(kinds, continuity.SceneKind(word)) {
				return fmt.Errorf("unknown scene %q: use one of %v", word, kinds)
			}
		}
		cfg.Only = v
		return nil
	})

	flags.IntVar(&cfg.Nodes, "nodes", 5, "number of nodes")
	flags.Uint64Var(&cfg.Seed, "seed", 1, "random seed for the faults")
	flags.DurationVar(&cfg.Longest, "longest", 0, "maximum duration of each fault (default no limit)")
	flags.StringVar(&cfg.Logs, "logs", "",
		"`DIR` for the node logs (default a temporary directory that is kept only after a failure)")
	return flags.String("json", "", "write the JSON summary to `FILE` instead of the last line of output")
}

// playScenes runs a fault test and prints its report. A violation is an error.
func playScenes(
	ctx context.Context,
	cfg continuity.Config,
	summaryFile string,
	out io.Writer,
) (*continuity.Report, error) {
	report, err := continuity.Run(ctx, cfg)
	if report != nil {
		report.Text(out)
		err = errors.Join(err, writeSummary(report, summaryFile, out))
	}
	if err == nil && !report.Good() {
		err = errReported
	}
	return report, err
}

func writeSummary(report *continuity.Report, file string, out io.Writer) error {
	if file == "" {
		return report.JSON(out)
	}
	var b bytes.Buffer
	return errors.Join(report.JSON(&b), os.WriteFile(file, b.Bytes(), 0o644))
}
