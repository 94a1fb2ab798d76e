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
	})
	for _, want := range []string{
		"| page load | 1.50k (1.00k–2.00k) | 4.00k | 0.50 |",
		"| page load | 2.05 | – |",
		"calculated | 716k | 262k | – |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}
