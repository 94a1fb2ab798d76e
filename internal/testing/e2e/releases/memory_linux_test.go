package releases

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// These tests upgrade nodes of release 0.8 on machines with 64 MiB. There, the default budgets are
// 3.6 MiB for the histories and 7.2 MiB for the retained events, instead of 256 MiB.
const (
	smallMachineKiB   = 64 << 10
	smallHistoryBytes = smallMachineKiB << 10 / 10 * 9 / 16
	// eventsBeyondSmallBudgets is the number of large events in each store that fits neither
	// default.
	eventsBeyondSmallBudgets = 8 * e2e.ArchiveRooms
)

var largePadding = strings.Repeat("x", 24<<10)

// upgradeSmallArchive starts nodes that see a small machine in /proc/meminfo, on the large events
// that release 0.8 has stored there.
func upgradeSmallArchive(t *testing.T, name string, nodes, events int, config string) (*e2e.Cluster, *archive) {
	c, a := newArchive(t, nodes, e2e.DurableRealm, config)
	meminfo := testutil.TempFile(t, "meminfo", fmt.Sprintf("MemTotal: %d kB\n", smallMachineKiB))
	prefix := []string{
		"unshare", "--mount", "sh", "-c",
		`mount --bind "$0" /proc/meminfo && mount -t tmpfs none /sys/fs/cgroup && exec env GOMEMLIMIT= "$@"`, meminfo,
	}
	if err := exec.Command(prefix[0], append(prefix[1:], "true")...).Run(); err != nil {
		t.Skip("a small machine needs a mount namespace: ", err)
	}

	for _, p := range c.Nodes {
		p.Prefix = prefix
	}
	upgradeFrom(c, e2e.ReleaseOf("0.8"), name, a, func() { a.fillWithLargeEvents(c.Nodes[0], events) })
	return c, a
}

// fillWithLargeEvents adds n events to the rooms, and retains as many.
func (a *archive) fillWithLargeEvents(p *e2e.Node, n int) {
	c := e2e.Connect(a.t, client.Config{NoReconnect: true}, p.WS())
	defer c.Close()
	for range n {
		i := len(a.States)
		room := fmt.Sprint("com.room.", i%e2e.ArchiveRooms)
		state := fmt.Sprint("com.state.", i)
		value := fmt.Sprint("large/", i, largePadding)
		e2e.Publish(a.t, c, room, value)
		e2e.RetainFor(a.t, c, state, 0, value)

		a.Events[room] = append(a.Events[room], value)
		a.States = append(a.States, state)
	}
}

func awaitKeptBudgets(p *e2e.Node, keys ...string) {
	p.T.Helper()
	for _, key := range keys {
		e2e.Eventually(p.T, p.Name+" keeps "+key, func() bool { return p.Shows("/alarms", "the default of "+key) })
	}
}

func TestReleaseFullStoreOpensWholeOnASmallMachine(t *testing.T) {
	t.Parallel()
	for key, config := range map[string]string{
		"limits.history_bytes": e2e.ArchiveConfig,
		"limits.synced_history_bytes": strings.Replace(e2e.ArchiveConfig,
			"per_topic=1000", "per_topic=1000,max_age=365d,disks=1", 1),
	} {
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			c, a := upgradeSmallArchive(t, "full-"+strings.TrimPrefix(key, "limits."), 1, eventsBeyondSmallBudgets,
				config)
			p := c.Nodes[0]
			expectWhole := func(when string) {
				a.fillWithLargeEvents(p, 1)
				a.expect(p, when)
				awaitKeptBudgets(p, key, "limits.retained_total")
			}

			expectWhole("after the upgrade")
			c.RestartAllWith(e2e.Build)
			expectWhole("after a restart")

			c.RestartAllWith(e2e.LastRelease.Program)
			a.expect(p, "after a rollback")
		})
	}
}

func TestReleaseSmallStoreGetsTheBudgetsOfItsMachine(t *testing.T) {
	t.Parallel()
	c, a := upgradeSmallArchive(t, "small", 1, 2, e2e.ArchiveConfig)
	p := c.Nodes[0]
	a.expect(p, "after the upgrade")

	publisher := e2e.Connect(t, client.Config{NoReconnect: true}, p.WS())
	for i := range 2 * eventsBeyondSmallBudgets {
		e2e.Publish(t, publisher, fmt.Sprint("com.room.", i), largePadding)
	}
	// Loading a store opens the headroom, which is as large as the budget.
	if bytes := p.Metric("kleeblatt_history_bytes", ""); bytes > 2*smallHistoryBytes ||
		p.Shows("/alarms", "budget_kept") {
		t.Errorf("the histories take %.0f bytes, or the node keeps a budget", bytes)
	}
}

// A node that has lost its disk finds the data, and the budgets that it needs, only on its peer.
func TestReleaseFullStoreReachesAnEmptyPeerOnASmallMachine(t *testing.T) {
	t.Parallel()
	c, a := upgradeSmallArchive(t, "full-cluster", 2, eventsBeyondSmallBudgets, e2e.ArchiveConfig)

	emptied := c.Nodes[1]
	emptied.Data = t.TempDir()
	restartWith(emptied, e2e.Build)
	c.AwaitMesh()
	for _, p := range c.Nodes {
		awaitKeptBudgets(p, "limits.history_bytes", "limits.retained_total")
	}

	a.fillWithLargeEvents(c.Nodes[0], 1)
	for _, p := range c.Nodes {
		a.expect(p, "after the upgrade")
	}
}
