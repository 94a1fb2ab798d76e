package telemetry_test

import "testing"

func TestEveryLimitHasItsOwnLabel(t *testing.T) {
	seen := map[string]bool{}
	for i, count := range stubSample().Counters().LimitsReached {
		if count.Label == "" {
			t.Errorf("limit %d has no name: add one in internal/route/limit.go", i)
		}
		if seen[count.Label] {
			t.Errorf("two limits have the name %q", count.Label)
		}
		seen[count.Label] = true
	}
}
