package history_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/broker/history"
	"kleeblatt/internal/route/placement"
)

// fakeReplicaHost records the calls of Keepers. Barriers and fetches stay pending until finish.
type fakeReplicaHost struct {
	calls   []string
	pending []func()
}

func (h *fakeReplicaHost) ApplyReplicaAction(_ int, d history.ReplicaAction) {
	h.calls = append(h.calls,
		[...]string{history.StartRecording: "start", history.StopRecording: "stop", history.DropEvents: "drop"}[d])
}

func (h *fakeReplicaHost) StartBarrier(_ time.Duration, done func()) {
	h.calls = append(h.calls, "barrier")
	h.pending = append(h.pending, done)
}

func (h *fakeReplicaHost) Fetch(i int, from string, done func()) {
	h.calls = append(h.calls, fmt.Sprintf("fetch(%d,%s)", i, from))
	h.pending = append(h.pending, done)
}

func (h *fakeReplicaHost) OnCaughtUp() { h.calls = append(h.calls, "caught-up") }

// finish completes the oldest pending barrier or fetch.
func (h *fakeReplicaHost) finish() {
	done := h.pending[0]
	h.pending = h.pending[1:]
	done()
}

// reset completes everything that is pending, and forgets the calls.
func (h *fakeReplicaHost) reset() {
	for len(h.pending) > 0 {
		h.finish()
	}
	h.calls = nil
}

func (h *fakeReplicaHost) expect(t *testing.T, want string) {
	t.Helper()
	if got := strings.Join(h.calls, " "); got != want {
		t.Fatalf("calls = %q, want %q", got, want)
	}
	h.calls = nil
}

// historyKeptBy returns the name of a history that node a does or does not keep in a cluster with b
// and c.
func historyKeptBy(a bool) string {
	k := history.NewReplicas(placement.Node{Name: "a"}, nil, nil)
	k.SetPeers(1, nodesNamed("b", "c"))
	for i := 0; ; i++ {
		if name := fmt.Sprint("h", i); slices.Contains(k.ReplicasOf(name), "a") == a {
			return name
		}
	}
}

func TestAllNodesAgreeOnReplicas(t *testing.T) {
	var names []string
	for i := range 30 {
		names = append(names, fmt.Sprint("h", i))
	}
	for size := 1; size <= 5; size++ {
		nodes := []string{"c", "a", "e", "b", "d"}[:size]
		var views []*history.Replicas
		for i, self := range nodes {
			k := history.NewReplicas(placement.Node{Name: self}, names, &fakeReplicaHost{})
			k.SetPeers(1, nodesNamed(slices.Concat(nodes[i+1:], nodes[:i])...))
			views = append(views, k)
		}
		used := map[string]bool{}
		for h, name := range names {
			want := views[0].ReplicasOf(name)
			if len(want) != min(size, 2) {
				t.Fatalf("%d nodes: keepers of %s = %v", size, name, want)
			}
			for i, k := range views {
				if got := k.ReplicasOf(name); !slices.Equal(got, want) ||
					k.IsReplica(h) != slices.Contains(want, nodes[i]) {
					t.Errorf("%d nodes: %s chooses %v for %s and keeps = %v; want %v",
						size, nodes[i], got, name, k.IsReplica(h), want)
				}
			}
			used[want[0]] = true
		}
		if len(used) != size {
			t.Errorf("%d nodes: only %v are first keepers", size, used)
		}
	}
}

func TestNewReplicaCatchesUp(t *testing.T) {
	host := &fakeReplicaHost{}
	k := history.NewReplicas(placement.Node{Name: "a"}, []string{"h"}, host)
	k.SetPeers(1, nodesNamed("b"))
	host.expect(t, "start barrier")
	host.finish()
	host.expect(t, "fetch(0,)")
	if !k.IsCatchingUp() {
		t.Error("not behind while the fetch is in flight")
	}
	host.finish()
	host.expect(t, "caught-up")
	if k.IsCatchingUp() {
		t.Error("still behind after the fetch")
	}

	k.Tick(k.WakeAt() - 1)
	host.expect(t, "")
	k.Tick(k.WakeAt())
	host.expect(t, "fetch(0,)")
	if k.WakeAt() != 0 {
		t.Error("a deadline remains after the second fetch")
	}

	k.SetPeers(2, nil)
	host.expect(t, "")
	k.SetPeers(3, nodesNamed("b")) // b may have recorded events during a partition
	host.expect(t, "barrier")
}

func TestFormerReplicaDropsEventsLater(t *testing.T) {
	for _, resumes := range []bool{false, true} {
		host := &fakeReplicaHost{}
		k := history.NewReplicas(placement.Node{Name: "a"}, []string{historyKeptBy(false)}, host)
		k.SetPeers(1, nil)
		host.reset()

		// The node records until the peers know of the new replica.
		k.SetPeers(2, nodesNamed("b", "c"))
		host.expect(t, "")
		k.Tick(k.WakeAt())
		host.expect(t, "stop")

		dropAt := 2 + int64(time.Minute)
		k.Tick(dropAt - 1)
		host.expect(t, "")
		want := "drop"
		if resumes {
			k.SetPeers(dropAt-1, nodesNamed("b"))
			want = "start barrier"
		}
		k.Tick(dropAt)
		host.expect(t, want)
	}
}

func TestReplicaThatReturnsAtOnceKeepsRecording(t *testing.T) {
	host := &fakeReplicaHost{}
	k := history.NewReplicas(placement.Node{Name: "a"}, []string{historyKeptBy(false)}, host)
	k.SetPeers(1, nil)
	k.SetPeers(2, nodesNamed("b", "c"))
	k.SetPeers(3, nodesNamed("b"))
	host.reset()

	k.Tick(int64(time.Hour))

	host.expect(t, "fetch(0,)")
}

func TestTakeOverFetchesHistoriesFromLeavingPeer(t *testing.T) {
	host := &fakeReplicaHost{}
	k := history.NewReplicas(placement.Node{Name: "a"}, []string{historyKeptBy(false), historyKeptBy(true)}, host)
	k.SetPeers(1, nodesNamed("b", "c"))
	host.reset()
	k.TakeOverFromPeer("d", func() { host.calls = append(host.calls, "done") })
	host.expect(t, "barrier")
	host.finish()
	host.expect(t, "fetch(1,d)")
	host.finish()
	host.expect(t, "done")
}

func nodesNamed(names ...string) (nodes []placement.Node) {
	for _, name := range names {
		nodes = append(nodes, placement.Node{Name: name})
	}
	return nodes
}

func TestReplicasAreInDifferentZones(t *testing.T) {
	replicasAmong := func(nodes ...placement.Node) *history.Replicas {
		k := history.NewReplicas(nodes[0], nil, nil)
		k.SetPeers(1, nodes[1:])
		return k
	}
	a1 := placement.Node{Name: "a1", Zone: "a"}
	a2 := placement.Node{Name: "a2", Zone: "a"}
	a3 := placement.Node{Name: "a3", Zone: "a"}
	b1 := placement.Node{Name: "b1", Zone: "b"}
	zoned := replicasAmong(a1, a2, a3, b1)
	for i := range 100 {
		name := fmt.Sprint("h", i)
		if now, later := zoned.ReplicasOf(name),
			zoned.ReplicasAfterLeaving(name); !slices.Contains(now, "b1") || !slices.Contains(later, "b1") {
			t.Errorf("%s is on %v, and on %v after a1 has left", name, now, later)
		}
	}
}
