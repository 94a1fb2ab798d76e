package node

import (
	"fmt"
	"slices"
	"testing"
)

// TestManyProceduresAtOnce checks that 10,000 pipelined registrations, as Promise.all sends them,
// all succeed in a cluster.
func TestManyProceduresAtOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var procedures []string
	for i := range 10_000 {
		procedures = append(procedures, fmt.Sprint("t.burst.", i))
	}
	answers := join(t, sharedCluster(t, 2)[0]).registerAll(nil, procedures)
	slices.Sort(answers)
	if refused := slices.DeleteFunc(answers, func(a string) bool { return a == "" }); len(refused) != 0 {
		t.Errorf("%d are refused: %s", len(refused), slices.Compact(refused))
	}
}
