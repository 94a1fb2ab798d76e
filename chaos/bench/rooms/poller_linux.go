package rooms

import (
	"cmp"
	"errors"
	"syscall"
)

// poller reports the sockets that have data.
type poller struct {
	fd     int
	events [8 * sendBatch]syscall.EpollEvent // more than the deliveries of one batch
}

func newPoller() (*poller, error) {
	fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	return &poller{fd: fd}, err
}

// add watches a socket. It is safe for concurrent use.
func (p *poller) add(socket syscall.RawConn, id int) error {
	var addErr error
	err := socket.Control(func(fd uintptr) {
		addErr = syscall.EpollCtl(p.fd, syscall.EPOLL_CTL_ADD, int(fd),
			&syscall.EpollEvent{Events: syscall.EPOLLIN, Fd: int32(id)})
	})
	return cmp.Or(err, addErr)
}

// poll calls read with the id of each readable socket. With wait, it waits up to a millisecond for
// one.
func (p *poller) poll(wait bool, read func(id int) error) error {
	milliseconds := 0
	if wait {
		milliseconds = 1
	}
	n, err := syscall.EpollWait(p.fd, p.events[:], milliseconds)
	if errors.Is(err, syscall.EINTR) {
		return nil
	}
	for i := 0; i < n && err == nil; i++ {
		err = read(int(p.events[i].Fd))
	}
	return err
}

func (p *poller) close() { syscall.Close(p.fd) }
