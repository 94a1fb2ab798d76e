package integration

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
)

// Two nodes return together, and their tables take several loop iterations to apply.
func TestPartitionListsNoNodeThatIsUp(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1)
	w.Configure = func(c *simnode.Config) { c.Gossip = func(g *gossip.Config) { g.Portion = 1 } }
	w.StartCluster(1, "a", "b", "c")
	a := w.Nodes[0]
	peers := w.Nodes[1:]
	for i := range 200 {
		w.Join(peers[min(i%4, 1)], 0)
	}
	watcher := w.Record(a)
	for _, isCut := range []bool{true, false} {
		watcher.Take()
		w.Isolated["a"] = isCut
		for _, peer := range peers {
			w.SetMember(a, peer, !isCut)
		}
		w.Advance(5 * time.Second)
	}
	events := watcher.Take()
	for _, name := range []string{"b", "c"} {
		if _, later, _ := strings.Cut(events, "on_up["+name+"]"); strings.Contains(later, "on_partition[["+name) ||
			!strings.HasSuffix(later, "on_heal[]") {
			t.Errorf("the watcher gets %s", events)
		}
	}
}
