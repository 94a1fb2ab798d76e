package transport

import (
	"crypto/tls"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// queueTest is a server with a RawSocket port over TLS, whose handshakes have one slot.
type queueTest struct {
	*testing.T
	*Server
	computed atomic.Int32 // ClientHellos that the server has processed
}

func newQueueTest(t *testing.T, limits Limits) *queueTest {
	server := &queueTest{T: t}
	conf := &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		server.computed.Add(1)
		return ofServer, nil
	}}
	server.Server = serve(t,
		Config{Listeners: []Listener{{URL: "rss://127.0.0.1:0", TLS: conf}}, LinkTLS: ofServer, Limits: limits}, nil)

	server.handshakeQueue.mu.Lock()
	server.handshakeQueue.freeCPUSlots = 1
	server.handshakeQueue.maxWaiting = 3
	server.handshakeQueue.mu.Unlock()
	return server
}

// occupy takes the slot, as a long handshake would.
func (q *queueTest) occupy() { q.handshakeQueue.acquireCPUSlot(true, nil) }

func (q *queueTest) dial() net.Conn {
	nc, err := dialTimeout(q.Addrs()[0])
	if err != nil {
		q.Fatal(err)
	}
	return newClient(q.T, nc).Conn
}

// join starts a TLS and RawSocket handshake on nc, and returns its result.
func (q *queueTest) join(nc net.Conn) <-chan error {
	done := make(chan error, 1)
	go func() {
		c := tls.Client(nc, &tls.Config{RootCAs: ofClient.RootCAs, ServerName: "127.0.0.1"})
		_, err := c.Write([]byte{rawMagic, 0xF1, 0, 0})
		if err == nil {
			_, err = io.ReadFull(c, make([]byte, 4))
		}
		done <- err
	}()
	return done
}

// enqueue is like join, and returns when the handshake waits for the slot.
func (q *queueTest) enqueue(nc net.Conn) <-chan error {
	n := q.Stats().HandshakesWaiting
	done := q.join(nc)
	waitFor(q.T, "the handshake in the queue", func() bool { return q.Stats().HandshakesWaiting > n })
	return done
}

// stallingConn writes only its first budget bytes until resume is closed.
type stallingConn struct {
	net.Conn
	budget          int // -1: the first write, which is the ClientHello
	stalled, resume chan struct{}
}

func (q *queueTest) dialStalling(budget int) *stallingConn {
	return &stallingConn{Conn: q.dial(), budget: budget, stalled: make(chan struct{}, 1), resume: make(chan struct{})}
}

func (c *stallingConn) Write(p []byte) (int, error) {
	if c.budget < 0 {
		c.budget = 0
		return c.Conn.Write(p)
	}

	n, _ := c.Conn.Write(p[:c.budget])
	c.budget = 0
	select {
	case c.stalled <- struct{}{}:
	default:
	}

	<-c.resume
	more, err := c.Conn.Write(p[n:])
	return n + more, err
}

func TestFullHandshakeQueueRefusesOnlyNewClients(t *testing.T) {
	server := newQueueTest(t, Limits{HandshakeTimeout: time.Hour})
	started := server.dialStalling(-1)
	results := []<-chan error{server.join(started)}
	recv(t, started.stalled)

	server.occupy()
	for range 3 {
		results = append(results, server.enqueue(server.dial()))
	}

	if recv(t, server.join(server.dial())) == nil {
		t.Error("a new client joined although the queue is full")
	}
	if n := server.Stats().HandshakesRefused; n != 1 {
		t.Errorf("the server counted %d refused handshakes, want 1", n)
	}
	if n := server.computed.Load(); n != 1 {
		t.Errorf("the server computed %d handshakes, want only the one that had started", n)
	}

	close(started.resume)
	waitFor(t, "the started handshake in the queue", func() bool { return server.Stats().HandshakesWaiting == 4 })

	link, err := server.ListenLink("tls://127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	peer := connectTLS(t, link, ofClient) // links do not wait
	peer.put(0, 0, 0, 1, 'x')
	peer.want(0, 0, 0, 1, 'x')

	server.handshakeQueue.releaseCPUSlot()
	for _, done := range results {
		wantError(t, recv(t, done), nil)
	}
}

func TestStartedHandshakesGoFirst(t *testing.T) {
	q := newHandshakeQueue(1)
	q.acquireCPUSlot(false, nil)
	order := make(chan int, 4)
	for i, started := range []bool{false, true, false, true} {
		go func() {
			q.acquireCPUSlot(started, nil)
			order <- i
			q.releaseCPUSlot()
		}()
		waitFor(t, "the handshake in the queue", func() bool { return q.len() == i+1 })
	}

	q.releaseCPUSlot()
	for _, want := range []int{1, 3, 0, 2} {
		if got := recv(t, order); got != want {
			t.Fatalf("handshake %d got the slot, want %d", got, want)
		}
	}
}

func TestClientThatStopsSendingHoldsNoSlot(t *testing.T) {
	server := newQueueTest(t, Limits{HandshakeTimeout: time.Hour})
	for _, budget := range []int{0, 3, 100, -1} {
		c := server.dialStalling(budget)
		done := server.join(c)
		recv(t, c.stalled)

		wantError(t, recv(t, server.join(server.dial())), nil)
		close(c.resume)
		wantError(t, recv(t, done), nil)
	}
}

// unreadConn is the client's end of a pipe. It never reads, so the server's first write blocks.
type unreadConn struct {
	net.Conn
	done chan struct{}
}

func (c unreadConn) Read([]byte) (int, error) {
	<-c.done
	return 0, io.EOF
}

func TestClientThatStopsReadingHoldsNoSlot(t *testing.T) {
	server := newQueueTest(t, Limits{HandshakeTimeout: time.Hour})
	near, far := net.Pipe()
	c := unreadConn{near, make(chan struct{})}
	defer close(c.done)

	server.assignStreamToLoop(server.listeners[0], far)
	server.join(c)
	waitFor(t, "the processed ClientHello", func() bool { return server.computed.Load() == 1 })

	wantError(t, recv(t, server.join(server.dial())), nil)
}

func TestHandshakeTimeoutExcludesTheQueue(t *testing.T) {
	server := newQueueTest(t, Limits{HandshakeTimeout: 200 * time.Millisecond})
	server.occupy()

	var c *stallingConn
	for server.Stats().HandshakesWaiting == 0 { // on a busy machine, the ClientHello may be too late
		timeouts := server.Stats().Refused[RefusedTimeout]
		c = server.dialStalling(-1)
		defer close(c.resume)
		server.join(c)
		waitFor(t, "a queued or timed-out handshake", func() bool {
			return server.Stats().HandshakesWaiting == 1 || server.Stats().Refused[RefusedTimeout] > timeouts
		})
	}

	timeouts := server.Stats().Refused[RefusedTimeout]
	io.Copy(io.Discard, server.dial()) // a silent client that connected later times out
	stats := server.Stats()
	if n := stats.Refused[RefusedTimeout] - timeouts; n != 1 {
		t.Fatalf("%d handshakes timed out, want only the silent client's", n)
	}
	if stats.HandshakesWaiting != 1 {
		t.Fatalf("%d handshakes wait after the timeout has passed, want 1", stats.HandshakesWaiting)
	}

	server.handshakeQueue.releaseCPUSlot() // the timeout resumes, and the client stalls
	waitFor(t, "the stalled client's timeout", func() bool {
		return server.Stats().Refused[RefusedTimeout] == timeouts+2
	})
}

func TestAbandonedHandshakeIsNotComputed(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("relies on loopback delivering the end of the stream synchronously")
	}

	server := newQueueTest(t, Limits{HandshakeTimeout: time.Hour})
	server.occupy()
	nc := server.dial()
	done := server.enqueue(nc)

	nc.(*net.TCPConn).CloseWrite()
	server.handshakeQueue.releaseCPUSlot()

	if recv(t, done) == nil {
		t.Error("the handshake of a client that had left succeeded, want an error")
	}
	if n := server.computed.Load(); n != 0 {
		t.Errorf("%d handshakes were computed for a client that had left, want none", n)
	}
	wantError(t, recv(t, server.join(server.dial())), nil)
}

func TestStopEndsWaitingHandshakes(t *testing.T) {
	server := newQueueTest(t, Limits{HandshakeTimeout: time.Hour})
	server.occupy()
	done := server.enqueue(server.dial())

	wantError(t, server.Stop(t.Context()), nil)
	if recv(t, done) == nil {
		t.Error("a waiting handshake succeeded after Stop, want an error")
	}
	if n := server.Stats().HandshakesWaiting; n != 0 {
		t.Errorf("%d handshakes wait after Stop, want none", n)
	}
}

// FuzzRecordScanner checks that the scanner finds the same record ends, however the stream is split
// into reads.
func FuzzRecordScanner(f *testing.F) {
	for _, size := range []uint8{0, 2, 6, 200} {
		f.Add([]byte("\x16\x03\x01\x00\x02ab\x14\x03\x03\x00\x00\x17\x03\x03\x00\x03abc\x17\x03\x03\x01\x00a"), size)
	}

	f.Fuzz(func(t *testing.T, stream []byte, size uint8) {
		var ends []int
		for at := 0; at+5 <= len(stream); {
			at += 5 + int(stream[at+3])<<8 + int(stream[at+4])
			ends = append(ends, at)
		}

		var r recordScanner
		for from := 0; from < len(stream); from += int(size) + 1 {
			to := min(from+int(size)+1, len(stream))
			want := false
			for len(ends) > 0 && ends[0] <= to {
				ends = ends[1:]
				want = true
			}
			if got := r.scan(stream[from:to]); got != want {
				t.Fatalf("the scanner finds a record's end in the bytes %d to %d: %v, want %v", from, to, got, want)
			}
		}
	})
}

// TestHandshakesQueueOnOneCPU: handshakes that become runnable together wait in the queue, although
// none is preempted while it holds the slot. Otherwise they would all stay ahead of the loops in
// the scheduler's run queue.
func TestHandshakesQueueOnOneCPU(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	s := &Server{handshakeQueue: newHandshakeQueue(1)}

	var all sync.WaitGroup
	var queued atomic.Bool
	for range 100 {
		h := &tlsHandshake{server: s}
		h.deadline.Store(Nanotime() + int64(time.Hour))
		all.Go(func() {
			if err := h.acquireCPUSlot(); err != nil {
				t.Errorf("acquire the slot: %v", err)
			}
			if s.handshakeQueue.len() > 0 {
				queued.Store(true)
			}
			h.releaseSlotAndFlush()
		})
	}
	all.Wait()

	if !queued.Load() {
		t.Error("all handshakes bypassed the queue")
	}
}
