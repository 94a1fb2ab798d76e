package applications

import (
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/netns"
	"kleeblatt/internal/testing/task"
)

const (
	// downtime is how long a node stays away. Every program publishes in that time.
	downtime = 4 * time.Second
	// partitionTime exceeds the 30 s for which links keep unsent events.
	partitionTime = 45 * time.Second
	// deliveryTimeout is how long the test waits for the next missing push or sample.
	deliveryTimeout = 30 * time.Second
)

var faults = []struct {
	name   string
	inject func(*deployment)
}{
	{"partition", (*deployment).isolateFirstNode},
	{"rolling restart", (*deployment).restartEachNode},
	{"kills", (*deployment).killEachNode},
}

// A workload is an application that produces and consumes items, such as pushes or samples.
type workload interface {
	// finish waits for the items that have been produced so far. It returns their number, and how
	// many of them have not arrived.
	finish() (produced, lost int)
	// expectHealthy checks that the programs work, and still have their first sessions.
	expectHealthy()
}

// testFaults plays each fault with and without sidecars. start returns when the first items have
// arrived, so only the fault can cause a loss.
func testFaults(t *testing.T, start func(*deployment, route) workload) {
	e2e.NeedProcesses(t)
	t.Parallel()
	play := func(t *testing.T, via route, inject func(*deployment)) (w workload, lost int) {
		d := newDeployment(t)
		w = start(d, via)

		inject(d)

		produced, lost := w.finish()
		t.Logf("lost %d of %d", lost, produced)
		return w, lost
	}

	for _, fault := range faults {
		t.Run(fault.name+" with sidecars", func(t *testing.T) {
			w, lost := play(t, throughSidecar, fault.inject)
			if lost > 0 {
				t.Errorf("lost %d items, want none", lost)
			}
			w.expectHealthy()
		})
		t.Run(fault.name+" without sidecars", func(t *testing.T) {
			if _, lost := play(t, direct, fault.inject); lost == 0 {
				t.Error("lost nothing, so this fault does not show what the sidecar prevents")
			}
		})
	}
}

// awaitDelivery waits while the number of missing items keeps falling, because a program can take
// long to work off its backlog. It returns the number that remains.
func (d *deployment) awaitDelivery(countMissing func() int) int {
	missing := countMissing()
	hasFallen := func() bool {
		before := missing
		missing = countMissing()
		return missing < before
	}

	for missing > 0 {
		if !task.Within(d.T.Context(), deliveryTimeout, pollInterval, hasFallen) {
			break
		}
	}
	return missing
}

func (d *deployment) restartEachNode() { d.interruptEachNode((*e2e.Node).Stop) }

func (d *deployment) killEachNode() { d.interruptEachNode((*e2e.Node).Kill) }

// interruptEachNode follows the manual's procedure for a rolling restart.
func (d *deployment) interruptEachNode(stop func(*e2e.Node)) {
	for _, node := range d.Nodes {
		stop(node)
		task.Pause(d.T.Context(), downtime)

		d.Start(node)
		d.Shell(node, "kleeblatt wait --timeout 1m")
	}
}

// isolateFirstNode drops the packets between the first node and the others.
func (d *deployment) isolateFirstNode() {
	var rules []netns.Rule
	for i := 1; i < len(d.Nodes); i++ {
		rules = append(rules, netns.Rule{From: 0, To: i}, netns.Rule{From: i, To: 0})
	}
	d.network.AtBridge(func() error { return netns.Drop(rules...) })
	task.Pause(d.T.Context(), partitionTime)

	alone := d.Nodes[0]
	for _, other := range d.Others(alone) {
		if state := other.State(alone); state != "hidden" && state != "gone" {
			d.T.Errorf("during the partition, %s sees %s as %q, want hidden or gone", other.Name, alone.Name, state)
		}
	}

	d.network.AtBridge(netns.Restore)
	d.AwaitMesh()
}
