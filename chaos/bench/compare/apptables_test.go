package compare

import (
	"slices"
	"strings"
	"testing"
)

func TestAppRatiosAreTakenWithinRounds(t *testing.T) {
	load := func(round int, server string, shape appShape, value float64) Result {
		values := slices.Repeat([]float64{value}, appValueCount)
		return Result{Round: round, What: shape.name(), Program: server, Values: &values}
	}
	const rival = "Centrifugo 6"
	got := appTables([]Result{
		load(1, "kleeblatt", asInstalled, 1000),
		load(2, "kleeblatt", asInstalled, 2000), load(2, rival, asInstalled, 4000),
		load(1, "kleeblatt", appShape{1, oneWorker}, 900), load(1, rival, appShape{1, oneWorker}, 600),
		load(1, floorName, appShape{1, oneWorker}, 2400),
		load(2, "kleeblatt", appShape{3, oneWorker}, 4096),
		load(1, "kleeblatt", appShape{3, eightWorkers}, 300), load(1, rival, appShape{3, eightWorkers}, 400),
		{Round: 1, What: appPings, Program: "kleeblatt", Values: &[]float64{0, 700, 0}},
		{Round: 2, What: appPings, Program: "kleeblatt", Values: &[]float64{0, 1000, 0}},
		{Round: 3, What: appPings, Program: "kleeblatt", Values: &[]float64{0, 1900, 0}},
		{Round: 1, What: appPings, Program: rival, Values: &[]float64{0, 2000, 0}},
		{Round: 1, What: appPings, Program: rival + fastPings, Values: &[]float64{0, 5000, 0}},
	})
	for _, want := range []string{
		"| page load | 1.50k | 4.00k | 0.50 | 1.50 | – | 4.00 |",
		"| page load | – | – | 0.75 | – |",
		"| whole page, calculated | 34.7 | 45.5 | 1.31 |",
		"| kleeblatt | 1000 |",
		"| Centrifugo 6, 5 s pings | 5000 |",
		"calculated | 1.19M | 262k | – |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}
