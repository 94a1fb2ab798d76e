package client

import "sync"

const (
	// jobsMax is how many events wait for the dispatcher before the reader stops reading.
	jobsMax = 1024
	// backlogMax and backlogBytesMax bound them while somebody waits for an answer of the router. The reader goes on
	// then, since it may be a handler that waits.
	backlogMax      = 1 << 16
	backlogBytesMax = 16 << 20
)

// queue holds what waits for the dispatcher, in order.
type queue struct {
	mu     sync.Mutex
	filled sync.Cond
	freed  sync.Cond
	jobs   []job
	head   int // jobs before it have been taken
	bytes  int
	askers int // how many wait for an answer
	closed bool
}

type job struct {
	run   func()
	bytes int // that it keeps in memory
}

func newQueue() *queue {
	q := &queue{}
	q.filled.L, q.freed.L = &q.mu, &q.mu
	return q
}

func (q *queue) waiting() int { return len(q.jobs) - q.head }

func (q *queue) full() bool {
	n := q.waiting()
	return n >= backlogMax || q.bytes >= backlogBytesMax || n >= jobsMax && q.askers == 0
}

// put appends a job, and waits until there is room for it.
func (q *queue) put(j job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.full() && !q.closed {
		q.freed.Wait()
	}
	q.add(j)
}

// awaitRoom waits as put does.
func (q *queue) awaitRoom() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.full() && !q.closed {
		q.freed.Wait()
	}
}

// note appends a job at once. Events cannot crowd it out: it is dropped only if as many notices wait as events may.
func (q *queue) note(run func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting() < 2*backlogMax {
		q.add(job{run: run})
	}
}

func (q *queue) add(j job) {
	if q.closed {
		return
	}
	q.jobs = append(q.jobs, j)
	q.bytes += j.bytes
	q.filled.Signal()
}

// take waits for the next job; false when the queue is closed.
func (q *queue) take() (func(), bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.waiting() == 0 && !q.closed {
		q.filled.Wait()
	}
	if q.closed {
		return nil, false
	}
	j := q.jobs[q.head]
	q.jobs[q.head] = job{}
	q.head++
	if q.head >= max(q.waiting(), jobsMax) || q.waiting() == 0 { // what is left moves to the front
		q.jobs, q.head = append(q.jobs[:0], q.jobs[q.head:]...), 0
	}
	q.bytes -= j.bytes
	q.freed.Broadcast()
	return j.run, true
}

// close ends the queue. What waits in it is dropped.
func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.jobs, q.head = nil, 0
	q.filled.Broadcast()
	q.freed.Broadcast()
}

// asking says that somebody waits for an answer, until the returned function is called.
func (q *queue) asking() (answered func()) {
	q.count(1)
	return func() { q.count(-1) }
}

func (q *queue) count(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.askers += n
	if n > 0 {
		q.freed.Broadcast()
	}
}
