package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"kleeblatt/chaos/scenario"
)

// printPlan tells of each scenario what is run and how long that takes, and what of it is in the folder already.
func printPlan(out io.Writer, cells []scenario.Cell, dir string) {
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "scenario\truns\tdone\teach\ttotal\tsystems\tnodes")
	for _, s := range scenario.All {
		var of []scenario.Cell
		var systems, nodes []string
		for _, c := range cells {
			if c.Spec != s {
				continue
			}
			of = append(of, c)
			if n := fmt.Sprint(c.Nodes); !slices.Contains(nodes, n) {
				nodes = append(nodes, n)
			}
			if !slices.Contains(systems, c.System) {
				systems = append(systems, c.System)
			}
		}
		if len(of) > 0 {
			fmt.Fprintf(t, "%s\t%d\t%d\t%v\t%v\t%s\t%s\n", s.ID, len(of), len(of)-len(missing(of, dir)), of[0].For, scenario.Takes(of).Round(time.Second), strings.Join(systems, " "), strings.Join(nodes, " "))
		}
	}
	t.Flush()
	fmt.Fprintf(out, "%d runs, about %v; the remaining runs take about %v\n", len(cells), scenario.Takes(cells).Round(time.Minute), scenario.Takes(missing(cells, dir)).Round(time.Minute))
}

// missing are the cells that are not in the folder.
func missing(cells []scenario.Cell, dir string) []scenario.Cell {
	return slices.DeleteFunc(slices.Clone(cells), func(c scenario.Cell) bool { return c.Complete(dir) })
}

func plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}
