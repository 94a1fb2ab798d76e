package client

import (
	"cmp"
	"container/list"
	"context"
	"math"
	"sync"

	"kleeblatt/internal/wamp/codec"
)

// turnQueue is a semaphore for the calls of bulk work, whose size can change.
type turnQueue struct {
	mu      sync.Mutex
	limit   int
	taken   int
	waiters list.List // of chan struct{}, oldest first; it is empty while a turn is free
}

// setCallLimit leaves a quarter of the router's limit to other calls.
func (q *turnQueue) setCallLimit(calls uint64) {
	calls = min(cmp.Or(calls, fallbackCallLimit), math.MaxInt32)

	q.mu.Lock()
	defer q.mu.Unlock()
	q.limit = int(max(calls*3/4, 1))
	q.grantFreeTurns()
}

// take takes a free turn and returns nil. Otherwise it returns a new waiter, whose channel is
// closed when it has a turn.
func (q *turnQueue) take() (waiter *list.Element, granted chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.taken < q.limit {
		q.taken++
		return nil, nil
	}

	granted = make(chan struct{})
	return q.waiters.PushBack(granted), granted
}

// abandon removes a waiter, or passes on the turn that it has got meanwhile.
func (q *turnQueue) abandon(waiter *list.Element, granted chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	select {
	case <-granted:
		q.taken--
		q.grantFreeTurns()
	default:
		q.waiters.Remove(waiter)
	}
}

func (q *turnQueue) end() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.taken--
	q.grantFreeTurns()
}

func (q *turnQueue) hasFree() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.taken < q.limit
}

// grantFreeTurns is called with q.mu held.
func (q *turnQueue) grantFreeTurns() {
	for q.taken < q.limit && q.waiters.Len() > 0 {
		q.taken++
		close(q.waiters.Remove(q.waiters.Front()).(chan struct{}))
	}
}

// TakeTurn waits until bulk work may have another call in flight. After a success, the caller must
// call EndTurn. If the session ends or is replaced first, the error is [ErrNotSent].
func (c Connection) TakeTurn(ctx context.Context) error {
	waiter, granted := c.session.turns.take()
	if waiter == nil {
		return nil
	}

	err := c.session.awaitSignal(ctx, granted)
	if err != nil {
		c.session.turns.abandon(waiter, granted)
	}
	return err
}

// EndTurn passes a turn on to the call that has waited longest.
func (c Connection) EndTurn() { c.session.turns.end() }

// HasFreeTurn reports whether TakeTurn would return at once.
func (c Connection) HasFreeTurn() bool { return c.session.turns.hasFree() }

// onNewLimits handles the event with which the router announces the limits after a reload.
func (s *session) onNewLimits(m *codec.Message) {
	args, _ := codec.ReadPayload(s.serializer, m.Payload)
	if len(args) == 0 {
		return
	}

	limits, _ := args[0].(codec.Dict)
	for _, field := range limits {
		if calls, ok := field.Value.(uint64); ok && field.Key == "calls" {
			s.turns.setCallLimit(calls)
		}
	}
}
