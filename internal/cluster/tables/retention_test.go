package tables

import (
	"fmt"
	"slices"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"

	"pgregory.net/rapid"
)

// retentionCluster simulates the replication of retained events between nodes. Elements arrive
// immediately, or are all resent when a partition heals.
type retentionCluster struct {
	t     interface{ Fatal(args ...any) }
	nodes []*retentionNode
	clock uint64
	at    int64
	max   int // event limit per node; 0 for the default
}

type retentionNode struct {
	r           *Retention
	all         *route.Realms
	part        map[string]bool
	name        string
	partitioned map[int]bool // from whom
	dead        bool
	tx          []Effect

	unretained []string // topics
}

func newRetentionCluster(t interface{ Fatal(args ...any) }, n, most int) *retentionCluster {
	x := &retentionCluster{t: t, at: 1, max: most}
	for range n {
		x.join(fmt.Sprint("n", len(x.nodes)))
	}
	return x
}

// join adds a node, and sends it the events that the others own.
func (c *retentionCluster) join(name string) int {
	realms, err := route.NewRealms(route.RealmConfig{Name: "r"})
	if err != nil {
		c.t.Fatal(err)
	}
	n := &retentionNode{all: realms, part: map[string]bool{}, name: name, partitioned: map[int]bool{}}
	n.r = NewRetention(RetentionConfig{NodeName: name, Realms: realms, MaxEventsPerRealm: c.max})
	c.nodes = append(c.nodes, n)
	for i, o := range c.nodes[:len(c.nodes)-1] {
		if !o.dead {
			c.sendAll(i, len(c.nodes)-1)
		}
	}
	return len(c.nodes) - 1
}

// run applies the proposals of node i to its OR-Set, and delivers them to the reachable nodes.
func (c *retentionCluster) run(i int) {
	n := c.nodes[i]
	for len(n.tx) > 0 {
		fx := n.tx[0]
		op := fx.Op
		n.tx = n.tx[1:]
		if fx.Kind == TxLogNotRetained {
			n.unretained = append(n.unretained, fx.Topic)
			continue
		}
		if n.part[op.Element] == op.Add {
			c.t.Fatal("added or removed twice by ", n.name)
		}
		n.part[op.Element] = op.Add
		for j := range c.nodes {
			if c.reach(i, j) {
				c.send(i, j, op)
			}
		}
	}
}

func (c *retentionCluster) reach(i, j int) bool {
	return i != j && !c.nodes[i].dead && !c.nodes[j].dead && !c.nodes[i].partitioned[j]
}

func (c *retentionCluster) send(from, to int, op SetChange) {
	n := c.nodes[to]
	if !op.Add {
		n.r.RemoteRemove(slotFor(to, from), op.Element, c.at)
		return
	}
	var err error
	var clock uint64
	n.tx, clock, err = n.r.RemoteAdd(slotFor(to, from), op.Element, n.tx)
	if err != nil {
		c.t.Fatal(err)
	}
	if s := n.r.Stats(); c.max > 0 && s.Events > c.max {
		c.t.Fatal(n.name, " holds ", s.Events, " events")
	}
	c.clock = max(c.clock, clock)
	c.run(to)
}

func (c *retentionCluster) sendAll(from, to int) {
	c.nodes[to].r.Away(slotFor(to, from), c.at)
	var all []string
	for e, on := range c.nodes[from].part {
		if on {
			all = append(all, e)
		}
	}
	slices.Sort(all)
	for _, e := range all {
		c.send(from, to, SetChange{Add: true, Element: e})
	}
}

// slotFor returns the slot that node i uses for node j.
func slotFor(i, j int) route.NodeSlot {
	if j < i {
		return route.NodeSlot(j + 1)
	}
	return route.NodeSlot(j)
}

func retainedFrame(topic string, id uint64, role string) []byte {
	_, p := codec.AppendPayload(nil, wamp.MsgPack, []any{id}, nil)
	f := wire.Frame{
		Kind:       wire.Publish,
		Flags:      wire.FlagRetain,
		Realm:      []byte("r"),
		URI:        []byte(topic),
		ID:         id,
		Serializer: wamp.MsgPack,
		Payload:    p,
	}
	if role != "" {
		f.Filter = topics.Filter{Has: topics.HasEligibleAuthRole, EligibleAuthRole: [][]byte{[]byte(role)}}
	}
	return wire.AppendFrame(nil, &f)
}

func (c *retentionCluster) retain(i int, topic string, id uint64, role string) {
	c.clock++
	n := c.nodes[i]
	n.tx = n.r.Retain("r", retainedFrame(topic, id, role), 0, c.clock, n.tx)
	c.run(i)
}

// settle heals all partitions, and runs until every orphaned event has a new owner.
func (c *retentionCluster) settle() {
	for i, n := range c.nodes {
		for j := range c.nodes {
			if n.partitioned[j] {
				delete(n.partitioned, j)
				delete(c.nodes[j].partitioned, i)
				if !n.dead && !c.nodes[j].dead {
					c.sendAll(i, j)
					c.sendAll(j, i)
				}
			}
		}
	}
	for range len(c.nodes) + 1 {
		c.at += unownedEventGracePeriod
		c.tick()
	}
}

func (c *retentionCluster) tick() {
	for i, n := range c.nodes {
		var others []string
		for j, o := range c.nodes {
			if c.reach(i, j) {
				others = append(others, o.name)
			}
		}
		if !n.dead {
			n.tx = n.r.Tick(c.at, others, n.tx)
			c.run(i)
		}
	}
}

func (c *retentionCluster) holds(i int) (all []string) {
	for e := range c.nodes[i].all.Get("r").Retained().All {
		if e.Void {
			all = append(all, e.Topic+" void")
			continue
		}
		all = append(all, fmt.Sprintf("%s %v %d", e.Topic, len(e.Filter.EligibleAuthRole), e.ID))
	}
	slices.Sort(all)
	return all
}

func (c *retentionCluster) die(i int) {
	c.nodes[i].dead = true
	for j, n := range c.nodes {
		if !n.dead {
			n.r.Away(slotFor(j, i), c.at)
		}
	}
}

// TestRetainedEventsConverge runs random publications, partitions and crashes. At rest, all nodes
// hold the latest event per topic and filter that any live node has seen. Each event has a live
// owner, so a joining node receives all of them. No node ever exceeds its limit.
func TestRetainedEventsConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		most := rapid.SampledFrom([]int{100, 4, 2}).Draw(t, "most")
		x := newRetentionCluster(t, 4, most)
		id := uint64(0)
		node := rapid.Custom(func(t *rapid.T) int { return rapid.IntRange(0, len(x.nodes)-1).Draw(t, "of all") })
		living := func() int {
			for {
				if i := node.Draw(t, "node"); !x.nodes[i].dead {
					return i
				}
			}
		}
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			switch rapid.IntRange(0, 9).Draw(t, "what") {
			case 0:
				i := node.Draw(t, "cut")
				j := node.Draw(t, "from")
				if i != j {
					x.nodes[i].partitioned[j] = true
					x.nodes[j].partitioned[i] = true
				}
			case 1:
				if i := living(); i > 1 { // two stay
					x.die(i)
				}
			case 2:
				if len(x.nodes) < 7 {
					x.join(fmt.Sprint("late", len(x.nodes)))
				}
			case 9:
				x.at += rapid.Int64Range(0, 2*unownedEventGracePeriod).Draw(t, "time")
				x.tick()
			case 3:
				x.settle()
			default:
				id++
				x.retain(living(), rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "topic"), id,
					rapid.SampledFrom([]string{"", "x"}).Draw(t, "role"))
			}
		}
		x.settle()
		want := x.holds(0)
		carried := map[string]int{}
		for i, n := range x.nodes {
			if n.dead {
				continue
			}
			if got := x.holds(i); !slices.Equal(got, want) {
				t.Fatalf("%s holds %v, n0 %v", n.name, got, want)
			}
			if s := n.r.Stats(); s.Events != len(want) || len(n.r.entries) != len(want) ||
				len(n.r.eventsByElement) != len(want) {
				t.Fatalf("%s counts %d and knows %d, %d of %d",
					n.name, s.Events, len(n.r.entries), len(n.r.eventsByElement), len(want))
			}
			for e, on := range n.part {
				if on {
					carried[e]++
				}
			}
		}
		if len(carried) != len(want) {
			t.Fatalf("%d are carried of %d", len(carried), len(want))
		}
		if got := x.holds(x.join("late")); !slices.Equal(got, want) {
			t.Fatalf("a joining node has %v, want %v", got, want)
		}
	})
}

// TestRetentionIsBounded checks that events beyond the count or size limits are refused and
// counted, and that a replacement does not count as an additional event.
func TestRetentionIsBounded(t *testing.T) {
	x := newRetentionCluster(t, 1, 0)
	n := x.nodes[0]
	n.r.config.MaxEventsPerRealm = 3
	n.r.config.MaxBytesPerRealm = 4000
	for i := range uint64(4) {
		x.retain(0, fmt.Sprint("t", i), i+1, "")
	}
	x.retain(0, "t0", 9, "")
	big := wire.Frame{
		Kind:       wire.Publish,
		Realm:      []byte("r"),
		URI:        []byte("t1"),
		Serializer: wamp.MsgPack,
		Payload:    codec.Payload{N: 1, Raw: make([]byte, 3000)},
	}
	n.tx = n.r.Retain("r", wire.AppendFrame(nil, &big), 0, 1000, n.tx)
	big.ID = 10
	big.Payload.Raw = make([]byte, maxRetainedEventBytes)
	n.tx = n.r.Retain("r", wire.AppendFrame(nil, &big), 0, 1001, n.tx)
	n.tx = n.r.Retain("none", retainedFrame("t", 1, ""), 0, 1002, n.tx)
	n.tx = n.r.Retain("r", []byte("what"), 0, 1003, n.tx)
	if got := fmt.Sprint(x.holds(0)); got != "[t0 0 9 t1 void t2 0 3]" || n.r.Stats().Refused != 5 ||
		n.r.Stats().Events != 2 || n.r.Stats().Tombstones != 1 {
		t.Errorf("the node holds %s with %+v, want the events of t0 and t2, a tombstone for t1 and 5 refusals",
			got, n.r.Stats())
	}
	for _, e := range []string{"", "x", string(wire.AppendInterest(nil, "r", 0, "t")),
		string(wire.AppendRetained(nil, &wire.Element{Realm: "r", Frame: "x"})),
		string(wire.AppendRetained(nil, &wire.Element{Realm: "r2", Frame: string(retainedFrame("t", 1, ""))}))} {
		if _, _, err := n.r.RemoteAdd(1, e, nil); err == nil {
			t.Errorf("%q was accepted", e)
		}
		n.r.RemoteRemove(1, e, 1)
	}
}

// A refused event removes the topic's previous event on all nodes, so later subscribers get nothing
// instead of stale state. Other topics are unaffected, and the next event that fits is retained.
func TestARefusedEventLeavesNoOutdatedOne(t *testing.T) {
	for _, c := range []struct {
		name string
		size int
	}{{"too large", maxRetainedEventBytes}, {"too many bytes in the realm", 3000}} {
		t.Run(c.name, func(t *testing.T) {
			x := newRetentionCluster(t, 2, 0)
			for _, n := range x.nodes {
				n.r.config.MaxBytesPerRealm = 3000
			}
			given := func(want string) {
				t.Helper()
				for i, n := range x.nodes {
					var got []string
					for _, e := range n.all.Get("r").Retained().AppendFor(nil, topics.Key{Match: wamp.Prefix}, 77,
						"", "") {
						got = append(got, fmt.Sprint(e.Topic, " ", e.ID))
					}
					if fmt.Sprint(got) != want {
						t.Errorf("a subscriber of %s gets %v, want %s", x.nodes[i].name, got, want)
					}
				}
			}
			x.retain(0, "a", 1, "")
			x.retain(1, "b", 2, "")
			given("[a 1 b 2]")
			big := wire.Frame{
				Kind:       wire.Publish,
				Realm:      []byte("r"),
				URI:        []byte("a"),
				ID:         3,
				Serializer: wamp.MsgPack,
				Payload:    codec.Payload{N: 1, Raw: make([]byte, c.size)},
			}
			x.clock++
			x.nodes[1].tx = x.nodes[1].r.Retain("r", wire.AppendFrame(nil, &big), 0, x.clock, nil)
			x.run(1)
			given("[b 2]")
			if got := x.nodes[1].unretained; !slices.Equal(got, []string{"a"}) {
				t.Errorf("the logged topics are %q", got)
			}
			x.retain(0, "a", 4, "")
			given("[a 4 b 2]")
		})
	}
}

// When two nodes together exceed the limit after a partition, both drop the same events and count
// them.
func TestRetentionIsBoundedAfterPartition(t *testing.T) {
	x := newRetentionCluster(t, 2, 0)
	a := x.nodes[0]
	b := x.nodes[1]
	const most = 4000
	a.r.config.MaxBytesPerRealm = most
	b.r.config.MaxBytesPerRealm = most
	a.partitioned[1] = true
	b.partitioned[0] = true
	for i := range uint64(12) {
		x.retain(int(i%2), fmt.Sprint("t", i), i+1, "")
	}
	x.settle()
	s := a.r.Stats()
	o := b.r.Stats()
	if s.Bytes > most || s.Events < 6 || !slices.Equal(x.holds(0), x.holds(1)) || s.Refused == 0 || o.Refused == 0 {
		t.Errorf("both nodes should refuse some events and hold the same 6 or more within the limit, "+
			"got\n%v %+v\n%v %+v", x.holds(0), s, x.holds(1), o)
	}
}

// The events of a dead node are adopted promptly, but over several loop iterations, because the
// loop also has to send heartbeats.
func TestOrphansAreAdoptedInBatches(t *testing.T) {
	x := newRetentionCluster(t, 2, 0)
	const events = 100
	pad := make([]byte, 20<<10)
	for i := range uint64(events) {
		f := wire.Frame{
			Kind:       wire.Publish,
			Realm:      []byte("r"),
			URI:        fmt.Append(nil, "t", i),
			ID:         i + 1,
			Serializer: wamp.MsgPack,
			Payload:    codec.Payload{N: 1, Raw: pad},
		}
		x.nodes[0].tx = x.nodes[0].r.Retain("r", wire.AppendFrame(nil, &f), 0, i+1, nil)
		x.run(0)
	}
	x.die(0)
	n := x.nodes[1]
	start := x.at
	for adopted := 0; adopted < events; adopted += len(n.tx) {
		at := n.r.WakeAt()
		if at <= x.at || at > start+2*unownedEventGracePeriod {
			t.Fatalf("%d of %d events are adopted, and the next tick is at %d after %d", adopted, events, at, x.at)
		}
		x.at = at
		n.tx = n.r.Tick(at, nil, nil)
		if len(n.tx)*len(pad) > 2*unownedBytesPerTick {
			t.Fatalf("%d events of %d bytes in one iteration", len(n.tx), len(pad))
		}
	}
	if at := n.r.WakeAt(); at != 0 {
		t.Errorf("nothing is left to do, but at %d", at)
	}
}
