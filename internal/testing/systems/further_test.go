//go:build unix

package systems

import (
	"fmt"
	"slices"
	"testing"
)

// An added node joins all existing nodes, and can be stopped without them.
func TestFurther(t *testing.T) {
	first := startReady(t, helperSystem(t, "{join}"), 2)
	last := first
	for n := 2; n < 4; n++ {
		more, err := last.Further()
		t.Cleanup(more.Stop)
		if err != nil {
			t.Fatal(err)
		}
		ready(t, more, n)
		var want []string
		for i := range n {
			want = append(want, fmt.Sprintf("127.0.0.1:%d", more.places[i].gossip))
		}
		if got := ask(t, more, n, "/words"); !slices.Equal(got, want) {
			t.Errorf("node %d was started to join %q, want %q", n, got, want)
		}
		last = more
	}
	last.Stop()
	ready(t, first, 0)
	ready(t, last, 2)
	if i := last.Crashed(); i >= 0 {
		t.Errorf("node %d crashed", i)
	}
	if m, err := first.Memory(); err != nil || m.Nodes != 2 {
		t.Errorf("the first nodes: %+v, %v", m, err)
	}
}
