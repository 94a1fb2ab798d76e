package node

import (
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"kleeblatt/transport/link"
)

// pairNet proxies all links between nodes, so that a test can partition one pair of nodes in one or
// both directions.
type pairNet struct {
	mu      sync.Mutex
	moved   *sync.Cond
	conns   map[*pairConn]bool
	silent  map[[2]string]bool // data from the first node to the second is held back
	refuses map[[2]string]bool // connections from the first node to the second are closed immediately
	closed  bool
	work    sync.WaitGroup
}

// pairConn is one connection; near belongs to the node that dialed.
type pairConn struct {
	near, far     net.Conn
	dialer, owner string
}

func newPairNet(t *testing.T) *pairNet {
	n := &pairNet{conns: map[*pairConn]bool{}, silent: map[[2]string]bool{}, refuses: map[[2]string]bool{}}
	n.moved = sync.NewCond(&n.mu)
	t.Cleanup(func() {
		n.set(func() {
			n.closed = true
			for c := range n.conns {
				c.close()
			}
		})
		n.work.Wait()
	})
	return n
}

func (n *pairNet) set(f func()) {
	n.mu.Lock()
	f()
	n.moved.Broadcast()
	n.mu.Unlock()
}

// before starts a proxy in front of the named node's link port, and returns its address.
func (n *pairNet) before(t *testing.T, owner, target string) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n.work.Go(func() {
		for {
			near, err := ln.Accept()
			if err != nil {
				return
			}
			n.work.Go(func() { n.serve(near, owner, target) })
		}
	})
	t.Cleanup(func() { ln.Close() })
	return ln.Addr().String()
}

// serve identifies the dialer from its hello, and then copies data in both directions.
func (n *pairNet) serve(near net.Conn, owner, target string) {
	c := &pairConn{near: near, owner: owner}
	n.set(func() { n.conns[c] = true })
	defer n.set(func() {
		c.close()
		delete(n.conns, c)
	})
	var head [4]byte
	if _, err := io.ReadFull(near, head[:]); err != nil {
		return
	}
	hello := make([]byte, binary.BigEndian.Uint32(head[:]))
	if _, err := io.ReadFull(near, hello); err != nil {
		return
	}
	dialer, _, ok := link.ParseHello(hello)
	if !ok {
		return
	}
	far, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	ended := false
	n.set(func() {
		c.far, c.dialer = far, dialer
		ended = n.closed || n.refuses[[2]string{dialer, owner}]
	})
	if ended {
		return
	}
	var back sync.WaitGroup
	back.Go(func() { n.pipe(c, far, near, owner, dialer, nil) })
	n.pipe(c, near, far, dialer, owner, append(head[:], hello...))
	back.Wait()
}

func (n *pairNet) pipe(c *pairConn, from, to net.Conn, a, b string, first []byte) {
	defer c.near.Close()
	defer c.far.Close()
	buf := make([]byte, 16<<10)
	for k, err := copy(buf, first), error(nil); ; k, err = from.Read(buf) {
		n.mu.Lock()
		for n.silent[[2]string{a, b}] && !n.closed {
			n.moved.Wait()
		}
		n.mu.Unlock()
		if _, werr := to.Write(buf[:k]); err != nil || werr != nil {
			return
		}
	}
}

func (c *pairConn) close() {
	c.near.Close()
	if c.far != nil {
		c.far.Close()
	}
}

// silence starts or stops holding back data from a to b.
func (n *pairNet) silence(a, b string, on bool) { n.set(func() { n.silent[[2]string{a, b}] = on }) }

// refuse closes the connections between a and b and rejects new ones, or allows them again.
func (n *pairNet) refuse(a, b string, on bool) {
	n.set(func() {
		n.refuses[[2]string{a, b}], n.refuses[[2]string{b, a}] = on, on
		for c := range n.conns {
			if on && (c.dialer == a && c.owner == b || c.dialer == b && c.owner == a) {
				c.close()
			}
		}
	})
}

// runOverPairNet starts n1, n2, … on a new pairNet, with the given call grace.
func runOverPairNet(t *testing.T, count int, grace time.Duration, words ...string) (nodes []*Node, net *pairNet) {
	t.Helper()
	net = newPairNet(t)
	for i := range count {
		name := []string{"n1", "n2", "n3", "n4"}[i]
		w := append([]string{"--name", name, "--workers", "2"}, words...)
		if i > 0 {
			w = append(w, "--join", nodes[0].GossipAddr())
		}
		h := embedderSettings{disableUnixLinks: true, rewriteLinkAddr: func(bound string) string { return net.before(t, name, bound) }}
		h.Link = func(c *link.Config) { c.CallGrace = grace }
		nodes = append(nodes, run(t, h, w...))
	}
	settle(t, nodes...)
	return nodes, net
}
