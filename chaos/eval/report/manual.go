package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/chaos/lab/raw"
)

// The scenarios that have tables of their own.
const (
	ownerScenario   = "two-owners"
	latencyScenario = "latency"
)

// farDelay is the round trip of the latency figures in the manual's first table.
const farDelay = 80 * time.Millisecond

// answerSystems are the columns of the manual's first table.
var answerSystems = []string{"gossip", "hybrid", "raft-etcd"}

// answerItems are the rows of the manual's first table. Each gain is followed by its price.
var answerItems = []item{
	{
		label:    "2/3 split for 14 s, clients cannot move: calls to an owner in the minority fail there for",
		scenario: ownerScenario, figure: "owner side: call outage",
	},
	{label: "… and two owners answer for", scenario: ownerScenario, figure: "both owners answer"},
	{
		label:    "… and the minority can subscribe to new topics",
		scenario: ownerScenario, figure: "owner side: SUBSCRIBE accepted",
	},
	{
		label:    "2/3 split, clients can move: the minority's calls to the majority fail for",
		scenario: "callee-in-majority", figure: "minority: shared calls fail for", nodes: 5,
	},
	{
		label:    "… and the majority's calls to the minority for",
		scenario: "callee-in-minority", figure: "majority: shared calls fail for", nodes: 5,
	},
	{
		label:    "2/2/1 split for 14 s: calls away from the owner fail for",
		scenario: "no-majority", figure: "other side: call outage",
	},
	{label: "… and two owners answer for", scenario: "no-majority", figure: "both owners answer"},
	{
		label:    "a node is cut off: slowest REGISTER",
		scenario: "isolated-leader", figure: "other side: REGISTER accepted max",
	},
	{label: "a follower is slow: REGISTER", scenario: "slow-follower", figure: "REGISTER p50"},
	{
		label:    "80 ms between nodes: SUBSCRIBE with `keep`",
		scenario: latencyScenario, figure: "SUBSCRIBE with keep: median", delay: farDelay,
	},
	{label: "80 ms between nodes: REGISTER", scenario: latencyScenario, figure: "REGISTER: median", delay: farDelay},
	{
		label:    "… and calls from other nodes that fail right afterwards",
		scenario: latencyScenario, figure: "REGISTER: calls that fail right afterwards", delay: farDelay,
	},
	{
		label:    "… and REGISTER with `x_barrier`, after which none fails",
		scenario: latencyScenario, figure: "REGISTER with x_barrier: median", delay: farDelay,
	},
}

var ownerItems = itemsOf(ownerScenario, [][2]string{
	{"the majority grants the procedure again after", "procedure granted again after"},
	{"both owners answer calls for", "both owners answer"},
	{"of that, after the partition has ended", "both owners answer after the heal"},
	{"the majority's calls fail for", "other side: call outage"},
	{"the minority's calls fail for", "owner side: call outage"},
	{"a new procedure is granted on both sides (1: yes)", "new procedure granted on both sides"},
})

var minorityItems = itemsOf(ownerScenario, [][2]string{
	{"plain SUBSCRIBE accepted", "owner side: SUBSCRIBE accepted"},
	{"slowest plain SUBSCRIBE", "owner side: SUBSCRIBE accepted max"},
	{"median time until an error", "owner side: SUBSCRIBE error p50"},
	{"SUBSCRIBE with `keep` accepted", "owner side: SUBSCRIBE with keep accepted"},
	{"slowest SUBSCRIBE with `keep`", "owner side: SUBSCRIBE with keep accepted max"},
	{"REGISTER accepted", "owner side: REGISTER accepted"},
	{"existing subscriptions: own side's events within 1 s", "owner side: events same side, within 1 s"},
})

// itemsOf returns the items for pairs of a label and a figure.
func itemsOf(name string, rows [][2]string) (items []item) {
	for _, r := range rows {
		items = append(items, item{label: r[0], scenario: name, figure: r[1]})
	}
	return items
}

// manualBlocks returns the generated blocks of the manual by name. A name that ends in .svg is a
// file beside the pages. A scenario's block begins with its command, and has only that if there are
// no results.
func (b *Book) manualBlocks() map[string]string {
	contents := map[string]string{}
	for _, spec := range scenario.All {
		contents[spec.Name] = b.commands(spec.Name)
		if c := b.chapter(spec.Name); c != nil {
			contents[spec.Name] += c.headlines().markdown()
		}
	}

	for name, alternative := range map[string]string{
		"long-partition": "The other side's events, by the length of the partition",
		"convergence":    "Time and traffic to converge, by the number of nodes",
	} {
		if c := b.chapter(name); c != nil && len(c.charts()) > 0 {
			file := "evaluation-" + name + ".svg"
			contents[file] = c.charts()[0].SVG
			contents[name+"-chart"] = b.commands(name) + fmt.Sprintf("![%s](%s)", alternative, file)
		} else {
			contents[name+"-chart"] = b.commands(name)
		}
	}

	// A table for each delay is easier to read than one for the sweep.
	contents[latencyScenario] = b.commands(latencyScenario)
	for _, t := range b.tables(latencyScenario) {
		contents[latencyScenario] += (&Chapter{t.Spec, []*Table{t}}).headlines().markdown() + "\n"
	}

	if tables := b.tables(ownerScenario); len(tables) > 0 {
		contents["evaluation-owners.svg"] = tables[0].ownersChart()
	}
	contents[ownerScenario] = b.commands(ownerScenario) + b.sheet("owner in the minority", ownerItems).markdown()
	contents["minority"] = b.sheet("on the minority side", minorityItems).markdown()
	contents["answer"] = b.answer().markdown()
	contents["paper"] = b.commands(paperScenarios...) + b.paper().markdown()

	for _, s := range b.conditions() {
		contents[s.Block] = s.Sheet.markdown()
	}
	contents["raft-invalid"] = cmp.Or(contents["raft-invalid"], "No run was invalid.")
	return contents
}

// commands returns a code block with the command of each scenario's results.
func (b *Book) commands(names ...string) string {
	var lines []string
	for _, name := range names {
		lines = append(lines, command(scenario.Find(name), b.tables(name)))
	}
	return "```sh\n" + strings.Join(lines, "\n") + "\n```\n\n"
}

// answer returns the manual's first table. It leaves out the ranges, which the later tables have.
func (b *Book) answer() *Sheet {
	s := Bind(slices.DeleteFunc(b.runs(), func(r *raw.Run) bool {
		return !slices.Contains(answerSystems, r.Header.System)
	})).sheet("median", answerItems)

	for _, cells := range s.Rows {
		for i := 1; i < len(cells); i++ {
			cells[i], _, _ = strings.Cut(cells[i], " (")
		}
	}
	return s
}
