package procedures

import (
	"math/rand/v2"
	"testing"

	"kleeblatt/internal/wamp"
)

var keyed = Key{Procedure: "p"}

func indexOfCallees(callees []Callee) *Index {
	x := new(Index)
	for _, c := range callees {
		x = x.WithCallee(keyed, 1, wamp.RoundRobin, c)
	}
	return x
}

func TestRemovingACalleeMovesOnlyItsKeys(t *testing.T) {
	const keys = 2000
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		callees := make([]Callee, 2+random.IntN(9))
		for i := range callees { // some are named, with similar hashes
			callees[i] = Callee{
				Node:    uint8(random.IntN(3)),
				Session: uint64(100 + i),
				Order:   random.Uint64(),
				Shard:   uint64(random.IntN(2) * (i + 1)),
			}
		}

		all := indexOfCallees(callees)
		gone := callees[0]
		before := all.Get(keyed)
		after := all.WithoutCallee(keyed, gone.Node, gone.Session).Get(keyed)

		for i := range callees { // another node has other numbers for the nodes
			callees[i].Node = uint8(random.IntN(3))
			callees[i].Order = random.Uint64()
		}
		elsewhere := indexOfCallees(callees).Get(keyed)

		owned := map[uint64]int{}
		inherited := map[uint64]int{}
		for key := range uint64(keys) {
			was := before.PickByKey(key, nil).Session
			is := after.PickByKey(key, nil).Session
			ownerLeft := was == gone.Session
			moved := was != is
			if moved != ownerLeft {
				t.Fatalf("seed %d: when %d leaves, key %d goes from %d to %d", seed, gone.Session, key, was, is)
			}

			next := before.PickByKey(key, func(c *Callee) bool { return c.Session != gone.Session })
			if next.Session != is {
				t.Fatalf("seed %d: skipping a callee differs from removing it", seed)
			}

			if other := elsewhere.PickByKey(key, nil).Session; other != was {
				t.Fatalf("seed %d: key %d has the owners %d and %d", seed, key, was, other)
			}

			owned[was]++
			if moved {
				inherited[is]++
			}
		}

		for _, c := range callees {
			if n, share := owned[c.Session], keys/len(callees); n < share*3/4 || n > share*5/4 {
				t.Errorf("seed %v: a callee owns %v of %v keys, want about %v", seed, n, keys, share)
			}
		}
		if len(inherited) != len(callees)-1 {
			t.Errorf("seed %d: only %d of %d callees took over keys", seed, len(inherited), len(callees)-1)
		}
	}
}

func BenchmarkPickByKey(b *testing.B) {
	callees := make([]Callee, 16)
	for i := range callees {
		callees[i].Session = uint64(i + 1)
	}
	r := indexOfCallees(callees).Get(keyed)
	for key := uint64(0); b.Loop(); key++ {
		r.PickByKey(key, nil)
	}
}
