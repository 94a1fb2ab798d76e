package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
	"kleeblatt/transport/link"
)

const (
	lateStep       = 50 * time.Millisecond
	timeToVerdict  = 10 * time.Second
	lateLinkBudget = 8 << 20
)

var allPolicies = []config.SlowLinkPolicy{config.PausePublishers, config.SkipLatePeers, config.DropEvents}

// lateWorld is a cluster whose node c becomes slow.
type lateWorld struct {
	*simtest.TenantWorld
	elapsed time.Duration
	fault   func() // runs in every step, unless it is nil
	loads   []func()
}

func newLateWorld(t *testing.T, policy config.SlowLinkPolicy, changes ...func(*config.Config)) *lateWorld {
	w := &lateWorld{TenantWorld: &simtest.TenantWorld{
		World:   simtest.NewWorld(t, 2),
		Clients: map[*simtest.Loop]map[transport.ConnID]*simtest.Tenant{},
	}}
	w.Configure = func(n *simnode.Config) {
		limits := route.TopicLimits{Events: 10, Bytes: 1 << 20}
		n.TopicHistories = route.TopicHistories{{Match: wamp.Prefix, Pattern: "room.", TopicLimits: limits}}
		n.Config = func(c *config.Config) {
			c.SlowLink = policy
			c.LaneConnections = config.LanesOff
			c.Limits.Rate = 0
			c.Limits.LinkTotalBytes = lateLinkBudget
			for _, change := range changes {
				change(c)
			}
		}
		n.Link = func(l *link.Config) {
			l.Inflight = 64 << 10
			l.Pause = 256 << 10
			l.Window = 3 << 20
		}
	}

	w.StartCluster(2, "a", "b", "c")
	w.Advance(time.Second)
	return w
}

func (w *lateWorld) run(d time.Duration) {
	for range d / lateStep {
		if w.fault != nil {
			w.fault()
		}
		for _, load := range w.loads {
			load()
		}
		w.Advance(lateStep)
		w.elapsed += lateStep
	}
}

// narrow lets one in-flight limit pass from a to these nodes every 500 ms.
func (w *lateWorld) narrow(names ...string) {
	w.fault = func() {
		for _, name := range names {
			if w.elapsed%(500*time.Millisecond) == 0 {
				w.Hold(name, "a")
				w.Release("a", name)
				w.Hold("a", name)
				w.Release(name, "a")
			}
		}
	}
}

func (w *lateWorld) widen() {
	w.fault = nil
	w.Release("a", "c")
	w.Advance(time.Second)
}

func (w *lateWorld) setPaused(node int, isPaused bool) {
	w.Loops = slices.DeleteFunc(w.Loops, func(l *simtest.Loop) bool { return l.Node == w.Nodes[node] })
	if !isPaused {
		w.Loops = append(w.Loops, w.Nodes[node].Loops...)
	}
}

// starve lets these nodes run for 0.5 s of every 3 s, each at another time.
func (w *lateWorld) starve(nodes ...int) {
	w.fault = func() {
		for i, node := range nodes {
			w.setPaused(node, (w.elapsed+time.Duration(i)*time.Second)%(3*time.Second) < 2500*time.Millisecond)
		}
	}
}

func (w *lateWorld) subscribe(node int, prefix string) *simtest.Tenant {
	hello := fmt.Sprintf(`{"agent":%q,"roles":{"publisher":{},"subscriber":{},"caller":{},"callee":{}}}`, simtest.Agent)
	c := joinWithHello(w.TenantWorld, node, "realm1", hello)
	c.Must("[33,", `[32,1,{"match":"prefix"},%q]`, prefix)
	w.Advance(lateStep)
	return c
}

// sender is a client of a that sends one message per step, unless it is paused.
type sender struct {
	*simtest.Tenant
	sent, pausedSteps int
}

func (w *lateWorld) send(message func(request int) string) *sender {
	s := &sender{Tenant: w.Join(0, "realm1")}
	w.loads = append(w.loads, func() {
		if s.Loop.Paused[s.Conn] {
			s.pausedSteps++
			return
		}
		s.sent++
		s.Send([]byte(message(s.sent)))
	})
	return s
}

// publish offers 400 KB/s, to so many topics in turn.
func (w *lateWorld) publish(prefix string, topics int, options string) *sender {
	padding := strings.Repeat("x", 20_000)
	return w.send(func(i int) string {
		return fmt.Sprintf(`[16,%d,%s,"%s%d",["%s"]]`, i, options, prefix, i%topics, padding)
	})
}

// overloadLink makes c late through a feed on a thin line.
func (w *lateWorld) overloadLink() (feed *sender, viewer *simtest.Tenant) {
	viewer = w.subscribe(2, "feed.")
	feed = w.publish("feed.", 2, "{}")
	w.narrow("c")
	w.run(timeToVerdict)
	return feed, viewer
}

func (w *lateWorld) isLate(name string) bool { return w.Nodes[0].Peer(name).Link().IsLate() }

func forPolicies(t *testing.T, test func(t *testing.T, w *lateWorld, policy config.SlowLinkPolicy)) {
	t.Parallel()
	for _, policy := range allPolicies {
		t.Run(string(policy), func(t *testing.T) { test(t, newLateWorld(t, policy), policy) })
	}
}

func TestLatePeerPacesAFeedOnlyUnderWait(t *testing.T) {
	forPolicies(t, func(t *testing.T, w *lateWorld, policy config.SlowLinkPolicy) {
		feed, viewer := w.overloadLink()
		feed.pausedSteps = 0
		w.run(25 * time.Second)
		w.widen()

		waits := policy == config.PausePublishers
		dropped := int(w.Nodes[0].Peer("c").Link().Stats().Dropped)
		if (feed.pausedSteps > 0) != waits {
			t.Errorf("the feed was paused in %d steps", feed.pausedSteps)
		}
		if (dropped == 0) != waits {
			t.Errorf("%d events were dropped", dropped)
		}
		if got := len(viewer.Received); got+dropped != feed.sent {
			t.Errorf("of %d events, %d arrived and %d were counted as dropped", feed.sent, got, dropped)
		}
	})
}

func TestLatePeerGetsAWholeTransfer(t *testing.T) {
	t.Parallel()
	w := newLateWorld(t, config.SkipLatePeers)
	reader := w.subscribe(2, "export.")
	job := w.publish("export.", 1, "{}")

	w.narrow("c")
	w.run(30 * time.Second)
	if !w.isLate("c") {
		t.Fatal("c is not late")
	}
	w.widen()

	if got := len(reader.Received); got != job.sent {
		t.Errorf("%d of %d events arrived", got, job.sent)
	}
}

func TestLatePeerPausesNoSenderOfSmallMessages(t *testing.T) {
	forPolicies(t, func(t *testing.T, w *lateWorld, _ config.SlowLinkPolicy) {
		w.Join(2, "realm1").Request(`[64,1,{},"price"]`)
		w.overloadLink()

		caller := w.send(func(i int) string { return fmt.Sprintf(`[48,%d,{},"price"]`, i) })
		device := w.send(func(i int) string { return fmt.Sprintf(`[16,%d,{"retain":true},"status",[1]]`, i) })
		w.run(5 * time.Second)

		if caller.pausedSteps > 0 {
			t.Errorf("a caller was paused in %d steps", caller.pausedSteps)
		}
		if device.pausedSteps > 0 {
			t.Errorf("a publisher of retained events was paused in %d steps", device.pausedSteps)
		}
	})
}

func TestLatePeerSlowsSendersBeyondTheAllowance(t *testing.T) {
	forPolicies(t, func(t *testing.T, w *lateWorld, _ config.SlowLinkPolicy) {
		callee := w.Join(2, "realm1")
		callee.Must("[65,", `[64,1,{},"upload"]`)
		w.overloadLink()

		const callBytes = 20_000
		caller := w.send(func(i int) string { return fmt.Sprintf(`[48,%d,{},"upload",["%*s"]]`, i, callBytes, "") })
		w.run(5 * time.Second)
		sentAtFirst := caller.sent
		w.run(5 * time.Second)
		queuedBytes := (caller.sent - len(callee.Received)) * callBytes
		w.widen()

		if queuedBytes > lateLinkBudget/4 {
			t.Errorf("%d bytes of calls were queued", queuedBytes)
		}
		if caller.sent == sentAtFirst {
			t.Error("the caller stayed paused although the link made progress")
		}
		if got := len(callee.Received); got != caller.sent {
			t.Errorf("%d of %d calls arrived", got, caller.sent)
		}
	})
}

func TestLatePeerPacesItsRetainedEventsUnderWait(t *testing.T) {
	t.Parallel()
	w := newLateWorld(t, config.PausePublishers)
	w.overloadLink()

	device := w.send(func(i int) string { return fmt.Sprintf(`[16,%d,{"retain":true},"feed.status",[1]]`, i) })
	w.run(3 * time.Second)

	if device.pausedSteps == 0 {
		t.Error("the publisher was never paused")
	}
}

func TestLatePeerDelaysReadsOnlyUnderWait(t *testing.T) {
	forPolicies(t, func(t *testing.T, w *lateWorld, policy config.SlowLinkPolicy) {
		w.Join(1, "realm1").Request(`[16,1,{},"room.red",["hello"]]`)
		page := w.Join(0, "realm1")
		subscription := strings.TrimPrefix(page.Must("[33,1,", `[32,1,{},"room.red"]`), "[33,1,")
		w.overloadLink()

		page.Send(fmt.Appendf(nil, `[48,2,{},"kleeblatt.session.last",[%s,5]]`, strings.TrimSuffix(subscription, "]")))
		waits := policy == config.PausePublishers
		w.Advance(lateStep)
		if waits {
			w.run(5 * time.Second)
		}

		result := page.Take()
		if !strings.Contains(result, "hello") {
			t.Fatalf("the read returned %q, want the room's event", result)
		}
		if strings.Contains(result, `"complete":false`) == waits {
			t.Errorf("the read has the wrong notice: %s", result)
		}
	})
}

// No peer counts as late while all links are full.
func TestReadsDoNotWaitBehindTheEventsOfAFullLink(t *testing.T) {
	t.Parallel()
	w := newLateWorld(t, config.PausePublishers)
	w.Join(1, "realm1").Request(`[16,1,{},"room.red",["hello"]]`)
	page := w.Join(0, "realm1")
	subscription := messageField(t, page.Must("[33,1,", `[32,1,{},"room.red"]`), 2)

	w.subscribe(1, "feed.")
	w.subscribe(2, "feed.")
	for i := range 120 { // each adds an event to the backlog of its worker before it is paused
		feed := w.publish("feed.", 2, "{}")
		feed.Tenant, _ = w.HelloOn(w.Nodes[0].Loops[i%2], "realm1")
	}
	w.narrow("b", "c")

	for request := 2; request < 10; request++ {
		w.run(time.Second)
		page.Send(fmt.Appendf(nil, `[48,%d,{},"wamp.subscription.get_events",[%s]]`, request, subscription))
		w.run(3 * time.Second)

		if result := page.Take(); !strings.Contains(result, "hello") || strings.Contains(result, "complete") {
			t.Fatalf("read %d returned %q, want the room's event without a notice", request, result)
		}
	}
}

func TestLatePeerConfirmsAClear(t *testing.T) {
	t.Parallel()
	w := newLateWorld(t, config.SkipLatePeers)
	w.overloadLink()

	var results []error
	w.Nodes[0].Later(0, func() {
		w.Nodes[0].Cluster().ClearTopicHistory("realm1", "room.red", "", func(err error) {
			results = append(results, err)
		})
	})
	w.Advance(lateStep)
	if len(results) > 0 {
		t.Fatalf("the clear ended without the late node: %v", results)
	}
	w.run(8 * time.Second)

	if !slices.Equal(results, []error{nil}) {
		t.Errorf("the clear returned %v, want success", results)
	}
}

func TestLatePeerIsAvoidedBySharedCalls(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		invoke    string
		isAvoided bool
	}{
		{"roundrobin", true},
		{"random", true},
		{"first", false},
	} {
		w := newLateWorld(t, config.PausePublishers)
		healthy := w.Join(1, "realm1")
		for _, callee := range []*simtest.Tenant{w.Join(2, "realm1"), healthy} {
			callee.Must("[65,", `[64,1,{"invoke":%q},"price"]`, c.invoke)
			w.Advance(lateStep)
		}
		w.starve(2)
		w.run(timeToVerdict + 3*time.Second) // an idle link notices a pause only at a heartbeat

		// This outlasts the verdict's memory, although no call reaches the late node.
		caller := w.send(func(i int) string { return fmt.Sprintf(`[48,%d,{},"price"]`, i) })
		w.run(30 * time.Second)

		if got := len(healthy.Received); (got == caller.sent) != c.isAvoided {
			t.Errorf("%+v: the healthy callee got %d of %d calls", c, got, caller.sent)
		}
	}
}

func TestLateVerdictNeedsOneSlowNode(t *testing.T) {
	t.Parallel()
	pause := func(d time.Duration) func(*lateWorld) {
		return func(w *lateWorld) { w.fault = func() { w.setPaused(2, w.elapsed < d) } }
	}
	for name, inject := range map[string]func(*lateWorld){
		"a short pause":      pause(900 * time.Millisecond),
		"a long pause":       pause(6 * time.Second),
		"two thin lines":     func(w *lateWorld) { w.narrow("b", "c") },
		"two starved peers":  func(w *lateWorld) { w.starve(1, 2) },
		"a starved observer": func(w *lateWorld) { w.starve(0) },
	} {
		w := newLateWorld(t, config.SkipLatePeers)
		w.subscribe(1, "feed.")
		w.subscribe(2, "feed.")
		w.publish("feed.", 2, "{}")
		w.loads = append(w.loads, func() {
			if w.isLate("b") || w.isLate("c") {
				t.Fatalf("%s: a peer is late after %v", name, w.elapsed)
			}
		})

		inject(w)
		w.run(15 * time.Second)
	}
}

func TestLateVerdictEnds(t *testing.T) {
	t.Parallel()
	w := newLateWorld(t, config.SkipLatePeers)
	w.overloadLink()

	w.widen()
	w.run(10 * time.Second)

	if w.isLate("c") {
		t.Error("c is still late, 11 s after its line has recovered")
	}
}

func TestLatePeerIsNamedWithItsCause(t *testing.T) {
	t.Parallel()
	for want, inject := range map[string]func(*lateWorld){
		"node c is slow: the link from a to c cannot keep up": func(w *lateWorld) { w.overloadLink() },
		"node c is slow: the process of c is being paused":    func(w *lateWorld) { w.starve(2) },
	} {
		w := newLateWorld(t, config.SkipLatePeers)
		inject(w)
		w.run(12 * time.Second)

		raised, _ := new(alarm.Tracker).Update(w.Nodes[0].Sample().Facts())
		if !slices.ContainsFunc(raised, func(a alarm.Alarm) bool { return strings.HasPrefix(a.Text, want) }) {
			t.Errorf("the alarms are %+v, want %q", raised, want)
		}
	}
}
