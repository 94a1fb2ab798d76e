package client

import (
	"context"
	"fmt"
	"runtime"
	"testing"
)

// sendBurstOfCalls registers the handler, and sends it the invocations in one write.
func sendBurstOfCalls(t *testing.T, calls int, handler Handler) *line {
	f := newFake(t)
	registered := make(chan *line)
	tale(t, func() {
		l := f.welcome()
		l.expect(`[64,1,`)
		l.sendf(`[65,1,7]`)
		registered <- l
	})

	c, _ := dial(t, Config{NoReconnect: true}, f)
	if _, err := c.Register(patient(t), "p", nil, handler); err != nil {
		t.Fatal(err)
	}
	l := <-registered
	t.Cleanup(func() { l.Close() })

	var burst []byte
	for id := 1; id <= calls; id++ {
		burst = appendRawSocketFrame(burst, rawMessageFrame, fmt.Appendf(nil, `[68,%d,7,{}]`, id))
	}
	if _, err := l.Write(burst); err != nil {
		t.Fatal(err)
	}
	return l
}

func TestQuickHandlerServesBurstBeyondConcurrencyLimit(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // as in a busy process, handlers start late
	const calls = 5 * maxConcurrentInvocations

	router := sendBurstOfCalls(t, calls, func(context.Context, *Invocation) (Payload, error) {
		return Payload{}, nil
	})

	for range calls {
		router.expect(`[70,`)
	}
}

func TestCallBeyondConcurrencyLimitIsRefused(t *testing.T) {
	const calls = maxConcurrentInvocations + 1

	router := sendBurstOfCalls(t, calls, func(ctx context.Context, _ *Invocation) (Payload, error) {
		<-ctx.Done()
		return Payload{}, ctx.Err()
	})

	router.expect(fmt.Sprintf(`[8,68,%d,{},"wamp.error.unavailable"`, calls))
}
