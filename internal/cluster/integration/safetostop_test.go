package integration

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/cluster/safety"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/simnode"
)

// checkStop runs one check of kleeblatt wait. It calls the functions while the check is running.
func (w *durableWorld) checkStop(name string, meanwhile ...func()) safety.Verdict {
	w.T.Helper()
	var verdict *safety.Verdict
	n := w.node(name)
	n.Later(0, func() { n.Cluster().CheckStop(safety.Options{}, func(v safety.Verdict) { verdict = &v }) })
	w.Run()
	for end := w.Now + int64(time.Minute); verdict == nil; w.Advance(5 * time.Millisecond) {
		if w.Now > end {
			w.T.Fatal("the check does not end")
		}
		for _, f := range meanwhile {
			f()
		}
	}
	return *verdict
}

// expectVerdict checks that the obstacles contain a text, or that there are none if it is "".
func (w *durableWorld) expectVerdict(name, want string) {
	w.T.Helper()
	if v := w.checkStop(name); v.IsSafe() != (want == "") || !strings.Contains(v.String(), want) {
		w.T.Fatalf("the obstacles are %q, want %q", v, want)
	}
}

func (w *durableWorld) listObstacles(name string) (text string) {
	n := w.node(name)
	text = "no result"
	n.Later(0, func() {
		n.Cluster().ListObstacles(func(all []safety.Finding) { text = safety.Describe(all) })
	})
	w.Run()
	return text
}

func (w *durableWorld) clearRetained(name, topic string) {
	n := w.node(name)
	n.Later(0, func() { n.Cluster().ClearRetained("realm1", topic, 0) })
	w.Run()
}

const deviceCount = 20

func (w *durableWorld) retainOnDevices(node, value string) {
	for i := range deviceCount {
		w.retain(node, fmt.Sprint("t.", i), value)
	}
}

func (w *durableWorld) expectOnDevices(value string) {
	w.T.Helper()
	w.expect(strings.TrimSpace(strings.Repeat(value+" ", deviceCount)))
}

// strand gives one node retained events that have no owner, as if they came from its disk.
func (w *durableWorld) strand(t *testing.T, name string, publish func(source *durableWorld)) {
	source := newDurableWorld(t, "x")
	source.Advance(time.Duration(w.Now-source.Now) + time.Second)
	publish(source)
	n := w.node(name)
	n.Later(0, func() {
		for _, element := range source.node("x").Cluster().Retention().Current(func(string) bool { return true }) {
			n.Cluster().MergeRetained(element)
		}
	})
	w.Run()
}

func TestRetainedEventsWithoutAnOwnerOutliveTheirNode(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*durableWorld){
		"drain": func(w *durableWorld) { w.stop("c") },
		"wait": func(w *durableWorld) {
			w.expectVerdict("a", "")
			w.crash()
			w.start("b")
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newDurableWorld(t, "a", "b", "c")
			w.retainOnDevices("a", "old")
			w.retain("a", "t.cleared", "old")
			w.strand(t, "c", func(source *durableWorld) {
				source.retainOnDevices("x", "new")
				source.clearRetained("x", "t.cleared")
			})
			end(w)
			w.expectOnDevices("new")
		})
	}
}

func TestRetainedEventsAreFetchedInPages(t *testing.T) {
	t.Parallel()
	const events = 700 // more than ten in most buckets
	w := newDurableWorld(t, "a", "b", "c")
	w.strand(t, "c", func(source *durableWorld) {
		for i := range events {
			source.retain("x", fmt.Sprint("t.", i), strings.Repeat("x", 27<<10))
		}
	})
	w.expectVerdict("a", "")
	if n := w.node("b").Cluster().Retention().Stats().Events; n != events {
		t.Errorf("b has %d of %d events", n, events)
	}
}

func TestJoiningNodeBringsTheRetainedEventsOfItsDisk(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a", "b", "c")
	w.retainOnDevices("a", "old")
	w.stop("a", "b")
	w.retainOnDevices("c", "new")
	w.stop("c")
	w.start("a", "b")
	w.boot("c")
	w.Advance(500 * time.Millisecond)
	w.crash("c")
	w.expectOnDevices("new")
}

func TestJoiningNodeGetsTheStateOfANodeThatFailsMeanwhile(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a", "b", "c")
	w.retainOnDevices("c", "on")
	w.Join(w.running["c"], "realm1").Must("[50,", `[48,1,{},"wamp.session.add_testament",["will",["gone"],{}]]`)
	w.Advance(time.Second)
	w.Isolated["c"] = true
	w.start("d")
	w.crash("c")
	w.Advance(3 * time.Second)
	w.expectOnDevices("on")
	heir := w.Join(w.running["d"], "realm1")
	heir.Must("[33,", `[32,1,{},"will"]`)
	w.Advance(time.Minute)
	if got := heir.Take(); strings.Count(got, "gone") != 1 {
		t.Errorf("the subscriber of the testament got %q", got)
	}
}

func TestCheckSucceedsWhileClientsPublish(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a", "b", "c")
	w.Latency = 20 * time.Millisecond
	c := w.Join(w.running["b"], "realm1")
	n := 0
	publish := func() {
		n++
		c.Request(`[16,1,{"retain":true},%q,[%d]]`, []string{"t.1", "log", "room.1"}[n%3], n)
	}
	if v := w.checkStop("a", publish); !v.IsSafe() || n < 10 {
		t.Errorf("after %d publications, the obstacles are %q", n, v)
	}
}

func TestCheckCommitsEverythingOnTwoDisks(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a", "b", "c")
	w.fill("a")
	w.expectVerdict("b", "")
	w.crash()
	delete(w.disks, "a")
	w.start("a", "b", "c")
	w.expectFilled()
}

func TestCheckFindsBadDisksAndListingDoesNotTouchThem(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a", "b")
	w.disks["b"].Err = syscall.EROFS
	for range 2 {
		if got := w.listObstacles("a"); got != "" {
			t.Fatalf("before any commit, the obstacles are %q", got)
		}
		w.Advance(time.Second)
	}
	const unwritable = "on node b: its disk cannot be written"
	w.expectVerdict("a", unwritable)
	if got := w.listObstacles("a"); !strings.Contains(got, unwritable) ||
		!strings.Contains(got, "Waiting does not help") {
		t.Errorf("after the check, the obstacles are %q", got)
	}
	w.disks["b"].Err = nil
	w.Advance(5 * time.Second)
	w.expectVerdict("a", "")
	w.stalled["a"] = nil
	w.expectVerdict("a", "on node a: its disk has not committed")
}

func TestCheckFailsIfAStoreCannotCompare(t *testing.T) {
	t.Parallel()
	for kind, want := range map[wire.RequestKind]string{
		wire.RequestCompareHandoff:    "retained events with node b",
		wire.RequestRevocationCompare: "revocations with node b",
		wire.RequestHistoryIDs:        "sent their histories",
		wire.RequestTopicCompare:      "not yet confirmed by b",
		wire.RequestStopCheck:         "node b does not respond",
	} {
		w := newDurableWorld(t, "a", "b")
		w.fill("a")
		w.node("b").Cluster().Mesh().RemoveHandler(kind)
		w.expectVerdict("a", want)
	}
}

func TestCheckNamesASettingThatPreventsACopy(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*simnode.Config){
		`does not record the history "log"`: func(c *simnode.Config) { c.Histories = nil },
		`realm "realm1" lack a copy`:        func(c *simnode.Config) { c.Realms = []string{"other", "tenant.*"} },
		"raise limits.retained_tombstones": func(c *simnode.Config) {
			c.Config = func(cfg *config.Config) { cfg.Limits.RetainedTombstones = 1 }
		},
		"raise limits.retained_events": func(c *simnode.Config) {
			c.Config = func(cfg *config.Config) { cfg.Limits.RetainedEvents = deviceCount / 2 }
		},
	} {
		w := newDurableWorld(t, "a")
		w.retainOnDevices("a", "on")
		w.clearRetained("a", "t.1")
		w.clearRetained("a", "t.2")
		w.publish("a", "realm1", "", "log", "1")
		w.change = change
		w.start("b")
		w.expectVerdict("a", want)
	}
}

func TestLoneNodeReportsWhatAStopWouldLose(t *testing.T) {
	t.Parallel()
	for isDurable, want := range map[bool]string{
		true:  "loses no stored event",
		false: "retained events (1), revocations (1), events of histories (3), events of histories per topic (24)",
	} {
		w := newDurableWorld(t)
		w.change = func(c *simnode.Config) { c.Durable = isDurable }
		w.start("a")
		w.fill("a")
		if v := w.checkStop("a"); !v.IsSafe() || !v.IsLoneNode || !strings.Contains(safety.Describe(v.Notes), want) {
			t.Errorf("the obstacles are %q, and the notes %q", v, v.Notes)
		}
	}
}

// A starting node has the events of its disk before any node is subscribed to their history.
func TestCheckOnAStartingNode(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a", "b")
	w.fill("a")
	w.expectVerdict("a", "")
	w.crash()
	n := w.Start("a", 2)
	w.Restore(n)
	var obstacles []safety.Finding
	n.Cluster().CheckStop(safety.Options{}, func(v safety.Verdict) { obstacles = v.Obstacles })
	if len(obstacles) == 0 {
		t.Error("the check has found no obstacle")
	}
}
