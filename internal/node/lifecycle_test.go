package node

import (
	"crypto/rand"
	"encoding/binary"
	"net"
	"sync"
	"testing"

	"kleeblatt/internal/wamp"
)

// TestQueriesDuringShutdownDoNotHang checks that status queries return before, during and after a
// shutdown, with or without a drain.
func TestQueriesDuringShutdownDoNotHang(t *testing.T) {
	t.Parallel()
	for _, drain := range []bool{false, true} {
		n := runCluster(t, 1)[0]
		c := join(t, n)
		c.subscribe("t.end", wamp.Exact)
		var work sync.WaitGroup
		asked := make(chan struct{}, 4)
		for range 4 {
			work.Go(func() {
				for i := 0; ; i++ {
					n.Metrics()
					n.Status()
					n.Digest()
					n.Reachable()
					n.Live()
					n.WaitForIteration()
					if i == 10 {
						asked <- struct{}{}
					}
					select {
					case <-n.closed:
						return
					default:
					}
				}
			})
		}
		<-asked
		c.conn.Close()
		if drain {
			work.Go(n.Drain)
		}
		work.Go(n.Close)
		work.Go(n.Close)
		work.Wait()
		n.Metrics()
		n.Status()
		n.WaitForIteration()
		n.Drain()
	}
}

// maxGreeters is how many unidentified connections internal/cluster/mesh allows.
const maxGreeters = 64

// TestLinkPortRejectsUnknownClients checks that connections to the link port that are silent, send
// garbage or name an unknown node are bounded and closed, and do not prevent a real node from
// joining.
func TestLinkPortRejectsUnknownClients(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 1)
	addr := nodes[0].linkListeners.advertisedAddr
	hello := func(c net.Conn, body []byte) {
		c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...))
	}
	var silent []net.Conn
	for i := range 4 * maxGreeters {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		switch i % 4 {
		case 0:
			silent = append(silent, c)
		case 1:
			b := make([]byte, 200)
			rand.Read(b)
			hello(c, b)
		case 2:
			c.Write([]byte{0, 0x10, 0, 0}) // a frame of 1 MiB
		case 3:
			hello(c, nil)
		}
	}
	greeting := func() (n int) {
		nodes[0].executors[0].runAndWait(func() { n = nodes[0].cluster.Mesh().Stats().Handshakes })
		return n
	}
	eventually(t, "the invalid connections are closed", func() bool {
		return nodes[0].server.Stats().Connections <= maxGreeters
	}, nodes...)
	if n := greeting(); n > maxGreeters {
		t.Errorf("%d handshakes are pending, which exceeds the limit", n)
	}
	nodes = append(nodes, runNext(t, nodes))
	settle(t, nodes...)
	works(t, nodes...)
	for _, c := range silent { // the oldest were evicted, and the rest closed after helloTimeout
		if _, err := c.Read(make([]byte, 1)); err == nil {
			t.Error("an unidentified connection got a response")
		}
	}
	eventually(t, "no handshake is pending", func() bool { return greeting() == 0 }, nodes...)
}
