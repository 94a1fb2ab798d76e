package integration

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

// durableChanges has a request of each kind that changes stored data.
var durableChanges = map[string]string{
	"retained event":    `[16,1,{"acknowledge":true,"retain":true},"t.1",["new"]]`,
	"required retain":   `[16,1,{"acknowledge":true,"retain":true,"x_retain_required":true},"t.1",["new"]]`,
	"history per topic": `[16,1,{"acknowledge":true},"room.1",["new"]]`,
	"shared history":    `[16,1,{"acknowledge":true},"log",["new"]]`,
	"oversized event":   `[16,1,{"acknowledge":true},"room.1",["` + strings.Repeat("x", 300<<10) + `"]]`,
	"retained clear":    `[48,1,{},"kleeblatt.retained.clear",["t.1"]]`,
	"history clear":     `[48,1,{},"kleeblatt.history.clear",["room.1"]]`,
	"testament":         `[48,1,{},"wamp.session.add_testament",["t.2",[],{}],{"publish_options":{"retain":true}}]`,
}

// newLoneWorld starts the nodes of a durableWorld whose clients may clear histories.
func newLoneWorld(t *testing.T, names ...string) *durableWorld {
	t.Parallel()
	rules, err := auth.NewRules([]auth.Rule{
		{Match: wamp.Prefix, Allow: auth.ActionsOf(auth.Publish, auth.Subscribe)},
		{Match: wamp.Exact, URI: wamp.ProcedureHistoryClear, Allow: auth.ActionsOf(auth.Call)},
		{Match: wamp.Exact, URI: "wamp.session.add_testament", Allow: auth.ActionsOf(auth.Call)},
	})
	if err != nil {
		t.Fatal(err)
	}

	w := newDurableWorld(t)
	w.change = func(c *simnode.Config) {
		c.Rules = rules
		c.ExtraRealms = []route.RealmConfig{{Name: "scratch"}}
	}
	w.start(names...)
	return w
}

// finishCommit lets the stalled disk of a node finish its running commit.
func (w *durableWorld) finishCommit(name string) {
	w.T.Helper()
	jobs := w.stalled[name]
	if len(jobs) != 1 {
		w.T.Fatalf("%d commits are running on %s, want 1", len(jobs), name)
	}

	w.stalled[name] = nil
	jobs[0]()
	w.Run()
}

func expectSuccess(t *testing.T, what, response string) {
	t.Helper()
	if !strings.HasPrefix(response, "[17,") && !strings.HasPrefix(response, "[50,") {
		t.Errorf("%s got %.200q, want PUBLISHED or RESULT", what, response)
	}
}

func TestLoneNodeAcknowledgesAfterItsCommit(t *testing.T) {
	w := newLoneWorld(t, "a")
	for _, loop := range w.node("a").Loops {
		for name, request := range durableChanges {
			c, _ := w.HelloOn(loop, "realm1")
			w.stalled["a"] = nil

			c.Send([]byte(request))
			w.Advance(time.Second)
			if got := c.Take(); got != "" {
				t.Fatalf("%s: got %.200q before the commit", name, got)
			}

			w.finishCommit("a")
			expectSuccess(t, name, c.Take())
		}
	}
}

func TestKilledLoneNodeHasWhatItAcknowledged(t *testing.T) {
	w := newLoneWorld(t, "a")
	w.retain("a", "t.2", "cleared")
	w.publish("a", "realm1", "", "room.2", "cleared")

	for _, change := range []func(c *simtest.Tenant){
		func(*simtest.Tenant) { w.retain("a", "t.1", "one") },
		func(*simtest.Tenant) { w.publish("a", "realm1", "", "log", "1", "2") },
		func(*simtest.Tenant) { w.publish("a", "realm1", "", "room.1", "1", "2") },
		func(c *simtest.Tenant) { c.Must("[50,", `[48,1,{},"kleeblatt.retained.clear",["t.2"]]`) },
		func(c *simtest.Tenant) { c.Must("[50,", `[48,1,{},"kleeblatt.history.clear",["room.2"]]`) },
	} {
		change(w.Join(w.running["a"], "realm1"))
		w.crash()
		w.start("a")
	}

	w.expect("one")
	w.expectHistory("log", "1 2")
	w.expectHistory("room.1", "1 2")
	w.expectHistory("room.2", "")
}

// The node is killed right after the acknowledgement, whether or not it has noticed the partition.
func TestIsolatedNodeAcknowledgesAfterItsCommit(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{0, 3 * time.Second, time.Minute} {
		t.Run(delay.String(), func(t *testing.T) {
			w := newLoneWorld(t, "a", "b")
			c := w.Join(w.running["a"], "realm1")
			w.SetPartitioned(w.node("a"), true)
			w.Advance(delay)

			response := c.Request(`[16,1,{"acknowledge":true,"retain":true},"t.1",["one"]]`)
			for i := 0; response == "" && i < 1000; i++ {
				w.Advance(10 * time.Millisecond)
				response = c.Take()
			}
			expectSuccess(t, "the publisher", response)

			w.crash()
			w.start("a", "b")
			w.expect("one")
		})
	}
}

func TestConcurrentChangesShareACommit(t *testing.T) {
	w := newLoneWorld(t, "a")
	w.stalled["a"] = nil
	first := w.Join(0, "realm1")
	first.Send([]byte(durableChanges["retained event"]))

	var others []*simtest.Tenant
	for i := range 20 {
		c, _ := w.HelloOn(w.node("a").Loops[i%2], "realm1")
		c.Send([]byte(durableChanges["history per topic"]))
		others = append(others, c)
	}

	w.finishCommit("a")
	expectSuccess(t, "the first publisher", first.Take())
	if got := others[0].Take(); got != "" {
		t.Errorf("a commit that began before a change has acknowledged it: %s", got)
	}

	w.finishCommit("a")
	for _, c := range others {
		expectSuccess(t, "a later publisher", c.Take())
	}
}

func TestUnstoredEventsWaitForNoCommit(t *testing.T) {
	w := newLoneWorld(t, "a")
	w.stalled["a"] = nil
	c := w.Join(0, "realm1")
	c.Send([]byte(durableChanges["history per topic"]))

	c.Must("[17,2,", `[16,2,{"acknowledge":true},"not.stored"]`)
	inMemory := w.Join(0, "scratch")
	inMemory.Must("[17,", "%s", durableChanges["retained event"])
	inMemory.Must("[50,", "%s", durableChanges["retained clear"])
}

func TestFaultyDiskDoesNotStopALoneNode(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*durableWorld){
		"full":  func(w *durableWorld) { w.disks["a"].Err = syscall.ENOSPC },
		"stuck": func(w *durableWorld) { w.stalled["a"] = nil },
	} {
		t.Run(name, func(t *testing.T) {
			w := newLoneWorld(t, "a")
			c := w.Join(0, "realm1")
			fault(w)

			c.Send([]byte(durableChanges["retained event"]))
			w.Advance(durable.MaxCommitLag)
			expectSuccess(t, "the first change", c.Take())
			w.expectAlarms("a", "disk_behind")
			for change, request := range durableChanges {
				expectSuccess(t, change, c.Request("%s", request))
			}

			w.disks["a"].Err = nil
			for _, job := range w.stalled["a"] {
				job()
			}
			delete(w.stalled, "a")
			w.Advance(10 * time.Second)

			w.stalled["a"] = nil
			if got := c.Request("%s", durableChanges["retained event"]); got != "" {
				t.Errorf("after the disk has recovered, got %s before the commit", got)
			}
		})
	}
}
