package client

import (
	"context"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"runtime"
	"sync"
	"syscall"
	"time"

	"kleeblatt/internal/base/errno"
)

// maxBatchBytes is the size in bytes at which a batch takes no further message, and senders wait.
const maxBatchBytes = 32 << 10

// maxSpareBytes is the largest buffer that a batchWriter keeps for its next batch.
const maxSpareBytes = 4 * maxBatchBytes

// largeBatches holds the larger buffers, until the garbage collector takes them.
var largeBatches sync.Pool

// batchWriter combines the messages of concurrent senders into one write, because a system call
// costs more than all other work for a small message.
//
// Each sender locks it and adds its message. If no write is in progress, the sender then writes as
// much as the socket takes at once. A goroutine writes the rest and the batches that follow. So a
// sender can give up at its deadline, and never leaves half a frame behind.
type batchWriter struct {
	conn  messageConn
	out   *sharedConn
	eager eagerWriter // guarded by out.mu
	// firstInLine is held by the sender that has waited longest for capacity.
	firstInLine chan struct{}

	mu             sync.Mutex // never held during a write
	fullBatches    [][]byte   // the batches that precede frames, oldest first
	frames         []byte     // the batch to which senders add
	spare          []byte     // an empty buffer for the next batch
	waitingSenders int        // the number of senders that wait for capacity

	// The total size of the frames that have been added, taken for a write, and written.
	addedBytes, takenBytes, writtenBytes int64

	isWriting    bool      // a sender or a goroutine is responsible for writing all batches
	blockedSince time.Time // when the goroutine's current write began, or zero
	batchTaken   broadcast // a write has begun, so there may be capacity
	writeEnded   broadcast
	err          error // the error of the first write that failed
}

func newBatchWriter(conn messageConn) *batchWriter {
	out, _ := conn.connAndReader()
	return &batchWriter{conn: conn, out: out, eager: newEagerWriter(out.conn), firstInLine: make(chan struct{}, 1)}
}

// lock makes the caller the only sender, until it calls unlock or unlockAfterWrite. It does not
// wait for capacity, so the caller must bound the messages that it adds.
func (w *batchWriter) lock() { w.mu.Lock() }

// lockWithCapacity is like lock, but first waits while a full batch waits. It fails if ctx ends
// during that wait.
func (w *batchWriter) lockWithCapacity(ctx context.Context) error {
	w.mu.Lock()
	if !w.isFull() && w.waitingSenders == 0 {
		return nil
	}

	w.waitingSenders++
	w.mu.Unlock()

	var err error
	select {
	case w.firstInLine <- struct{}{}:
		defer func() { <-w.firstInLine }()
	case <-ctx.Done():
		err = context.Cause(ctx)
	}

	w.mu.Lock()
	for err == nil && w.isFull() {
		err = w.await(ctx, &w.batchTaken)
	}

	w.waitingSenders--
	if err != nil {
		w.unlock(false) // an earlier sender may have left its write to this one
	}
	return err
}

// lockIfBelow is like lock, but fails if limit bytes are waiting.
func (w *batchWriter) lockIfBelow(limit int64) bool {
	w.mu.Lock()
	if w.waitingBytes() >= limit {
		w.mu.Unlock()
		return false
	}
	return true
}

// add appends a message. It fails only with ErrTooLarge.
func (w *batchWriter) add(message []byte) (err error) {
	if len(w.frames) >= maxBatchBytes {
		w.fullBatches = append(w.fullBatches, w.frames)
		w.frames = w.spare
		w.spare = nil
		if w.frames == nil && len(message) < maxBatchBytes { // this batch is likely to fill too
			w.frames = make([]byte, 0, maxBatchBytes+len(message))
		}
	}

	if len(message) > maxBatchBytes && cap(w.frames)-len(w.frames) < len(message) {
		if large, ok := largeBatches.Get().(*[]byte); ok {
			w.frames = append((*large)[:0], w.frames...)
		}
	}

	before := len(w.frames)
	w.frames, err = w.conn.appendFrame(w.frames, message, rand.Uint64())
	w.addedBytes += int64(len(w.frames) - before)
	return err
}

// addRawSocketPing appends a PING. Unlike messageConn.ping, it cannot block.
func (w *batchWriter) addRawSocketPing() {
	payload := binary.BigEndian.AppendUint64(nil, w.out.pingCounter.Add(1))
	w.frames = appendRawSocketFrame(w.frames, rawPingFrame, payload)
	w.addedBytes += int64(rawHeaderSize + len(payload))
}

func (w *batchWriter) waitingBytes() int64 { return w.addedBytes - w.takenBytes }

func (w *batchWriter) isFull() bool { return w.waitingBytes() >= maxBatchBytes }

// unlock starts to write the batch, unless a write is in progress. If it fails, the session ends.
//
// expectMore means that other goroutines are likely to send soon. Those that are ready to run then
// get to add their messages first.
func (w *batchWriter) unlock(expectMore bool) {
	w.startWriting(expectMore)
	w.mu.Unlock()
}

// unlockAfterWrite is like unlock, but returns only when the batch has been written. It is for
// messages without a response, whose senders have no other way to learn of a failure, which is
// ErrLost. If ctx ends first, the batch is still written.
func (w *batchWriter) unlockAfterWrite(ctx context.Context, expectMore bool) (err error) {
	defer w.mu.Unlock()

	end := w.addedBytes
	w.startWriting(expectMore)
	for w.writtenBytes < end {
		if w.err != nil {
			return ErrLost
		}
		if err != nil {
			return err
		}
		err = w.await(ctx, &w.writeEnded)
	}
	return nil
}

// blockedFor returns the duration of the current write. A failed write counts as endless. The
// caller has not locked w.
func (w *batchWriter) blockedFor() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()

	switch {
	case w.err != nil:
		return math.MaxInt64
	case w.blockedSince.IsZero():
		return 0
	}
	return time.Since(w.blockedSince)
}

// broadcast wakes all goroutines in batchWriter.await. It is nil unless one waits.
type broadcast chan struct{}

func (b *broadcast) signal() {
	if *b != nil {
		close(*b)
		*b = nil
	}
}

// await releases w.mu until b is signaled.
func (w *batchWriter) await(ctx context.Context, b *broadcast) error {
	if *b == nil {
		*b = make(broadcast)
	}
	signaled := *b

	w.mu.Unlock()
	defer w.mu.Lock()
	select {
	case <-signaled:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// startWriting makes sure that all batches will be written. It releases w.mu meanwhile, but does
// not block.
func (w *batchWriter) startWriting(expectMore bool) {
	// Senders that have waited fill the batch first. Otherwise each would need a write of its own.
	hasNextSender := w.waitingSenders > 0 && !w.isFull()
	if w.isWriting || w.waitingBytes() == 0 || hasNextSender {
		return
	}
	w.isWriting = true

	if expectMore && !w.isFull() {
		w.mu.Unlock()
		runtime.Gosched()
		w.mu.Lock()
	}

	if w.err != nil || !w.out.mu.TryLock() {
		go w.writeAll()
		return
	}

	batch := w.takeBatch()
	w.mu.Unlock()
	w.out.recordWrite(len(batch))
	isWritten := w.eager.start(batch)
	if isWritten {
		w.out.mu.Unlock()
	}
	w.mu.Lock()

	if !isWritten {
		w.blockedSince = time.Now()
		go w.finishWrite(batch)
		return
	}

	w.endWrite(batch, nil)
	w.isWriting = w.waitingBytes() > 0 || w.out.hasQueuedControls()
	if w.isWriting {
		go w.writeAll()
	}
}

// finishWrite continues a write of startWriting, from which it has taken over w.out.mu.
func (w *batchWriter) finishWrite(batch []byte) {
	err := w.out.setWriteDeadline(len(batch))
	if err == nil {
		err = w.eager.finish()
	}
	w.out.mu.Unlock()

	w.mu.Lock()
	defer w.mu.Unlock()
	w.endWrite(batch, err)
	w.writeAllLocked()
}

// writeAll writes until no frame waits.
func (w *batchWriter) writeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writeAllLocked()
}

func (w *batchWriter) writeAllLocked() {
	// A ping that measures the previous batch must precede the next one.
	if w.err == nil && w.out.hasQueuedControls() {
		w.blockedSince = time.Now()
		w.mu.Unlock()
		w.out.flushControls()
		w.mu.Lock()
		w.blockedSince = time.Time{}
	}

	for w.waitingBytes() > 0 {
		batch := w.takeBatch()
		if w.err != nil { // part of a frame may have been sent, so nothing can follow
			continue
		}

		w.blockedSince = time.Now()
		w.mu.Unlock()
		err := w.out.writeFramed(batch)
		w.mu.Lock()
		w.endWrite(batch, err)
	}
	w.isWriting = false
}

func (w *batchWriter) takeBatch() (batch []byte) {
	if len(w.fullBatches) > 0 {
		batch = w.fullBatches[0]
		w.fullBatches[0] = nil
		w.fullBatches = w.fullBatches[1:]
	} else {
		batch = w.frames
		w.frames = w.spare
		w.spare = nil
	}

	w.takenBytes += int64(len(batch))
	w.batchTaken.signal()
	return batch
}

func (w *batchWriter) recycle(batch []byte) {
	if cap(batch) > maxSpareBytes {
		largeBatches.Put(new(batch))
	} else {
		w.spare = batch[:0]
	}
}

// endWrite records the outcome of a write. After an error it closes the connection, so the reader
// ends the session and fails its requests.
func (w *batchWriter) endWrite(batch []byte, err error) {
	w.recycle(batch)
	w.blockedSince = time.Time{}
	w.err = err
	w.writeEnded.signal()

	switch {
	case err == nil:
		w.writtenBytes += int64(len(batch))
	case errno.Is(err, syscall.EPIPE, syscall.ECONNRESET): // the reader first gets time to read the router's reason
		time.AfterFunc(closeTimeout, w.conn.close)
	default:
		go w.conn.close()
	}
}
