package node

import (
	"sync"

	"kleeblatt/internal/route/topics"
)

// Loops exchange frames in batches, each of which holds many frames back to back in one buffer.
// During an iteration, the producing loop fills one batch per receiving loop, and hands it over at
// the end. The receiver reads the frames in place and returns the batch to the batchPool for reuse.
// A handover therefore costs one lock and one wake-up per receiver and iteration, regardless of the
// number of frames, and frames need no reference counts.
//
//	producer:  Append Append Append ──hand over──▶ consumer: Each ──Put──▶ pool
//
// A batch belongs to the loop that received it last. Using it after Put panics.

// frameAddr identifies the node that a frame comes from, or the nodes that it goes to.
type frameAddr struct {
	FromSlot uint8 // the slot of the sending node; 0 is the local node
	// IsTestamentCopy is set on a copy of a published testament that is meant for the session
	// directory. The copy travels in the batch for worker 0, but goes to the cluster loop.
	IsTestamentCopy bool
	To              topics.NodeSet // the destination nodes of an outgoing frame
	Lane            uint64         // the link lane of an outgoing frame
}

// frameBatch is a sequence of frames with their addresses. The zero value is empty and usable.
type frameBatch struct {
	frames         []byte // the frames, back to back
	frameHeaders   []frameHeader
	backlogBytes   int // the size that the batch adds to a mailbox's backlog; see BacklogBytes
	returnedToPool bool
}

// frameHeader describes one frame in a batch.
type frameHeader struct {
	addr      frameAddr
	endOffset int // the offset in the batch's buffer at which the frame ends
}

const (
	// frameOverheadBytes is the number of bytes that a mailbox charges for each frame in addition
	// to its length.
	frameOverheadBytes = 13
	// maxPooledBatchBytes is the capacity of the largest batch buffer that is reused, so that the
	// memory of a burst is released afterwards.
	maxPooledBatchBytes = 1 << 20
)

// Append copies a frame to the end of the batch.
func (b *frameBatch) Append(a frameAddr, frame []byte) {
	b.panicIfReturned()
	b.frames = append(b.frames, frame...)
	b.frameHeaders = append(b.frameHeaders, frameHeader{a, len(b.frames)})
	b.backlogBytes += (frameOverheadBytes + len(frame)) * max(a.To.Len(), 1)
}

// BacklogBytes returns the size that the batch adds to a mailbox's backlog. A frame counts once for
// each destination node, because each link holds a copy.
func (b *frameBatch) BacklogBytes() int { return b.backlogBytes }

// ForEach calls f with each frame in the order in which they were appended. The frame points into
// the batch's buffer.
func (b *frameBatch) ForEach(f func(a *frameAddr, frame []byte)) {
	b.panicIfReturned()
	start := 0
	for i := range b.frameHeaders {
		h := &b.frameHeaders[i]
		f(&h.addr, b.frames[start:h.endOffset:h.endOffset])
		start = h.endOffset
	}
}

func (b *frameBatch) panicIfReturned() {
	if b.returnedToPool {
		panic("node: batch used after it was put back")
	}
}

// batchPool recycles batches. It is safe for use from several goroutines.
type batchPool struct{ pool sync.Pool }

// Get returns an empty batch.
func (p *batchPool) Get() *frameBatch {
	if b, ok := p.pool.Get().(*frameBatch); ok {
		b.returnedToPool = false
		return b
	}
	return new(frameBatch)
}

// Put makes b available for reuse. The caller must not use it again.
func (p *batchPool) Put(b *frameBatch) {
	b.panicIfReturned()
	b.reset()
	b.returnedToPool = true
	p.pool.Put(b)
}

// reset empties the batch. It reuses the buffer unless that exceeds maxPooledBatchBytes.
func (b *frameBatch) reset() {
	if cap(b.frames) > maxPooledBatchBytes {
		b.frames = nil
		b.frameHeaders = nil
	}
	b.frames = b.frames[:0]
	b.frameHeaders = b.frameHeaders[:0]
	b.backlogBytes = 0
}
