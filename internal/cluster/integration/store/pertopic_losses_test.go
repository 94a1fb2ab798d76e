package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

func once(n int) dict { return dict{"x_once": []any{"stream", n}} }

// burst sends the publications 1 to count of one sequence through a node, without waiting between
// them.
func (w *world) burst(n *simtest.Node, count int) {
	c := w.join(n, 0, tenant)
	last := 0
	defer c.Disconnect()
	for i := 1; i <= count; i++ {
		last = c.send(wamp.Publish, dict{"acknowledge": true, "x_once": []any{"stream", i}}, room,
			[]string{fmt.Sprint(i)})
	}
	c.await(last)
}

// restartAll stops all nodes gracefully, and starts them again.
func (w *world) restartAll() {
	nodes := slices.Clone(w.live)
	for _, n := range nodes {
		w.stop(n)
	}
	for _, n := range nodes {
		w.start(n.Name())
	}
}

func TestRetriedBurstLeavesTheHistoryWhole(t *testing.T) {
	for first := range 3 {
		w := newWorld(t, route.TopicLimits{Events: 3}, 0, "a", "b", "c")
		w.burst(w.live[first], 8)
		w.Advance(time.Second)
		for _, n := range w.live {
			w.burst(n, 8)
			w.expectWhole("6", "7", "8")
		}
	}
}

func TestForwardingNodeDropsTheConfirmedEventsOfABusyTopic(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c")
	replicas, others := w.roles()
	w.Latency = 2 * time.Millisecond
	p := w.join(others[0], 0, tenant)
	for i := range 300 {
		p.send(wamp.Publish, dict{}, room, []string{fmt.Sprint(i)})
		w.Advance(time.Millisecond)
	}
	if held, full := stats(others[0]).Bytes, stats(replicas[0]).Bytes; held > 3*full {
		t.Errorf("the forwarding node holds %d bytes, and a replica %d", held, full)
	}
	w.expectWhole("295", "296", "297", "298", "299")
}

func TestRetryIsRecognizedAfterAllNodesHaveRestarted(t *testing.T) {
	for name, drop := range map[string]func(*world){
		"limit":   func(w *world) { w.publishVia(w.live[0], "a", "b") },
		"max_age": func(w *world) { w.Advance(3 * time.Minute) },
		// the event has expired, but no scan has dropped it yet
		"restart": func(w *world) { w.Advance(31 * time.Second) },
		"clear": func(w *world) {
			if err := w.clear(w.live[0], tenant, room); err != nil {
				t.Fatal(err)
			}
		},
	} {
		w := newDurableWorld(t, route.TopicLimits{Events: 2, MaxAge: 30 * time.Second})
		w.Skew = map[string]time.Duration{"a": today, "b": today}
		w.start("a")
		w.start("b")
		w.burst(w.live[0], 1)
		drop(w)
		w.restartAll()
		w.burst(w.live[1], 1)
		if m := w.readRoom(w.live[0]); slices.Contains(m.texts(), "1") || !m.complete() {
			t.Errorf("%s: got %q with the details %v", name, m.texts(), m[2])
		}
		w.Advance(12 * time.Minute)
		if name != "clear" && len(w.holders()) > 0 {
			t.Errorf("%s: the empty topic is never removed", name)
		}
	}
}

func TestReceiptOrdersAnEventOnANodeWithASlowClock(t *testing.T) {
	w := newWorld(t, five, 0)
	w.Skew = map[string]time.Duration{"a": today, "b": today, "slow": today - time.Hour}
	w.start("a")
	p := w.join(w.start("b"), 0, tenant)
	if err := w.clear(w.live[0], tenant, room); err != nil {
		t.Fatal(err)
	}
	p.publish(room, "1", once(1))
	receipt := p.await(p.sendAcknowledged("2", once(2)))[3].(map[string]any)["x_receipt"]
	w.publishVia(w.live[0], "other")

	cluster := w.live
	w.live = nil
	slow := w.start("slow")
	w.join(slow, 0, tenant).publish(room, "3", dict{"x_once": []any{"stream", 3}, "x_after": receipt})
	for _, n := range cluster {
		w.SetMember(n, slow, true)
		w.SetMember(slow, n, true)
	}
	w.Advance(5 * time.Second)
	m := w.readRoom(cluster[0])
	expect(t, slices.DeleteFunc(m.texts(), func(text string) bool { return text == "other" }), "1", "2", "3")
	expectDetails(t, m, `{}`)
}

// evictRoom fills the budget with other topics until the nodes have evicted the room as a whole.
func (w *world) evictRoom() {
	w.publishVia(w.live[0], "1")
	p := w.join(w.live[0], 0, tenant)
	defer p.Disconnect()
	for i := range 60 {
		w.Advance(time.Millisecond)
		p.publish(fmt.Sprint("app.room.other", i), strings.Repeat("x", 500), nil)
	}
}

func (w *world) expectEvictedRoom() {
	w.T.Helper()
	for _, n := range w.live {
		if m := w.readRoom(n); m.complete() || len(m.events()) > 0 {
			w.T.Fatalf("%s returns %q with the details %v", n.Name(), m.texts(), m[2])
		}
		for _, k := range [][2]string{{tenant, "app.room.new"}, {"tenant.b", room}} {
			if m := w.join(n, 0, k[0]).subscribe(k[1], dict{}).last(5); !m.complete() {
				w.T.Fatalf("%s reads the new topic %q with the details %v", n.Name(), k, m[2])
			}
		}
	}
}

func TestEvictedRoomDoesNotPassForANewOne(t *testing.T) {
	w := newWorld(t, five, 16<<10, "a", "b")
	w.evictRoom()
	w.expectEvictedRoom()
	for _, name := range []string{"c", "d"} { // replace both nodes
		w.stop(w.live[0])
		w.start(name)
	}
	w.expectEvictedRoom()
	w.kill(w.live[0])
	w.Advance(3 * time.Second)
	w.expectEvictedRoom()

	w.budget = 1 << 20
	w.start("e")
	w.stop(w.live[0])
	w.publishVia(w.live[0], "2")
	expectDetails(t, w.readRoom(w.live[0]), evictedNotice)
	w.publishVia(w.live[0], "3", "4", "5", "6", "7")
	w.expectWhole("3", "4", "5", "6", "7")
}

func TestEvictedRoomIsStored(t *testing.T) {
	w := newDurableWorld(t, five)
	w.budget = 16 << 10
	w.start("a")
	w.evictRoom()
	for range 2 {
		w.restartAll()
		w.expectEvictedRoom()
	}
	if err := w.clear(w.live[0], tenant, room); err != nil {
		t.Fatal(err)
	}
	w.expectWhole()
}

func TestEventThatAReplicaEvictsOnArrivalStillGetsTwoCopies(t *testing.T) {
	probe := newWorld(t, five, 0, "a", "b", "c")
	replicas, others := probe.roles()
	for _, publisher := range []string{replicas[0].Name(), others[0].Name()} {
		w := newWorld(t, five, 0)
		w.start(publisher)
		w.start(map[bool]string{true: others[0].Name(), false: replicas[0].Name()}[publisher == replicas[0].Name()])
		w.budget = 4 << 10
		w.start(replicas[1].Name())
		w.publishVia(w.live[0], strings.Repeat("x", 8<<10))
		w.Advance(time.Second)
		if n := len(w.holders()); n != 2 {
			t.Errorf("through %s, the event is on %d nodes", publisher, n)
		}
	}
}

func TestClearReachesAStandIn(t *testing.T) {
	probe := newWorld(t, five, 0, "a", "b", "c")
	replicas, others := probe.roles()
	w := newWorld(t, five, 0)
	w.start(others[0].Name())
	w.start(replicas[0].Name())
	w.budget = 4 << 10
	w.start(replicas[1].Name())
	w.publishVia(w.live[0], strings.Repeat("x", 8<<10))
	if err := w.clear(w.live[1], tenant, room); err != nil {
		t.Fatal(err)
	}
	w.Advance(100 * time.Millisecond)
	for _, n := range w.live {
		for _, topic := range n.Cluster().TopicHistoryCopies {
			if len(topic.Records) > 0 {
				t.Errorf("%s still has %d events", n.Name(), len(topic.Records))
			}
		}
	}
}

func (w *world) expectLostTogether(names ...string) {
	w.T.Helper()
	expect(w.T.(*testing.T), stats(w.live[0]).NodesLostTogether, names...)
}

func TestLossOfBothCopiesIsReported(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c", "d")
	w.roles()
	for _, n := range slices.Clone(w.live[1:]) { // one at a time
		w.kill(n)
		w.start(n.Name())
	}
	for _, n := range slices.Clone(w.live[1:3]) {
		n.Leave(0)
	}
	for _, n := range slices.Clone(w.live[1:3]) {
		w.stop(n)
	}
	w.start("b")
	w.start("c")
	w.expectLostTogether()

	w.kill(w.live[2])
	w.kill(w.live[2])
	w.start("b")
	w.start("c")
	w.Advance(10 * time.Minute)
	w.expectLostTogether("b", "c")
	w.Advance(time.Hour)
	w.expectLostTogether()
}

func TestLossOfTwoDisksIsReported(t *testing.T) {
	for _, outcome := range []string{"restarted", "replaced", "forgotten"} {
		w := newDurableWorld(t, five, "a", "b", "c")
		w.roles()
		w.Advance(5 * time.Second)
		w.kill(w.live[1])
		w.kill(w.live[1])
		w.declareDead(w.Nodes[1])
		w.declareDead(w.Nodes[2])
		w.expectLostTogether()
		for _, name := range []string{"b", "c"} {
			switch outcome {
			case "forgotten":
				w.forget(w.live[0], name)
			case "replaced":
				delete(w.disks, name)
				fallthrough
			default:
				w.start(name)
			}
		}
		w.Advance(5 * time.Second)
		if outcome == "restarted" {
			w.expectLostTogether()
		} else {
			w.expectLostTogether("b", "c")
		}
	}
}

func TestLastOmitsALateCopyWhoseSequenceHasLeftTheHistory(t *testing.T) {
	for _, want := range [][]string{{"x", "y"}, nil} {
		w := newWorld(t, route.TopicLimits{Events: 2}, 0, "a", "b")
		w.burst(w.live[0], 2)
		w.publishVia(w.live[0], want...)
		if want == nil {
			if err := w.clear(w.live[0], tenant, room); err != nil {
				t.Fatal(err)
			}
		}
		c := w.join(w.live[0], 0, tenant).subscribe(room, dict{})
		w.Hold("b", "a")
		call := c.sendLast(5)
		w.Run()
		w.join(w.live[0], 0, tenant).sendAcknowledged("1", once(1))
		w.Release("b", "a")
		expect(t, c.await(call).texts(), want...)
	}
}

// The original arrives from a node that has crashed, and replaces the retry before that has reached
// a further peer.
func TestRetryThatItsOriginalReplacesStillGetsTwoCopies(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c")
	replicas, others := w.roles()
	first := replicas[0]
	second := replicas[1]
	w.Hold(first.Name(), second.Name())
	w.join(first, 0, tenant).sendAcknowledged("1", once(1))
	w.Hold(second.Name(), first.Name())
	w.Hold(first.Name(), others[0].Name())
	w.Advance(10 * time.Millisecond)
	p := w.join(second, 0, tenant)
	retry := p.sendAcknowledged("1", once(1))
	w.Release(first.Name(), second.Name())
	w.Run()
	p.await(retry)
	if stats(others[0]).Topics == 0 {
		t.Error("the event is acknowledged, but no peer has confirmed it")
	}
}

// The publisher's node leaves before it has heard of a new replica, which already has the earlier
// events.
func TestSecondCopyIsMadeAfterANodeLeavesWithAnOutdatedView(t *testing.T) {
	probe := newWorld(t, five, 0, "a", "b", "c")
	replicas, others := probe.roles()
	w := newWorld(t, five, 0, others[0].Name(), replicas[0].Name())
	leaving := w.live[0]
	old := w.live[1]
	w.publishVia(leaving, "1")
	w.live = []*simtest.Node{old}
	w.Hold(leaving.Name(), replicas[1].Name())
	w.Hold(replicas[1].Name(), leaving.Name())
	w.start(replicas[1].Name())
	w.publishVia(leaving, "2")
	w.stop(leaving)
	w.Advance(5 * time.Second)
	w.kill(old)
	w.Advance(3 * time.Second)
	expect(t, w.readRoom(w.live[0]).texts(), "1", "2")
}
