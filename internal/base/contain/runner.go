package contain

import (
	"iter"
	"runtime"
	"sync"
)

// Runner calls one function repeatedly, with the effect of Isolate.
type Runner struct {
	f func()

	mu        sync.Mutex // guards the fields below, and is held during a call
	resume    func() (struct{}, bool)
	stop      func() // ends the coroutine; nil if there is none
	failure   *Panic // the outcome of the last call
	isExiting bool   // the function has called runtime.Goexit
	isClosed  bool
}

// NewRunner returns a Runner for f, which the caller must close.
func NewRunner(f func()) *Runner { return &Runner{f: func() { callMarked(f) }} }

// Run calls the function, and returns nil if that has returned. The caller must not be locked to
// its thread.
func (r *Runner) Run() *Panic {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isClosed {
		return Isolate(r.f)
	}
	if r.stop == nil {
		r.resume, r.stop = iter.Pull(r.serve)
	}
	r.failure = nil
	r.resume()
	if r.isExiting {
		go r.stop() // the coroutine completes its exit, and iter.Pull then ends the goroutine that has resumed it
		r.stop = nil
		r.isExiting = false
	}
	return r.failure
}

// serve is the coroutine. It suspends itself after each call, and in the middle of an exit.
func (r *Runner) serve(yield func(struct{}) bool) {
	suspend := func() bool {
		// the runtime ends the process if the function has left a coroutine locked to its thread
		runtime.UnlockOSThread()
		return yield(struct{}{})
	}
	isStopped := false
	defer func() {
		if !isStopped {
			r.isExiting = true
			suspend()
		}
	}()
	for !isStopped {
		Call(r.f, func(p *Panic) { r.failure = p })
		isStopped = !suspend()
	}
}

// Close ends the coroutine as soon as no call is running. It does not wait for that.
func (r *Runner) Close() {
	go func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.stop != nil {
			r.stop()
		}
		r.stop = nil
		r.isClosed = true
	}()
}
