package link

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

// Each unacknowledged event of a discarded window is reported once and with its beginning, wherever
// the acknowledgements have ended.
func TestDiscardedWindowReportsItsEvents(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var reported []byte
		m := &Machine{cfg: Config{OnEventLost: func(head []byte) { reported = append(reported, head[0]) }}}
		l := &m.sendLanes[1]
		l.reset()

		// The first byte of a frame is its number, and the others are 0.
		endRecords := map[byte]uint64{}
		for number := byte(1); number <= 10; number++ {
			flags := recordFlagsOf(false, random.IntN(4) > 0)
			frame := make([]byte, 1+random.IntN(3*chunkBytes>>random.IntN(8)))
			frame[0] = number
			l.addFrame(&m.chunkPool, flags, 0, frame)
			if flags == flagEvent {
				endRecords[number] = l.nextRecordNumber
			}
		}

		l.releaseAcked(&m.chunkPool, 1+random.Uint64N(l.nextRecordNumber))
		var want []byte
		for number, end := range endRecords {
			if l.firstUnackedRecord < end {
				want = append(want, number)
			}
		}
		slices.Sort(want)

		m.dropUnackedFrames()
		m.dropUnackedFrames()
		if !bytes.Equal(reported, want) {
			t.Errorf("seed %d: the events %v are reported, want %v", seed, reported, want)
		}
	}
}
