//go:build unix

package cluster

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/transport/client"
)

// counterDatabase has one row, whose state equals its version.
type counterDatabase struct {
	version atomic.Int64
	loads   atomic.Int64
}

func (db *counterDatabase) load(context.Context) (client.Snapshot[int64], error) {
	db.loads.Add(1)
	version := db.version.Load()
	return client.Snapshot[int64]{State: version, Version: version}, nil
}

// write changes the row and publishes each change, until stop is closed.
func (db *counterDatabase) write(ctx context.Context, backend *client.Client, stop <-chan struct{}) error {
	for ticks := time.Tick(e2e.PublishInterval); ; {
		select {
		case <-stop:
			return nil
		case <-ticks:
		}

		change := client.Keywords{"version": db.version.Add(1)}
		if err := backend.Publish(ctx, "com.board", &client.PublishOptions{Once: true}, change); err != nil {
			return err
		}
	}
}

// If a restart made the synced clients load again, each deployment would hit the database with
// all pages at once.
func TestProcessRollingRestartReloadsNoSyncedClient(t *testing.T) {
	c := e2e.StartCluster(t, 3)
	urls := []string{c.Nodes[0].WS(), c.Nodes[1].WS(), c.Nodes[2].WS()}
	db := new(counterDatabase)

	var pages []*client.Synced[int64]
	for first := range urls {
		connection := e2e.DialApplication(t, nil, slices.Concat(urls[first:], urls[:first])...)
		page, err := client.Sync(t.Context(), connection, "com.board", client.SyncOptions[int64]{
			Load:  db.load,
			Apply: func(state int64, _ *client.Event) (int64, error) { return state + 1, nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		pages = append(pages, page)
	}
	awaitPages := func(version int64) {
		t.Helper()
		e2e.Eventually(t, "every page is live and has caught up", func() bool {
			return !slices.ContainsFunc(pages, func(page *client.Synced[int64]) bool {
				view := page.Current()
				return view.Status != client.SyncLive || view.State < version
			})
		})
	}
	awaitPages(0)
	db.loads.Store(0)

	backend := e2e.DialApplication(t, nil, urls...)
	stop := make(chan struct{})
	stopped := make(chan error, 1)
	go func() { stopped <- db.write(t.Context(), backend, stop) }()

	for _, node := range c.Nodes {
		node.Stop()
		node.Start()
		c.AwaitMesh()
		awaitPages(db.version.Load() + e2e.SomeEvents)
	}

	close(stop)
	if err := <-stopped; err != nil {
		t.Fatalf("publish a change: %v", err)
	}
	awaitPages(db.version.Load())

	for i, page := range pages {
		if got, want := page.Current().State, db.version.Load(); got != want {
			t.Errorf("page %d ends at %d, but the database at %d", i, got, want)
		}
	}
	if loads := db.loads.Load(); loads != 0 {
		t.Errorf("the pages loaded %d times during the rolling restart, want 0", loads)
	}
}
