package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"kleeblatt/internal/base/errno"
	"kleeblatt/internal/node/config"
	"kleeblatt/transport"
)

// checkPorts returns an error if a client port is already in use. It lets startup fail early,
// because the node opens these ports only later, once it is ready.
func (n *Node) checkPorts() error {
	for _, l := range n.cfg.Listen {
		if err := checkPortAvailable(&l); err != nil {
			return fmt.Errorf(
				"cannot listen on %s: %w: %s, or choose another with --listen",
				l.URL, err, errno.ListenRemedy(err))
		}
	}
	return nil
}

func checkPortAvailable(l *config.Listener) error {
	switch l.Scheme {
	case "unix":
		return checkSocketAvailable(l.Addr)
	case "quic":
		socket, err := net.ListenPacket("udp", l.Addr)
		if err != nil {
			return err
		}
		return socket.Close()
	}
	return checkTCPAddressAvailable(l.Addr)
}

// checkTCPAddressAvailable binds a socket to the address, but never listens on it. A TCP probe that
// connected in that moment would report the node as ready, and its platform would stop the instance
// whose events the node has yet to fetch.
func checkTCPAddressAvailable(address string) error {
	isAvailable := errors.New("the address is available")
	// Package net has no socket that is only bound. Control gets the socket before that step, and
	// ends Listen with an error.
	bindAndStop := func(network, resolved string, socket syscall.RawConn) error {
		addr, err := net.ResolveTCPAddr("tcp", resolved)
		if err != nil {
			return err
		}

		var bindErr error
		err = socket.Control(func(fd uintptr) { bindErr = bindSocket(syscall.Bind, fd, socketAddress(network, addr)) })
		return cmp.Or(err, os.NewSyscallError("bind", bindErr), isAvailable)
	}

	_, err := (&net.ListenConfig{Control: bindAndStop}).Listen(context.Background(), "tcp", address)
	if errors.Is(err, isAvailable) {
		return nil
	}
	return err
}

// bindSocket converts a descriptor to the parameter of syscall.Bind, whose type differs on Windows.
func bindSocket[FD ~int | ~uintptr](bind func(FD, syscall.Sockaddr) error, fd uintptr, addr syscall.Sockaddr) error {
	return bind(FD(fd), addr)
}

// socketAddress converts an address for a socket of the network tcp4 or tcp6.
func socketAddress(network string, addr *net.TCPAddr) syscall.Sockaddr {
	if network == "tcp4" {
		v4 := &syscall.SockaddrInet4{Port: addr.Port}
		copy(v4.Addr[:], addr.IP.To4())
		return v4
	}

	v6 := &syscall.SockaddrInet6{Port: addr.Port}
	if !addr.IP.IsUnspecified() { // 0.0.0.0 stands for all addresses of both families
		copy(v6.Addr[:], addr.IP.To16())
	}

	if index, err := strconv.ParseUint(addr.Zone, 10, 32); err == nil {
		v6.ZoneId = uint32(index)
	} else if addr.Zone != "" {
		if zone, err := net.InterfaceByName(addr.Zone); err == nil {
			v6.ZoneId = uint32(zone.Index)
		}
	}
	return v6
}

// checkSocketAvailable returns an error if a Unix socket cannot be opened at path. It accepts a
// stale socket that a killed process has left behind.
func checkSocketAvailable(path string) error {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		_, err = os.Stat(filepath.Dir(path))
		return err
	case err != nil:
		return err
	case info.Mode()&os.ModeSocket == 0:
		return errors.New("the path exists and is not a socket")
	case transport.SocketInUse(path):
		return syscall.EADDRINUSE
	}
	return nil
}
