package client_test

import (
	"context"
	"strings"
	"testing"

	"kleeblatt/transport/client"
)

func TestOversizedResultFailsOnlyItsCall(t *testing.T) {
	c := dial(t, startNode(t, "{}").URLs()[0], &client.Options{Serializer: client.MsgPack})
	started := make(chan bool)
	release := make(chan bool)
	other := make(chan error, 1)
	must(c.Register(patient(t), "com.test.slow", nil, func(ctx context.Context, _ *client.Invocation) (any, error) {
		close(started)
		select {
		case <-release:
		case <-ctx.Done():
		}
		return nil, nil
	}))
	must(c.Register(patient(t), "com.test.large", nil, func(context.Context, *client.Invocation) (any, error) {
		return strings.Repeat("a", 17<<20), nil
	}))

	go func() { other <- errorOf(c.Call(patient(t), "com.test.slow", nil)) }()
	next(t, started)

	if _, err := c.Call(patient(t), "com.test.large", nil); !hasURI(err, "wamp.error.payload_size_exceeded") {
		t.Errorf("a call with an oversized result returned %v, want payload_size_exceeded", err)
	}

	close(release)
	if err := next(t, other); err != nil {
		t.Errorf("the concurrent call failed after the oversized result: %v", err)
	}
}
