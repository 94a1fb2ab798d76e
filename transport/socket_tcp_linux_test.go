//go:build !portable

package transport

import (
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kleeblatt/internal/wamp"
)

func TestOnlyDistantLinksRequestBBR(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	for _, test := range []struct {
		framing Framing
		from    time.Duration
		want    string
	}{
		{Link, time.Nanosecond, "bbr"}, {Link, time.Minute, "reno"}, {Link, 0, "reno"},
		{RawSocket, time.Nanosecond, "reno"},
	} {
		socket, err := net.Dial("tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer socket.Close()

		fd := descriptorOf(socket)
		for _, name := range []string{"bbr", "reno"} {
			if err := unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, name); err != nil {
				t.Skipf("the kernel does not permit %s: %v", name, err)
			}
		}

		l := bareLoop(t, &hooks{})
		l.server.cfg.LinkBBRFrom = test.from
		l.sink(fd, test.framing, wamp.MsgPack)

		if got, err := unix.GetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION); got != test.want {
			t.Errorf("%v with BBR from %v: the connection uses %q (error %v), want %q",
				test.framing, test.from, got, err, test.want)
		}
	}
}
