package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/testing/testbed"
	"kleeblatt/transport/client"
)

// A viewer is a client that shows one board.
type viewer struct {
	client *client.Client
	board  int
	synced *client.Synced[digest]
	loads  atomic.Int32
}

// viewers holds all synced clients, and counts their notices.
type viewers struct {
	db  *database
	all []*viewer

	mu         sync.Mutex
	reconnects int
	gaps       map[string]int // by reason
}

// startViewers returns when all clients show their boards.
func startViewers(ctx context.Context, urls []string, db *database, count int) (*viewers, error) {
	vs := &viewers{db: db, gaps: map[string]int{}}
	for i := range count {
		c, err := client.Dial(ctx, testbed.Rotate(urls, i),
			&client.Options{Serializer: client.MsgPack, Notify: vs.record})
		if err != nil {
			return nil, err
		}
		v := &viewer{client: c, board: i % len(db.boards)}
		v.synced, err = client.Sync(ctx, c, topicOf(v.board), client.SyncOptions[digest]{
			Load: func(context.Context) (client.Snapshot[digest], error) {
				v.loads.Add(1)
				return db.read(v.board), nil
			},
			Apply: func(state digest, e *client.Event) (digest, error) {
				var value uint32
				err := e.Decode(&value)
				return state.with(value), err
			},
		})
		if err != nil {
			return nil, err
		}
		vs.all = append(vs.all, v)
	}
	if live := vs.awaitEqual(ctx, time.Minute); live < count {
		return nil, fmt.Errorf("only %d of %d clients have loaded their board", live, count)
	}
	return vs, nil
}

func (vs *viewers) record(n client.Notice) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if n.Kind == client.Continued && n.From != "" {
		vs.reconnects++
	}
	for _, gap := range n.Gaps {
		vs.gaps[gap.Reason]++
	}
}

func (vs *viewers) count(matches func(*viewer) bool) (n int) {
	for _, v := range vs.all {
		if matches(v) {
			n++
		}
	}
	return n
}

func (vs *viewers) reloaded() int {
	return vs.count(func(v *viewer) bool { return v.loads.Load() > 1 })
}

// awaitEqual returns the number of clients that are live and equal to the database, as soon as all
// are or after the timeout.
func (vs *viewers) awaitEqual(ctx context.Context, timeout time.Duration) (equal int) {
	task.Within(ctx, timeout, 100*time.Millisecond, func() bool {
		equal = vs.count(func(v *viewer) bool {
			view := v.synced.Current()
			return view.Status == client.SyncLive && view.State == vs.db.read(v.board).State
		})
		return equal == len(vs.all)
	})
	return equal
}

// busiestNode returns the node with the most clients.
func (vs *viewers) busiestNode(urls []string) (node, clients int) {
	var counts []int
	for _, url := range urls {
		counts = append(counts, vs.count(func(v *viewer) bool { return v.client.URL() == url }))
	}
	clients = slices.Max(counts)
	return slices.Index(counts, clients), clients
}

// String returns the totals so far. A client that has loaded again without a gap had a hole of 3 s.
func (vs *viewers) String() string {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	return fmt.Sprintf("%d reconnects, %d clients loaded again, gaps %v", vs.reconnects, vs.reloaded(), vs.gaps)
}
