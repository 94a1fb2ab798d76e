package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"kleeblatt/chaos/eval/scenario"
)

// printPlan prints each scenario's planned runs, their duration, and how many of them already have
// results in dir.
func printPlan(out io.Writer, cells []scenario.Cell, dir string) {
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "scenario\truns\tdone\teach\ttotal\tsystems\tnodes")
	for _, s := range scenario.All {
		var planned []scenario.Cell
		var systems, nodes []string
		for _, c := range cells {
			if c.Spec != s {
				continue
			}
			planned = append(planned, c)
			if n := fmt.Sprint(c.Nodes); !slices.Contains(nodes, n) {
				nodes = append(nodes, n)
			}
			if !slices.Contains(systems, c.System) {
				systems = append(systems, c.System)
			}
		}
		if len(planned) > 0 {
			fmt.Fprintf(t, "%s\t%d\t%d\t%v\t%v\t%s\t%s\n", s.ID, len(planned),
				len(planned)-len(incompleteCells(planned, dir)), planned[0].For,
				scenario.Takes(planned).Round(time.Second), strings.Join(systems, " "), strings.Join(nodes, " "))
		}
	}
	t.Flush()
	fmt.Fprintf(out, "%d runs, about %v; the remaining runs take about %v\n", len(cells),
		scenario.Takes(cells).Round(time.Minute), scenario.Takes(incompleteCells(cells, dir)).Round(time.Minute))
}

// incompleteCells returns the scenario runs (cells) that have no complete result file in dir.
func incompleteCells(cells []scenario.Cell, dir string) []scenario.Cell {
	return slices.DeleteFunc(slices.Clone(cells), func(c scenario.Cell) bool { return c.Complete(dir) })
}

func formatCount(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
