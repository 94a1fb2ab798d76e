package compare

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kleeblatt/chaos/internal/blocks"
	"kleeblatt/internal/client/bench"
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
	for _, r := range appRows(app.results) {
		rows = append(rows, []string{
			r.what + appDescriptions[r.what],
			headlineRatio(appRatios(app.results, 1, r.alone)),
			headlineRatio(appRatios(app.results, appRivalNodes, r.cluster)),
		})
	}
	rival := appRival(app.results)
	idleCPU := func(server string) map[int]float64 {
		return valuesByRound(app.results, appPings, server, idleMicroseconds)
	}
	rows = append(rows,
		[]string{"idle page, visible", headlineRatio(ratios(idleCPU(rival), idleCPU(oneNode.name))), absent})

	var wholePage []float64
	if ours := wholePageSeconds(app.results, oneNode.name); ours > 0 {
		wholePage = append(wholePage, wholePageSeconds(app.results, rival)/ours)
	}
	what := fmt.Sprintf(
		"whole page, calculated from these rows: load, stay %d minutes, send %d room messages and close",
		wholePageMinutes, wholePageMessages)
	rows = append(rows, []string{what, headlineRatio(wholePage), absent})

	memory := func(server string) string {
		return kilobytes(stats.Median(sorted(appValues(app.results, server, 1, appResident))))
	}
	return blocks.Table([]string{"workload", "by CPU, " + nodeCount(1), "by CPU, " + nodeCount(appRivalNodes)}, rows) +
		fmt.Sprintf("\nOn one node, an open page takes %s KB of memory in kleeblatt, and %s KB in %s.\n",
			memory(oneNode.name), memory(rival), rival) +
		fmt.Sprintf(
			"All figures are medians from commit `%.8s`, with %d worker per kleeblatt node, on a machine with %d CPUs.\n",
			app.Commit,
			oneNode.cpus,
			app.Machine.Processors,
		)
}

// routingHeadline returns the ratios to the rivals that only route. It names their commit if
// that is not the one of the part app.
func routingHeadline(app, connections, node *journal) string {
	deliveries := func(server string) map[int]float64 {
		return valuesByRound(connections.results, connectionsName, server, 0)
	}
	var saturated, paced [][]string
	for _, rival := range measuredServers(connections.results, connectionsName)[1:] {
		saturated = append(saturated, saturatedRows(node.results, rival)...)
		// At a fixed rate, all servers deliver the same number of events per second.
		byCPU := headlineRatio(ratios(deliveries(oneNode.name), deliveries(rival)))
		paced = append(paced,
			[]string{"18,000 clients in small rooms, at a fixed rate", strings.Fields(rival)[0], byCPU, absent, absent})
	}
	head := []string{"workload", "rival", "by CPU", "by the clock", "generator limited kleeblatt"}
	table := blocks.Table(head, append(saturated, paced...))

	if connections.Commit != app.Commit {
		table += fmt.Sprintf("\nThese figures are from commit `%.8s`.\n", connections.Commit)
	}
	return table
}

// saturatedRows returns the rows of the workloads that ran as fast as possible against a rival.
func saturatedRows(results []Result, rival string) (rows [][]string) {
	byClock := func(r *bench.Report) float64 { return r.ReceivedRate }
	for _, w := range []struct{ what, description string }{
		{fanOutRow.what, "one publisher sends to 100 subscribers"},
		{pairsRow.what, "100 publishers send to one subscriber each"},
		{callsRow.what, "10 clients call a procedure that 4 others serve"},
	} {
		paired := func(value func(*bench.Report) float64) []float64 {
			return ratios(rounds(results, w.what, oneNode.name, value), rounds(results, w.what, rival, value))
		}
		if len(paired(perSecond)) > 0 {
			rows = append(rows, []string{
				w.description,
				strings.Fields(rival)[0],
				headlineRatio(paired(perSecond)),
				headlineRatio(paired(byClock)),
				limitedRounds(results, w.what),
			})
		}
	}
	return rows
}

// limitedRounds reports in how many of kleeblatt's rounds of a workload the load generator was the
// bottleneck.
func limitedRounds(results []Result, what string) string {
	limited := rounds(results, what, oneNode.name, func(r *bench.Report) float64 {
		if r.Bottleneck == "" {
			return 0
		}
		return perSecond(r)
	})
	return fmt.Sprintf("in %d of %d rounds", len(limited), len(rounds(results, what, oneNode.name, perSecond)))
}

func TestHeadlineHasPairedRatiosAndTheirCommits(t *testing.T) {
	var app, connections, node journal
	record := func(j *journal, what, server string, rates ...float64) {
		for round, rate := range rates {
			values := slices.Repeat([]float64{rate}, appValueCount)
			j.results = append(j.results, Result{Round: round + 1, What: what, Program: server, Values: &values})
		}
	}
	record(&app, appLoad(1), "kleeblatt", 1200, 3000, 3600) // the ratio of the medians is 1.5
	record(&app, appLoad(1), "Centrifugo 6", 1000, 2000, 3000)
	record(&app, appLoad(3), "kleeblatt", 1)
	record(&app, appLoad(3), "Centrifugo 6", 2)
	record(&connections, connectionsName, "kleeblatt", 4)
	record(&connections, connectionsName, "NATS 2", 5)
	for server, report := range map[string]*bench.Report{
		"kleeblatt": {ReceivedRate: 9, Routers: &bench.RouterUsage{PerCPUSecond: 30}, Bottleneck: "the generator"},
		"NATS 2":    {ReceivedRate: 10, Routers: &bench.RouterUsage{PerCPUSecond: 10}},
	} {
		node.results = append(node.results, Result{Round: 1, What: fanOutRow.what, Program: server, Report: report})
	}

	got := appHeadline(&app) + routingHeadline(&app, &connections, &node)
	for _, want := range []string{
		"| page close | 1.2 | **0.5** |",
		"3.0 KB of memory in kleeblatt, and 2.0 KB in Centrifugo 6",
		"| NATS | **0.8** | – | – |",
		"| NATS | 3.0 | **0.9** | in 1 of 1 rounds |",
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
