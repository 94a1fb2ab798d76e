package node

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"kleeblatt/internal/cluster"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// subscribeMany subscribes to t.<prefix>.0 and so on, in pipelined steps, and returns the ids.
func (c *client) subscribeMany(prefix string, count int) []uint64 {
	c.t.Helper()
	const step = 1000 // below a session's limit of pending requests
	ids := make([]uint64, 0, count)
	for len(ids) < count {
		n := min(step, count-len(ids))
		for i := range n {
			c.queue(codec.AppendSubscribe(nil, ser, c.next(), fmt.Sprint("t.", prefix, ".", len(ids)+i), wamp.Exact))
		}
		if err := c.write(); err != nil {
			c.t.Fatal(err)
		}
		for range n {
			ids = append(ids, c.expect(wamp.Subscribed).ID)
		}
	}
	return ids
}

// A joining node receives and routes by all entries before it accepts clients. CI and long runs use
// 200,000 entries. Other runs use a tenth, which still exceeds the change log's 16,384 and so
// forces a snapshot.
func TestP12_200000EntriesReachAJoiningNode(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	sessions := 4
	each := 5_000
	if !raced && (os.Getenv("CI") != "" || os.Getenv("KLEEBLATT_LONG") != "") {
		each = 50_000
	}
	first := runCluster(t, 1)[0]
	var subs []*client
	var work sync.WaitGroup
	for i := range sessions {
		c := join(t, first)
		subs = append(subs, c)
		work.Go(func() { c.subscribeMany(fmt.Sprint("many", i), each) })
	}
	work.Wait()
	joining := runNext(t, []*Node{first})
	// On a busy machine, the node may receive nothing for 10 s. It then becomes ready, but reports
	// that it is degraded.
	eventually(t, "the node is fully ready", func() bool {
		r := joining.readiness.Load()
		return r.Ready && r.Reason == cluster.ReasonReady
	}, joining)
	for _, p := range joining.Status().Parts {
		// each session is an entry, too
		if want := map[string]int{first.name: sessions * (each + 1)}[p.Owner]; p.Entries != want {
			t.Errorf("the new node is ready with %d of %d entries of %s", p.Entries, want, p.Owner)
		}
	}
	settle(t, first, joining)
	pub := join(t, joining)
	for n := range uint64(50) {
		at := rand.IntN(each)
		for i, c := range subs {
			pub.publish(fmt.Sprint("t.many", i, ".", at), n)
			c.event(n)
		}
	}
	joining.Close() // before the sessions close, whose removal is not under test
	first.Close()
}

// The tables converge after many sessions have changed them concurrently on all nodes, each in a
// different order.
func TestP17_DigestsAreEqualWhateverTheOrder(t *testing.T) {
	nodes := sharedCluster(t, 2)
	var all []*client
	var work sync.WaitGroup
	for i := range 9 {
		c := join(t, nodes[i%3])
		all = append(all, c)
		r := rand.New(rand.NewPCG(17, uint64(i)))
		work.Go(func() {
			held := map[string]uint64{}
			for range testutil.Workload(400, 80) {
				topic := fmt.Sprint("t.order.", r.IntN(60))
				if id, ok := held[topic]; ok {
					c.unsubscribe(id)
					delete(held, topic)
				} else {
					held[topic] = c.subscribe(topic, wamp.Match(r.IntN(2)))
				}
			}
		})
	}
	work.Wait()
	settle(t, nodes...)
	for _, c := range all[:5] {
		c.conn.Close()
	}
	// Equal digests mean equal OR-Sets, but the removal of the sessions may still be in flight.
	eventually(t, "all nodes have the same OR-Sets", func() bool {
		for _, n := range nodes {
			if stats(n).Sessions > 2 {
				return false
			}
		}
		held := partsOf(nodes[0])
		return slices.Equal(held, partsOf(nodes[1])) && slices.Equal(held, partsOf(nodes[2]))
	}, nodes...)
	settle(t, nodes...)
}

// partsOf returns the status of a node's OR-Sets, sorted by owner.
func partsOf(n *Node) []admin.ORSetStatus {
	parts := n.Status().Parts
	slices.SortFunc(parts, func(a, b admin.ORSetStatus) int { return strings.Compare(a.Owner, b.Owner) })
	return parts
}

// When one of two subscribers on a node leaves, the other still receives events from another node.
func TestP1_OneOfTwoSubscribersLeaves(t *testing.T) {
	nodes := sharedCluster(t, 2)
	pub := join(t, nodes[0])
	leaving := map[string]func(c *client, id uint64){
		"unsubscribes": func(c *client, id uint64) { c.unsubscribe(id) },
		"is cut":       func(c *client, id uint64) { c.conn.Close() },
	}
	for name, leave := range leaving {
		t.Run(name, func(t *testing.T) {
			topic := "t.p1." + name[:2]
			stay := join(t, nodes[1])
			other := join(t, nodes[1])
			stay.subscribe(topic, wamp.Exact)
			id := other.subscribe(topic, wamp.Exact)
			settle(t, nodes...)
			pub.publish(topic, 1)
			stay.event(1)
			other.event(1)
			leave(other, id)
			eventually(t, "one subscription is left", func() bool {
				return stats(nodes[1]).Sessions < 2 || name == "unsubscribes"
			}, nodes[1])
			settle(t, nodes...)
			pub.publish(topic, 2)
			stay.event(2)
			stay.conn.Close()
		})
	}
}

// A session with an exact, a prefix and a wildcard subscription gets three events from a single
// link frame.
func TestP2_ThreeMatchesOneFrame(t *testing.T) {
	nodes := sharedCluster(t, 1)
	pub := join(t, nodes[0])
	sub := join(t, nodes[1])
	want := map[uint64]bool{
		sub.subscribe("t.p2.x", wamp.Exact): true, sub.subscribe("t.p2", wamp.Prefix): true,
		sub.subscribe("t..x", wamp.Wildcard): true,
	}
	settle(t, nodes...)
	before := linkTo(nodes[0], nodes[1]).DataOut
	pub.publish("t.p2.x", 1)
	for range 3 {
		m := sub.expect(wamp.Event)
		if !want[m.Request] {
			t.Errorf("unexpected event for subscription %d", m.Request)
		}
		delete(want, m.Request)
	}
	pub.publish("t.p2.y", 2) // matches only the prefix; a duplicate would arrive before it
	sub.event(2)
	if got := linkTo(nodes[0], nodes[1]).DataOut - before; got != 2 {
		t.Errorf("%d frames for 2 events", got)
	}
}

// After rapid alternation of UNSUBSCRIBE and SUBSCRIBE, other nodes route by the final state.
func TestP6_UnsubscribeOvertakenBySubscribe(t *testing.T) {
	nodes := sharedCluster(t, 2)
	pub := join(t, nodes[0])
	sub := join(t, nodes[1])
	id := sub.subscribe("t.p6", wamp.Exact)
	for range 50 {
		sub.queue(codec.AppendUnsubscribe(nil, ser, sub.next(), id))
		sub.queue(codec.AppendSubscribe(nil, ser, sub.next(), "t.p6", wamp.Exact))
		if err := sub.write(); err != nil {
			t.Fatal(err)
		}
		sub.expect(wamp.Unsubscribed)
		id = sub.expect(wamp.Subscribed).ID
	}
	settle(t, nodes...)
	pub.publish("t.p6", 1)
	sub.event(1)
}

// Three publishers reach 50 exact and 50 prefix subscribers on three nodes, in order.
func TestP18_ManySubscribersOfSeveralKindsUnderLoad(t *testing.T) {
	const each, publishers = 300, 3
	nodes := sharedCluster(t, 2)
	var done []<-chan error
	for i := range 100 {
		c := join(t, nodes[i%3])
		if i < 50 {
			c.subscribe("t.p18.x", wamp.Exact)
		} else {
			c.subscribe("t.p18", wamp.Prefix)
		}
		errs := make(chan error, 1)
		done = append(done, errs)
		go func() { // checks the order per publisher: event n is from publisher n%publishers
			var last [publishers]uint64
			for range each * publishers {
				m, err := c.read()
				if err != nil {
					errs <- err
					return
				}
				n := numberOf(m)
				if p := n % publishers; m.Type != wamp.Event || n/publishers != last[p]+1 {
					errs <- fmt.Errorf("%v %d of publisher %d after %d", m.Type, n/publishers, p, last[p])
					return
				} else {
					last[p]++
				}
			}
			errs <- nil
		}()
	}
	settle(t, nodes...)
	var work sync.WaitGroup
	for p := range uint64(publishers) {
		c := join(t, nodes[p])
		work.Go(func() {
			for n := uint64(1); n <= each; n++ {
				c.queue(codec.AppendPublish(nil, ser, c.next(), &codec.PublishOptions{Acknowledge: n%50 == 0},
					"t.p18.x", number(n*publishers+p, 20)))
				if n%50 == 0 {
					c.write()
					c.expect(wamp.Published)
				}
			}
		})
	}
	work.Wait()
	for i, d := range done {
		await(t, fmt.Sprint("subscriber ", i), d)
	}
}

// Sessions that announce a 16 MiB message and never finish it must not make the node allocate that
// much.
func TestP32_AnnouncedLengthsCostNothing(t *testing.T) {
	n := runCluster(t, 1)[0]
	settle(t, n)
	good := join(t, n)
	good.subscribe("t.p32", wamp.Exact)
	before := testutil.LiveHeap()
	var all []*client
	for range 50 {
		c := join(t, n)
		// A RawSocket header with the X bit for 16 MiB, followed by the start of a message.
		c.out = append(append(c.out, 8, 0, 0, 0),
			codec.AppendPublish(nil, ser, 1, nil, "t.p32", number(1, 2000))[:1000]...)
		if err := c.write(); err != nil {
			t.Fatal(err)
		}
		all = append(all, c)
	}
	other := join(t, n)
	for i := range uint64(100) { // ensures that every loop has read the earlier input
		other.publish("t.p32", i)
		good.event(i)
	}
	// 50 clients of this test with a buffer of 64 KiB each are part of the heap.
	if grown := testutil.LiveHeap() - before; grown > 50*(64<<10)+16<<20 {
		t.Errorf("the heap grew by %d bytes", grown)
	}
	for _, c := range all {
		c.conn.Close()
	}
	other.publish("t.p32", 100)
	good.event(100)
}
