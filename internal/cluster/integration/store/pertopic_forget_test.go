package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip/swim"
	"kleeblatt/internal/cluster/safety"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
)

const (
	forgetAfter      = time.Minute
	greetedRoomCount = 30
)

// newForgettingWorld returns a cluster with one event in each of greetedRoomCount rooms. Its nodes
// set cluster.forget_after, except for one with the name "unset".
func newForgettingWorld(t *testing.T, isDurable bool, names ...string) *world {
	w := newWorld(t, five, 0)
	if isDurable {
		w.disks = map[string]*durable.MemoryStorage{}
	}
	configure := w.Configure
	savedRolls := map[string][]byte{}
	w.Configure = func(c *simnode.Config) {
		if name := c.Name; isDurable {
			c.SavedRoll, c.SaveRoll = savedRolls[name], func(b []byte) { savedRolls[name] = b }
		}
		configure(c)
		if c.Name != "unset" {
			c.Config = func(cfg *config.Config) { cfg.Cluster.ForgetAfter = forgetAfter }
		}
	}
	for _, name := range names {
		w.start(name)
	}
	p := w.join(w.live[0], 0, tenant)
	defer p.Disconnect()
	for i := range greetedRoomCount {
		p.publish(fmt.Sprint("app.room.", i), "hello", nil)
	}
	w.Advance(time.Second)
	return w
}

// silence isolates a node without waiting.
func (w *world) silence(n *simtest.Node) {
	w.Isolated[n.Name()] = true
	w.live = slices.DeleteFunc(w.live, func(x *simtest.Node) bool { return x == n })
	for _, other := range w.live {
		w.SetMember(other, n, false)
	}
}

// expectGreetings checks that each room has its event or a notice, and whether there are notices.
func (w *world) expectGreetings(wantsNotices bool) {
	w.T.Helper()
	for _, n := range w.live {
		for i := range greetedRoomCount {
			c := w.join(n, 0, tenant).subscribe(fmt.Sprint("app.room.", i), dict{})
			m := c.getEvents(dict{})
			c.Disconnect()
			if m.complete() && !slices.Contains(m.texts(), "hello") {
				w.T.Fatalf("on %s, room %d is empty without a notice", n.Name(), i)
			}
			if m.complete() == wantsNotices && i == greetedRoomCount-1 {
				w.T.Fatalf("on %s, the details are %v", n.Name(), m[2])
			}
		}
	}
}

func (w *world) reloadHistories(n *simtest.Node, h route.TopicHistories) {
	template := route.RealmTemplate{
		Pattern:     "tenant.*",
		RealmConfig: route.RealmConfig{Name: "tenant.*", TopicHistories: h},
	}
	n.Later(0, func() {
		n.Cluster().ReloadRealms([]route.RealmConfig{{Name: "realm1"}}, []route.RealmTemplate{template}, nil)
	})
	w.Run()
}

func (w *world) reasonNotToStop(n *simtest.Node) string {
	var reason *string
	n.Later(0, func() {
		n.Cluster().CheckStop(safety.Options{}, func(v safety.Verdict) { reason = new(v.String()) })
	})
	w.Run()
	w.until("the check has finished", func() bool { return reason != nil })
	return *reason
}

func TestMachinesAreReplacedWithoutAnOperator(t *testing.T) {
	for _, isDurable := range []bool{false, true} {
		w := newForgettingWorld(t, isDurable, "a", "b", "c")
		for i, lost := range slices.Clone(w.live) {
			if i == 1 {
				w.kill(lost)
			}
			w.silence(lost)
			w.Advance(10 * time.Second)
			successor := w.start("new-" + lost.Name())
			expect(t, successor.Cluster().MissingNodes(), lost.Name())
			if reason := w.reasonNotToStop(successor); !strings.Contains(reason, "node "+lost.Name()+" is absent") {
				t.Fatalf("before forget_after, the reason is %q", reason)
			}
			w.Advance(forgetAfter)
			if reason := w.reasonNotToStop(successor); reason != "" {
				t.Fatalf("after forget_after, the successor should be safe to stop, but: %s", reason)
			}
			expect(t, successor.Cluster().MissingNodes())
			w.expectGreetings(false)
		}
	}
}

func TestNodeThatMayHaveTheLastCopyIsNotForgotten(t *testing.T) {
	for name, c := range map[string]struct {
		nodes       string
		secondFault func(*world)
	}{
		"another restarts": {"a b c", func(w *world) {
			w.kill(w.live[0])
			w.start("b")
		}},
		"two of five stall": {"a b c d e", func(w *world) { w.silence(w.live[0]) }},
		"one of four restarts": {"a b c d", func(w *world) {
			w.kill(w.live[0])
			w.start("b")
		}},
		"a cluster of two":     {"a b", func(w *world) { w.start("c") }},
		"a node lacks the key": {"a b unset", func(*world) {}},
		"a survivor drains": {"a b c", func(w *world) {
			w.live[0].Leave(0)
			w.live = w.live[1:]
		}},
		"a reload drops copies": {"a b c", func(w *world) {
			w.reloadHistories(w.live[0], nil)
			w.Advance(100 * time.Millisecond)
			w.reloadHistories(w.live[0], histories(five))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newForgettingWorld(t, false, strings.Fields(c.nodes)...)
			w.silence(w.live[0])
			c.secondFault(w)
			w.Advance(3 * forgetAfter)
			w.expectGreetings(true)
			for _, n := range w.live {
				if name != "a survivor drains" { // the outcome is open until it exits
					w.expectReason(n, "kleeblatt forget a")
				}
			}
		})
	}
}

func TestForgottenNodeReturnsWithItsEvents(t *testing.T) {
	w := newForgettingWorld(t, false, "a", "b", "c")
	isolated := w.live[2]
	subscriber := w.join(w.live[0], 0, tenant).keep()
	for _, text := range []string{"first", "second"} {
		w.silence(isolated)
		w.Advance(2 * forgetAfter)
		w.expectGreetings(false)
		expect(t, isolated.Cluster().MissingNodes(), "a", "b")
		page := w.join(w.live[0], 0, tenant).keep()
		page.last(1)
		w.Advance(15 * time.Second)
		if len(page.gaps) > 0 || len(subscriber.gaps) == 0 {
			t.Errorf("a new subscriber has the notices %v, and an earlier one %v", page.gaps, subscriber.gaps)
		}
		w.publishVia(isolated, text)
		w.heal(isolated)
		w.live = append(w.live, isolated)
		w.Advance(15 * time.Second)
		if len(page.gaps) == 0 && !slices.Contains(page.got, text) {
			t.Errorf("the new subscriber has %q, and no notice", page.got)
		}
	}
	w.expectWhole("hello", "first", "second")
}

func TestKeptSubscriptionsHaveNoticesUntilTheNodeIsForgotten(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c")
	w.silence(w.live[2])
	w.Advance(12 * time.Minute)
	w.start("d")
	for _, isForgotten := range []bool{false, true} {
		if isForgotten {
			w.forget(w.live[2], "c")
		}
		for _, n := range w.live {
			page := w.join(n, 0, tenant).keep()
			w.Advance(15 * time.Second)
			if (len(page.gaps) == 0) != isForgotten {
				t.Errorf("forgotten: %v; a new subscriber on %s has the notices %v", isForgotten, n.Name(), page.gaps)
			}
		}
	}
}

// The links are too slow even for the report that the handover has failed.
func TestNodesThatEndTogetherInTheirHandoverLeaveANotice(t *testing.T) {
	w := newForgettingWorld(t, false, "a", "b", "c")
	w.Latency = 100 * time.Millisecond
	leaving := slices.Clone(w.live[1:])
	for _, n := range leaving {
		n.Leave(0)
	}
	w.Advance(150 * time.Millisecond)
	for _, n := range leaving {
		w.kill(n)
	}
	w.Latency = 0
	w.Advance(time.Second)
	w.start("b")
	w.start("c")
	w.Advance(3 * forgetAfter)
	w.expectGreetings(true)
	w.forget(w.live[0], "b")
	w.forget(w.live[2], "c")
	if reason := w.reasonNotToStop(w.live[1]); reason != "" || !w.readRoom(w.live[1]).complete() {
		t.Errorf("after forget, reads still have a notice, or it is not safe to stop a node: %s", reason)
	}
}

func TestScaleInPastAStalledNodeFailsAndLeavesANotice(t *testing.T) {
	w := newForgettingWorld(t, false, "a", "b", "c")
	stalled := w.live[0]
	w.silence(stalled)
	w.Advance(2 * simtest.IdleDetection)
	leaving := slices.Clone(w.live)
	for _, n := range leaving {
		w.stop(n)
	}
	if leaving[1].Cluster().HandoverError() == nil {
		t.Error("the last node has exited without an error")
	}
	w.Restore(stalled)
	w.live = append(w.live, stalled)
	w.Advance(5 * time.Second)
	for _, n := range leaving { // that news arrives after the refused connections
		stalled.Later(0, func() {
			stalled.Cluster().OnMembership(swim.Event{
				Kind:        swim.EvMember,
				Name:        n.Name(),
				Incarnation: n.Incarnation(),
				Left:        true,
			})
		})
	}
	w.Advance(3 * forgetAfter)
	w.expectGreetings(true)
}
