package eventstore

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// useSequence changes a sequence as a publication would.
func (r *SessionReader) useSequence(id uint64, change func(*onceSequenceState)) {
	r.store.currentDelivery.deliverySerial++
	x := r.onceSequences.editCurrent(id, r.store)
	change(x)
	r.onceSequences.commit(len(r.onceSequences.handles)-1, x, r.store)
}

// promisedSequence is a sequence whose retries a viewer must not get.
type promisedSequence struct {
	id, seq uint64
	usedAt  int64
}

// Viewers miss different events, resume and let sequences expire. Each must still get every new
// event, and no retry within the documented limits.
func TestSharedSequencesAgainstAListPerViewer(t *testing.T) {
	for seed, writers := range []uint64{3, 20, 300, 1100, 5000} {
		random := rand.New(rand.NewPCG(uint64(seed), 1))
		c := newCrowd(t, 4)
		promised := make([][]promisedSequence, len(c.readers))
		highest := map[[2]uint64]uint64{} // by viewer and sequence
		latest := map[uint64]uint64{}

		for range 20_000 {
			switch i := random.IntN(len(c.readers)); random.IntN(4000) {
			case 0, 1:
				c.readers[i].sendPosition()
				c.reconnect(i)
				c.settle()
			case 2:
				c.now += random.Int64N(7 * minute)
				c.settle()
			}

			c.now += random.Int64N(100 * millisecond)
			id := 1 + random.Uint64N(writers)
			latest[id] = max(latest[id]+random.Uint64N(2), 1)
			seq := latest[id]
			f := c.beginPublication(id, seq)
			mayTry := c.store.PrepareLiveAdmission(f, 1) && random.IntN(4) > 0

			for i, r := range c.readers {
				if random.IntN(5) == 0 {
					continue
				}

				isRetry := false
				if at := slices.IndexFunc(promised[i], func(p promisedSequence) bool { return p.id == id }); at >= 0 {
					p := promised[i][at]
					isRetry = p.seq == seq && c.now-p.usedAt <= onceSequenceRetention
					promised[i] = slices.Delete(promised[i], at, at+1)
				}

				key := [2]uint64{uint64(i), id}
				isDelivered := (mayTry && r.TryAdmitLive()) || r.AdmitEvent(f, 1)
				if isDelivered && isRetry {
					t.Fatalf("%d writers: viewer %d gets event %d of stream %d twice", writers, i, seq, id)
				}
				if !isDelivered && seq > highest[key] {
					t.Fatalf("%d writers: viewer %d lacks event %d of stream %d", writers, i, seq, id)
				}

				highest[key] = seq
				promised[i] = append(promised[i], promisedSequence{id, seq, c.now})
				promised[i] = promised[i][max(len(promised[i])-maxSequencesPerReader, 0):]
			}
			c.store.FinishLivePublication()
		}

		for _, r := range c.readers {
			r.Close()
		}
		if n := c.storedStates(); n != 0 {
			t.Errorf("%d writers: %d states remain after all viewers have left", writers, n)
		}
	}
}

func TestSkippedRangeStaysWithItsViewer(t *testing.T) {
	const sequence = 50
	c := newCrowd(t, 2)
	c.chat(sequence)
	skip := func(r *SessionReader, upTo uint64) {
		r.useSequence(sequence, func(x *onceSequenceState) { r.recordSkipped(x, skippedRange{1, 0, upTo}) })
	}

	skip(c.readers[0], 1)
	skip(c.readers[1], 1)
	skip(c.readers[0], 5)

	for i, want := range []bool{true, false} {
		if got := c.readers[i].onceSequences.find(sequence, c.store).mayLack(1, 5); got != want {
			t.Errorf("viewer %d may lack event 5: got %t, want %t", i, got, want)
		}
	}
}

func TestIdleSequencesLeaveThePosition(t *testing.T) {
	c := newCrowd(t, 1)
	c.chat(200)
	c.now += 4 * minute
	c.chat(3)

	c.now += 2 * minute
	c.settle()

	if got := len(c.positionOf(0).onceSequences); got != 3 {
		t.Errorf("the position lists %d streams, want the 3 of the last five minutes", got)
	}
}
