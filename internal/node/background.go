package node

import (
	"runtime"
	"sync"
	"time"

	"kleeblatt/internal/session"
	"kleeblatt/internal/worker"
)

const (
	// maxBackgroundJobs limits the jobs that wait for the background goroutine. It exceeds the
	// number of meta API list responses that can wait to be encoded, so that none of those is
	// refused.
	maxBackgroundJobs = 2 * maxPendingListResponses
	// backgroundIdleDelay is how long after the last background job the cached encoding of a meta
	// API list is released.
	backgroundIdleDelay = time.Second
)

// backgroundRunner is the goroutine that encodes large meta API responses, so that they do not
// block the cluster loop. It also starts the goroutines that transcode large payloads for the
// workers.
type backgroundRunner struct {
	jobs           chan func()
	transcodeSlots chan struct{} // a semaphore that limits transcoding to half of the CPUs
	goroutines     sync.WaitGroup
}

// startBackground starts the goroutine, which calls onIdle whenever it has had no job for a while.
func startBackground(onIdle func()) *backgroundRunner {
	b := &backgroundRunner{
		jobs:           make(chan func(), maxBackgroundJobs),
		transcodeSlots: make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1)),
	}

	b.goroutines.Go(func() {
		var idle <-chan time.Time
		for {
			select {
			case job, ok := <-b.jobs:
				if !ok {
					return
				}
				job()
				idle = time.After(backgroundIdleDelay)
			case <-idle:
				onIdle()
			}
		}
	})
	return b
}

// submit queues a job, unless too many are waiting. It must not be called after close.
func (b *backgroundRunner) submit(job func()) (accepted bool) {
	select {
	case b.jobs <- job:
		return true
	default:
		return false
	}
}

// runTranscodeJob runs a job that transcodes large payloads on its own goroutine. It must not be
// called after close.
func (b *backgroundRunner) runTranscodeJob(job func()) {
	b.goroutines.Go(func() {
		b.transcodeSlots <- struct{}{}
		job()
		<-b.transcodeSlots
	})
}

// startTranscoding transcodes large payloads outside the event loop, and notifies the worker when
// that is done.
func (e *executor) startTranscoding(c *session.Conversion) {
	e.node.env.RunTranscodeJob(func() {
		if !e.node.isClosing.Load() {
			c.Run()
			e.postInput(worker.Input{Kind: worker.InPayloadConverted})
		}
	})
}

// close waits for the queued jobs and stops the goroutine.
func (b *backgroundRunner) close() {
	close(b.jobs)
	b.goroutines.Wait()
}
