package node

import (
	"sync"

	"kleeblatt/broker"
)

// Frames change hands between loops in batches: many frames one behind the other in one piece of memory. The
// loop that produces frames fills one batch per receiving loop during its turn and gives it away at the end. The
// loop that receives it reads the frames in place and gives the batch back to the pool. So a hand-over costs
// one lock and one wake-up per receiving loop and turn, whatever the number of frames, and no frame needs a
// reference count.
//
//	producer's turn:  Append Append Append ──give──▶ consumer: Each ──Put──▶ pool
//
// A batch belongs to the loop that got it last. Using it after it was put back is a bug, and panics.

// frameAddr says where a frame comes from or goes to.
type frameAddr struct {
	From uint8 // the node that it comes from, by this node's numbering; 0: this one
	// Testament marks a copy for the session directory, among the frames for worker 0.
	Testament bool
	To        broker.NodeSet // the nodes that it goes to, if it is for others
	Lane      uint64         // of the link, if it is for others
}

// frameBatch is a sequence of frames with their addresses. The zero value is empty and usable.
type frameBatch struct {
	b     []byte // the frames, one behind the other
	heads []frameHead
	bytes int // see Bytes
	freed bool
}

// frameHead is what a batch knows of one frame.
type frameHead struct {
	addr frameAddr
	end  int // of the frame, in the batch's memory
}

const (
	// headWeight is what a frame counts for in a mailbox in addition to its bytes.
	headWeight = 13
	// keepBytesMax is the largest buffer that returns to the pool: one burst must not pin its memory for ever.
	keepBytesMax = 1 << 20
)

// Append copies one frame behind the others.
func (b *frameBatch) Append(a frameAddr, frame []byte) {
	b.check()
	b.b = append(b.b, frame...)
	b.heads = append(b.heads, frameHead{a, len(b.b)})
	b.bytes += (headWeight + len(frame)) * max(a.To.Len(), 1)
}

// Bytes returns the batch's weight in a mailbox. A frame counts once for each destination node, because each link keeps a copy.
func (b *frameBatch) Bytes() int { return b.bytes }

// Each calls f with each frame in the order in which they were appended. The frame aliases the batch.
func (b *frameBatch) Each(f func(a *frameAddr, frame []byte)) {
	b.check()
	start := 0
	for i := range b.heads {
		h := &b.heads[i]
		f(&h.addr, b.b[start:h.end:h.end])
		start = h.end
	}
}

func (b *frameBatch) check() {
	if b.freed {
		panic("node: batch used after it was put back")
	}
}

// batchPool recycles batches. It is safe for use from several goroutines.
type batchPool struct{ p sync.Pool }

// Get returns an empty batch.
func (p *batchPool) Get() *frameBatch {
	if b, ok := p.p.Get().(*frameBatch); ok {
		b.freed = false
		return b
	}
	return new(frameBatch)
}

// Put takes b back. The caller must not use it again.
func (p *batchPool) Put(b *frameBatch) {
	b.check()
	b.reset()
	b.freed = true
	p.p.Put(b)
}

// reset empties the batch, keeping memory that is worth keeping.
func (b *frameBatch) reset() {
	if cap(b.b) > keepBytesMax {
		b.b, b.heads = nil, nil
	}
	b.b, b.heads, b.bytes = b.b[:0], b.heads[:0], 0
}
