package integration

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"kleeblatt/internal/cluster"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
)

// busyLog is a cluster in which sessions publish numbered events to a history without per_topic,
// while the links stall briefly and the clocks disagree.
type busyLog struct {
	*durableWorld
	random     *rand.Rand
	publishers map[string]*logPublisher // by node
	sessions   []*logPublisher          // including those that have left
	stalls     [][2]string
}

type logPublisher struct {
	*simtest.Tenant
	index, published int
}

func newBusyLog(t *testing.T, seed uint64, names ...string) *busyLog {
	l := &busyLog{
		durableWorld: newDurableWorld(t),
		random:       rand.New(rand.NewPCG(seed, 0)),
		publishers:   map[string]*logPublisher{},
	}
	l.change = func(c *simnode.Config) {
		c.Histories = []route.HistoryConfig{{Topic: "log", Events: 10_000, Bytes: 8 << 20}}
	}

	for _, name := range names {
		l.Skew[name] = today + time.Duration(l.random.IntN(100))*time.Millisecond
		l.start(name)
		l.connectPublisher(name)
	}
	return l
}

func (l *busyLog) connectPublisher(node string) {
	p := &logPublisher{Tenant: l.Join(l.running[node], "realm1"), index: len(l.sessions)}
	l.publishers[node] = p
	l.sessions = append(l.sessions, p)
}

func (l *busyLog) stall(link [2]string) {
	l.stalls = append(l.stalls, link)
	l.Hold(link[0], link[1])
}

// step publishes a few events, stalls or releases a link, and lets a few milliseconds pass.
func (l *busyLog) step() {
	names := l.names()
	for _, name := range names {
		if p := l.publishers[name]; p != nil && l.random.IntN(2) == 0 {
			p.Request(`[16,1,{},"log",[%d,%d]]`, p.index, p.published)
			p.published++
		}
	}

	link := [2]string{names[l.random.IntN(len(names))], names[l.random.IntN(len(names))]}
	if i := slices.Index(l.stalls, link); i >= 0 {
		l.stalls = slices.Delete(l.stalls, i, i+1)
		l.Release(link[0], link[1])
	} else if l.random.IntN(2) == 0 {
		l.stall(link)
	}

	l.Advance(time.Duration(1+l.random.IntN(3)) * time.Millisecond)
}

// stepUntil runs steps until a condition holds, and then releases all links.
func (l *busyLog) stepUntil(isDone func() bool) {
	for !isDone() {
		l.step()
	}

	for _, link := range l.stalls {
		l.Release(link[0], link[1])
	}
	l.stalls = nil
}

// restart stops a node gracefully and starts it again, while the other nodes' sessions publish.
func (l *busyLog) restart(name string) {
	l.publishers[name].Leave()
	delete(l.publishers, name)

	n := l.node(name)
	isHandedOver := false
	n.SetLeaving()
	n.Later(0, func() { n.Cluster().Leave(cluster.HandoverTimeout, func() { isHandedOver = true }) })
	l.stepUntil(func() bool { return isHandedOver })
	l.stop(name)

	for _, peer := range l.names() {
		l.stall([2]string{name, peer})
	}
	l.boot(name)
	l.stepUntil(func() bool { return l.node(name).Readiness().Ready })

	l.Advance(time.Duration(10+l.random.IntN(3000)) * time.Millisecond)
	l.connectPublisher(name)
}

var numberedEvent = regexp.MustCompile(`"args":\[(\d+),(\d+)\]`)

// expectOrder checks that a read on a node has all events of each session, in order.
func (l *busyLog) expectOrder(node string) {
	got := make([][]int, len(l.sessions))
	for _, m := range numberedEvent.FindAllStringSubmatch(l.readHistory(node, "log", ""), -1) {
		session, _ := strconv.Atoi(m[1])
		number, _ := strconv.Atoi(m[2])
		got[session] = append(got[session], number)
	}

	for i, p := range l.sessions {
		if !slices.IsSorted(got[i]) {
			l.T.Fatalf("%s has the events of session %d out of order: %v", node, i, got[i])
		}
		if len(got[i]) != p.published {
			l.T.Fatalf("%s has %d of the %d events of session %d: %v", node, len(got[i]), p.published, i, got[i])
		}
	}
}

func TestRollingRestartKeepsEachSessionsOrderInAHistory(t *testing.T) {
	t.Parallel()
	seeds := uint64(150)
	if testing.Short() {
		seeds = 6
	}

	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			names := []string{"a", "b", "c", "d"}[:3+seed%2]
			l := newBusyLog(t, seed, names...)

			for _, name := range names {
				l.restart(name)
			}

			for _, name := range names {
				l.expectOrder(name)
			}
		})
	}
}

// A node's events reach the others late. They belong before the newer ones, in memory and on disk.
func TestLateEventsDisplaceNoNewerOnes(t *testing.T) {
	t.Parallel()
	names := []string{"a", "b", "c"}
	for i, late := range names {
		w := newDurableWorld(t, names...)
		other, third := names[(i+1)%3], names[(i+2)%3]
		w.publish(other, "realm1", "", "log", "1")
		w.Advance(time.Second)

		w.Hold(late, other)
		w.Hold(late, third)
		w.publish(late, "realm1", "", "log", "2", "3")
		w.Advance(10 * time.Millisecond)
		w.publish(other, "realm1", "", "log", "4", "5")
		w.Advance(900 * time.Millisecond)
		w.Release(late, other)
		w.Release(late, third)
		w.Advance(3 * time.Second)
		w.expectHistory("log", "3 4 5")

		w.crash()
		w.start(names...)
		w.expectHistory("log", "3 4 5")
	}
}

// The nodes date events by their median clock, so one wrong clock does not affect the order.
func TestOneWrongClockDoesNotReorderAHistory(t *testing.T) {
	t.Parallel()
	for _, skew := range []time.Duration{-time.Hour, -10 * time.Second, 10 * time.Second, time.Hour} {
		for _, names := range [][]string{{"a", "b"}, {"a", "b", "c"}} {
			w := newDurableWorld(t)
			w.Skew["a"] = today + skew
			w.start(names...)

			for i, node := range []string{"b", "a", "b", "a"} {
				w.publish(node, "realm1", "", "log", strconv.Itoa(i))
				w.Advance(10 * time.Millisecond)
			}
			w.expectHistory("log", "1 2 3")
		}
	}
}
