package integration

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kleeblatt/gossip/swim"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// zonedWorld is a cluster whose nodes are in the zone that is the first letter of their name.
type zonedWorld struct {
	*world
	withoutZone map[string]bool     // the nodes that start without a zone
	published   map[string][]string // the acknowledged events of each room
}

const zonedRoomCount = 30

func zonedRoom(i int) string { return fmt.Sprint("app.room.", i%zonedRoomCount) }

func newZonedWorld(t *testing.T, names ...string) *zonedWorld {
	w := &zonedWorld{
		newWorld(t, route.TopicLimits{Events: 1000}, 0), map[string]bool{}, map[string][]string{},
	}
	configure := w.Configure
	w.Configure = func(c *simnode.Config) {
		configure(c)
		if !w.withoutZone[c.Name] {
			c.Zone = c.Name[:1]
		}
	}
	for _, name := range names {
		w.start(name)
	}
	return w
}

func (w *zonedWorld) start(name string) {
	w.Isolated[name] = false
	w.Refusing[name] = false
	n := w.Start(name, 2)
	for _, other := range w.live {
		w.SetMember(n, other, true)
		w.SetMember(other, n, true)
	}
	w.live = append(w.live, n)
	w.Advance(time.Second)
}

// hideZone reports another node to n without its zone.
func (w *zonedWorld) hideZone(n, other *simtest.Node) {
	n.Later(0, func() {
		n.Cluster().OnMembership(swim.Event{
			Kind:        swim.EvMember,
			Name:        other.Name(),
			Incarnation: other.Incarnation(),
			Alive:       true,
			LinkAddr:    other.Name(),
		})
	})
}

func (w *zonedWorld) node(name string) *simtest.Node {
	return w.live[slices.IndexFunc(w.live, func(n *simtest.Node) bool { return n.Name() == name })]
}

func (w *zonedWorld) zone(zone byte) []*simtest.Node {
	return slices.DeleteFunc(slices.Clone(w.live), func(n *simtest.Node) bool { return n.Name()[0] != zone })
}

// killZone crashes all nodes of a zone before any of them can send more.
func (w *zonedWorld) killZone(zone byte) {
	nodes := w.zone(zone)
	for _, n := range nodes {
		w.Isolated[n.Name()] = true
	}
	for _, n := range nodes {
		w.kill(n)
	}
	for _, n := range nodes {
		w.declareDead(n)
	}
}

// publishToAllRooms publishes one event to each room, through all nodes in turn.
func (w *zonedWorld) publishToAllRooms() {
	for first, n := range w.live {
		c := w.join(n, 0, tenant)
		for i := first; i < zonedRoomCount; i += len(w.live) {
			topic := zonedRoom(i)
			text := fmt.Sprint(len(w.published[topic]))
			c.publish(topic, text, nil)
			w.published[topic] = append(w.published[topic], text)
		}
		c.Disconnect()
	}
}

// damagedRooms returns the rooms in which n misses an acknowledged event, and the number of
// incomplete reads.
func (w *zonedWorld) damagedRooms(n *simtest.Node) (damaged []string, incomplete int) {
	c := w.join(n, 1, tenant)
	defer c.Disconnect()
	for i := range zonedRoomCount {
		topic := zonedRoom(i)
		m := c.subscribe(topic, dict{}).getEvents(dict{})
		if !m.is(wamp.Result) {
			w.T.Fatalf("reading the history of %s returned %v, want a RESULT", topic, m)
		}
		if texts := m.texts(); slices.ContainsFunc(w.published[topic], func(text string) bool {
			return !slices.Contains(texts, text)
		}) {
			damaged = append(damaged, topic)
		}
		if !m.complete() {
			incomplete++
		}
	}
	return damaged, incomplete
}

// expectTwoWholeCopies checks that n reads all rooms completely, and that the cluster has exactly
// two copies of each.
func (w *zonedWorld) expectTwoWholeCopies(n *simtest.Node) {
	w.T.Helper()
	copies := 0
	for _, n := range w.live {
		copies += stats(n).Topics
	}
	if damaged, incomplete := w.damagedRooms(n); len(damaged)+incomplete > 0 || copies != 2*zonedRoomCount {
		w.T.Fatalf("%s misses events in %v, %d reads are incomplete, and there are %d copies",
			n.Name(), damaged, incomplete, copies)
	}
}

var sixNodes = []string{"a1", "a2", "b1", "b2", "c1", "c2"}

func TestLossOfAZoneEmptiesRoomsOnlyWithoutZones(t *testing.T) {
	for _, hasZones := range []bool{false, true} {
		w := newZonedWorld(t)
		for _, name := range []string{"a1", "a2", "a3", "b1", "c1"} {
			w.withoutZone[name] = !hasZones
			w.start(name)
		}
		w.publishToAllRooms()
		w.Advance(time.Minute)
		w.killZone('a')
		damaged, _ := w.damagedRooms(w.live[0])
		if reported := stats(w.live[0]).NodesLostTogether; (len(damaged) == 0) != hasZones ||
			(len(reported) == 0) != hasZones {
			t.Errorf("zones: %v; the damaged rooms are %v, and the alarm names %v", hasZones, damaged, reported)
		}
	}
}

func TestLossOfNodesInTwoZonesIsReported(t *testing.T) {
	w := newZonedWorld(t, "c1", "a1", "b1")
	w.publishToAllRooms()
	w.Advance(time.Minute)
	w.Isolated["b1"] = true
	a1 := w.node("a1")
	b1 := w.node("b1")
	w.kill(a1)
	w.kill(b1)
	w.declareDead(a1)
	w.declareDead(b1)
	w.expectLostTogether("a1", "b1")
}

// zonedTopics returns a kept topic without a history, and the rooms, among which are all pairs of
// replicas.
func (w *zonedWorld) zonedTopics(subscriber *simtest.Node) (topics []string) {
	w.join(subscriber, 0, tenant).subscribe("app.kept", dict{"x_keep": true})
	for i := range zonedRoomCount {
		topics = append(topics, zonedRoom(i))
	}
	return append(topics, "app.kept")
}

// publishEach publishes to each topic in a session of its own. The result counts the
// acknowledgements so far.
func (w *zonedWorld) publishEach(n *simtest.Node, topics []string) (acknowledged func() int) {
	var publishers []*client
	for _, topic := range topics {
		c := w.join(n, 0, tenant)
		c.send(wamp.Publish, dict{"acknowledge": true}, topic, []string{"x"})
		publishers = append(publishers, c)
	}
	w.Run()
	return func() (count int) {
		for _, c := range publishers {
			if c.responses[1].is(wamp.Published) {
				count++
			}
		}
		return count
	}
}

func TestPublishedWaitsForAnotherZone(t *testing.T) {
	for name, c := range map[string]struct {
		nodes   []string
		prepare func(*zonedWorld)
	}{
		"one node outside":        {nodes: []string{"a1", "a2", "a3", "b1"}},
		"fallbacks in both zones": {nodes: []string{"a1", "a2", "a3", "b1", "b2"}},
		"while this node leaves": {[]string{"a1", "a2", "a3", "b1"}, func(w *zonedWorld) {
			w.node("a1").Leave(0)
		}},
		"after another node has left": {[]string{"a1", "a2", "b1", "b2"}, func(w *zonedWorld) { w.stop(w.node("b2")) }},
		"after another node crashed":  {[]string{"a1", "a2", "b1", "b2"}, func(w *zonedWorld) { w.kill(w.node("b2")) }},
		"beside a node without a zone": {[]string{"a1", "a2", "a3"}, func(w *zonedWorld) {
			w.withoutZone["b1"] = true
			w.start("b1")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newZonedWorld(t, c.nodes...)
			topics := w.zonedTopics(w.node("a2"))
			if c.prepare != nil {
				c.prepare(w)
			}
			for _, n := range w.zone('b') {
				w.Hold("a1", n.Name())
			}
			acknowledged := w.publishEach(w.node("a1"), topics)
			w.Advance(700 * time.Millisecond)
			if acknowledged() != 0 {
				t.Fatalf("%d publications are acknowledged without zone b", acknowledged())
			}
			w.Release("a1", "b1")
			w.until("all are acknowledged", func() bool { return acknowledged() == len(topics) })
		})
	}
}

func TestOwnZoneConfirmsWhileNoOtherIsReachable(t *testing.T) {
	w := newZonedWorld(t, "a1", "a2", "b1")
	topics := w.zonedTopics(w.node("a2"))
	w.Isolated["b1"] = true
	acknowledged := w.publishEach(w.node("a1"), topics)
	w.until("all are acknowledged", func() bool { return acknowledged() == len(topics) })

	w.Hold("a1", "a2")
	acknowledged = w.publishEach(w.node("a1"), topics)
	w.Advance(500 * time.Millisecond)
	if acknowledged() != 0 {
		t.Fatalf("%d publications are acknowledged without any peer", acknowledged())
	}
	w.Release("a1", "a2")
	if acknowledged() != len(topics) {
		t.Fatalf("only %d publications are acknowledged", acknowledged())
	}
}

// Nodes restart and crash. Then the links out of one zone stall at random times under load, and the
// zone is lost.
func TestAcknowledgedEventsSurviveTheLossOfAZone(t *testing.T) {
	for seed := range testutil.Workload[uint64](6, 2) {
		random := rand.New(rand.NewPCG(seed, 0))
		w := newZonedWorld(t, sixNodes[:4+seed%3]...)
		w.publishToAllRooms()
		for range 2 {
			n := w.live[random.IntN(len(w.live))]
			[]func(*simtest.Node){w.stop, w.kill}[random.IntN(2)](n)
			w.publishToAllRooms()
			w.start(n.Name())
		}
		w.Latency = time.Millisecond
		zone := "ab"[random.IntN(2)]
		inside := w.zone(zone)
		type publication struct {
			publisher   *client
			topic, text string
		}
		var sent []publication
		for i := range 120 {
			from, to := inside[random.IntN(len(inside))], w.live[random.IntN(len(w.live))]
			if i%15 == 0 && !slices.Contains(inside, to) {
				w.Hold(from.Name(), to.Name())
			}
			p := publication{w.join(from, 0, tenant), zonedRoom(random.IntN(zonedRoomCount)), fmt.Sprint("last", i)}
			p.publisher.send(wamp.Publish, dict{"acknowledge": true}, p.topic, []string{p.text})
			sent = append(sent, p)
			w.Advance(5 * time.Millisecond)
		}
		for _, p := range sent {
			if p.publisher.responses[1].is(wamp.Published) {
				w.published[p.topic] = append(w.published[p.topic], p.text)
			}
		}
		w.killZone(zone)
		if damaged, _ := w.damagedRooms(w.live[0]); len(damaged) > 0 {
			t.Errorf("seed %d: acknowledged events are missing in %v", seed, damaged)
		}
	}
}

func TestZonesAreIntroducedByRollingRestarts(t *testing.T) {
	names := []string{"a1", "a2", "a3", "b1"}
	w := newZonedWorld(t)
	for _, name := range names {
		w.withoutZone[name] = true
		w.start(name)
	}
	w.publishToAllRooms()
	for _, name := range names {
		w.stop(w.node(name))
		w.publishToAllRooms()
		w.withoutZone[name] = false
		w.start(name)
		w.expectTwoWholeCopies(w.live[0])
	}
	w.killZone('a')
	if damaged, _ := w.damagedRooms(w.live[0]); len(damaged) > 0 {
		t.Errorf("events are missing in %v", damaged)
	}
}

// While b1 alone lacks a peer's zone, it and a node of zone a each consider the other a
// replica of some rooms. Without the delay in forwardPush, they would exchange those rooms forever
// within one instant.
func TestNodesThatDisagreeAboutZonesLoseNothing(t *testing.T) {
	w := newZonedWorld(t, "a1", "a2", "a3", "b1")
	w.hideZone(w.node("b1"), w.node("a3"))
	for _, n := range w.live {
		w.publishToAllRooms()
		w.Advance(300 * time.Millisecond)
		if damaged, _ := w.damagedRooms(n); len(damaged) > 0 {
			t.Fatalf("%s misses events in %v", n.Name(), damaged)
		}
	}
	w.SetMember(w.node("b1"), w.node("a3"), true)
	w.Advance(time.Second)
	w.expectTwoWholeCopies(w.node("b1"))
	if got := stats(w.node("b1")).Topics; got != zonedRoomCount {
		t.Errorf("zone b has %d rooms", got)
	}
}
