package compare

import (
	"slices"
	"strings"
	"testing"
)

func TestAppRatiosAreTakenWithinRounds(t *testing.T) {
	load := func(round int, server string, nodes int, value float64) Result {
		values := slices.Repeat([]float64{value}, appValueCount)
		return Result{Round: round, What: appLoad(nodes), Program: server, Values: &values}
	}
	got := appTables([]Result{
		load(1, "kleeblatt", 1, 1000),
		load(2, "kleeblatt", 1, 2000), load(2, "rival", 1, 4000), load(2, "kleeblatt", 3, 4096),
		{Round: 1, What: appOnTwoCPUs, Program: "kleeblatt", Values: &[]float64{900}},
		{Round: 1, What: appOnTwoCPUs, Program: "rival", Values: &[]float64{600}},
		{Round: 1, What: appPings, Program: "kleeblatt", Values: &[]float64{0, 700, 0}},
		{Round: 2, What: appPings, Program: "kleeblatt", Values: &[]float64{0, 1000, 0}},
		{Round: 3, What: appPings, Program: "kleeblatt", Values: &[]float64{0, 1900, 0}},
		{Round: 1, What: appPings, Program: "rival", Values: &[]float64{0, 2000, 0}},
	})
	for _, want := range []string{
		"| page load | 1.50k (1.00k–2.00k) | 4.00k | 0.50 | 1.50 |",
		"| whole page, calculated | 34.7 | 45.5 | 1.31 |",
		"| server CPU time (µs) | 1000 | 2000 |",
		"calculated | 716k | 262k | – |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}
