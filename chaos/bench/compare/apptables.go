package compare

import (
	"fmt"
	"strings"

	"kleeblatt/chaos/lab/blocks"
	"kleeblatt/internal/testing/stats"
)

// usableTableBytes is the default of limits.tables_total on a machine with 8 GiB, without its
// reserve.
const usableTableBytes = 0.75 * (8 << 30) / 6

func appTables(results []Result) string {
	return strings.Join([]string{
		appTable(results), appClusterTable(results), wholePageTable(results), appMemoryTable(results),
		appPingsTable(results),
	}, "\n")
}

// appValues returns value i of a server's loads, by round.
func appValues(results []Result, server string, shape appShape, i int) map[int]float64 {
	return valuesByRound(results, shape.name(), server, i)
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

// asInstalled is the shape of one node that a user has started.
var asInstalled = appShape{1, defaultWorkers}

// appRival returns Centrifugo's name in the results, which includes its version.
func appRival(results []Result) string {
	for _, r := range results {
		if strings.HasPrefix(r.Program, centrifugoName) {
			return strings.TrimSuffix(r.Program, fastPings)
		}
	}
	return centrifugoName
}

// appRatios returns a server's value i divided by Centrifugo's, for each round.
func appRatios(results []Result, server string, shape appShape, i int) []float64 {
	return ratios(appValues(results, server, shape, i), appValues(results, appRival(results), shape, i))
}

// appRatioHead names the cells of appRatioCells.
var appRatioHead = []string{"ratio", "with 1 worker", "with 8 workers", "floor's ratio"}

// appRatioCells compares value i with Centrifugo's: for kleeblatt with each allotment, and for the
// floor.
func appRatioCells(results []Result, nodes, i int) (cells []string) {
	for _, a := range appAllotments {
		cells = append(cells, withRange(appRatios(results, oneNode.name, appShape{nodes, a}, i), twoDecimals))
	}
	return append(cells, withRange(appRatios(results, floorName, appShape{nodes, oneWorker}, i), twoDecimals))
}

// appRows returns a row for each operation, and one for the memory.
func appRows(cells func(i int, format func(float64) string) []string) (rows [][]string) {
	for i, o := range appOperations {
		rows = append(rows, append([]string{o.what}, cells(i, short)...))
	}
	return append(rows, append([]string{"memory per page (KB)"}, cells(appResident, kilobytes)...))
}

// appTable compares one node of kleeblatt with one of Centrifugo.
func appTable(results []Result) string {
	rival := appRival(results)
	head := append([]string{"operations per CPU second, 1 node", oneNode.name, rival}, appRatioHead...)

	return blocks.Table(head, appRows(func(i int, format func(float64) string) (cells []string) {
		for _, server := range []string{oneNode.name, rival} {
			cells = append(cells, median(appValues(results, server, asInstalled, i), format))
		}
		return append(cells, appRatioCells(results, 1, i)...)
	}))
}

// appClusterTable compares their clusters.
func appClusterTable(results []Result) string {
	return blocks.Table(append([]string{nodeCount(appRivalNodes)}, appRatioHead...),
		appRows(func(i int, _ func(float64) string) []string { return appRatioCells(results, appRivalNodes, i) }))
}

// median formats the median of the rounds.
func median(rounds map[int]float64, format func(float64) string) string {
	if len(rounds) == 0 {
		return absent
	}
	return format(stats.Median(sorted(rounds)))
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
			return median(appValues(results, oneNode.name, appShape{nodes, oneWorker}, i), format)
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

// appPingsTable has the median cost of an idle page.
func appPingsTable(results []Result) string {
	rival := appRival(results)
	var rows [][]string
	for _, server := range []string{oneNode.name, oneNode.name + hiddenPages, rival, rival + fastPings, floorName} {
		row := []string{server}
		for _, i := range []int{idleMicroseconds, idleBytes, idlePackets} {
			row = append(row, median(valuesByRound(results, appPings, server, i), func(v float64) string {
				return fmt.Sprintf("%.0f", v)
			}))
		}
		rows = append(rows, row)
	}

	head := []string{"per idle page and minute", "server CPU time (µs)", "bytes, without TCP headers", "packets"}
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
	for i, o := range appOperations {
		rates := sorted(appValues(results, server, asInstalled, i))
		if len(rates) == 0 {
			return 0
		}
		seconds += counts[o.what] / stats.Median(rates)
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
