package node

import (
	"bytes"
	"testing"

	"kleeblatt/internal/route/topics"
)

func TestBatchKeepsFramesInOrderWithTheirAddresses(t *testing.T) {
	t.Parallel()
	var pool batchPool
	b := pool.Get()
	want := [][]byte{[]byte("one"), {}, bytes.Repeat([]byte("x"), 70_000)}
	for i, f := range want {
		b.Append(frameAddr{FromSlot: uint8(i), To: topics.NodeSet{2, uint64(i)}, Lane: uint64(i) << 40}, f)
	}
	i := 0
	b.ForEach(func(a *frameAddr, f []byte) {
		if a.FromSlot != uint8(i) || a.To != (topics.NodeSet{2, uint64(i)}) || a.Lane != uint64(i)<<40 ||
			!bytes.Equal(f, want[i]) {
			t.Fatalf("frame %d: %v, %d bytes", i, a, len(f))
		}
		i++
	})
	if i != len(want) || len(b.frameHeaders) != len(want) {
		t.Fatalf("%d frames of %d", i, len(want))
	}
	pool.Put(b)
}

func TestBatchPanicsWhenUsedAfterPut(t *testing.T) {
	t.Parallel()
	var pool batchPool
	b := pool.Get()
	pool.Put(b)
	defer func() {
		if recover() == nil {
			t.Fatal("a batch that was put back could be used")
		}
	}()
	b.Append(frameAddr{}, nil)
}

func TestBatchAllocNothingInSteadyState(t *testing.T) {
	b := new(frameBatch) // a Pool would lose batches to garbage collection and the race detector
	f := make([]byte, 150)
	n := 0
	count := func(*frameAddr, []byte) { n++ }
	if a := testing.AllocsPerRun(200, func() {
		for range 64 {
			b.Append(frameAddr{FromSlot: 1}, f)
		}
		b.ForEach(count)
		b.reset()
	}); a != 0 {
		t.Fatalf("%v allocations per batch", a)
	}
}
