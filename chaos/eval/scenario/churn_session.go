package scenario

import (
	"context"
	"fmt"
	"time"

	"kleeblatt/chaos/lab/bare"
	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// barrierTime is the timeout in options.x_barrier.
	barrierTime = 10 * time.Second
)

// churnResult is the outcome of one short session.
type churnResult struct {
	opened, subscribed float64 // ms until WELCOME, and from SUBSCRIBE to SUBSCRIBED
	err                error
}

// churnOnce opens a session, subscribes to a new topic, and closes the session.
func churnOnce(ctx context.Context, o *client.BareSessionOpener, c, k int, barrier time.Duration) (p churnResult) {
	ctx, cancel := context.WithTimeout(ctx, 10*attemptTimeout)
	defer cancel()
	at := time.Now()
	b, err := o.Open(ctx, k, client.BareOptions{ReadBufferBytes: 512})
	if err != nil {
		p.err = err
		return p
	}
	defer b.CloseWithTCPReset() // avoids TIME_WAIT, which would exhaust the local ports
	defer context.AfterFunc(ctx, b.Close)()
	p.opened, at = since(at), time.Now()
	bare.Subscribe(b, fmt.Sprintf("scenario.storm.%d.%d", c, k),
		codec.SubscribeOptions{Match: wamp.Exact, BarrierTimeoutMillis: uint64(barrier.Milliseconds())})
	p.err = bare.Expect(b, wamp.Subscribed, new(codec.Message))
	p.subscribed = since(at)
	return p
}

func since(at time.Time) float64 { return float64(time.Since(at)) / 1e6 }
