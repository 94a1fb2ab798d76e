package client_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	engine "kleeblatt/internal/client"
	"kleeblatt/transport/client"
)

// awaitView returns the first view that matches.
func awaitView(
	t *testing.T,
	views chan client.SyncView[int],
	matches func(client.SyncView[int]) bool,
) client.SyncView[int] {
	t.Helper()
	for {
		if view := next(t, views); matches(view) {
			return view
		}
	}
}

func TestSyncDiscardsTheResultOfAnAbortedLoad(t *testing.T) {
	c := dial(t, urls[0], nil)
	results := make(chan int)
	views := make(chan client.SyncView[int])
	synced, err := client.Sync(t.Context(), c, "sync.aborted", client.SyncOptions[int]{
		Timeout: time.Millisecond, Spacing: time.Millisecond,
		Load: func(ctx context.Context) (client.Snapshot[int], error) {
			<-ctx.Done()
			return client.Snapshot[int]{State: <-results}, nil
		},
		OnChange: func(view client.SyncView[int]) { views <- view },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer close(results)

	next(t, views)
	for range 2 {
		// The timeout is reported although Load has not returned.
		view := next(t, views)
		if view.Status != client.SyncLoading {
			t.Errorf("the status after a timeout is %v, want SyncLoading", view.Status)
		}
		if !errors.Is(view.Err, context.DeadlineExceeded) {
			t.Errorf("a Load that hangs is reported as %v, want a timeout", view.Err)
		}
		if !mentions(view.Err, "SyncOptions.Timeout") {
			t.Errorf("the error does not name the option to raise: %v", view.Err)
		}

		results <- 7
	}

	synced.Close()
	awaitView(t, views, func(view client.SyncView[int]) bool { return view.Status == client.SyncEnded })
}

func TestSyncSurvivesPanicsAndEndsWithItsClient(t *testing.T) {
	c := dial(t, urls[0], &client.Options{Notify: func(client.Notice) {}})
	loads := 0
	views := make(chan client.SyncView[int], 100)
	synced, err := client.Sync(t.Context(), c, "sync.panics", client.SyncOptions[int]{
		Spacing: time.Millisecond, Refresh: -1, Timeout: -1,
		Load: func(context.Context) (client.Snapshot[int], error) {
			loads++
			if loads == 1 {
				panic("in Load")
			}
			return client.Snapshot[int]{State: loads}, nil
		},
		Apply: func(int, *client.Event) (int, error) { panic("in Apply") },
		OnChange: func(view client.SyncView[int]) {
			views <- view
			if view.State == 3 {
				c.Close()
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	awaitView(t, views, func(view client.SyncView[int]) bool { return view.State == 2 })

	if err := dial(t, urls[0], nil).Publish(patient(t), "sync.panics", nil, client.Keywords{"version": 1}); err != nil {
		t.Fatal(err)
	}
	stale := next(t, views)
	if stale.Status != client.SyncStale {
		t.Errorf("the status after the panic in Apply is %v, want SyncStale", stale.Status)
	}
	if stale.State != 2 {
		t.Errorf("the state after the panic in Apply is %d, want the loaded 2", stale.State)
	}
	if stale.Err == nil {
		t.Error("the view after the panic in Apply has no error")
	}

	ended := client.SyncView[int]{Status: client.SyncEnded}
	awaitView(t, views, func(view client.SyncView[int]) bool { return view == ended })
	<-synced.Done()
	if view := synced.Current(); view != ended {
		t.Errorf("the view after the client was closed is %+v, want %+v", view, ended)
	}
}

func TestSyncNeedsLoad(t *testing.T) {
	_, err := client.Sync(t.Context(), dial(t, urls[0], nil), "sync.invalid", client.SyncOptions[int]{})
	if !errors.Is(err, client.ErrInvalidRequest) {
		t.Errorf("Sync without Load returned %v, want ErrInvalidRequest", err)
	}
}

func TestSyncReportsANodeThatKeepsDroppingSessions(t *testing.T) {
	l := &line{node: startNode(t, "{}")}
	notify, connected := noticesOf(client.Connected)
	c := l.dial(t, client.Options{Notify: notify}, engine.Timers{MaxBackoff: 100 * time.Millisecond})

	ctx, reported := context.WithCancel(t.Context())
	defer reported()
	synced := must(client.Sync(t.Context(), c, "sync.dropped", client.SyncOptions[int]{
		Load: func(context.Context) (client.Snapshot[int], error) { return client.Snapshot[int]{}, nil },
		OnChange: func(view client.SyncView[int]) {
			if view.Err != nil && strings.Contains(view.Err.Error(), "keeps dropping") {
				reported()
			}
		},
	}))
	defer synced.Close()

	for drops := 0; ctx.Err() == nil; drops++ {
		if drops == 50 {
			t.Fatal("the sync reports no error after 50 dropped sessions")
		}
		next(t, connected)
		l.cut()
	}
}
