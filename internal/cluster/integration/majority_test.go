package integration

import (
	"testing"
	"time"

	"kleeblatt/internal/cluster"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/simnode/simtest"
)

const farLatency = 40 * time.Millisecond

// majorityWorld has idle links, and asks its first node, a.
type majorityWorld struct{ *simtest.World }

func newMajorityWorld(t *testing.T, latency time.Duration, names ...string) majorityWorld {
	w := simtest.NewWorld(t, 1)
	w.Latency = latency
	w.StartCluster(1, names...)
	w.Advance(20 * time.Second)
	return majorityWorld{w}
}

// start begins a request, and returns the list that gets its results.
func (w majorityWorld) start() *[]bool {
	results := new([]bool)
	a := w.Nodes[0]
	a.Later(0, func() {
		a.Cluster().ConfirmMajority(func(isConfirmed bool) { *results = append(*results, isConfirmed) })
	})
	w.Run()
	return results
}

func (w majorityWorld) expect(situation string, want bool, within time.Duration) {
	w.T.Helper()
	results := w.start()
	w.Advance(within)

	if got := *results; len(got) != 1 || got[0] != want {
		w.T.Errorf("%s: after %v, the results are %v, want [%v]", situation, within, got, want)
	}
}

// setHeld stalls or releases both directions of the links between a and the named nodes.
func (w majorityWorld) setHeld(isHeld bool, names ...string) {
	set := w.Release
	if isHeld {
		set = w.Hold
	}
	for _, name := range names {
		set("a", name)
		set(name, "a")
	}
}

// handlePings replaces the other nodes' handlers of pings.
func (w majorityWorld) handlePings(handle func(respond func([]byte, bool))) {
	for _, n := range w.Nodes[1:] {
		m := n.Cluster().Mesh()
		m.RemoveHandler(wire.RequestPing)
		m.Handle(wire.RequestPing, func(_ string, _ []byte, respond func([]byte, bool)) { handle(respond) })
	}
}

func TestMajorityRightAfterAPartitionBegins(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name          string
		nodes, cutOff []string
		want          bool
		within        time.Duration
	}{
		{"single node", []string{"a"}, nil, true, 0},
		{"no fault", []string{"a", "b", "c"}, nil, true, shortRoundTrip},
		{"one of two", []string{"a", "b"}, []string{"b"}, true, 0},
		{"two of three", []string{"a", "b", "c"}, []string{"b"}, true, shortRoundTrip},
		{"one of three", []string{"a", "b", "c"}, []string{"b", "c"}, false, cluster.MajorityTimeout},
		{"two of four", []string{"a", "b", "c", "d"}, []string{"c", "d"}, true, shortRoundTrip},
		{"three of five", []string{"a", "b", "c", "d", "e"}, []string{"d", "e"}, true, shortRoundTrip},
		{"two of five", []string{"a", "b", "c", "d", "e"}, []string{"c", "d", "e"}, false, cluster.MajorityTimeout},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := newMajorityWorld(t, shortLatency, test.nodes...)
			w.expect("before the partition", true, shortRoundTrip+time.Millisecond)

			for _, name := range test.cutOff {
				w.Isolated[name] = true
			}

			w.expect("the first request", test.want, test.within)
		})
	}
}

func TestMajorityDelaysOnlyOneRequestOfAPartition(t *testing.T) {
	t.Parallel()
	w := newMajorityWorld(t, shortLatency, "a", "b", "c")

	w.Isolated["a"] = true
	w.expect("the first request", false, cluster.MajorityTimeout)
	for range 40 {
		w.expect("a later request", false, 0)
		w.Advance(250 * time.Millisecond)
	}

	w.Isolated["a"] = false
	w.Advance(10 * time.Second)
	w.expect("after the partition", true, shortRoundTrip)
}

// The link that returns last may hold a backend's earlier events.
func TestMajorityAwaitsAllLinksAfterABriefPartition(t *testing.T) {
	t.Parallel()
	w := newMajorityWorld(t, shortLatency, "a", "b", "c")
	w.setHeld(true, "b", "c")
	w.expect("during the partition", false, cluster.MajorityTimeout)

	w.setHeld(false, "b")
	w.expect("while one link is missing", false, 0)

	w.setHeld(false, "c")
	w.Advance(2 * time.Second)
	w.expect("after both have returned", true, shortRoundTrip)
}

func TestMajorityLetsReturnedLinksDeliverTheirEvents(t *testing.T) {
	t.Parallel()
	w := newMajorityWorld(t, shortLatency, "a", "b", "c")
	w.setHeld(true, "b", "c")
	w.expect("at the start of the partition", false, cluster.MajorityTimeout)
	w.Advance(3 * time.Second)

	w.setHeld(false, "b", "c")
	w.Advance(500 * time.Millisecond)
	w.expect("just after the partition", false, 0)

	w.Advance(3 * time.Second)
	w.expect("later", true, shortRoundTrip)
}

func TestMajorityWaitsForFarPeersOnlyWhenTheyAreOverdue(t *testing.T) {
	t.Parallel()
	w := newMajorityWorld(t, farLatency, "a", "b", "c")
	for range 20 {
		w.expect("without a fault", true, 0)
		w.Advance(farLatency)
	}
	w.Advance(time.Second)

	w.Isolated["a"] = true
	w.start()
	w.Advance(500 * time.Millisecond)

	w.expect("half a second after an unanswered ping", false, cluster.MajorityTimeout)
}

// On a congested link, heartbeats and acknowledgements arrive long before the response to a ping.
func TestMajorityAcceptsAnyByteFromAPeerWhoseResponseIsLate(t *testing.T) {
	t.Parallel()
	w := newMajorityWorld(t, shortLatency, "a", "b", "c")
	w.handlePings(func(func([]byte, bool)) {})

	for range 10 {
		w.expect("without responses", true, 700*time.Millisecond)
	}
}

func TestMajorityRequestsShareTheirPings(t *testing.T) {
	t.Parallel()
	w := newMajorityWorld(t, shortLatency, "a", "b", "c")
	pings := 0
	w.handlePings(func(respond func([]byte, bool)) {
		pings++
		respond(nil, true)
	})

	var requests []*[]bool
	for range 100 {
		requests = append(requests, w.start())
		w.Advance(shortRoundTrip / 200)
	}
	w.Advance(5 * time.Second)

	for i, results := range requests {
		if len(*results) != 1 || !(*results)[0] {
			t.Fatalf("request %d has the results %v, want [true]", i, *results)
		}
	}
	if pings != 2 {
		t.Errorf("100 concurrent requests cause %d pings, want one for each peer", pings)
	}
}
