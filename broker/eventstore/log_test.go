package eventstore

import (
	"encoding/binary"
	"slices"
	"testing"

	"kleeblatt/internal/route/wire"

	"pgregory.net/rapid"
)

// A log is compared with a plain list of everything that was appended. Whatever it has evicted, a
// read returns exactly the events above both the cursor and the subscription's lost, in order, and
// its bytes add up.
func TestLogAgainstAList(t *testing.T) {
	type event struct {
		number uint64
		keys   []uint64
	}
	someKeys := rapid.SliceOfNDistinct(rapid.Uint64Range(1, 4), 1, 3, rapid.ID)
	rapid.Check(t, func(t *rapid.T) {
		l := newLog(wire.Source{}, new(bufferShares))
		now := int64(0)
		var all []event
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				l.latestNumber += rapid.Uint64Range(1, 3).Draw(t, "step")
				e := event{l.latestNumber, someKeys.Draw(t, "keys")}
				all = append(all, e)
				l.append(timedPublicationNumber{l.latestNumber, now},
					make([]byte, rapid.SampledFrom([]int{1, 300, maxSmallFrameBytes + 1}).Draw(t, "size")), e.keys)
			},
			"age": func(t *rapid.T) {
				now += rapid.SampledFrom([]int64{second, maxRecordAge, maxEmptyBufferAge}).Draw(t, "time")
				l.removeExpired(now)
			},
			"evict": func(t *rapid.T) {
				if l.usedMemoryBytes > 0 {
					l.evictOldest()
				}
			},
			"trim": func(t *rapid.T) {
				if b := l.buffersBySubscriptionKey[someKeys.Draw(t, "keys")[0]]; b != nil && len(b.records) > 0 {
					l.evictUpTo(b, b.records[0].timedPublicationNumber)
				}
			},
			"": func(t *rapid.T) {
				keys := someKeys.Draw(t, "keys")
				cursor := rapid.Uint64Range(0, l.latestNumber).Draw(t, "cursor")
				var got, want []uint64
				if upTo := l.forEachRecordAfter(keys, cursor, func(r *publicationRecord) bool {
					got = append(got, r.number)
					return true
				}); upTo != l.latestNumber {
					t.Fatalf("read up to %d of %d", upTo, l.latestNumber)
				}
				for _, e := range all {
					if e.number > cursor && slices.ContainsFunc(keys, func(k uint64) bool {
						return slices.Contains(e.keys, k) && e.number > l.lostUpTo(k).number
					}) {
						want = append(want, e.number)
					}
				}
				if !slices.Equal(got, want) {
					t.Fatalf("read %v, want %v", got, want)
				}
				bytes := len(l.buffersBySubscriptionKey) * bufferOverheadBytes
				for _, e := range l.records {
					if !e.isEvicted() {
						bytes += e.record.memoryBytes()
					}
				}
				if bytes != l.usedMemoryBytes {
					t.Fatalf("%d bytes are counted as %d", bytes, l.usedMemoryBytes)
				}
				uncharged := 0
				unlisted := 0
				for _, b := range l.buffersBySubscriptionKey {
					uncharged += b.bytes + bufferOverheadBytes
					unlisted += min(len(b.records), 1)
				}
				for _, x := range l.realmMemoryShares.list {
					uncharged -= x.usedAmount
					unlisted -= len(x.items)
				}
				if uncharged != 0 || unlisted != 0 {
					t.Fatalf("the shares lack %d bytes and %d buffers", uncharged, unlisted)
				}
			},
		})
	})
}

// A log reuses the memory of the records that it evicts, and still holds the right frames.
func TestSteadyLogDoesNotAllocate(t *testing.T) {
	t.Run("full budget", func(t *testing.T) { checkSteadyLog(t, 60_000, 0) })
	t.Run("full budget with blocks", func(t *testing.T) { checkSteadyLog(t, 250_000, 0) })
	t.Run("expiring records", func(t *testing.T) { checkSteadyLog(t, DefaultMaxBytes, 100*millisecond) })
}

func checkSteadyLog(t *testing.T, budget int, interval int64) {
	s := newTestNode(1, budget).store
	l := s.ownLog
	frame := make([]byte, 200)
	appendEvents := func() {
		for range 1000 {
			binary.BigEndian.PutUint64(frame, s.NextPublicationNumber())
			s.BufferPublication(s.now+interval, frame, []uint64{l.latestNumber % 3})
		}
	}
	appendEvents()

	if n := testing.AllocsPerRun(100, appendEvents); n != 0 {
		t.Errorf("1,000 events take %v allocations", n)
	}
	checkFrames(t, l)
}

// checkFrames checks that each frame begins with its record's number.
func checkFrames(t rapid.TB, l *publicationLog) {
	for _, e := range l.records {
		if !e.isEvicted() && binary.BigEndian.Uint64(e.record.frame) != e.number {
			t.Fatalf("record %d has the frame %x", e.number, e.record.frame)
		}
	}
}

// However topics grow, shrink and overlap, blocks neither corrupt frames nor hold much more memory
// than the budget counts.
func TestBlocksStayWithinTheBudget(t *testing.T) {
	someKeys := rapid.SampledFrom([][]uint64{{1}, {1}, {2}, {3}, {1, 2}})
	rapid.Check(t, func(t *rapid.T) {
		l := newLog(wire.Source{}, new(bufferShares))
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				keys := someKeys.Draw(t, "keys")
				maxBytes := rapid.SampledFrom([]int{50, 300, 3000}).Draw(t, "size")
				frame := make([]byte, 8+maxBytes)
				for i := range rapid.SampledFrom([]int{1, 30, 1000}).Draw(t, "count") {
					l.latestNumber++
					binary.BigEndian.PutUint64(frame, l.latestNumber)
					l.append(timedPublicationNumber{number: l.latestNumber}, frame[:8+i*37%maxBytes], keys)
				}
			},
			"trim": func(t *rapid.T) {
				if b := l.buffersBySubscriptionKey[someKeys.Draw(t, "keys")[0]]; b != nil && len(b.records) > 0 {
					left := rapid.IntRange(0, len(b.records)-1).Draw(t, "left")
					l.evictUpTo(b, b.records[len(b.records)-1-left].timedPublicationNumber)
				}
			},
			"": func(t *rapid.T) {
				checkFrames(t, l)

				unusedBytes := l.spares.blocks.bytes
				isCounted := map[*frameBlock]bool{}
				for _, e := range l.records {
					if r := e.record; !e.isEvicted() && r.block != nil {
						unusedBytes -= len(r.frame)
						if !isCounted[r.block] {
							unusedBytes += cap(r.block.bytes)
							isCounted[r.block] = true
						}
					}
				}
				if unusedBytes > l.usedMemoryBytes/2 {
					t.Fatalf("a log of %d bytes has %d unused bytes in blocks", l.usedMemoryBytes, unusedBytes)
				}
			},
		})
	})
}
