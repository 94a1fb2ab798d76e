package node

import (
	"net"
	"strconv"
	"strings"
	"testing"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
)

// A platform's TCP probe would take the node for ready, and stop the instance that it replaces.
func TestPortCheckAcceptsNoConnection(t *testing.T) {
	l := &config.Listener{Scheme: "ws", Addr: ports.Address(t)}
	finished := make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < testutil.Workload(20000, 2000) && err == nil; i++ {
			err = checkPortAvailable(l)
		}
		finished <- err
	}()
	accepted := 0
	for len(finished) == 0 {
		if conn, err := net.Dial("tcp", l.Addr); err == nil {
			accepted++
			conn.Close()
		}
	}
	if err := <-finished; err != nil || accepted > 0 {
		t.Errorf("the check returns %v, and has let %d probes connect", err, accepted)
	}
}

func TestPortCheckFindsAListener(t *testing.T) {
	for _, host := range []string{"127.0.0.1", "localhost", "::1", "0.0.0.0", "::", ""} {
		l := &config.Listener{Scheme: "ws", Addr: net.JoinHostPort(host, strconv.Itoa(ports.New(t)))}
		other, err := net.Listen("tcp", l.Addr)
		if err != nil {
			t.Logf("this machine cannot listen on %s: %v", l.Addr, err)
			continue
		}
		if err := checkPortAvailable(l); err == nil || !strings.Contains(err.Error(), "bind") {
			t.Errorf("%s is in use, but the check returns %v", l.Addr, err)
		}
		other.Close()
		if err := checkPortAvailable(l); err != nil {
			t.Errorf("%s is free, but the check returns %v", l.Addr, err)
		}
	}
}
