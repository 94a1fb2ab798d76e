package app

import (
	"cmp"

	"golang.org/x/sys/unix"
)

// traffic returns the kernel's counts for the connection, which include acknowledgements and
// keepalives.
func (s *socket) traffic() (Traffic, error) {
	raw, err := s.conn.Socket.SyscallConn()
	if err != nil {
		return Traffic{}, err
	}

	var info *unix.TCPInfo
	var infoErr error
	err = raw.Control(func(fd uintptr) {
		info, infoErr = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	})
	if err := cmp.Or(err, infoErr); err != nil {
		return Traffic{}, err
	}
	return Traffic{
		Bytes:   int64(info.Bytes_received + info.Bytes_sent),
		Packets: int64(info.Segs_in + info.Segs_out),
	}, nil
}
