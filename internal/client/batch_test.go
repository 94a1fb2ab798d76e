package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
)

// gatedConn lets a test see, delay and fail each write after the login.
type gatedConn struct {
	net.Conn
	isGated  atomic.Bool
	began    chan int   // receives the size of each write
	outcomes chan error // releases a write, which fails unless it gets nil
}

func (g *gatedConn) Write(b []byte) (int, error) {
	if g.isGated.Load() {
		g.began <- len(b)
		if err := <-g.outcomes; err != nil {
			return 0, err
		}
	}
	return g.Conn.Write(b)
}

// batchTest is a client whose first publication is blocked in its write.
type batchTest struct {
	*testing.T
	client  *Client
	conn    *gatedConn
	router  *line
	results chan error // the results of the later requests
}

func newBatchTest(t *testing.T) *batchTest {
	f := newFake(t)
	b := &batchTest{
		T:       t,
		conn:    &gatedConn{began: make(chan int, 100), outcomes: make(chan error, 100)},
		results: make(chan error, 100),
	}
	joined := make(chan *line)
	tale(t, func() { joined <- f.welcome() })
	b.client, _ = dial(t, Config{NoReconnect: true, Dial: func(context.Context) (_ net.Conn, err error) {
		b.conn.Conn, err = net.Dial("unix", strings.TrimPrefix(f.url, "unix://"))
		return b.conn, err
	}})
	b.router = <-joined
	t.Cleanup(func() {
		b.conn.isGated.Store(false)
		close(b.conn.outcomes)
		b.router.Close()
	})
	b.conn.isGated.Store(true)
	go b.client.Publish(patient(t), "first", Payload{}, nil)
	<-b.conn.began
	return b
}

// publishConcurrently starts n publications, and returns when all of them wait for the blocked
// write.
func (b *batchTest) publishConcurrently(n int, p Payload, o *PublishOptions) {
	ctx := patient(b.T)
	want := b.senderCount() + n
	for range n {
		go func() {
			_, err := b.client.Publish(ctx, "later", p, o)
			b.results <- err
		}()
	}
	for b.senderCount() < want && ctx.Err() == nil {
		runtime.Gosched()
	}
}

// senderCount returns the number of requests that have reached the writer.
func (b *batchTest) senderCount() int {
	s := b.client.currentSession()
	s.writer.lock()
	defer s.writer.unlock(false)
	return int(s.lastRequestID) + s.writer.waitingSenders
}

func TestConcurrentRequestsLeaveInOneWrite(t *testing.T) {
	const n = 20
	b := newBatchTest(t)
	b.publishConcurrently(n, Payload{}, &PublishOptions{Acknowledge: true})
	b.conn.outcomes <- nil
	b.conn.outcomes <- nil
	b.router.expect(`[16,1,{},"first"`)
	for id := 2; id < 2+n; id++ {
		b.router.expect(fmt.Sprintf(`[16,%d,{"acknowledge":true},"later"`, id))
		b.router.sendf(`[17,%d,5]`, id)
		if err := <-b.results; err != nil {
			t.Fatal(err)
		}
	}
}

func TestBatchEndsAtItsLimit(t *testing.T) {
	const n, payloadBytes = 20, maxBatchBytes / 4
	b := newBatchTest(t)
	b.publishConcurrently(n, Args(strings.Repeat("x", payloadBytes)), nil)
	b.conn.outcomes <- nil
	if size := <-b.conn.began; size < maxBatchBytes || size > maxBatchBytes+payloadBytes {
		t.Errorf("the batch has %d bytes, want 4 messages of about %d", size, payloadBytes)
	}
	if len(b.results) > 0 {
		t.Error("Publish has returned before its message was written")
	}
}

func TestFailedWriteFailsEveryRequestOfItsBatch(t *testing.T) {
	const n = 10
	b := newBatchTest(t)
	b.publishConcurrently(n, Payload{}, nil)
	b.publishConcurrently(n, Payload{}, &PublishOptions{Acknowledge: true})
	b.conn.outcomes <- nil
	b.conn.outcomes <- errors.New("the line is broken")
	for range 2 * n {
		if err := <-b.results; !errors.Is(err, ErrLost) {
			t.Errorf("got %v, want ErrLost", err)
		}
	}
}
