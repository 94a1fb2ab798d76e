package null

import (
	"context"
	"fmt"
	"net/netip"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// readBytes is the size of one read. All sessions share a buffer, and a
	// session's incomplete frame is copied to its front.
	readBytes = 256 << 10
	// arenaBytes triggers an early flush, because frames that are still in the
	// CPU cache are cheaper to write.
	arenaBytes = 1 << 20
	// maxUnsentBytes bounds the backlog of a session that does not read. It
	// exceeds what any load generator has in flight.
	maxUnsentBytes = 64 << 20
	maxEvents      = 512
	maxAccepts     = 256  // per loop iteration
	maxIovecs      = 1024 // the kernel's IOV_MAX
	backlog        = 4096
)

// Router is a listening null router. It runs on the goroutine that calls Serve.
type Router struct {
	hub                   *hub
	epoll, listener, ends int // file descriptors; ends is an eventfd that wakes the loop for shutdown
	url                   string
	byFD                  []*session
	freeSlots             []int
	buffer                []byte
	iovecs                []syscall.Iovec
}

// Listen binds the URL's port, or a free port if that is 0. The caller must
// call Serve, which closes it.
func Listen(rawURL string) (*Router, error) {
	at, u, err := address(rawURL)
	if err != nil {
		return nil, err
	}
	r := &Router{hub: newHub(), epoll: -1, listener: -1, ends: -1, buffer: make([]byte, readBytes)}
	if err := r.bind(at); err != nil {
		r.close()
		return nil, fmt.Errorf("%s: %w", rawURL, err)
	}
	name, err := unix.Getsockname(r.listener)
	if err != nil {
		r.close()
		return nil, err
	}
	port := 0
	switch a := name.(type) {
	case *unix.SockaddrInet4:
		port = a.Port
	case *unix.SockaddrInet6:
		port = a.Port
	}
	u.Host = netip.AddrPortFrom(at.Addr(), uint16(port)).String()
	r.url = u.String()
	return r, nil
}

func (r *Router) bind(at netip.AddrPort) (err error) {
	family, where := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Port: int(at.Port()), Addr: at.Addr().As16()})
	if at.Addr().Is4() {
		family, where = unix.AF_INET, &unix.SockaddrInet4{Port: int(at.Port()), Addr: at.Addr().As4()}
	}
	r.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return err
	}
	r.ends, err = unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return err
	}
	r.listener, err = unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	unix.SetsockoptInt(r.listener, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
	if err = unix.Bind(r.listener, where); err != nil {
		return err
	}
	if err = unix.Listen(r.listener, backlog); err != nil {
		return err
	}
	for _, fd := range []int{r.listener, r.ends} {
		if err = r.control(unix.EPOLL_CTL_ADD, fd, unix.EPOLLIN); err != nil {
			return err
		}
	}
	return nil
}

// URL returns the router's URL, with the bound port.
func (r *Router) URL() string { return r.url }

// Serve runs the router until ctx ends, and then closes all sockets. It must be
// called only once.
func (r *Router) Serve(ctx context.Context) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer r.close()
	woken := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		unix.Write(r.ends, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // nonzero in either byte order
		close(woken)
	})
	defer func() {
		if !stop() {
			<-woken
		}
	}()
	var events [maxEvents]unix.EpollEvent
	for ctx.Err() == nil {
		n, err := r.wait(events[:])
		if err != nil {
			return err
		}
		for _, e := range events[:n] {
			r.event(int(e.Fd), e.Events)
			if len(r.hub.arena) > arenaBytes {
				r.flush()
			}
		}
		r.flush()
	}
	return nil
}

// wait first polls with a raw system call, which bypasses the Go scheduler. It
// blocks only if no event is ready.
func (r *Router) wait(events []unix.EpollEvent) (int, error) {
	n, _, errno := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, uintptr(r.epoll), uintptr(unsafe.Pointer(&events[0])),
		maxEvents, 0, 0, 0)
	if errno == 0 && n > 0 {
		return int(n), nil
	}
	blocked, err := unix.EpollWait(r.epoll, events, -1)
	if err == unix.EINTR {
		return 0, nil
	}
	return blocked, err
}

func (r *Router) event(fd int, mask uint32) {
	switch {
	case fd == r.listener:
		r.accept()
		return
	case fd == r.ends || fd >= len(r.byFD) || r.byFD[fd] == nil:
		return
	}
	s := r.byFD[fd]
	if mask&unix.EPOLLOUT != 0 {
		r.resume(s)
	}
	if mask&^unix.EPOLLOUT != 0 && !s.gone {
		r.read(s)
	}
}

func (r *Router) accept() {
	for range maxAccepts {
		fd, _, err := unix.Accept4(r.listener, unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC)
		if err != nil {
			return
		}
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1)
		s := &session{fd: fd}
		if !r.assignSlot(s) || r.control(unix.EPOLL_CTL_ADD, fd, unix.EPOLLIN) != nil {
			r.drop(s)
		}
	}
}

// assignSlot gives s a slot, and reports whether the slot is below maxSlots.
func (r *Router) assignSlot(s *session) bool {
	for len(r.byFD) <= s.fd {
		r.byFD = append(r.byFD, nil)
	}
	r.byFD[s.fd] = s
	if k := len(r.freeSlots) - 1; k >= 0 {
		s.slot = r.freeSlots[k]
		r.freeSlots = r.freeSlots[:k]
	} else {
		s.slot = len(r.hub.sessions)
		r.hub.sessions = append(r.hub.sessions, nil)
	}
	r.hub.sessions[s.slot] = s
	return s.slot < maxSlots
}

// drop closes a session, which also removes its descriptor from epoll.
func (r *Router) drop(s *session) {
	if s.gone {
		return
	}
	s.gone = true
	r.hub.leave(s)
	r.hub.sessions[s.slot] = nil
	r.freeSlots = append(r.freeSlots, s.slot)
	r.byFD[s.fd] = nil
	unix.Close(s.fd)
	s.held = nil
	s.unsent = nil
}

func (r *Router) read(s *session) {
	if room := len(s.held) + readBytes; len(r.buffer) < room {
		r.buffer = make([]byte, room+room/2)
	}
	held := copy(r.buffer, s.held)
	n, errno := transfer(syscall.SYS_READ, s.fd, r.buffer[held:held+readBytes])
	switch {
	case errno == syscall.EAGAIN || errno == syscall.EINTR:
		return
	case errno != 0 || n == 0:
		r.drop(s)
		return
	}
	p := r.buffer[:held+n]
	used, ok := r.input(s, p)
	switch {
	case s.gone:
	case !ok:
		r.flush() // send queued replies before closing
		r.drop(s)
	case used == len(p):
		s.held = s.held[:0]
		if cap(s.held) > readBytes {
			s.held = nil
		}
	case used == 0 && held > 0:
		s.held = append(s.held, p[held:]...)
	default:
		s.held = append(s.held[:0], p[used:]...)
	}
}

// input handles the complete frames in p. It returns the bytes consumed, and
// false if the session must be closed.
func (r *Router) input(s *session, p []byte) (used int, ok bool) {
	if !s.open {
		reply, n, ok := upgrade(p)
		if n > 0 {
			transfer(syscall.SYS_WRITE, s.fd, reply) // cannot block: the socket buffer is still empty
		}
		s.open = ok && n > 0
		if !s.open {
			return 0, ok
		}
		used = n
	}
	for !s.gone {
		op, body, n, ok := nextFrame(p[used:])
		if !ok || n == 0 {
			return used, ok
		}
		used += n
		switch op {
		case opBinary:
			if !r.hub.message(s, body) {
				return used, false
			}
		case opPing:
			from := len(r.hub.arena)
			r.hub.arena = append(appendHead(r.hub.arena, opPong, len(body)), body...)
			r.hub.enqueue(s, span{from, len(r.hub.arena)})
		case opClose:
			return used, false
		}
	}
	return used, true
}

// flush writes the frames queued in this loop iteration.
func (r *Router) flush() {
	for _, s := range r.hub.dirty {
		if !s.gone {
			r.write(s)
		}
		r.hub.sent(s)
	}
	r.hub.reset()
}

func (r *Router) write(s *session) {
	spans := s.spans
	for len(spans) > 0 && !s.wantsOut {
		r.iovecs = r.iovecs[:0]
		for _, f := range spans[:min(len(spans), maxIovecs)] {
			v := syscall.Iovec{Base: &r.hub.arena[f.from]}
			v.SetLen(int(f.to - f.from))
			r.iovecs = append(r.iovecs, v)
		}
		n, _, errno := syscall.RawSyscall(syscall.SYS_WRITEV, uintptr(s.fd), uintptr(unsafe.Pointer(&r.iovecs[0])),
			uintptr(len(r.iovecs)))
		switch {
		case errno == syscall.EINTR:
		case errno == syscall.EAGAIN:
			r.want(s, true)
		case errno != 0:
			r.drop(s)
			return
		default:
			spans = advance(spans, int(n))
		}
	}
	for _, f := range spans {
		s.unsent = append(s.unsent, r.hub.arena[f.from:f.to]...)
	}
	if len(s.unsent) > maxUnsentBytes {
		r.drop(s)
	}
}

// advance removes n bytes from the front of spans.
func advance(spans []span, n int) []span {
	for n > 0 {
		step := min(n, spans[0].to-spans[0].from)
		n -= step
		spans[0].from += step
		if spans[0].from == spans[0].to {
			spans = spans[1:]
		}
	}
	return spans
}

// resume writes the session's backlog after EPOLLOUT.
func (r *Router) resume(s *session) {
	sent := 0
	for sent < len(s.unsent) {
		n, errno := transfer(syscall.SYS_WRITE, s.fd, s.unsent[sent:])
		switch errno {
		case 0:
			sent += n
		case syscall.EINTR:
		case syscall.EAGAIN:
			s.unsent = append(s.unsent[:0], s.unsent[sent:]...)
			return
		default:
			r.drop(s)
			return
		}
	}
	s.unsent = nil
	r.want(s, false)
}

// want enables or disables EPOLLOUT for the session.
func (r *Router) want(s *session, out bool) {
	if s.wantsOut == out {
		return
	}
	s.wantsOut = out
	mask := uint32(unix.EPOLLIN)
	if out {
		mask |= unix.EPOLLOUT
	}
	if r.control(unix.EPOLL_CTL_MOD, s.fd, mask) != nil {
		r.drop(s)
	}
}

func (r *Router) control(op, fd int, mask uint32) error {
	return unix.EpollCtl(r.epoll, op, fd, &unix.EpollEvent{Events: mask, Fd: int32(fd)})
}

func (r *Router) close() {
	for _, s := range r.byFD {
		if s != nil {
			r.drop(s)
		}
	}
	for _, fd := range []int{r.listener, r.ends, r.epoll} {
		if fd >= 0 {
			unix.Close(fd)
		}
	}
}

// transfer does one read or write. The descriptor is non-blocking, so the call
// can bypass the Go scheduler.
func transfer(call uintptr, fd int, p []byte) (int, syscall.Errno) {
	n, _, errno := syscall.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), 0
}
