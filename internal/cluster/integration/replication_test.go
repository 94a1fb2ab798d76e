package integration

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"testing"
	"time"

	"kleeblatt/crdt"
	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport/link"
)

// isolate partitions a node for a time, and waits until its links are up again. Membership declares
// it dead after 3 s.
func isolate(w *simtest.World, b *simtest.Node, d time.Duration, meanwhile func()) {
	w.Isolated[b.Name()] = true
	others := func(alive bool) {
		for _, n := range w.Nodes {
			if n != b {
				w.SetMember(n, b, alive)
				w.SetMember(b, n, alive)
			}
		}
	}
	gone := false
	for end := w.Now + int64(d); w.Now < end; {
		w.Advance(min(500*time.Millisecond, time.Duration(end-w.Now)))
		if !gone && end-w.Now < int64(d)-int64(3*time.Second) {
			gone = true
			others(false)
		}
		if meanwhile != nil {
			meanwhile()
		}
	}
	w.Isolated[b.Name()] = false
	if gone {
		others(true)
	}
	up := func() bool {
		for _, n := range w.Nodes {
			if n != b &&
				(n.Peer(b.Name()).Machine().State() != link.Up || b.Peer(n.Name()).Machine().State() != link.Up) {
				return false
			}
		}
		return true
	}
	for end := w.Now + int64(time.Minute); !up() && w.Now < end; {
		w.Advance(10 * time.Millisecond)
	}
}

func TestP4_FlappingNodeKeepsItsRoutes(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	a := w.Nodes[0]
	b := w.Nodes[1]
	s := w.Join(b, 0)
	pub := w.Join(a, 0)
	s.Send(codec.AppendSubscribe(nil, simtest.Serializer, 1, "t.x", wamp.Exact))
	w.Advance(time.Second)
	for _, away := range []time.Duration{
		time.Second, 4 * time.Second, 6 * time.Second, 29 * time.Second, 45 * time.Second,
	} {
		isolate(w, b, away, nil)
		for _, later := range []time.Duration{time.Second, time.Minute, 11 * time.Minute} {
			w.Advance(later)
			before := s.Loop.Sent
			pub.PublishOne()
			w.Advance(10 * time.Millisecond)
			if n := routes(a); n != 1 || s.Loop.Sent != before+1 {
				t.Fatalf("%v after being away for %v: %d routes, %d events", later, away, n, s.Loop.Sent-before)
			}
		}
	}
}

// Both sides change their subscriptions for ten minutes, with clocks up to two hours apart. A
// second after the heal the routes match the subscriptions exactly.
func TestP5_I2_PartitionHealsDespiteClockSkew(t *testing.T) {
	t.Parallel()
	for _, skew := range []time.Duration{time.Hour, 0} {
		w := simtest.NewWorld(t, 1, "a", "b", "c")
		w.Skew = map[string]time.Duration{"a": skew, "b": -skew}
		clients := map[*simtest.Node]*simtest.Client{}
		uris := map[*simtest.Node]map[string]uint64{}
		for _, n := range w.Nodes {
			clients[n] = w.Join(n, 0)
			uris[n] = map[string]uint64{}
		}
		request := map[*simtest.Node]uint64{}
		toggle := func(n *simtest.Node, topic string) {
			c := clients[n]
			request[n]++
			if id := uris[n][topic]; id != 0 {
				delete(uris[n], topic)
				c.Send(codec.AppendUnsubscribe(nil, simtest.Serializer, request[n], id))
				return
			}
			c.Send(codec.AppendSubscribe(nil, simtest.Serializer, request[n], topic, wamp.Exact))
			uris[n][topic] = n.Realm("realm1").Broker.Get(topics.Key{Topic: topic}).ID
		}
		churn := func() {
			for _, n := range w.Nodes {
				for range 3 {
					toggle(n, fmt.Sprint("t.", w.Random()%40))
				}
			}
		}
		churn()
		w.Advance(time.Second)
		isolate(w, w.Nodes[1], testutil.Workload(10*time.Minute, 2*time.Minute), churn)
		w.Advance(time.Second)
		for _, n := range w.Nodes {
			for _, o := range w.Nodes {
				if n == o {
					continue
				}
				p := n.Peer(o.Name())
				for i := range 40 {
					topic := fmt.Sprint("t.", i)
					e := n.Realm("realm1").Broker.Get(topics.Key{Topic: topic})
					routed := e != nil && e.Nodes.Has(p.Slot())
					if _, is := uris[o][topic]; is != routed {
						t.Errorf("skew %v: %s is routed from %s to %s: %v, subscribed: %v",
							skew, topic, n.Name(), o.Name(), routed, is)
					}
				}
				if p.State() != gossip.Reachable {
					t.Errorf("skew %v: %s is %v for %s", skew, o.Name(), p.State(), n.Name())
				}
			}
		}
	}
}

// Sessions that join, subscribe, unsubscribe and leave must not leak on any node. KLEEBLATT_CYCLES
// sets the number of cycles, and selects large tables. The default uses small tables and a short
// log, so that few cycles fill them, and detects a leak of 50 bytes per cycle.
func TestP10_SessionCyclesKeepTheHeapFlat(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	cycles := 4_000
	rows := 2_000
	log := 2_000
	if text := os.Getenv("KLEEBLATT_CYCLES"); text != "" {
		var err error
		cycles, err = strconv.Atoi(text)
		if err != nil {
			t.Fatal(err)
		}
		rows = 10_000
		log = crdt.LogOpsMax
	}
	w := simtest.NewWorld(t, 1)
	w.Configure = func(c *simnode.Config) {
		c.Gossip = func(c *gossip.Config) { c.LogOps = log }
	}
	w.StartCluster(1, "a", "b")
	a := w.Nodes[0]
	b := w.Nodes[1]
	topic := 0
	cycle := func(n int) {
		for i := 0; i < n; i += 50 {
			c := w.Join(b, 0)
			for k := range uint64(50) {
				topic++
				uri := fmt.Sprint("t.reply.", topic)
				c.Send(codec.AppendSubscribe(nil, simtest.Serializer, 2*k+1, uri, wamp.Exact))
				id := b.Realm("realm1").Broker.Get(topics.Key{Topic: uri}).ID
				c.Send(codec.AppendUnsubscribe(nil, simtest.Serializer, 2*k+2, id))
			}
			c.Loop.Handler.Closed(c.Conn, nil)
			c.Loop.Due = true
			c.Loop.Conns = c.Loop.Conns[:len(c.Loop.Conns)-1]
			w.Advance(time.Millisecond)
		}
		w.Advance(time.Second)
	}
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	standing := w.Join(b, 0)
	for i := range rows {
		standing.Send(codec.AppendSubscribe(nil, simtest.Serializer, uint64(i+1), fmt.Sprint("t.standing.", i),
			wamp.Exact))
	}
	cycle(rows) // so that logs, timers and tables reach their final size
	before := heap()
	cycle(cycles)
	if after := heap(); after > before+before/20 {
		t.Errorf("the heap grew from %d to %d bytes in %d cycles", before, after, cycles)
	}
	if n := routes(a); n != rows {
		t.Errorf("%d topics are routed to b", n)
	}
	for _, x := range a.Cluster().Gossip().Parts() {
		if x.Entries > rows+100 || x.Version < uint64(2*cycles) {
			t.Errorf("the copy of b's table: %+v", x)
		}
	}
}

// A node that pauses for less than the detection time loses nothing. The routes to a crashed one
// are removed when it is forgotten.
func TestF1_RoutesSurviveAPauseButNotACrash(t *testing.T) {
	t.Parallel()
	const rows = 50
	w := simtest.NewWorld(t, 1, "a", "b", "c")
	all := w.Listeners()
	for i := range rows {
		all[1].Subscribe(fmt.Sprint("f1.", i))
	}
	for _, pause := range []time.Duration{100 * time.Millisecond, 900 * time.Millisecond, 4 * time.Second} {
		w.Isolated["b"] = true
		w.Advance(pause)
		w.Isolated["b"] = false
		w.Advance(time.Second)
		for i := range uint64(rows) {
			all[0].Publish(fmt.Sprint("f1.", i), i)
		}
		w.Advance(100 * time.Millisecond)
		if heard := all[1].Take(); len(heard) != rows || routes(w.Nodes[0]) != rows || routes(w.Nodes[2]) != rows {
			t.Errorf("after a pause of %v %d events of %d come", pause, len(heard), rows)
		}
	}
	// the process has ended
	w.Isolated["b"] = true
	w.Refusing["b"] = true
	w.Advance(4 * time.Second)
	for _, n := range []*simtest.Node{w.Nodes[0], w.Nodes[2]} {
		w.SetMember(n, w.Nodes[1], false)
		w.Advance(11 * time.Minute)
		if left := routes(n); left != 0 {
			t.Errorf("%s routes %d topics to a dead node", n.Name(), left)
		}
	}
}

// The restarted links have to learn the versions of the tables.
func TestFramesAreNotHeldAfterNewIncarnation(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	a := w.Nodes[0]
	b := w.Nodes[1]
	subA := w.Join(a, 0)
	subB := w.Join(b, 0)
	for i := range 5 {
		for _, s := range []*simtest.Client{subA, subB} {
			s.Send(codec.AppendSubscribe(nil, simtest.Serializer, uint64(i+1), fmt.Sprint("t.", i), wamp.Exact))
		}
	}
	w.Advance(time.Second)
	for _, n := range []*simtest.Node{a, b} {
		n.OnMembership(swim.Event{Kind: swim.EvGhost, Incarnation: swim.Incarnation{Epoch: 7, Nonce: 1}})
		w.Run()
		w.SetMember(a, b, true)
		w.SetMember(b, a, true)
		w.Advance(5 * time.Second)
		if a.Cluster().Gossip().DigestRoot() != b.Cluster().Gossip().DigestRoot() {
			t.Fatal("the tables differ")
		}
		for _, c := range [][2]*simtest.Client{{subA, subB}, {subB, subA}} {
			before := c[1].Loop.Sent
			c[0].Send(codec.AppendPublish(nil, simtest.Serializer, 9, nil, "t.1", simtest.Number(1, 0)))
			w.Advance(time.Millisecond)
			if c[1].Loop.Sent != before+1 {
				t.Errorf("%s has a new incarnation: no event from %s", n.Name(), c[0].Loop.Node.Name())
			}
		}
	}
}

// Idle nodes wake only for heartbeats and digest comparisons.
func TestIdleClusterRarelyWakes(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	w.Advance(5 * time.Second)
	turns := 0
	for end := w.Now + int64(10*time.Second); w.Now < end; turns++ {
		next := end
		for _, l := range w.Loops {
			if l.Deadline != 0 {
				next = min(next, l.Deadline)
			}
		}
		w.Now = max(next, w.Now)
		w.Run()
	}
	// a heartbeat in each direction, its acknowledgement and a digest comparison, four times a
	// second
	if turns > 10*4*8 {
		t.Errorf("%d wake-ups in 10 s", turns)
	}
}
