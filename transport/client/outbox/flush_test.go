package outbox

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/node/nodetest"
	"kleeblatt/transport/client"
)

func TestFlushFromAHandlerEndsBehindAFullQueue(t *testing.T) {
	n := nodetest.Start(t, "--admin", "off", "--gossip", "off", "--workers", "1", "--listen", "ws://127.0.0.1:0/ws")
	ctx := engine.WithTimers(patient(t),
		engine.Timers{MaxBackoff: 5 * time.Millisecond, StuckHandler: 20 * time.Millisecond})

	peer := must(client.Dial(ctx, n.URLs(), nil))
	defer peer.Close()
	must(peer.Register(ctx, procedure, nil, func(context.Context, *client.Invocation) (any, error) { return nil, nil }))

	c := must(client.Dial(ctx, n.URLs(), &client.Options{MaxQueuedBytes: 1000}))
	defer c.Close()
	box := open(t, c, newPath(t), anonymous)

	const events = 5
	flushed := make(chan error, 1)
	handled := make(chan struct{}, events)
	floodAndFlush := sync.OnceFunc(func() {
		for range events - 1 {
			must(peer.PublishAcknowledged(ctx, "plant.rows", nil, strings.Repeat("x", 1000)))
		}
		must(box.Send(1))
		flushed <- box.Flush(ctx)
	})
	must(c.Subscribe(ctx, "plant.rows", nil, func(*client.Event) {
		floodAndFlush()
		handled <- struct{}{}
	}))

	must(peer.PublishAcknowledged(ctx, "plant.rows", nil))
	if err := <-flushed; !errors.Is(err, client.ErrMayHaveRun) {
		t.Fatalf("Flush behind a full queue returned %v, want ErrMayHaveRun", err)
	}

	for range events {
		<-handled
	}
	if err := box.Flush(ctx); err != nil {
		t.Errorf("the record was not delivered after the handler had caught up: %v", err)
	}
}
