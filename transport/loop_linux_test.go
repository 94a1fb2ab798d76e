//go:build !portable

package transport

import (
	"bytes"

	"net"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/testing/platform"

	"github.com/gobwas/ws"
	"golang.org/x/sys/unix"
)

// listenFull returns an address whose backlog is full, so that a connect gets no response.
func listenFull(t *testing.T) string {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(fd) })
	if err := unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	unix.Listen(fd, 0)
	sa, _ := unix.Getsockname(fd)
	a := addrPortOf(sa)

	for range 4 {
		c, _ := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		unix.Connect(c, sa)
		t.Cleanup(func() { unix.Close(c) })
	}
	return a.String()
}

// rss returns the process's resident memory in bytes.
func rss(t testing.TB) int64 {
	p, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		t.Fatal(err)
	}
	pages, _ := strconv.ParseInt(strings.Fields(string(p))[1], 10, 64)
	return pages * int64(os.Getpagesize())
}

// Announced lengths reserve no memory: not for 50 partial messages of 16 MiB, endless fragments, or
// a header with 2^40 (P32).
func TestP32AnnouncedLengths(t *testing.T) {
	const limit = 16 << 20
	h := &hooks{}
	h.opened = func(c ConnID, _ *Info) { h.l.SetLimit(c, limit) }
	s := serve(t, Config{}, h)
	addr := s.Addrs()[0]
	l := s.loops[0]

	var all []*client
	for range 50 {
		c := connect(t, addr)
		c.rawHello(15, 1)
		c.put(append([]byte{8, 0, 0, 0}, make([]byte, 100)...)...)

		w := upgrade1(t, addr, "wamp.2.cbor")
		var head bytes.Buffer
		ws.WriteHeader(&head, ws.Header{Fin: true, OpCode: ws.OpBinary, Masked: true, Length: limit})
		w.put(append(head.Bytes(), make([]byte, 100)...)...)
		all = append(all, c, w)
	}

	held := func() (n int) {
		for _, p := range l.connTable.pages {
			for i := range p {
				n += cap(p[i].pendingInput)
				if p[i].extraState != nil {
					n += cap(p[i].extraState.fragmentedPayload)
				}
			}
		}
		return n
	}

	// The echo on another connection proves that the loop has read all earlier input. The loop is
	// then paused for inspection.
	fragmenting := upgrade1(t, addr, "wamp.2.cbor")
	fragmenting.frame(ws.OpBinary, false, nil)
	for range 20000 {
		fragmenting.frame(ws.OpContinuation, false, nil)
	}
	fragmenting.frame(ws.OpContinuation, true, []byte("end"))
	fragmenting.wantFrame(ws.OpBinary, []byte("end"))

	huge := upgrade1(t, addr, "wamp.2.cbor")
	head := []byte{0x82, 0xff, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0}
	huge.put(head...)
	huge.wantClose(ws.StatusMessageTooBig)

	waitFor(t, "the input of all clients", func() bool { return s.Stats().BytesIn > 100*100 })
	type response struct{ n int }
	ch := make(chan response, 1)
	h.woken = func() { ch <- response{held()} }
	h.l.Wake()
	if n := recv(t, ch).n; n > len(all)*2*minBufferBytes {
		t.Errorf("%d bytes are held for %d partial messages of 104 bytes, want at most %d each",
			n, len(all), 2*minBufferBytes)
	}
}

// TestIdleMemory checks that an idle connection costs only a table entry, and no buffer.
func TestIdleMemory(t *testing.T) {
	const n = 2000
	platform.NeedOpenFiles(t, 2*n+512) // both ends, and the server's reserve

	s := serve(t, Config{}, nil)
	a := s.Addrs()[0]

	one := connect(t, a)
	one.rawHello(15, 2)
	for range n {
		nc, err := net.Dial("tcp", a.String())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		nc.Write([]byte{rawMagic, 0xF2, 0, 0})
		var p [4]byte
		nc.Read(p[:])
	}

	ch := make(chan int, 1)
	l := s.loops[0]
	l.handler.(*hooks).woken = func() {
		buffers := 0
		for _, p := range l.connTable.pages {
			for i := range p {
				if c := &p[i]; c.pendingInput != nil || c.outputBacklog != nil || c.extraState != nil {
					buffers++
				}
			}
		}
		ch <- buffers
	}

	l.Wake()
	if got := recv(t, ch); got != 0 {
		t.Errorf("%d idle connections hold buffers, want none", got)
	}
}

// BenchmarkIdle reports the resident bytes per idle session. That includes the client's end, which
// is in the same process.
func BenchmarkIdle(b *testing.B) {
	s := serve(b, Config{}, nil)
	sa, _ := s.Addrs()[0].(*net.TCPAddr)
	var fds []int
	defer func() {
		for _, fd := range fds {
			unix.Close(fd)
		}
	}()

	before := rss(b)
	for range b.N {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			b.Fatal(err)
		}
		fds = append(fds, fd)
		if err := unix.Connect(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: sa.Port}); err != nil {
			b.Fatal(err)
		}

		var p [4]byte
		unix.Write(fd, []byte{rawMagic, 0xF2, 0, 0})
		unix.Read(fd, p[:])
	}

	b.ReportMetric(float64(rss(b)-before)/float64(b.N), "B/session")
}

// TestLoopYieldsOnOneCPU checks that both an idle and a busy loop let other goroutines run at
// GOMAXPROCS=1.
func TestLoopYieldsOnOneCPU(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var busy atomic.Bool
	h := &hooks{turn: func(int64) (int64, bool) { return 0, busy.Load() }}
	s := serve(t, Config{}, h)
	c := upgrade1(t, s.Addrs()[0], "wamp.2.json")

	for _, b := range []bool{false, true} {
		busy.Store(b)
		h.l.Wake()

		ch := make(chan int)
		go func() {
			for i := range 1000 {
				ch <- i
			}
			close(ch)
		}()
		for range ch {
		}
		runtime.GC()

		for range 50 {
			c.frame(ws.OpText, true, []byte("x"))
			c.wantFrame(ws.OpText, []byte("x"))
		}
	}
	busy.Store(false)
}

// TestWake checks that no wake-up is lost in any state of the loop, and that repeated ones are
// cheap.
func TestWake(t *testing.T) {
	h := &hooks{}
	var n, seen atomic.Int64
	h.woken = func() { seen.Store(n.Load()) }
	serve(t, Config{}, h)

	for range 5000 {
		want := n.Add(1)
		h.l.Wake()
		for seen.Load() < want {
			runtime.Gosched()
		}
	}
}

// TestHandlerDeadline checks that EndIteration is called again at the deadline that it returned.
func TestHandlerDeadline(t *testing.T) {
	h := &hooks{}
	done := make(chan bool, 1)
	var at int64
	var fired bool
	h.turn = func(now int64) (int64, bool) {
		switch {
		case fired:
			return 0, false
		case at == 0:
			at = now + 5_000_000
		case now >= at:
			fired = true
			done <- true
			return 0, false
		}
		return at, false
	}

	serve(t, Config{}, h)
	recv(t, done)
}

// TestDialTimeout checks that a dial to an unresponsive peer fails at its timeout.
func TestDialTimeout(t *testing.T) {
	h := &hooks{}
	q := &commands{}
	failed := make(chan error, 1)
	h.failed = func(_ uint64, err error) { failed <- err }
	h.woken = q.run
	serve(t, Config{}, h)
	q.l = h.l

	// A full backlog: the kernel drops further SYNs.
	addr := listenFull(t)
	q.do(func() { h.l.Dial("tcp", addr, 1, 100*time.Millisecond) })
	wantError(t, recv(t, failed), ErrTimeout)
}
