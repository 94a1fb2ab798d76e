package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/cluster/safety"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

// readableEvents returns the number of events that a client can read from the topics of
// diskWorld.offer.
func (w *diskWorld) readableEvents(prefix string, topics int) (n int) {
	c := w.join(w.live[0], 1, tenant)
	defer c.Disconnect()
	for i := range topics {
		subscription := c.await(c.send(wamp.Subscribe, dict{}, fmt.Sprint(prefix, i)))[2]
		n += len(c.await(c.send(wamp.Call, dict{}, wamp.ProcedureGetEvents, []any{subscription})).events())
	}
	return n
}

func (w *diskWorld) expectReadable(prefix string, topics, want int) {
	w.T.Helper()
	if got := w.readableEvents(prefix, topics); got != want {
		w.T.Fatalf("%d events are readable, want %d", got, want)
	}
}

func (w *diskWorld) expectAtMost(bytes int) {
	w.T.Helper()
	for _, n := range w.live {
		if got := stats(n).Bytes; got > bytes {
			w.T.Fatalf("%s holds %d bytes, want at most %d", n.Name(), got, bytes)
		}
	}
}

func (w *diskWorld) expectBudgetAlarm(want bool) {
	w.T.Helper()
	if slices.ContainsFunc(w.live, func(n *simtest.Node) bool {
		return n.Sample().Facts().HistoryBytesAwaitingEviction > 0
	}) != want {
		w.T.Fatalf("history_over_budget is raised: %v", !want)
	}
}

// expectNote checks that wait succeeds with a note that contains a text, or without notes if it is
// "".
func (w *diskWorld) expectNote(want string) {
	w.T.Helper()
	if v := w.wait(safety.Options{}); !v.IsSafe() || (len(v.Notes) == 0) != (want == "") ||
		!strings.Contains(safety.Describe(v.Notes), want) {
		w.T.Fatalf("the obstacles are %q and the notes %q, want the note %q", v, v.Notes, want)
	}
}

// adjustNodes changes the configuration of the nodes that start from now on.
func (w *diskWorld) adjustNodes(adjust func(*simnode.Config)) {
	configure := w.Configure
	w.Configure = func(c *simnode.Config) {
		configure(c)
		adjust(c)
	}
}

func (w *diskWorld) disableHeadroom() {
	w.adjustNodes(func(c *simnode.Config) {
		adjust := c.Config
		c.Config = func(cfg *config.Config) {
			adjust(cfg)
			cfg.Limits.NoHistoryHeadroom = true
		}
	})
}

func TestRollingRestartKeepsAFullHistory(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		nodes         string
		isDurable     bool
		budgetPercent int
	}{{"a b c", true, 100}, {"a b c", false, 100}, {"a b c", true, 110}, {"a b c", true, 800}, {"a b", true, 800}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			w := newBudgetWorld(t)
			names := strings.Fields(c.nodes)
			w.adjustNodes(func(n *simnode.Config) {
				n.Durable = c.isDurable
				n.TopicHistories = n.TopicHistories[1:]
			})
			w.with(names...)
			for range 8 {
				w.offer("app.plain.", 30)
			}
			held := w.readableEvents("app.plain.", 30)
			w.budget = w.budget * c.budgetPercent / 100
			for _, name := range names {
				w.expectObstacle(safety.Options{AcceptLackOfCapacity: c.budgetPercent > 100}, "")
				w.stop(w.node(name))
				w.expectBudgetAlarm(false)
				w.with(name).expectReady(name, true)
			}
			w.expectReadable("app.plain.", 30, held)
		})
	}
}

func TestRolloutThatRaisesAFullBudgetContinuesUnderLoad(t *testing.T) {
	t.Parallel()
	w := newBudgetWorld(t, "a", "b")
	w.offer("app.plain.", 100)
	w.budget *= 8
	w.restart("a")
	w.offer("app.plain.late", 150) // more than the headroom of b
	w.expectObstacle(safety.Options{}, "--accept-lack-of-capacity")
	w.expectObstacle(acceptingLack, "")
	w.restart("b")
	w.expectObstacle(safety.Options{}, "")
	w.expectReadable("app.plain.late", 150, 150)
}

func TestHeadroomEndsAnHourAfterAScaleIn(t *testing.T) {
	t.Parallel()
	w := newBudgetWorld(t, "a", "b", "c")
	w.offer("app.plain.", 90)
	w.expectObstacle(safety.Options{}, "stayed away")
	w.expectBudgetAlarm(false)
	w.stop(w.node("c"))
	w.expectObstacle(safety.Options{}, "will evict events within an hour")
	w.expectObstacle(safety.Options{}, "--accept-lack-of-capacity")
	w.expectObstacle(acceptingLack, "")
	w.Advance(59 * time.Minute)
	w.expectBudgetAlarm(true)
	w.expectReadable("app.plain.", 90, 90)
	w.Advance(time.Minute)
	w.expectAtMost(w.budget)
	w.expectBudgetAlarm(false)
	w.expectObstacle(safety.Options{}, "")
}

func TestHeadroomLastsWhileANodeIsAbsent(t *testing.T) {
	t.Parallel()
	w := newBudgetWorld(t, "a", "b", "c")
	w.offer("app.plain.", 90)
	c := w.node("c")
	w.kill(c)
	w.declareDead(c)
	w.Advance(62 * time.Minute)
	w.expectReadable("app.plain.", 90, 90)
	w.offer("app.plain.late", 100)
	w.expectAtMost(2 * w.budget)
}

func TestFullClusterStaysWithinItsBudgetWhileAllNodesArePresent(t *testing.T) {
	t.Parallel()
	w := newBudgetWorld(t, "a", "b", "c", "d")
	c := w.join(w.live[0], 1, tenant)
	for i := range 300 { // the largest events are evicted on arrival, so other nodes stand in
		c.begin(fmt.Sprint("app.plain.", i), strings.Repeat(kilobyte, 1+i%7), nil)
		w.Advance(100 * time.Millisecond)
		w.expectAtMost(w.budget)
	}
	w.expectObstacle(safety.Options{}, "")
}

func TestBudgetIsAHardBoundWithoutHeadroom(t *testing.T) {
	t.Parallel()
	w := newBudgetWorld(t)
	w.disableHeadroom()
	w.with("a", "b", "c").offer("app.plain.", 90)
	w.expectObstacle(safety.Options{}, " stopped")
	w.offer("app.plain.", 90)
	w.expectNote("lacks the headroom")
	w.stop(w.node("c"))
	w.expectAtMost(w.budget)
}

func TestDiskLoadsWithHeadroomUnlessALimitIsLower(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change  func(*diskWorld)
		isLower bool
	}{
		"unchanged":        {func(*diskWorld) {}, false},
		"raised budget":    {func(w *diskWorld) { w.budget++ }, false},
		"raised per_topic": {func(w *diskWorld) { w.events++ }, false},
		"lowered budget":   {func(w *diskWorld) { w.budget-- }, true},
		"no headroom":      {(*diskWorld).disableHeadroom, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBudgetWorld(t, "a", "b", "c")
			w.offer("app.plain.", 90)
			for len(w.live) > 0 {
				w.stop(w.live[0])
			}
			c.change(w)
			w.with("c")
			if evicted, setAside := stats(w.live[0]).Evicted,
				w.disks["c"].SetAsideCount; (evicted > 0) != c.isLower || (setAside > 0) != c.isLower {
				t.Errorf("%d events were evicted, and %d stores set aside", evicted, setAside)
			}
		})
	}
}

// smallVolume is a disk that reports its free space.
type smallVolume struct {
	*durable.MemoryStorage
	capacityBytes *int64
}

func (v smallVolume) SpareBytes() (int64, bool) { return *v.capacityBytes - v.Size(), true }

func TestHeadroomStopsBeforeTheVolumeIsFull(t *testing.T) {
	t.Parallel()
	w := newBudgetWorld(t)
	capacity := int64(w.budget) * 5 / 4
	w.adjustNodes(func(c *simnode.Config) { c.Storage = smallVolume{w.disks[c.Name], &capacity} })
	w.with("a", "b", "c").offer("app.plain.", 90)
	for _, name := range []string{"a", "b", "c"} {
		w.restart(name)
	}
	w.expectNoEvictions()
	w.stop(w.node("c"))
	w.offer("app.plain.late", 100)
	if size := w.disks["a"].Size(); size > capacity {
		t.Errorf("the store has %d bytes on a volume of %d", size, capacity)
	}

	held := stats(w.node("a")).Bytes
	capacity = 0 // another program has filled the volume
	w.offer("app.plain.x", 1)
	w.offer("app.plain.y", 1)
	if got := stats(w.node("a")).Bytes; got <= w.budget || got < held-4*len(kilobyte) {
		t.Errorf("the node holds %d bytes, and held %d before its volume was full", got, held)
	}
}

func TestWaitReportsAStopThatPausesPublishers(t *testing.T) {
	t.Parallel()
	for nodes, want := range map[string]string{
		"a b": "stopping node a or b will pause", "a1 a2 b1": "stopping node b1 will pause",
		"a1 a2 c": "stopping node c will pause",
		"a1 a2":   "paused already", "a b c": "", "a1 a2 b1 b2": "",
	} {
		newDiskWorld(t).with(strings.Fields(nodes)...).expectNote(want)
	}
	w := newDiskWorld(t)
	w.option = map[string]int{"a": 1, "b": 1}
	w.with("a", "b").expectNote("")
}
