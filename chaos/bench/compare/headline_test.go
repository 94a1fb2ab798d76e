package compare

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kleeblatt/chaos/lab/blocks"
	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/testing/stats"
)

// This file generates the figures of README.md.

// appDescriptions explains the operations of the part app to a reader who has not seen the method.
var appDescriptions = map[string]string{
	"page load":          ": connect, log in and subscribe to five topics",
	"HTTP publication":   " to one user",
	"room join":          ": connect, read the last 50 events and join the member list",
	"room message":       ": store it and deliver it to ten members",
	"large room message": ": 500 writers, 1,000 viewers",
}

// headlineRatio returns the median of paired ratios, in bold if it is a loss. A second decimal
// would only show noise.
func headlineRatio(ratios []float64) string {
	if len(ratios) == 0 {
		return absent
	}
	text := fmt.Sprintf("%.1f", stats.Median(ratios))
	if strings.HasPrefix(text, "0.") {
		return "**" + text + "**"
	}
	return text
}

// appHeadline returns the ratios to Centrifugo, the memory per page and the conditions of the run.
func appHeadline(app *journal) string {
	var rows [][]string
	for i, o := range appOperations {
		rows = append(rows, []string{
			o.what + appDescriptions[o.what],
			headlineRatio(appRatios(app.results, oneNode.name, asInstalled, i)),
			headlineRatio(appRatios(app.results, oneNode.name, appShape{appRivalNodes, defaultWorkers}, i)),
		})
	}

	rival := appRival(app.results)
	idleRatio := func(server string) string {
		return headlineRatio(ratios(valuesByRound(app.results, appPings, server, idleMicroseconds),
			valuesByRound(app.results, appPings, oneNode.name, idleMicroseconds)))
	}
	rows = append(rows,
		[]string{"idle page, visible, with each server's defaults", idleRatio(rival), absent},
		[]string{"the same, with Centrifugo set to notice a dead node as soon", idleRatio(rival + fastPings), absent})

	var wholePage []float64
	if ours := wholePageSeconds(app.results, oneNode.name); ours > 0 {
		wholePage = append(wholePage, wholePageSeconds(app.results, rival)/ours)
	}
	what := fmt.Sprintf(
		"whole page, calculated with the defaults: load, stay %d minutes, send %d room messages and close",
		wholePageMinutes, wholePageMessages)
	rows = append(rows, []string{what, headlineRatio(wholePage), absent})

	memory := func(server string) string {
		return median(appValues(app.results, server, asInstalled, appResident), kilobytes)
	}
	return blocks.Table([]string{"workload", "by CPU, " + nodeCount(1), "by CPU, " + nodeCount(appRivalNodes)}, rows) +
		fmt.Sprintf("\nOn one node, an open page takes %s KB of memory in kleeblatt, and %s KB in %s.\n",
			memory(oneNode.name), memory(rival), rival) +
		fmt.Sprintf(
			"All figures are medians from commit `%.8s`, on %d CPUs, where a node starts %s workers by default.\n",
			app.Commit, app.Machine.Processors, defaultWorkerCount(app))
}

// defaultWorkerCount returns the number of workers that the nodes have reported.
func defaultWorkerCount(app *journal) string {
	return median(appValues(app.results, oneNode.name, asInstalled, appWorkers), rounded)
}

// routingHeadline returns the ratios of clients without options to the rivals. It names their commit
// if that is not the one of the part app.
func routingHeadline(app, connections, node *journal) string {
	deliveries := func(server string) map[int]float64 {
		return valuesByRound(connections.results, connectionsName, server, 0)
	}

	rows := saturatedRows(node.results)
	for _, rival := range measuredServers(connections.results, connectionsName)[len(againstRivals.programs):] {
		// At a fixed rate, all servers deliver the same number of events per second.
		rows = append(rows, []string{
			"18,000 clients in small rooms, at a fixed rate", strings.Fields(rival)[0],
			headlineRatio(ratios(deliveries(noOptions.name), deliveries(rival))), absent,
		})
	}

	table := blocks.Table([]string{"workload", "rival", "by CPU", "by the clock"}, rows)
	table += generatorLimit(node.results)

	if connections.Commit != app.Commit {
		table += fmt.Sprintf("\nThese figures are from commit `%.8s`.\n", connections.Commit)
	}
	return table
}

// saturatedWorkloads ran as fast as possible.
var saturatedWorkloads = []struct{ what, description string }{
	{fanOutRow.what, "one publisher sends to 100 subscribers"},
	{pairsRow.what, "100 publishers send to one subscriber each"},
	{callsRow.what, "10 clients call a procedure that 4 others serve"},
}

// saturatedRows compares each of saturatedWorkloads with the rivals that have run it.
func saturatedRows(results []Result) (rows [][]string) {
	byClock := func(r *bench.Report) float64 { return r.ReceivedRate }
	for _, w := range saturatedWorkloads {
		for _, rival := range againstRivals.measuredRivals(results) {
			if len(rounds(results, w.what, rival, perSecond)) == 0 {
				continue
			}

			cells := []string{w.description, strings.Fields(rival)[0]}
			for _, value := range []func(*bench.Report) float64{perSecond, byClock} {
				paired := ratios(rounds(results, w.what, noOptions.name, value), rounds(results, w.what, rival, value))
				cells = append(cells, headlineRatio(paired))
			}
			rows = append(rows, cells)
		}
	}
	return rows
}

// generatorLimit returns a sentence if the load generator was the bottleneck in any of kleeblatt's
// runs of saturatedWorkloads.
func generatorLimit(results []Result) string {
	var limited, all int
	for _, w := range saturatedWorkloads {
		all += len(rounds(results, w.what, noOptions.name, perSecond))
		limited += len(rounds(results, w.what, noOptions.name, func(r *bench.Report) float64 {
			if r.Bottleneck == "" {
				return 0
			}
			return perSecond(r)
		}))
	}

	share := fmt.Sprintf("%d of its %d runs", limited, all)
	switch limited {
	case 0:
		return ""
	case all:
		share = "any of its runs"
	}
	return "\nBy the clock, kleeblatt may be faster than shown, because the load generator could not keep up in " +
		share + ".\n"
}

func TestHeadlineHasPairedRatiosAndTheirCommits(t *testing.T) {
	var app, connections, node journal
	record := func(j *journal, what, server string, rates ...float64) {
		for round, rate := range rates {
			values := slices.Repeat([]float64{rate}, appValueCount)
			j.results = append(j.results, Result{Round: round + 1, What: what, Program: server, Values: &values})
		}
	}
	record(&app, asInstalled.name(), "kleeblatt", 1200, 3000, 3600) // the ratio of the medians is 1.5
	record(&app, asInstalled.name(), "Centrifugo 6", 1000, 2000, 3000)
	record(&app, appShape{3, defaultWorkers}.name(), "kleeblatt", 1)
	record(&app, appShape{3, defaultWorkers}.name(), "Centrifugo 6", 2)
	record(&app, appPings, "kleeblatt", 2)
	record(&app, appPings, "Centrifugo 6"+fastPings, 5)
	record(&connections, connectionsName, noOptions.name, 4)
	record(&connections, connectionsName, plainRouting.name, 6)
	record(&connections, connectionsName, "NATS 2", 5)
	for server, report := range map[string]*bench.Report{
		noOptions.name: {ReceivedRate: 9, Routers: &bench.RouterUsage{PerCPUSecond: 30}, Bottleneck: "the generator"},
		"JetStream 2":  {ReceivedRate: 3, Routers: &bench.RouterUsage{PerCPUSecond: 5}},
		"NATS 2":       {ReceivedRate: 10, Routers: &bench.RouterUsage{PerCPUSecond: 10}},
	} {
		node.results = append(node.results, Result{Round: 1, What: fanOutRow.what, Program: server, Report: report})
	}

	got := appHeadline(&app) + routingHeadline(&app, &connections, &node)
	for _, want := range []string{
		"| page close | 1.2 | **0.5** |",
		"3.0 KB of memory in kleeblatt, and 2.0 KB in Centrifugo 6",
		"| NATS | **0.8** | – |\n",
		"| JetStream | 6.0 | 3.0 |\n",
		"| NATS | 3.0 | **0.9** |\n",
		"could not keep up in any of its runs",
		"notice a dead node as soon | 2.5 |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
	connections.Commit = "other"
	if got := routingHeadline(&app, &connections, &node); !strings.Contains(got, "commit `other`") {
		t.Errorf("the table does not name its own commit:\n%s", got)
	}
}
