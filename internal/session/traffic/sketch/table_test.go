package sketch

import (
	"bytes"
	"strconv"
	"testing"

	"pgregory.net/rapid"
)

func add(t *Table[struct{}], name []byte, weight uint64) *Entry[struct{}] {
	e, _ := t.FindOrInsert("realm", 0, name)
	e.Weight += weight
	return e
}

func TestErrorBoundsHold(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := New[struct{}](EntriesPerBucket<<rapid.IntRange(0, 2).Draw(t, "sets"), rapid.Uint64().Draw(t, "seed"))
		truth := map[string]uint64{}
		setOf := map[string]int{}
		setWeight := map[int]uint64{}
		for _, x := range rapid.SliceOfN(rapid.IntRange(0, 999), 50, 300).Draw(t, "stream") {
			name := strconv.Itoa(x / 5)
			weight := uint64(x%5*x%7 + 1)
			setOf[name] = int(add(&table, []byte(name), weight).Handle()%(1<<handleIndexBits)) / EntriesPerBucket
			truth[name] += weight
			setWeight[setOf[name]] += weight
		}
		for e := range table.All {
			name := string(e.Name())
			if w := truth[name]; w > e.Weight || w < e.Weight-e.InheritedWeight ||
				e.InheritedWeight > setWeight[setOf[name]]/EntriesPerBucket {
				t.Fatalf("%s weighs %d, but has weight %d with %d inherited, in a set of %d",
					name, w, e.Weight, e.InheritedWeight, setWeight[setOf[name]])
			}
			delete(truth, name)
		}
		for name, w := range truth {
			if w > setWeight[setOf[name]]/EntriesPerBucket {
				t.Fatalf("%s weighs %d of its set's %d, and is not in the table", name, w, setWeight[setOf[name]])
			}
		}
	})
}

// Each heavy hitter has only 0.2 % of the stream.
func TestHeavyHittersAmongAMillionNamesInConstantMemory(t *testing.T) {
	const distinct, heavy, every = 1_000_000, 20, 500
	table := New[struct{}](1024, 7)
	name := make([]byte, 0, 64)
	n := 0
	stream := func() {
		for range distinct / 4 { // each of the two measurements calls stream twice
			add(&table, strconv.AppendInt(append(name, "com.example.user."...), int64(n), 10), 1)
			n++
			if n%every < heavy {
				add(&table, strconv.AppendInt(append(name, "hot."...), int64(n%every), 10), 1)
			}
		}
	}
	// The runtime occasionally allocates for itself during a run, so the lower of two measurements
	// counts.
	if allocations := min(testing.AllocsPerRun(1, stream), testing.AllocsPerRun(1, stream)); allocations > 0 {
		t.Errorf("250,000 new names made %v allocations", allocations)
	}
	found := 0
	for e := range table.All {
		if bytes.HasPrefix(e.Name(), []byte("hot.")) && e.Weight-e.InheritedWeight >= distinct/every*9/10 {
			found++
		}
	}
	if found != heavy {
		t.Errorf("found %d of %d heavy hitters with 90 %% of their weight", found, heavy)
	}
}

func TestLongNamesAreBounded(t *testing.T) {
	table := New[struct{}](EntriesPerBucket, 1)
	long := bytes.Repeat([]byte("a"), 1<<20)
	e := add(&table, long, 1)
	if len(e.Name()) != MaxNameBytes || add(&table, long[:MaxNameBytes+1], 1) != e ||
		add(&table, long[:MaxNameBytes-1], 1) == e {
		t.Errorf("a long name is stored with %d bytes, or is not identified by them", len(e.Name()))
	}
}

func TestHandlesExpire(t *testing.T) {
	table := New[struct{}](EntriesPerBucket, 1)
	replaced := add(&table, []byte("light"), 1).Handle()
	freed := add(&table, []byte("heavy"), 100).Handle()
	if other, admitted := table.FindOrInsert("other realm", 0, []byte("heavy")); !admitted || other.Handle() == freed {
		t.Error("two scopes share a name")
	}
	for i := range EntriesPerBucket {
		add(&table, []byte(strconv.Itoa(i)), 2)
	}
	if table.Get(replaced) != nil || table.Get(freed) == nil || table.Get(0) != nil {
		t.Error("the handle of a replaced entry works, or that of a present one does not")
	}
	table.DecayAndPrune(func(*struct{}) bool { return false })
	if table.Get(freed) != nil || table.Get(0) != nil {
		t.Error("the handle of a freed entry works")
	}
}
