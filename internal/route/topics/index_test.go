package topics

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"kleeblatt/internal/wamp"

	"pgregory.net/rapid"
)

func matched(x *Index, topic string) (l []Key) {
	for _, e := range x.Match([]byte(topic), nil) {
		l = append(l, e.Key)
	}
	return l
}

func wantMatch(t *testing.T, k Key, yes, no []string) {
	t.Helper()
	x := (*Index)(nil).WithWorker(k, 1, 0, true)

	for _, topic := range yes {
		if !slices.Equal(matched(x, topic), []Key{k}) {
			t.Errorf("%v does not match %q", k, topic)
		}
	}
	for _, topic := range no {
		if len(matched(x, topic)) != 0 {
			t.Errorf("the subscription %v matches %q, want no match", k, topic)
		}
	}
}

func TestPBS02PrefixOfTheString(t *testing.T) {
	wantMatch(t, Key{wamp.Prefix, "com.myapp.topic.emergency"},
		[]string{"com.myapp.topic.emergency.11", "com.myapp.topic.emergency-low",
			"com.myapp.topic.emergency.category.severe",
			"com.myapp.topic.emergency"},
		[]string{"com.myapp.topic.emerge", "", "x"})
}

func TestPBS03WildcardIsOneComponent(t *testing.T) {
	wantMatch(t, Key{wamp.Wildcard, "com.myapp..userevent"},
		[]string{"com.myapp.foo.userevent", "com.myapp.bar.userevent", "com.myapp.a12.userevent"},
		[]string{
			"com.myapp.foo.userevent.bar", "com.myapp.foo.user", "com.myapp2.foo.userevent", "com.myapp.userevent",
		})
}

func TestPBS04WildcardsAtTheEdges(t *testing.T) {
	wantMatch(t, Key{wamp.Wildcard, "a.b."}, []string{"a.b.c"}, []string{"a.b", "a.b.c.d", "b.a.c"})
	wantMatch(t, Key{wamp.Wildcard, ".a"}, []string{"x.a"}, []string{"a", "x.a.b", "a.x"})
	wantMatch(t, Key{wamp.Wildcard, ".."}, []string{"a.b.c"}, []string{"a.b", "a.b.c.d"})
	wantMatch(t, Key{wamp.Wildcard, ""}, []string{"a"}, []string{"a.b"})
}

func TestPBS05OncePerSubscription(t *testing.T) {
	x := new(Index)
	keys := []Key{{wamp.Exact, "a.b.c"}, {wamp.Prefix, "a."}, {wamp.Wildcard, "a..c"}}
	for i, k := range keys {
		x = x.WithWorker(k, uint64(i+1), 0, true)
		x = x.WithWorker(k, uint64(i+1), 1, true)
	}

	if got := matched(x, "a.b.c"); !slices.Equal(got, keys) {
		t.Fatalf("a.b.c matches %v, want each of %v once", got, keys)
	}
}

func TestP7TopicsAreNotTheirHashes(t *testing.T) {
	x := (*Index)(nil).WithWorker(Key{wamp.Exact, "a.b"}, 1, 0, true)
	for _, topic := range []string{"b.a", "a.a", "b.b", "ab.", "a.b.", "ba"} {
		if got := matched(x, topic); got != nil {
			t.Errorf("the topic %q matches %v, want no subscription", topic, got)
		}
	}
}

// Routing depends only on the latest change, not on earlier ones (P6).
func TestP6LatestChangeWins(t *testing.T) {
	k := Key{wamp.Exact, "t"}
	rapid.Check(t, func(t *rapid.T) {
		var x *Index
		on := false
		for range rapid.IntRange(1, 20).Draw(t, "words") {
			on = rapid.Bool().Draw(t, "on")
			x = x.WithNode(k, 1, 5, on)
		}

		if (len(matched(x, "t")) == 1) != on {
			t.Fatalf("the latest change set the interest to %v, but the topic matches %v", on, matched(x, "t"))
		}
	})
}

func TestIndexEditsThatChangeNothing(t *testing.T) {
	key := Key{wamp.Prefix, "p"}
	var index *Index
	if index.WithNode(key, 1, 2, false) != index {
		t.Fatal("removing a node from the empty index made a new index")
	}
	if index.WithWorker(key, 1, 2, false) != index {
		t.Fatal("removing a worker from the empty index made a new index")
	}
	if index.Len() != 0 {
		t.Fatalf("the empty index has %v subscriptions, want none", index.Len())
	}
	if got := index.Get(key); got != nil {
		t.Fatalf("the empty index returned the entry %v, want none", got)
	}

	index = index.WithNode(key, 7, 2, true)
	if index.WithNode(key, 8, 2, true) != index {
		t.Fatal("adding a node again made a new index")
	}
	if index.WithoutNode(3) != index {
		t.Fatal("removing an unknown node made a new index")
	}

	edited := index.WithWorker(key, 8, 0, true)
	if got := edited.Get(key).ID; got != 7 {
		t.Fatalf("adding a worker changed the subscription's id from 7 to %v", got)
	}
	if index.Get(key).Workers != 0 {
		t.Fatal("adding a worker modified the old index")
	}
}

// After every edit, the index matches a map of sets.
func TestIndexMatchesReferenceModel(t *testing.T) {
	type holders struct {
		w WorkerSet
		n NodeSet
	}
	topics := []string{"", "a", "b", "a.b", "a.", ".b", "."}

	rapid.Check(t, func(t *rapid.T) {
		var index *Index
		twin := map[Key]holders{}
		for range rapid.IntRange(1, 80).Draw(t, "edits") {
			key := Key{wamp.Match(rapid.IntRange(0, 2).Draw(t, "match")), rapid.SampledFrom(topics).Draw(t, "topic")}
			n := rapid.IntRange(0, 63).Draw(t, "holder")
			on := rapid.Bool().Draw(t, "on")

			h := twin[key]
			switch rapid.IntRange(0, 9).Draw(t, "edit") {
			case 0:
				index = index.WithoutNode(uint8(n))
				for key, h := range twin {
					h.n.Remove(uint8(n))
					twin[key] = h
				}
				h = twin[key]
			case 1, 2, 3, 4:
				index = index.WithWorker(key, idOf(key), n, on)
				h.w.Remove(n)
				if on {
					h.w.Add(n)
				}
			default:
				n = 2*n + 1
				index = index.WithNode(key, idOf(key), uint8(n), on)
				h.n.Remove(uint8(n))
				if on {
					h.n.Add(uint8(n))
				}
			}

			twin[key] = h
			if h == (holders{}) {
				delete(twin, key)
			}
			for key, h := range twin {
				if h == (holders{}) {
					delete(twin, key)
				}
			}

			if index.Len() != len(twin) {
				t.Fatalf("after an edit, the index has %v subscriptions, want %v", index.Len(), len(twin))
			}
		}

		for e := range index.All {
			want := twin[e.Key]
			if e.Workers != want.w {
				t.Fatalf("%v has the workers %v, want %v", e.Key, e.Workers, want.w)
			}
			if e.Nodes != want.n {
				t.Fatalf("%v has the nodes %v, want %v", e.Key, e.Nodes, want.n)
			}
			if e.ID != idOf(e.Key) {
				t.Fatalf("%v has the id %v, want %v", e.Key, e.ID, idOf(e.Key))
			}
			if got := index.Get(e.Key); got != e {
				t.Fatalf("Get returned %v, want the entry %v that All yields", got, e)
			}
		}
	})
}

func TestSets(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var nodeSet NodeSet
		var workerSet WorkerSet
		nodes := map[uint8]bool{}
		workers := map[int]bool{}

		for range rapid.IntRange(0, 40).Draw(t, "edits") {
			i := rapid.IntRange(1, MaxNodes-1).Draw(t, "i")
			if rapid.Bool().Draw(t, "add") {
				nodeSet.Add(uint8(i))
				workerSet.Add(i % MaxWorkers)
				nodes[uint8(i)] = true
				workers[i%MaxWorkers] = true
			} else {
				nodeSet.Remove(uint8(i))
				workerSet.Remove(i % MaxWorkers)
				delete(nodes, uint8(i))
				delete(workers, i%MaxWorkers)
			}
		}

		for i := range uint8(255) {
			if nodeSet.Has(i) != nodes[i] {
				t.Fatalf("the set reports the membership of node %v as %v, want %v", i, nodeSet.Has(i), nodes[i])
			}
			if workerSet.Has(int(i)) != workers[int(i)] {
				t.Fatalf("the set reports the membership of worker %v as %v, want %v",
					i, workerSet.Has(int(i)), workers[int(i)])
			}
		}

		listedNodes := slices.Collect(nodeSet.Each)
		if len(listedNodes) != nodeSet.Len() {
			t.Fatalf("the set lists the nodes %v, but its length is %v", listedNodes, nodeSet.Len())
		}
		if !slices.IsSorted(listedNodes) {
			t.Fatalf("the set lists the nodes %v, want ascending order", listedNodes)
		}
		if nodeSet.Empty() != (len(nodes) == 0) {
			t.Fatalf("Empty returned %v for a set of %v nodes", nodeSet.Empty(), len(nodes))
		}

		listedWorkers := slices.Collect(workerSet.Each)
		if len(listedWorkers) != workerSet.Len() {
			t.Fatalf("the set lists the workers %v, but its length is %v", listedWorkers, workerSet.Len())
		}
		if !slices.IsSorted(listedWorkers) {
			t.Fatalf("the set lists the workers %v, want ascending order", listedWorkers)
		}
		if workerSet.Empty() != (len(workers) == 0) {
			t.Fatalf("Empty returned %v for a set of %v workers", workerSet.Empty(), len(workers))
		}

		var both NodeSet
		both.Or(nodeSet)
		both.Add(1)
		both.AndNot(nodeSet)
		if both.Has(1) == nodeSet.Has(1) {
			t.Fatalf("after subtracting %v, the membership of node 1 is %v, want the opposite",
				listedNodes, both.Has(1))
		}
		if both.Len() > 1 {
			t.Fatalf("subtracting %v left %v nodes, want at most 1", listedNodes, both.Len())
		}
	})
}

func TestMatchAllocatesNothing(t *testing.T) {
	x := (*Index)(nil).WithWorker(Key{wamp.Exact, "a.b"}, 1, 0, true).WithNode(Key{wamp.Prefix, "a"}, 2, 1, true).
		WithWorker(Key{wamp.Wildcard, "a."}, 3, 0, true)
	dst := make([]*Entry, 0, 8)
	topic := []byte("a.b")

	allocs := testing.AllocsPerRun(1000, func() {
		dst = x.Match(topic, dst[:0])
		var nodes NodeSet
		for _, e := range dst {
			nodes.Or(e.Nodes)
		}
		for n := range nodes.Each {
			if n != 1 {
				t.Fatalf("the match names node %v, want only node 1", n)
			}
		}
	})

	if allocs != 0 {
		t.Fatalf("a match made %v allocations, want none", allocs)
	}
	if len(dst) != 3 {
		t.Fatalf("the topic matches %v subscriptions, want 3", len(dst))
	}
}

// indexOf returns an index with n topics, and a sample of them.
func indexOf(n int) (x *Index, topics [][]byte) {
	for i := range n {
		topic := fmt.Sprintf("com.example.sensor.%07d.value", i*7919%n)
		x = x.WithWorker(Key{wamp.Exact, topic}, uint64(i), 0, true)
		if i < 1<<12 {
			topics = append(topics, []byte(topic))
		}
	}
	return x, topics
}

func BenchmarkIndexMatch(b *testing.B) {
	for _, n := range []int{1, 1000, 1_000_000} {
		// a million takes seconds, and -count runs this several times
		once := sync.OnceValues(func() (*Index, [][]byte) { return indexOf(n) })
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			x, topics := once()
			dst := make([]*Entry, 0, 8)

			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				dst = x.Match(topics[i%len(topics)], dst[:0])
			}
		})
	}
}

// Concurrent readers keep using the version that they loaded while the writer builds the next
// (P18).
func TestP18ReadersWhileWriting(t *testing.T) {
	var now atomic.Pointer[Index]
	keep := Key{wamp.Prefix, "a"}
	now.Store(now.Load().WithWorker(keep, 1, 0, true))

	var done sync.WaitGroup
	for range 3 {
		done.Go(func() {
			var dst []*Entry
			for range 2000 {
				x := now.Load()
				dst = x.Match([]byte("a.b"), dst[:0])
				if len(dst) == 0 {
					t.Errorf("a reader found no subscription during an edit, want at least %v", keep)
					return
				}
				if dst[0].Key != keep && dst[0].Match != wamp.Exact {
					t.Errorf("a reader's first match is %v, want %v or an exact subscription", dst[0].Key, keep)
					return
				}
			}
		})
	}

	x := now.Load()
	for i := range 2000 {
		x = x.WithNode(Key{wamp.Match(i % 3), "a.b"}, 2, 1, i%2 == 0)
		x = x.WithWorker(Key{wamp.Match(i % 3), fmt.Sprint("a.", i)}, 3, i%MaxWorkers, true)
		now.Store(x)
	}
	done.Wait()
}

// TestPublishedIndexIsImmutable checks that in-place edits do not change a published version.
func TestPublishedIndexIsImmutable(t *testing.T) {
	a := Key{Topic: "a"}
	b := Key{Topic: "b"}

	x := new(Index).With(&Entry{Key: a, ID: 1, Workers: 1})
	first := x.Publish(1)

	x = x.With(&Entry{Key: b, ID: 2, Workers: 1}).Without(a)
	second := x.Publish(2)

	x = x.Without(b)

	if first.Len() != 1 {
		t.Errorf("after later edits, the first version has %v entries, want 1", first.Len())
	}
	if first.Get(a) == nil {
		t.Error("a later edit removed topic a from the first version")
	}
	if second.Len() != 1 {
		t.Errorf("after a later edit, the second version has %v entries, want 1", second.Len())
	}
	if second.Get(b) == nil {
		t.Error("a later edit removed topic b from the second version")
	}
	if x.Len() != 0 {
		t.Errorf("the edited index has %v entries, want none", x.Len())
	}
}
