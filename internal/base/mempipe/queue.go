package mempipe

import (
	"io"
	"os"
	"sync"
	"time"
)

// bufferBytes limits the data in one direction that has been written but not read.
const bufferBytes = 4 << 10

var spareBuffers = sync.Pool{New: func() any { return new([bufferBytes]byte) }}

// queue is one direction of a connection.
type queue struct {
	mu             sync.Mutex
	reader, writer side
	buffer         *[bufferBytes]byte // nil while nothing is buffered
	start, end     int                // the unread part of buffer
	blockedWrite   []byte             // the unread part of a write that did not fit; nil once that write has returned
	onReadable     func()             // see Conn.NotifyWhenReadable; nil once it has been called
}

// side is the state of a queue's readers or writers. queue.mu guards it.
type side struct {
	changed  sync.Cond
	deadline time.Time
	isClosed bool
}

func newQueue() *queue {
	q := new(queue)
	q.reader.changed.L = &q.mu
	q.writer.changed.L = &q.mu
	return q
}

func (q *queue) read(p []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()

	for !q.isReadable() && !q.reader.hasTimedOut() {
		q.reader.wait()
	}
	return q.readAvailable(p)
}

func (q *queue) tryRead(p []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.readAvailable(p)
}

// isReadable reports whether a read would return data or the end of the connection.
func (q *queue) isReadable() bool { return q.isClosed() || q.buffer != nil || len(q.blockedWrite) > 0 }

// readAvailable returns 0 and no error if a read would have to wait.
func (q *queue) readAvailable(p []byte) (int, error) {
	switch {
	case q.reader.isClosed:
		return 0, io.ErrClosedPipe
	case q.reader.hasTimedOut():
		return 0, os.ErrDeadlineExceeded
	case q.buffer != nil:
		return q.readBuffered(p), nil
	case q.writer.isClosed:
		return 0, io.EOF
	case len(q.blockedWrite) == 0:
		return 0, nil
	}

	n := copy(p, q.blockedWrite)
	q.blockedWrite = q.blockedWrite[n:]
	if len(q.blockedWrite) == 0 {
		q.writer.changed.Broadcast()
	}
	return n, nil
}

func (q *queue) notifyWhenReadable(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.onReadable = f
	if q.isReadable() {
		q.wakeReaders()
	}
}

func (q *queue) wakeReaders() {
	q.reader.changed.Broadcast()

	if f := q.onReadable; f != nil {
		q.onReadable = nil
		f()
	}
}

func (q *queue) readBuffered(p []byte) int {
	n := copy(p, q.buffer[q.start:q.end])
	q.start += n
	if q.start == q.end {
		spareBuffers.Put(q.buffer)
		q.buffer = nil
		q.start = 0
		q.end = 0
	}
	return n
}

func (q *queue) write(p []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()

	for q.blockedWrite != nil { // the other write has the same deadline
		q.writer.changed.Wait()
	}
	if err := q.writeError(); err != nil {
		return 0, err
	}
	if q.appendIfFits(p) {
		return len(p), nil
	}

	q.blockedWrite = p
	defer func() {
		q.blockedWrite = nil
		q.writer.changed.Broadcast()
	}()
	q.wakeReaders()

	for len(q.blockedWrite) > 0 {
		if err := q.writeError(); err != nil {
			return len(p) - len(q.blockedWrite), err
		}
		q.writer.wait()
	}
	return len(p), nil
}

func (q *queue) tryWrite(p []byte) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.isClosed() && q.blockedWrite == nil && q.appendIfFits(p)
}

func (q *queue) appendIfFits(p []byte) bool {
	if len(p) == 0 || q.end+len(p) > bufferBytes {
		return len(p) == 0
	}

	if q.buffer == nil {
		q.buffer = spareBuffers.Get().(*[bufferBytes]byte)
	}
	q.end += copy(q.buffer[q.end:], p)
	q.wakeReaders()
	return true
}

func (q *queue) writeError() error {
	switch {
	case q.isClosed():
		return io.ErrClosedPipe
	case q.writer.hasTimedOut():
		return os.ErrDeadlineExceeded
	}
	return nil
}

func (q *queue) isClosed() bool { return q.reader.isClosed || q.writer.isClosed }

func (q *queue) close(s *side) {
	q.mu.Lock()
	defer q.mu.Unlock()
	s.isClosed = true
	q.wakeReaders()
	q.writer.changed.Broadcast()
}

func (s *side) hasTimedOut() bool { return !s.deadline.IsZero() && time.Until(s.deadline) <= 0 }

func (s *side) setDeadline(t time.Time) {
	s.changed.L.Lock()
	defer s.changed.L.Unlock()
	s.deadline = t
	s.changed.Broadcast()
}

// wait releases queue.mu until the queue changes or the deadline passes.
func (s *side) wait() {
	if !s.deadline.IsZero() {
		timer := time.AfterFunc(time.Until(s.deadline), func() {
			s.changed.L.Lock()
			defer s.changed.L.Unlock()
			s.changed.Broadcast()
		})
		defer timer.Stop()
	}
	s.changed.Wait()
}
