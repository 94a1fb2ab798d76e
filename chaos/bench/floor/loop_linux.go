package main

import (
	"container/list"
	"context"
	"fmt"
	"net/netip"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"kleeblatt/internal/testing/task"
)

const (
	readBytes = 256 << 10
	// As in kleeblatt, a heartbeat follows 3.7 s of silence, and those of one tick share a wakeup.
	heartbeatInterval = 3700 * time.Millisecond
	heartbeatTick     = 1 << 26 * time.Nanosecond
	// maxWait bounds the time until serve notices that its context has ended.
	maxWait = time.Second
)

// loop makes the system calls of a node. Its sockets block, but it reads only those that are ready,
// and the generator never has more output in flight than the kernel buffers.
type loop struct {
	node
	epoll, listener int
	poller          *os.File // epoll, for the Go runtime
	conns           map[int]*conn
	buffer          []byte
	began           time.Time
}

func newSocket(address string) (fd int, at *syscall.SockaddrInet4, err error) {
	parsed, err := netip.ParseAddrPort(address)
	if err != nil || !parsed.Addr().Is4() || !parsed.Addr().IsLoopback() {
		return 0, nil, fmt.Errorf("%q is not an IPv4 loopback address with a port", address)
	}

	fd, err = syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, nil, err
	}
	// Accepted sockets inherit these options.
	syscall.SetsockoptInt(fd, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1)
	syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	return fd, &syscall.SockaddrInet4{Addr: parsed.Addr().As4(), Port: int(parsed.Port())}, nil
}

// listen returns a node that is ready once it has links to a number of peers.
func listen(address string, peers int) (*loop, error) {
	listener, at, err := newSocket(address)
	if err != nil {
		return nil, err
	}
	if err := syscall.Bind(listener, at); err != nil {
		return nil, fmt.Errorf("listening on %s: %w", address, err)
	}
	if err := syscall.Listen(listener, 4096); err != nil {
		return nil, err
	}

	epoll, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, err
	}
	if err := syscall.SetNonblock(epoll, true); err != nil {
		return nil, err
	}

	l := &loop{
		poller: os.NewFile(uintptr(epoll), "epoll"),
		node:   node{peerCount: peers, topics: map[string]*topic{}},
		epoll:  epoll, listener: listener, conns: map[int]*conn{}, buffer: make([]byte, readBytes), began: time.Now(),
	}
	return l, l.watch(listener)
}

// dialPeer opens a link, and waits until the peer listens.
func (l *loop) dialPeer(ctx context.Context, address string) error {
	return task.RetryWithin(ctx, 30*time.Second, 20*time.Millisecond, func(context.Context) error {
		fd, at, err := newSocket(address)
		if err != nil {
			return err
		}
		if err := syscall.Connect(fd, at); err != nil {
			syscall.Close(fd)
			return fmt.Errorf("dialing %s: %w", address, err)
		}

		link := &conn{fd: fd}
		l.conns[fd] = link
		l.addLink(link)
		l.write(link, linkRequest)
		return l.watch(fd)
	})
}

func (l *loop) watch(fd int) error {
	return syscall.EpollCtl(l.epoll, syscall.EPOLL_CTL_ADD, fd,
		&syscall.EpollEvent{Events: syscall.EPOLLIN, Fd: int32(fd)})
}

// serve runs the node until ctx ends, and then closes its sockets.
func (l *loop) serve(ctx context.Context) error {
	defer func() {
		for _, c := range l.conns {
			l.close(c)
		}
		syscall.Close(l.listener)
		l.poller.Close()
	}()

	poller, err := l.poller.SyscallConn()
	if err != nil {
		return err
	}

	events := make([]syscall.EpollEvent, 512)
	for ctx.Err() == nil {
		now := time.Since(l.began)
		l.sendHeartbeats(now)
		l.flush(now)

		l.poller.SetReadDeadline(l.began.Add(now + l.untilNextHeartbeat(now)))
		for _, event := range events[:wait(poller, events)] {
			if int(event.Fd) != l.listener {
				l.read(l.conns[int(event.Fd)])
			} else if err := l.accept(); err != nil {
				return err
			}
		}
	}
	return nil
}

// wait returns the number of events, which is 0 after the poller's deadline. It parks in the Go
// runtime, because a blocking system call would keep the runtime's monitor thread awake, which
// costs a quarter more with idle pages.
func wait(poller syscall.RawConn, events []syscall.EpollEvent) (count int) {
	poller.Read(func(epoll uintptr) bool {
		ready, _, errno := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, epoll, uintptr(unsafe.Pointer(&events[0])),
			uintptr(len(events)), 0, 0, 0)
		if errno == 0 {
			count = int(ready)
		}
		return count > 0
	})
	return count
}

func (l *loop) accept() error {
	fd, _, errno := syscall.RawSyscall6(unix.SYS_ACCEPT4, uintptr(l.listener), 0, 0, syscall.SOCK_CLOEXEC, 0, 0)
	if errno != 0 {
		return fmt.Errorf("accepting a client: %w", errno)
	}

	l.conns[int(fd)] = &conn{fd: int(fd)}
	return l.watch(int(fd))
}

func (l *loop) read(c *conn) {
	size := transfer(syscall.SYS_READ, c.fd, l.buffer)
	if size <= 0 {
		l.close(c)
		return
	}

	input := l.buffer[:size]
	if len(c.unparsed) > 0 {
		input = append(c.unparsed, input...)
	}
	c.unparsed = append(c.unparsed[:0], l.consume(c, input)...)
}

// flush writes once to each socket whose output is not held back.
func (l *loop) flush(now time.Duration) {
	for _, c := range l.unflushed {
		c.isQueued = false
		if c.confirmations > 0 || l.conns[c.fd] != c {
			continue
		}

		for rest := c.output; len(rest) > 0; {
			written := transfer(syscall.SYS_WRITE, c.fd, rest)
			if written < 0 {
				c.isClosing = true
				break
			}
			rest = rest[written:]
		}
		c.output = c.output[:0]
		c.wroteAt = now

		if c.isClosing {
			l.close(c)
		} else if c.heartbeat != nil {
			l.heartbeats.MoveToBack(c.heartbeat)
		}
	}
	l.unflushed = l.unflushed[:0]
}

func (l *loop) close(c *conn) {
	l.remove(c)
	delete(l.conns, c.fd)
	syscall.RawSyscall(syscall.SYS_CLOSE, uintptr(c.fd), 0, 0)
}

// heartbeatDue returns the first tick at which a connection has been silent for long enough.
func heartbeatDue(e *list.Element) time.Duration {
	return (e.Value.(*conn).wroteAt + heartbeatInterval).Truncate(heartbeatTick) + heartbeatTick
}

func (l *loop) sendHeartbeats(now time.Duration) {
	for e := l.heartbeats.Front(); e != nil && heartbeatDue(e) <= now; e = e.Next() {
		l.send(e.Value.(*conn), nil)
	}
}

func (l *loop) untilNextHeartbeat(now time.Duration) time.Duration {
	first := l.heartbeats.Front()
	if first == nil {
		return maxWait
	}
	return min(max(heartbeatDue(first)-now, 0), maxWait)
}

// transfer reads or writes without notifying the Go scheduler. It returns -1 after an error.
func transfer(call uintptr, fd int, p []byte) int {
	for {
		size, _, errno := syscall.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
		if errno == 0 {
			return int(size)
		}
		if errno != syscall.EINTR {
			return -1
		}
	}
}
