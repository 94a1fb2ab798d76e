package eventstore

import (
	"math/rand/v2"
	"testing"

	"kleeblatt/internal/route/wire"
)

func TestFloorFilterChangesNoResult(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	c := newCrowd(t, 2*minSetsForFloorFilter)
	floors := c.store.Floors()
	randomKey := func() wire.PublicationKey {
		return wire.PublicationKey{Sequence: 1 + random.Uint64N(200), N: 1 + random.Uint64N(5)}
	}

	shortcuts := 0
	for range 2000 {
		c.now += random.Int64N(4 * second)
		r := c.readers[random.IntN(len(c.readers))]
		to := r.subscriber(1)
		if to.SessionSlot%2 == 0 {
			r = nil // an ordinary subscription
		}
		floors.RecordPast(c.now, to, r, Past{Events: []PastEvent{{PublicationKey: randomKey()}}})

		k := randomKey()
		f := c.beginPublication(k.Sequence, k.N)
		if floors.isAboveAllFloors(1, f) {
			shortcuts++
		}
		for i, r := range c.readers {
			if got, want := floors.Hides(r.subscriber(1), f), floors.Covers(r.subscriber(1), k); got != want {
				t.Fatalf("%+v is hidden from viewer %d: got %t, want %t", k, i, got, want)
			}
		}
	}

	if shortcuts == 0 {
		t.Error("the filter has never saved a search")
	}
}
