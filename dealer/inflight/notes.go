package inflight

import "kleeblatt/internal/base/pagedarray"

const (
	// maxTotalBufferBytes limits the total size of the buffers that are attached to the calls or
	// invocations of one table. When the limit is reached, a progressive call cannot buffer chunks
	// and a call cannot be stored for rerouting, but ordinary calls still work. The router checks
	// its own per-caller limits before this one.
	maxTotalBufferBytes = 48 << 20
	// maxSpareBuffers and maxSpareBufferBytes limit the number and the capacity of the buffers that
	// a table holds for reuse, so that the memory of a burst is released afterwards.
	maxSpareBuffers     = 64
	maxSpareBufferBytes = 16 << 10
)

// recordBuffers holds the buffers that the router attaches to calls or invocations with the Note
// methods. Each buffer is freed when its call or invocation is closed.
type recordBuffers struct {
	byRecord     pagedarray.Array[[]byte] // the buffer of each call or invocation, by its index
	spareBuffers [][]byte
	bufferCount  int // the number of buffers in use
	totalBytes   int // the total length of the buffers in use

	onDiscard func(record uint32) // is called when a buffer is truncated or freed; see Invocations.WatchNotes
}

// write appends b to the buffer of record i. It returns false if that would exceed
// maxTotalBufferBytes.
func (r *recordBuffers) write(i uint32, b []byte) bool {
	if r.totalBytes+len(b) > maxTotalBufferBytes {
		return false
	}

	buffer := r.byRecord.AtOrAllocate(i)
	isNew := *buffer == nil
	if isNew && len(r.spareBuffers) > 0 {
		last := len(r.spareBuffers) - 1
		*buffer = r.spareBuffers[last]
		r.spareBuffers = r.spareBuffers[:last]
	}

	*buffer = append(*buffer, b...)
	if isNew && *buffer != nil {
		r.bufferCount++
	}
	r.totalBytes += len(b)
	return true
}

// truncate shortens the buffer of record i to length bytes.
func (r *recordBuffers) truncate(i uint32, length int) {
	if buffer := r.byRecord.AtOrNil(i); buffer != nil && length < len(*buffer) {
		r.totalBytes -= len(*buffer) - length
		*buffer = (*buffer)[:length]
		if r.onDiscard != nil {
			r.onDiscard(i)
		}
	}
}

func (r *recordBuffers) read(i uint32) []byte {
	if buffer := r.byRecord.AtOrNil(i); buffer != nil {
		return *buffer
	}
	return nil
}

// freeBuffer frees the buffer of record i.
func (r *recordBuffers) freeBuffer(i uint32) {
	buffer := r.byRecord.AtOrNil(i)
	if buffer == nil || *buffer == nil {
		return
	}

	r.bufferCount--
	r.totalBytes -= len(*buffer)
	if len(r.spareBuffers) < maxSpareBuffers && cap(*buffer) <= maxSpareBufferBytes {
		r.spareBuffers = append(r.spareBuffers, (*buffer)[:0])
	}
	*buffer = nil

	if r.onDiscard != nil {
		r.onDiscard(i)
	}
}

// Note appends the given bytes to a buffer that is attached to the call. The router stores there
// the data that it needs to continue a progressive call. Note returns false if the table's buffers
// would exceed their total size limit.
func (cs *Calls) Note(c *Call, more []byte) bool { return cs.attachedBuffers.write(c.slabIndex, more) }

// Noted returns the data that [Calls.Note] has stored for the call, or nil if there is none. The
// slice is valid until the next call of Note or until the call is closed.
func (cs *Calls) Noted(c *Call) []byte { return cs.attachedBuffers.read(c.slabIndex) }

// Forget truncates the data that [Calls.Note] has stored for the call to the given length.
func (cs *Calls) Forget(c *Call, length int) { cs.attachedBuffers.truncate(c.slabIndex, length) }

// Note appends the given bytes to a buffer that is attached to the invocation. The router stores
// the call there so that it can reroute the call to another callee. Note returns false if the
// table's buffers would exceed their total size limit.
func (invs *Invocations) Note(v *Invocation, more []byte) bool {
	return invs.attachedBuffers.write(v.slabIndex, more)
}

// Noted returns the data that [Invocations.Note] has stored for the invocation, or nil if there is
// none. The slice is valid until the next call of Note or until the invocation is closed.
func (invs *Invocations) Noted(v *Invocation) []byte { return invs.attachedBuffers.read(v.slabIndex) }

// Forget discards the data that [Invocations.Note] has stored for the invocation.
func (invs *Invocations) Forget(v *Invocation) { invs.attachedBuffers.truncate(v.slabIndex, 0) }

// NoteBytes returns the total size of the data that [Invocations.Note] has stored for the open
// invocations.
func (invs *Invocations) NoteBytes() int { return invs.attachedBuffers.totalBytes }

// WatchNotes sets a function that is called when Forget or Close discards the data that
// [Invocations.Note] has stored. That function must not call any method of the table except
// WatchNotes. Passing nil removes the function.
func (invs *Invocations) WatchNotes(discarded func(*Invocation)) {
	invs.attachedBuffers.onDiscard = nil
	if discarded != nil {
		invs.attachedBuffers.onDiscard = func(i uint32) { discarded(invs.invocations.recordAt(i)) }
	}
}
