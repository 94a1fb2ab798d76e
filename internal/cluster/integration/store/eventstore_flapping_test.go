package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/transport/link"
)

const flappingLatency = 10 * time.Millisecond

// flappingLinks breaks each link of node a when it has been up for a given time.
type flappingLinks struct {
	w       *resumeWorld
	upTime  time.Duration
	isQuiet bool // connections go silent instead of being reset
	upFor   map[string]time.Duration
}

func newFlappingLinks(t *testing.T, nodes int, upTime time.Duration, isQuiet bool) *flappingLinks {
	w := newResumeWorld(t, 1, []string{"a", "b", "c", "d"}[:nodes]...)
	w.Latency = flappingLatency
	return &flappingLinks{w, upTime, isQuiet, map[string]time.Duration{}}
}

func (f *flappingLinks) run(d time.Duration) {
	a := f.w.node("a")
	for ; d > 0; d -= flappingLatency / 2 {
		for _, c := range a.Loops[0].Conns {
			if c.Remote == nil || c.Silent {
				continue
			}
			peer := f.ownerOf(c.Remote)
			if a.Peer(peer).Machine().State() != link.Up {
				continue
			}
			f.upFor[peer] += flappingLatency / 2
			if f.upFor[peer] <= f.upTime {
				continue
			}
			f.upFor[peer] = 0
			c.Silent = true
			c.Remote.Silent = true
			if !f.isQuiet {
				a.Loops[0].Reset(c.ID)
			}
		}
		f.w.Advance(flappingLatency / 2)
	}
}

func (f *flappingLinks) ownerOf(c *simtest.Conn) string {
	return f.w.Nodes[slices.IndexFunc(f.w.Nodes, func(n *simtest.Node) bool {
		return slices.Contains(n.Loops[0].Conns, c)
	})].Name()
}

// publish publishes a value while the links flap, and waits for PUBLISHED.
func (f *flappingLinks) publish(pub *session, value int) {
	f.w.T.Helper()
	request := pub.emit("t", value, 0)
	for end := f.w.Now + int64(10*time.Second); pub.response(request) == nil; f.run(100 * time.Millisecond) {
		if f.w.Now > end {
			f.w.T.Fatalf("publication %d is not acknowledged after 10 s", value)
		}
	}
}

func forEachFlappingNetwork(t *testing.T, test func(f *flappingLinks, sub *subscriber, pub *session)) {
	for _, nodes := range []int{2, 4} {
		for _, upTime := range []time.Duration{0, flappingLatency, time.Second} {
			for _, isQuiet := range []bool{false, true} {
				t.Run(fmt.Sprintf("%d nodes, up for %v, quiet %t", nodes, upTime, isQuiet), func(t *testing.T) {
					f := newFlappingLinks(t, nodes, upTime, isQuiet)
					sub := f.w.subscriber("b", "t")
					pub := f.w.session("a", 0)
					for value := 1; value <= 3; value++ {
						f.run(time.Second)
						f.publish(pub, value)
					}
					test(f, sub, pub)
				})
			}
		}
	}
}

func TestReplicationResumesAfterLinksHaveFlapped(t *testing.T) {
	t.Parallel()
	forEachFlappingNetwork(t, func(f *flappingLinks, sub *subscriber, pub *session) {
		f.w.Advance(15 * time.Second)
		sub.close()
		pub.publish("t", 4)
		f.w.Kill(f.w.node("a"))
		f.w.Advance(time.Second)
		sub.connect("b")
		sub.has("1 2 3 4", "crashed a t")
	})
}

func TestCrashWhileLinksFlapLosesNothingSilently(t *testing.T) {
	t.Parallel()
	forEachFlappingNetwork(t, func(f *flappingLinks, sub *subscriber, _ *session) {
		f.w.Kill(f.w.node("a"))
		f.w.Advance(40 * time.Second)
		if strings.Join(sub.events, " ") != "1 2 3" && !slices.Contains(sub.gaps, "unreachable a t") {
			f.w.T.Errorf("got the events %q with the notices %q", sub.events, sub.gaps)
		}
	})
}
