package procfs

import "testing"

// iowait counts as idle, and guest time is not counted twice.
func TestParseTicks(t *testing.T) {
	ticks := parseTicks("cpu  10 0 20 60 5 1 2 2 10 0\ncpu0 10 0 20 60 5 1 2 2 10 0\n")
	if ticks.Idle != 65 || ticks.All != 100 {
		t.Errorf("%v of %v", ticks.Idle, ticks.All)
	}
	if all := parseTicks("").All; all != 0 {
		t.Errorf("%v ticks in an empty file", all)
	}
}
