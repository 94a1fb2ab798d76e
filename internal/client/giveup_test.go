package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// Programs compare these errors with ==.
func TestContextErrorsAreNotWrapped(t *testing.T) {
	play(t, Config{}, newRouter, func(s *scene, n *mockNode) {
		requests := map[string]func(context.Context) (any, error){
			"call":      func(ctx context.Context) (any, error) { return s.c.Call(ctx, "p", Payload{}, nil) },
			"subscribe": func(ctx context.Context) (any, error) { return s.c.SubscribeWith(ctx, "t", nil, nil) },
			"publish acknowledged": func(ctx context.Context) (any, error) {
				return s.c.Publish(ctx, "t", Payload{}, &PublishOptions{Acknowledge: true})
			},
			"publish once": func(ctx context.Context) (any, error) {
				return s.c.Publish(ctx, "t", Payload{}, &PublishOptions{Once: true})
			},
		}
		check := func(situation string, timeout time.Duration) {
			for name, request := range requests {
				ctx, cancel := context.WithTimeout(s.Context(), timeout)
				if _, err := request(ctx); err != context.DeadlineExceeded {
					s.Errorf("%s %s returned %v, want the context's own error", name, situation, err)
				}
				cancel()
			}
		}

		check("with an ended context", 0)
		check("without a response", 200*time.Millisecond)

		n.conn.Close()
		synctest.Wait()
		delete(requests, "call") // these two add the reason why there is no connection
		delete(requests, "publish acknowledged")
		check("without a connection", 200*time.Millisecond)
	})
}
