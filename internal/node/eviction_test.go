package node

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/testing/ports"
)

// shownNodes returns the peers in a node's status, and those in its metrics.
func shownNodes(n *Node) (status, metrics []string) {
	for _, m := range n.Status().Members {
		status = append(status, m.Name)
	}
	for _, l := range n.collectTelemetry().Cluster.Peers {
		metrics = append(metrics, l.Name)
	}
	return status, metrics
}

// TestDepartedNodesAreEvicted checks that a node with a new name on each start is evicted after
// `retain`, whether it left gracefully or was killed and replaced at the same address. A killed
// node that is not replaced stays in the status.
func TestDepartedNodesAreEvicted(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	short := []string{"--leave-grace", "300ms", "--retain", "300ms"}
	stays := run(t, embedderSettings{}, append(short, "--name", "stays")...)
	link := ports.Address(t)
	for i := range 2 {
		n, err := launch(slog.New(slog.DiscardHandler), embedderSettings{
			disableUnixLinks: true,
		}, append(short, "--name", fmt.Sprintf("new%d", i), "--gossip", ports.Address(t), "--link", link,
			"--join", stays.GossipAddr())...)
		if err != nil {
			t.Fatal(err)
		}
		settle(t, stays, n)
		if i%2 == 0 {
			n.Drain()
		}
		n.Close()
	}
	last := run(t, embedderSettings{disableUnixLinks: true},
		append(short, "--name", "last", "--link", link, "--join", stays.GossipAddr())...)
	settle(t, stays, last)
	defer func() {
		if t.Failed() {
			stays.executors[0].runAndWait(func() {
				for p := range stays.cluster.Peers {
					t.Logf("%+v, link %v, %s", p.Info(), p.Link().State(), p.Link().Address())
				}
			})
		}
	}()
	eventually(t, "only one peer is listed", func() bool {
		status, metrics := shownNodes(stays)
		return len(status) == 1 && len(metrics) == 1 && status[0] == "last"
	}, stays)
	if c := stays.missingSome(); c {
		t.Error("results are marked incomplete, although no node is partitioned")
	}
	works(t, stays, last)
	last.Close()
	stateIs := func(m admin.Member) bool { return m.Name == "last" && m.State != "reachable" && m.State != "suspect" }
	eventually(t, "the killed node is unreachable", func() bool { return stateIs(stays.Status().Members[0]) }, stays)
	for end := time.Now().Add(time.Second); time.Now().Before(end); stays.WaitForIteration() {
		if status, _ := shownNodes(stays); len(status) != 1 {
			t.Fatal("a node that may only be partitioned was evicted")
		}
	}
}

func (n *Node) missingSome() (some bool) {
	n.executors[0].runAndWait(func() { some = len(n.cluster.MissingNodes()) > 0 })
	return some
}
