package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

// linkCost sums the bytes, dials and table changes on the links of all nodes.
type linkCost struct{ bytes, dials, changes float64 }

func measureLinks(w *simtest.World) (c linkCost) {
	for _, n := range w.Nodes {
		r := n.Cluster().Report()
		c.dials += float64(r.Mesh.Dials)
		for _, p := range r.Peers {
			if p.State != gossip.Reachable || p.Relayed {
				w.T.Fatalf("%s sees %s as %v by %s", n.Name(), p.Name, p.State, p.Link)
			}
			c.bytes += float64(p.Stats.BytesOut)
			c.changes += float64(p.Stats.Ups + p.Suspected)
		}
	}
	return c
}

// costPerLink returns what a disturbance and the following seconds cost, beyond the heartbeats of
// as long a quiet time.
func costPerLink(w *simtest.World, links int, disturb func()) linkCost {
	const window = 16 * time.Second
	first := measureLinks(w)
	w.Advance(window)
	before := measureLinks(w)
	end := w.Now + int64(window)
	disturb()
	w.Advance(time.Duration(end - w.Now))
	after := measureLinks(w)
	n := float64(links)
	return linkCost{
		(after.bytes - 2*before.bytes + first.bytes) / n, (after.dials - before.dials) / n,
		(after.changes - before.changes) / n,
	}
}

func TestRecoveryCostPerLinkDoesNotGrowWithTheCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	costs := map[string][]linkCost{}
	for _, size := range []int{8, 64} {
		w := simtest.NewWorld(t, 1)
		w.Configure = func(c *simnode.Config) {
			c.TopicHistories = route.TopicHistories{
				{Match: wamp.Prefix, Pattern: "room.", TopicLimits: route.TopicLimits{Events: 50}},
			}
		}
		w.Skew = map[string]time.Duration{}
		var names []string
		for i := range size {
			names = append(names, fmt.Sprintf("n%02d", i))
			w.Skew[names[i]] = today
		}
		w.StartCluster(1, names...)
		w.Advance(10 * time.Second)

		falseAlarm := costPerLink(w, size-1, func() {
			all := w.Loops
			w.Loops = all[1:] // the first node stalls, and all others suspect it
			w.Advance(simtest.IdleDetection)
			w.Loops = all
		})
		pause := costPerLink(w, size*(size-1)/2, func() { w.Now += int64(5 * time.Second) })
		t.Logf("%d nodes: {bytes dials changes} per link: %.1f after a false alarm, %.1f after a pause",
			size, falseAlarm, pause)
		if falseAlarm.changes == 0 || pause.dials > 0 || pause.changes > 0 {
			t.Errorf("%d nodes: the false alarm has changed no link, or the pause has changed some", size)
		}
		costs["a false alarm"] = append(costs["a false alarm"], falseAlarm)
		costs["a pause"] = append(costs["a pause"], pause)
	}
	for name, c := range costs {
		if small, large := c[0], c[1]; large.bytes > max(small.bytes, 0) || large.dials > small.dials {
			t.Errorf("%s costs %.1f per link with 8 nodes, and %.1f with 64", name, small, large)
		}
	}
}

// A node's own requests on a new link are no calls. Otherwise the link would have no patience, just
// when many nodes start at once.
func TestOverloadedNodeKeepsItsNewLinks(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1)
	w.Latency = 20 * time.Millisecond
	w.StartCluster(1, "a", "b")
	w.Advance(200 * time.Millisecond)
	if w.Nodes[0].Peer("b").Link().Link().CallsInFlight() || w.Nodes[1].Peer("a").Link().Link().CallsInFlight() {
		t.Error("the new link has calls in flight, although no client has made one")
	}
	before := measureLinks(w)
	all := w.Loops
	for _, stall := range []time.Duration{800 * time.Millisecond, 1600 * time.Millisecond} {
		w.Loops = all[:1]
		w.Advance(stall)
		w.Loops = all
		w.Advance(50 * time.Millisecond)
	}
	w.Advance(5 * time.Second)
	if after := measureLinks(w); after.changes != before.changes || after.dials != before.dials {
		t.Errorf("{bytes dials changes} went from %v to %v", before, after)
	}
}
