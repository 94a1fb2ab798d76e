package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"kleeblatt/internal/testing/testbed"
	"kleeblatt/transport/client"
)

// A digest stands for a board's state. It depends on every value that was written, and on their
// order.
type digest uint64

func (d digest) with(value uint32) digest { return d*1099511628211 + digest(value) + 1 }

func topicOf(board int) string { return fmt.Sprintf("app.board.%d", board) }

// database holds the state and the counter of each board. It is safe for concurrent use.
type database struct {
	mu     sync.Mutex
	boards []client.Snapshot[digest]
}

func newDatabase(boards int) *database {
	return &database{boards: make([]client.Snapshot[digest], boards)}
}

func (db *database) read(board int) client.Snapshot[digest] {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.boards[board]
}

func (db *database) write(board int, value uint32) (version int64) {
	db.mu.Lock()
	defer db.mu.Unlock()
	row := &db.boards[board]
	row.Version++
	row.State = row.State.with(value)
	return row.Version
}

// backend writes to random boards, and publishes each write through one of several clients, as the
// workers of a web server do. The events of one board can therefore overtake each other.
type backend struct {
	db         *database
	publishers []*client.Client
	stopping   chan struct{}
	running    sync.WaitGroup

	mu         sync.Mutex
	writes     int
	slowestAck time.Duration
	failure    error
}

func startBackend(ctx context.Context, urls []string, db *database, writesPerSecond int) (*backend, error) {
	b := &backend{db: db, stopping: make(chan struct{})}
	for i := range urls {
		c, err := client.Dial(ctx, testbed.Rotate(urls, i), &client.Options{Serializer: client.MsgPack})
		if err != nil {
			return nil, err
		}
		b.publishers = append(b.publishers, c)
	}
	b.running.Go(func() {
		for ticks := time.Tick(time.Second / time.Duration(writesPerSecond)); ; {
			select {
			case <-ticks:
				b.running.Go(func() { b.write(ctx) })
			case <-b.stopping:
				return
			}
		}
	})
	return b, nil
}

func (b *backend) write(ctx context.Context) {
	board := rand.N(len(b.db.boards))
	value := rand.Uint32()
	version := b.db.write(board, value)
	began := time.Now()
	publisher := b.publishers[rand.N(len(b.publishers))]
	err := publisher.Publish(ctx, topicOf(board), &client.PublishOptions{Once: true, IncludeMe: true}, value,
		client.Keywords{"version": version})
	b.mu.Lock()
	defer b.mu.Unlock()
	b.writes++
	b.slowestAck = max(b.slowestAck, time.Since(began))
	if err != nil {
		b.failure = fmt.Errorf("cannot publish a write: %w", err)
	}
}

// takeSlowestAck returns the longest time from a commit to its acknowledgement since the previous
// call.
func (b *backend) takeSlowestAck() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	slowest := b.slowestAck
	b.slowestAck = 0
	return slowest.Round(time.Millisecond)
}

// stop returns the number of writes, when all are acknowledged.
func (b *backend) stop() (writes int, err error) {
	close(b.stopping)
	b.running.Wait()
	return b.writes, b.failure
}
