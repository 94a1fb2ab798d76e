package app

import (
	"context"
	"fmt"
	"sync"
	"time"

	"kleeblatt/internal/testing/task"
)

// delivery is an event, or a member of a room, as one user receives it.
type delivery struct {
	user   string
	topic  topic
	event  int64
	member string
}

// ledger has the deliveries that are due, and the first failure. It is safe for concurrent use.
type ledger struct {
	mu  sync.Mutex
	due map[delivery]bool
	err error
}

func newLedger() *ledger { return &ledger{due: map[delivery]bool{}} }

func (l *ledger) expect(d delivery) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.due[d] = true
}

func (l *ledger) receive(d delivery) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.due[d] && l.err == nil {
		l.err = fmt.Errorf("an unexpected or duplicate delivery: %+v", d)
	}
	delete(l.due, d)
}

func (l *ledger) receiveEvent(user string, t topic, e event) {
	if e.Text != eventText {
		l.fail(fmt.Errorf("%s received a damaged event: %+v", user, e))
	}
	l.receive(delivery{user: user, topic: t, event: e.ID})
}

// fail records err, which may be nil.
func (l *ledger) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil {
		l.err = err
	}
}

// await waits until no delivery is due, or a client has failed.
func (l *ledger) await(ctx context.Context) error {
	task.Until(ctx, time.Millisecond, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.err != nil || len(l.due) == 0
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	for d := range l.due {
		return fmt.Errorf("%d deliveries are missing, such as %+v", len(l.due), d)
	}
	return nil
}
