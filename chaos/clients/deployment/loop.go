package deployment

import (
	"context"
	"sync"
	"time"

	"kleeblatt/internal/testing/task"
)

// Wake-ups cost more than messages, so inputs wait for the loop's next turn, and longer timers
// expire together.
const (
	loopInterval = 10 * time.Millisecond
	timerSlack   = 100 * time.Millisecond
)

// A loop runs all code of a batch's rooms in one goroutine. Only post, after and call may be used
// by others.
type loop struct {
	startedAt time.Time
	// now is when the running function was posted, since the start.
	now time.Duration

	mu    sync.Mutex
	inbox []input
}

type input struct {
	at  time.Duration
	run func()
}

// post queues a function. It never blocks, because an adapter's reader must keep reading while the
// loop writes to that adapter.
func (l *loop) post(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inbox = append(l.inbox, input{time.Since(l.startedAt), f})
}

// after posts a function after about this delay.
func (l *loop) after(delay time.Duration, f func()) {
	if delay > timerSlack {
		delay = time.Until(time.Now().Add(delay).Round(timerSlack))
	}
	time.AfterFunc(delay, func() { l.post(f) })
}

// call runs a function in the loop, and waits for it unless ctx ends.
func (l *loop) call(ctx context.Context, f func()) {
	done := make(chan struct{})
	l.post(func() {
		defer close(done)
		f()
	})

	select {
	case <-done:
	case <-ctx.Done():
	}
}

// run runs the posted functions until ctx ends.
func (l *loop) run(ctx context.Context) {
	for task.Pause(ctx, loopInterval) == nil {
		l.mu.Lock()
		inputs := l.inbox
		l.inbox = nil
		l.mu.Unlock()

		for _, in := range inputs {
			l.now = in.at
			in.run()
		}
	}
}
