package node

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/config"
)

const (
	smallBudget   = 2 << 20
	mustRetain    = `{"acknowledge":true,"x_retain_required":true}`
	retainAndAck  = `{"acknowledge":true,"retain":true}`
	subscribeKept = `[32,1,{"x_keep":true},"%s"]`
)

var longURI = strings.Repeat("x", 900)

func smallBudgets(_ string, l *config.Limits) {
	l.TablesTotalBytes, l.RetainedTotalBytes = smallBudget, smallBudget
}

// usable checks that a client which holds little can still do everything.
func (c *tenant) usable(name string) {
	c.w.t.Helper()
	c.must("[33,", `[32,1,{},"%s"]`, name)
	c.must("[65,", `[64,2,{},"%s"]`, name)
	c.must("[17,", `[16,3,%s,"%s",[1]]`, mustRetain, name)
}

func TestBudgetsRefuseLargeSessionsOnEveryNode(t *testing.T) {
	t.Parallel()
	for name, request := range map[string]string{
		"subscribe": `[32,1,{},"` + longURI + `.%d"]`,
		"wildcard":  `[32,1,{"match":"wildcard"},"%d` + strings.Repeat(".a.", 40) + `"]`,
		"keep":      fmt.Sprintf(subscribeKept, longURI+".%d"),
		"register":  `[64,1,{},"` + longURI + `.%d"]`,
	} {
		t.Run(name, func(t *testing.T) {
			w := newTenantWorld(t, smallBudgets, "a", "b")
			first, second := w.join(0, "realm1"), w.join(1, "tenant.a")
			all := first.fill("limits.tables_total", request)
			if more := second.fill("limits.tables_total", request); all < 20 || more > all/20 {
				t.Errorf("%d entries on the first node, and %d more on the second", all, more)
			}
			w.join(0, "realm1").usable("com.a")
			w.join(1, "tenant.b").usable("com.b")
			for _, clients := range w.clients {
				for _, c := range clients {
					c.leave()
				}
			}
			w.advance(defaultResumeGrace + 5*time.Second)
			for _, n := range w.nodes {
				if used := n.realms.Tables.Used(); used != 0 {
					t.Errorf("%s still charges %d bytes", n.name, used)
				}
			}
		})
	}
}

func TestTestamentsCountAgainstTheTables(t *testing.T) {
	t.Parallel()
	w := newTenantWorld(t, smallBudgets, "a")
	for range 100 {
		got := w.join(0, "realm1").ask(`[48,1,{},"wamp.session.add_testament",["t",[%q],{}]]`, strings.Repeat("x", 20<<10))
		if strings.Contains(got, "limits.tables_total") {
			w.join(0, "realm1").usable("com.a")
			return
		}
	}
	t.Error("testaments are never refused")
}

// A kept subscription outlasts its subscriber, so one that is dropped at once still takes memory.
func TestLapsingKeepsCountAgainstTheTables(t *testing.T) {
	t.Parallel()
	w := newTenantWorld(t, smallBudgets, "a", "b")
	c := w.join(0, "realm1")
	for i := 0; ; i++ {
		got := c.ask(subscribeKept, fmt.Sprint(longURI, i))
		if strings.Contains(got, "limits.tables_total") {
			break
		}
		if i > smallBudget/len(longURI) {
			t.Fatal("the kept subscriptions exceed the budget")
		}
		c.must("[35,", `[34,2,%s`, strings.TrimPrefix(got, "[33,1,"))
	}
	w.join(1, "realm1").must("[33,", subscribeKept, "com.a")
}

func TestTemplatedRealmsCannotExhaustTheReserve(t *testing.T) {
	t.Parallel()
	w := newTenantWorld(t, smallBudgets, "a")
	const request = `[32,1,{},"com.%d"]`
	w.join(0, "realm1").fill("limits.tables_total", request)
	for i := 0; w.join(0, fmt.Sprint("tenant.", i%simOnDemand)).fill("limits.tables_total", request) > 0; i++ {
	}
	w.join(0, "realm1").must("[33,", `[32,1,{},"com.other"]`)
}

func TestSmallestBudgetOfTheClusterApplies(t *testing.T) {
	t.Parallel()
	w := newTenantWorld(t, func(node string, l *config.Limits) {
		if node == "small" {
			smallBudgets(node, l)
		}
	}, "large", "small")
	c := w.join(0, "realm1")
	c.fill("limits.tables_total", `[64,1,{},"`+longURI+`.%d"]`)
	c.fill("limits.retained_total", `[16,1,`+mustRetain+`,"t.%d",["`+strings.Repeat("x", 20<<10)+`"]]`)
	w.kill(w.nodes[1])
	w.member(w.nodes[0], w.nodes[1], false)
	w.advance(time.Minute)
	c.must("[65,", `[64,1,{},"%s"]`, longURI)
}

func TestRetainedBudgetSpansRealms(t *testing.T) {
	t.Parallel()
	w := newTenantWorld(t, smallBudgets, "a", "b")
	payload := strings.Repeat("x", 20<<10)
	first := w.join(0, "tenant.a")
	first.fill("limits.retained_total", `[16,1,`+mustRetain+`,"t.%d",["`+payload+`"]]`)
	first.must("[17,", `[16,1,%s,"t.1",["%sy"]]`, mustRetain, payload) // an update still fits

	publisher, subscriber := w.join(1, "tenant.b"), w.join(0, "tenant.b")
	subscriber.must("[33,", `[32,1,{},"big"]`)
	publisher.must("[17,", `[16,1,%s,"big",[%q]]`, retainAndAck, payload)
	if !strings.Contains(subscriber.take(), payload) {
		t.Error("an event that was not retained was not delivered either")
	}
	if got := w.join(0, "tenant.b").ask(`[32,1,{"get_retained":true},"big"]`); strings.Contains(got, payload) {
		t.Error("the event was retained above the budget")
	}
	publisher.usable("com.a")
}

func TestRetainRequired(t *testing.T) {
	t.Parallel()
	w := newTenantWorld(t, func(_ string, l *config.Limits) { l.RetainedEvents = 1 }, "a", "b")
	publisher, subscriber := w.join(0, "realm1"), w.join(1, "realm1")
	subscriber.must("[33,", `[32,1,{"match":"prefix"},"t."]`)

	// Later messages arrive while the first one waits for the cluster loop.
	for _, msg := range []string{`[16,1,` + mustRetain + `,"t.a",["first"]]`, `[16,2,` + mustRetain + `,"t.b",["refused"]]`, `[16,3,{"acknowledge":true},"t.a",["last"]]`} {
		publisher.l.h.Received(publisher.c, []byte(msg))
	}
	publisher.l.due = true
	w.run()
	if got := publisher.got; len(got) != 3 || !strings.HasPrefix(got[0], "[17,1,") || !strings.Contains(got[1], "limits.retained_events") || !strings.HasPrefix(got[2], "[17,3,") {
		t.Errorf("the publisher got %q", got)
	}
	publisher.must("wamp.error.payload_size_exceeded", `[16,4,%s,"t.a",[%q]]`, mustRetain, strings.Repeat("x", 30<<10))
	if got := subscriber.got; len(got) != 2 || !strings.Contains(got[0], "first") || !strings.Contains(got[1], "last") {
		t.Errorf("the subscriber got %.300q", got)
	}
	w.join(1, "realm1").must("first", `[32,1,{"get_retained":true},"t.a"]`)

	// What is retained is delivered, even if the publisher is gone by then.
	subscriber.take()
	publisher.l.h.Received(publisher.c, []byte(`[16,5,{"x_retain_required":true,"x_once":["stream",1]},"t.a",["parting"]]`))
	publisher.leave()
	if got := subscriber.take(); !strings.Contains(got, "parting") {
		t.Errorf("the subscriber got %q", got)
	}
}

func TestStalledNodeDoesNotCostOthersTheirEvents(t *testing.T) {
	t.Parallel()
	w := newTenantWorld(t, func(_ string, l *config.Limits) { l.LinkTotalBytes = 1 << 20 }, "a", "healthy", "stalled")
	publisher, subscriber := w.join(0, "realm1"), w.join(1, "realm1")
	subscriber.must("[33,", `[32,1,{},"t"]`)
	w.join(2, "realm1").must("[33,", `[32,1,{},"t"]`)
	w.kill(w.nodes[2])
	windows := func() (bytes int) {
		for _, p := range w.nodes[0].executors[0].cluster.peers {
			bytes += p.l.WindowBytes()
		}
		return bytes
	}
	const events = 100
	for _, options := range []string{`{}`, `{"retain":true}`} { // retained events also travel in the control lane
		for range events {
			publisher.ask(`[16,1,%s,"t",[%q]]`, options, strings.Repeat("x", 27<<10))
			w.advance(time.Duration(windowsEvery))
			if windows() > 3<<19 {
				t.Fatalf("the windows hold %d bytes", windows())
			}
		}
	}
	if len(subscriber.got) != 2*events {
		t.Errorf("the healthy node's subscriber got %d of %d events", len(subscriber.got), 2*events)
	}
}

func TestBudgetsFollowTheMemoryLimit(t *testing.T) {
	l := config.Limits{OutboxTotalBytes: 1 << 30}
	for memory, want := range map[int64]budgets{
		0:         {1 << 30, 256 << 20, 64 << 20, 1 << 30},
		256 << 20: {256 << 20 / 6, 32 << 20, 16 << 20, 64 << 20},
		24 << 30:  {4 << 30, 3 << 30, 64 << 20, 1 << 30},
	} {
		if got := newBudgets(&l, memory); got != want {
			t.Errorf("with %d: %+v", memory, got)
		}
	}
	l.TablesTotalBytes, l.RetainedTotalBytes, l.KeptBytes, l.LinkTotalBytes = 1, 2, 3, 4
	if got := newBudgets(&l, 256<<20); got != (budgets{1, 2, 3, 4}) {
		t.Errorf("configured budgets became %+v", got)
	}
}

// The budgets charge at least what the heap grows by, for every shape of entry, on the node where that is most.
func TestBudgetsCoverMemory(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	deep := strings.Repeat(".a", 70)
	for name, request := range map[string]string{
		"subscription":      `[32,1,{},"com.example.%d"]`,
		"long subscription": `[32,1,{},"` + longURI + `%d"]`,
		"prefix":            `[32,1,{"match":"prefix"},"%d` + longURI + `"]`,
		"wildcard":          `[32,1,{"match":"wildcard"},"%d` + deep + `"]`,
		"kept":              fmt.Sprintf(subscribeKept, "com.example.%d"),
		"long kept":         fmt.Sprintf(subscribeKept, longURI+"%d"),
		"kept wildcard":     `[32,1,{"match":"wildcard","x_keep":true},"%d` + deep + `"]`,
		"registration":      `[64,1,{},"com.example.%d"]`,
		"long registration": `[64,1,{"force_reregister":true,"x_owner":"` + strings.Repeat("a", 32) + `"},"` + longURI + `%d"]`,
		"retained":          `[16,1,{"retain":true},"com.example.%d",[1]]`,
		"long retained":     `[16,1,{"retain":true},"` + longURI + `%d",["` + strings.Repeat("x", 4<<10) + `"]]`,
		"filtered retained": `[16,1,{"retain":true,"exclude_authid":["a"` + strings.Repeat(`,"a"`, 200) + `]},"com.example.%d",[1]]`,
	} {
		const entries = 2000
		w := newTenantWorld(t, nil, "a")
		c, realms := w.join(0, "realm1"), w.nodes[0].realms
		before := heap()
		for i := range entries {
			c.ask(request, i)
		}
		grown, charged := heap()-before, realms.Tables.Used()+realms.Retained.Used()
		t.Logf("%s: %d bytes each, charged %d", name, grown/entries, charged/entries)
		if grown > charged+charged/10 || charged > 3*grown {
			t.Errorf("%s: the heap grew by %d bytes for each, and %d were charged", name, grown/entries, charged/entries)
		}
		runtime.KeepAlive(w)
	}
}
