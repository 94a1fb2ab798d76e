package compare

import (
	"fmt"
	"slices"
	"strings"

	"kleeblatt/chaos/internal/blocks"
	"kleeblatt/internal/testing/stats"
)

// usableTableBytes is the default of limits.tables_total on a machine with 8 GiB, without its
// reserve.
const usableTableBytes = 0.75 * (8 << 30) / 6

func appTables(results []Result) string {
	return strings.Join(
		[]string{appTable(results), wholePageTable(results), appMemoryTable(results), appPingsTable(results)}, "\n")
}

// appValues returns value i of a server's loads, by round.
func appValues(results []Result, server string, nodes, i int) map[int]float64 {
	return valuesByRound(results, appLoad(nodes), server, i)
}

func valuesByRound(results []Result, what, server string, i int) map[int]float64 {
	values := map[int]float64{}
	for _, r := range results {
		if r.What == what && r.Program == server && r.Values != nil && i < len(*r.Values) {
			values[r.Round] = (*r.Values)[i]
		}
	}
	return values
}

func kilobytes(bytes float64) string { return fmt.Sprintf("%.1f", bytes/1e3) }

// appRow is an operation that is compared with Centrifugo, with the indexes of its rates on one
// node and in a cluster.
type appRow struct {
	what           string
	alone, cluster int
}

// appRows returns the operations that the results have.
func appRows(results []Result) (rows []appRow) {
	for i, o := range appOperations {
		rows = append(rows, appRow{o.what, i, appTotals + i})
	}
	if len(appValues(results, oneNode.name, 1, appCrowd)) > 0 {
		rows = append(rows, appRow{"large room message", appCrowd, appCrowd})
	}
	if len(appValues(results, oneNode.name, 1, appClosing)) > 0 {
		rows = append(rows, appRow{"page close", appClosing, appClosing})
	}
	return rows
}

// appRival returns Centrifugo's name in the results, which includes its version.
func appRival(results []Result) string {
	if servers := measuredServers(results, appLoad(1)); len(servers) > 1 {
		return servers[1]
	}
	return "Centrifugo"
}

// appRatios returns kleeblatt's value i divided by Centrifugo's, for each round.
func appRatios(results []Result, nodes, i int) []float64 {
	return ratios(appValues(results, oneNode.name, nodes, i), appValues(results, appRival(results), nodes, i))
}

// appRatiosOnTwoCPUs is appRatios for one node that has two CPUs.
func appRatiosOnTwoCPUs(results []Result, i int) []float64 {
	return ratios(valuesByRound(results, appOnTwoCPUs, oneNode.name, i),
		valuesByRound(results, appOnTwoCPUs, appRival(results), i))
}

// appTable compares kleeblatt with Centrifugo: on one node, in a cluster if Redis was installed,
// and on one node with two CPUs.
func appTable(results []Result) string {
	rival := appRival(results)
	head := []string{"operations per CPU second", oneNode.name, rival, "ratio"}
	if len(appRatios(results, appRivalNodes, appTotals)) > 0 {
		head = append(head, "ratio, "+nodeCount(appRivalNodes))
	}
	clusterColumns := len(head)
	hasTwoCPUs := len(appRatiosOnTwoCPUs(results, 0)) > 0
	if hasTwoCPUs {
		head = append(head, "ratio, two CPUs")
	}

	row := func(r appRow, format func(float64) string) []string {
		cells := []string{
			r.what,
			withRange(sorted(appValues(results, oneNode.name, 1, r.alone)), format),
			withRange(sorted(appValues(results, rival, 1, r.alone)), format),
			withRange(appRatios(results, 1, r.alone), twoDecimals),
			withRange(appRatios(results, appRivalNodes, r.cluster), twoDecimals),
		}[:clusterColumns]
		switch {
		case !hasTwoCPUs:
		case r.alone >= appClosing: // the load on two CPUs ends before this operation
			cells = append(cells, "not run")
		default:
			cells = append(cells, withRange(appRatiosOnTwoCPUs(results, r.alone), twoDecimals))
		}
		return cells
	}

	var rows [][]string
	for _, r := range appRows(results) {
		rows = append(rows, row(r, short))
	}
	return blocks.Table(head, append(rows, row(appRow{"memory per page (KB)", appResident, appResident}, kilobytes)))
}

// bySize returns a row with a cell for each cluster size.
func bySize(what string, sizes []int, cell func(nodes int) string) []string {
	cells := []string{what}
	for _, nodes := range sizes {
		cells = append(cells, cell(nodes))
	}
	return cells
}

func nodeCount(nodes int) string {
	if nodes == 1 {
		return "1 node"
	}
	return fmt.Sprint(nodes, " nodes")
}

// appMemoryTable has the memory that a page takes on each node, and the number of pages that the
// routing tables can hold.
func appMemoryTable(results []Result) string {
	row := func(what string, i int, format func(float64) string) []string {
		return bySize(what, appSizes, func(nodes int) string {
			values := sorted(appValues(results, oneNode.name, nodes, i))
			if len(values) == 0 {
				return absent
			}
			return format(stats.Median(values))
		})
	}
	return blocks.Table(bySize("cluster", appSizes, nodeCount), [][]string{
		row("resident memory per page, on each node (KB)", appResident, kilobytes),
		row("charge per page (KB)", appCharged, kilobytes),
		row("pages with 8 GiB per node, calculated", appCharged, func(charge float64) string {
			return short(usableTableBytes / charge)
		}),
	})
}

// appPingsTable has the median cost of an idle page, as far as the results have it.
func appPingsTable(results []Result) string {
	head := []string{"per idle page and minute"}
	var columns []Result
	for _, r := range results {
		if r.Values == nil || (r.What != appPings && r.What != appHiddenPings) {
			continue
		}

		name := r.Program
		if r.What == appHiddenPings {
			name += ", hidden page"
		}
		if !slices.Contains(head, name) {
			head = append(head, name)
			columns = append(columns, r)
		}
	}

	var rows [][]string
	for i, what := range []string{
		idleBytes: "bytes, without TCP headers", idleMicroseconds: "server CPU time (µs)", idlePackets: "packets",
	} {
		row := []string{what}
		for _, c := range columns {
			if rounds := sorted(valuesByRound(results, c.What, c.Program, i)); len(rounds) > 0 {
				row = append(row, fmt.Sprintf("%.0f", stats.Median(rounds)))
			}
		}
		if len(row) > 1 {
			rows = append(rows, row)
		}
	}
	return blocks.Table(head, rows)
}

// A whole page loads once, stays, sends messages to a room, and closes.
const wholePageMinutes, wholePageMessages = 20, 20

// wholePageSeconds returns the CPU time of a whole page on one node, from the medians of its
// operations. It is 0 if one of them is missing.
func wholePageSeconds(results []Result, server string) float64 {
	idle := sorted(valuesByRound(results, appPings, server, idleMicroseconds))
	if len(idle) == 0 {
		return 0
	}
	seconds := wholePageMinutes * stats.Median(idle) / 1e6

	counts := map[string]float64{"page load": 1, "room message": wholePageMessages, "page close": 1}
	for _, row := range appRows(results) {
		rates := sorted(appValues(results, server, 1, row.alone))
		if len(rates) == 0 {
			return 0
		}
		seconds += counts[row.what] / stats.Median(rates)
	}
	return seconds
}

// wholePageTable has the CPU time of a whole page on each server.
func wholePageTable(results []Result) string {
	rival := appRival(results)
	ours := wholePageSeconds(results, oneNode.name)
	theirs := wholePageSeconds(results, rival)

	row := []string{"whole page, calculated", short(1e3 * ours), short(1e3 * theirs), absent}
	if ours > 0 && theirs > 0 {
		row[3] = twoDecimals(theirs / ours)
	}
	return blocks.Table([]string{"CPU time (ms)", oneNode.name, rival, "ratio"}, [][]string{row})
}
