package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/cluster/safety"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
)

var acceptingLack = safety.Options{AcceptLackOfCapacity: true}

// wait repeats the check a few times, as kleeblatt wait does.
func (w *world) wait(o safety.Options) (verdict safety.Verdict) {
	for range 8 {
		n := w.live[0]
		isDone := false
		n.Later(0, func() {
			n.Cluster().CheckStop(o, func(v safety.Verdict) {
				verdict = v
				isDone = true
			})
		})
		w.until("the check has finished", func() bool { return isDone })
		if verdict.IsSafe() {
			break
		}
		w.Advance(500 * time.Millisecond)
	}
	return verdict
}

// expectObstacle checks that the obstacles contain a text, or that there are none if it is "".
func (w *world) expectObstacle(o safety.Options, want string) {
	w.T.Helper()
	if v := w.wait(o); v.IsSafe() != (want == "") || !strings.Contains(v.String(), want) {
		w.T.Fatalf("with %+v, the obstacles are %q, want %q", o, v, want)
	}
}

// offer publishes a kilobyte to each of some topics, and returns how many were acknowledged.
func (w *diskWorld) offer(prefix string, topics int) (acknowledged int) {
	c := w.join(w.live[0], 1, tenant)
	defer c.Disconnect()
	for i := range topics {
		if c.begin(fmt.Sprint(prefix, i), kilobyte, nil).response().is(wamp.Published) {
			acknowledged++
		}
	}
	w.Advance(time.Second)
	return acknowledged
}

func (w *diskWorld) restart(name string) {
	w.stop(w.node(name))
	w.with(name)
}

func newBudgetWorld(t *testing.T, names ...string) *diskWorld {
	w := newDiskWorld(t)
	w.budget = 2 * smallBudget
	return w.with(names...)
}

func TestVerdictPredictsWhetherAStopExceedsABudget(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		nodes, prefix string
		topics        int
		limit         string
	}{
		{"a b", "app.plain.", 70, ""},
		{"a b c", "app.plain.", 70, ""},
		{"a b c", "app.plain.", 90, "limits.history_bytes"},
		{"a1 a2 b1 b2", "app.plain.", 90, "limits.history_bytes"},
		{"a b", "app.room.", 70, ""},
		{"a b c", "app.room.", 50, ""},
		{"a b c", "app.room.", 70, "limits.synced_history_bytes"},
	} {
		w := newBudgetWorld(t, strings.Fields(c.nodes)...)
		w.offer(c.prefix, c.topics)
		w.expectObstacle(safety.Options{}, c.limit)
		w.expectObstacle(acceptingLack, "")
		w.stop(w.live[len(w.live)-1])
		isExceeded := false
		for _, n := range w.live {
			isExceeded = isExceeded || stats(n).Bytes > w.budget ||
				(len(w.live) > 1 && stats(n).SyncedBytes > w.budget*3/4)
		}
		if isExceeded != (c.limit != "") {
			t.Errorf("%+v: a stop has exceeded a budget: %v", c, isExceeded)
		}
	}
}

func TestBudgetThatEvictsWithAllNodesIsExemptDuringARollout(t *testing.T) {
	t.Parallel()
	w := newBudgetWorld(t, "a", "b", "c")
	w.offer("app.plain.", 200)
	for _, name := range []string{"a", "b", "c"} {
		w.stop(w.node(name))
		w.offer("app.plain.late"+name, 5)
		delete(w.disks, name)
		w.with(name).expectReady(name, true)
		w.expectObstacle(safety.Options{}, "")
	}
	w.Advance(61 * time.Minute)
	w.expectObstacle(safety.Options{}, "")
	for _, n := range w.live {
		if stats(n).Bytes > w.budget {
			t.Errorf("the headroom of %s has not ended", n.Name())
		}
	}
}

func TestRestartEvictsNothingAndExemptsNothing(t *testing.T) {
	t.Parallel()
	w := newBudgetWorld(t, "a", "b", "c")
	w.offer("app.plain.", 85)
	w.stop(w.node("c"))
	w.offer("app.plain.late", 5)
	w.expectNoEvictions()
	w.with("c")
	w.expectObstacle(safety.Options{}, "it would evict events")
	w.expectObstacle(acceptingLack, "")
	copies := map[string]int{}
	for _, n := range w.live {
		for k, topic := range n.Cluster().TopicHistoryCopies {
			copies[k.Topic] += len(topic.Records)
		}
	}
	for topic, n := range copies {
		if n == 1 {
			t.Errorf("%s has one copy", topic)
		}
	}
}

func TestNodeThatIsTooSmallIsAnObstacle(t *testing.T) {
	t.Parallel()
	for _, topics := range []int{30, 70} { // below and above half of the first node's budget
		w := newBudgetWorld(t, "a")
		w.offer("app.plain.", topics)
		w.budget /= 4
		w.with("b").expectObstacle(safety.Options{}, "raise limits.history_bytes")
		w.budget *= 4
		w.restart("b")
		w.expectObstacle(safety.Options{}, "")
	}
}

func TestChangeOfDisksNeedsAReload(t *testing.T) {
	t.Parallel()
	w := newDiskWorld(t)
	w.option = map[string]int{"a": 0, "b": 0, "c": 0}
	w.with("a", "b", "c").offer("app.room.", 10)
	w.option["a"] = 2
	w.restart("a")
	w.expectObstacle(safety.Options{}, "Waiting does not help: "+safety.ReloadRemedy)
	w.reload(w.node("b"), 2)
	w.reload(w.node("c"), 2)
	w.expectObstacle(safety.Options{}, "")
}

func TestOnlyAHealthyOwnDiskExcusesAMissingShare(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*diskWorld){
		"own disk": func(*diskWorld) {},
		"own disk of 0.6": func(w *diskWorld) {
			w.disks["b"].Commit([]durable.Record{{Key: durable.SettingsKey, Value: "\x02\xa812345678\xa0\x01\x00"}})
			w.syncedBudget["b"]-- // that release has not recorded its limit
		},
		"new disk":      func(w *diskWorld) { delete(w.disks, "b") },
		"lowered limit": func(w *diskWorld) { w.syncedBudget["b"]-- },
		"unwritable":    func(w *diskWorld) { w.fill(w.Nodes[1]) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newDiskWorld(t)
			w.option = map[string]int{"a": 1, "b": 1}
			w.syncedBudget["b"] = smallBudget
			w.with("a", "b").stop(w.node("b"))
			w.offer("app.room.", 60)
			change(w)
			for range 2 { // a start without readiness does not make a disk the node's own
				w.with("b").Advance(repairTime)
				w.expectReady("b", strings.HasPrefix(name, "own disk"))
				v := w.wait(acceptingLack)
				if !slices.ContainsFunc(v.Obstacles, func(f safety.Finding) bool {
					return f.Node == "b" && f.IsPermanent() && (name == "unwritable") == (f.Limit == "")
				}) {
					t.Errorf("the obstacles are %q", v)
				}
				w.kill(w.node("b"))
			}
		})
	}
}

func TestExpiredEventsDoNotKeepANodeUnready(t *testing.T) {
	t.Parallel()
	for _, limitChange := range []int{0, -1} {
		w := newDiskWorld(t)
		w.budget = smallBudget
		w.option = map[string]int{"a": 1, "b": 1}
		configure := w.Configure
		w.Configure = func(c *simnode.Config) {
			configure(c)
			c.TopicHistories[0].MaxAge = time.Minute
		}
		w.Skew = map[string]time.Duration{"a": 500_000 * time.Hour, "b": 500_000 * time.Hour}
		w.with("a", "b").offer("app.room.old", 25)
		w.stop(w.node("b"))
		w.Advance(2 * time.Minute)
		if n := w.offer("app.room.new", 25); n != 25 {
			t.Fatalf("only %d later events fit", n)
		}
		w.budget += limitChange
		w.with("b").Advance(repairTime)
		w.expectReady("b", true)
		w.expectObstacle(safety.Options{}, "")
	}
}

func TestReturningNodeDoesNotSendItsWholeShareToTheFirstPeer(t *testing.T) {
	t.Parallel()
	w := newBudgetWorld(t, "a", "b", "c", "d")
	w.offer("app.plain.", 100)
	w.expectObstacle(safety.Options{}, "")
	w.stop(w.node("d"))
	w.Hold("b", "d")
	w.Hold("c", "d")
	w.boot("d")
	w.Advance(300 * time.Millisecond)
	w.Release("b", "d")
	w.Release("c", "d")
	w.Advance(3 * time.Second)
	w.expectReady("d", true)
	w.expectNoEvictions()
}

func (w *world) expectNoEvictions() {
	w.T.Helper()
	for _, n := range w.live {
		if evicted := stats(n).Evicted; evicted > 0 {
			w.T.Errorf("%s has evicted %d events", n.Name(), evicted)
		}
	}
}

func TestIsolatedNodeDoesNotSendItsWholeShareToTheFirstPeer(t *testing.T) {
	t.Parallel()
	w := newBudgetWorld(t, "a", "b", "c", "d")
	w.offer("app.plain.", 100)
	d := w.node("d")
	w.cutOff(d)
	for _, n := range w.live[:3] {
		w.SetMember(d, n, false)
	}
	w.Advance(time.Second)
	w.Hold("b", "d")
	w.Hold("c", "d")
	w.Restore(d)
	for _, n := range w.live[:3] {
		w.SetMember(d, n, true)
		w.SetMember(n, d, true)
	}
	w.until("d reaches a", func() bool { return d.Peer("a").Info().Routed() })
	w.Advance(300 * time.Millisecond)
	w.Release("b", "d")
	w.Release("c", "d")
	w.Advance(repairTime)
	w.expectNoEvictions()
}
