package continuity

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"kleeblatt/internal/testing/task"
)

const (
	// maxHeadBytes and headTimeout bound the first line of a client's request.
	maxHeadBytes = 512
	headTimeout  = 5 * time.Second
)

// gates are TCP proxies between the clients and the nodes, one for each node. They can block single clients.
//
//	client 17 ── ws://GATE/ws?client=17&node=n2 ──▶ gate 2 ──▶ node 2
type gates struct {
	listeners []net.Listener // by node
	all       sync.WaitGroup

	mu      sync.Mutex
	changed sync.Cond // a block was lifted, or the gates were closed
	targets []string  // by node; "": the node has never run
	blocks  []*block
	tunnels map[*tunnel]bool
	closed  bool
}

// path identifies the traffic between a client and a node.
type path struct{ client, node int }

// block either stalls paths silently, or resets their connections and refuses new ones.
type block struct {
	paths map[path]bool
	stall bool
}

// tunnel is a client's connection and its continuation to the node.
type tunnel struct {
	path
	near, far *net.TCPConn
}

// openGates listens on loopback ports. A gate refuses clients until route has named its node.
func openGates(nodes int) (*gates, error) {
	g := &gates{targets: make([]string, nodes), tunnels: map[*tunnel]bool{}}
	g.changed.L = &g.mu
	for node := range nodes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			g.close()
			return nil, err
		}
		g.listeners = append(g.listeners, l)
		g.all.Go(func() {
			task.Serve(l, func(near net.Conn) { g.serve(near.(*net.TCPConn), node) })
		})
	}
	return g, nil
}

func (g *gates) route(node int, nodeURL string) error {
	u, err := url.Parse(nodeURL)
	if err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.targets[node] = u.Host
	return nil
}

// url returns the URL at which a client reaches a node through its gate.
func (g *gates) url(client, node int) string {
	return fmt.Sprintf("ws://%s/ws?client=%d&node=n%d", g.listeners[node].Addr(), client, node)
}

// close ends all connections.
func (g *gates) close() {
	for _, l := range g.listeners {
		l.Close()
	}
	g.mu.Lock()
	g.closed = true
	for t := range g.tunnels {
		t.reset()
	}
	g.changed.Broadcast()
	g.mu.Unlock()
	g.all.Wait()
}

// block separates clients from every node, or from the nodes that they are connected to. A stalled connection passes
// neither data nor its end; both arrive after unblock, as they do after a TCP retransmission.
func (g *gates) block(clients []int, everyNode, stall bool) (unblock func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	b := &block{map[path]bool{}, stall}
	for t := range g.tunnels {
		if slices.Contains(clients, t.client) {
			b.paths[t.path] = true
		}
	}
	if everyNode {
		for _, client := range clients {
			for node := range g.targets {
				b.paths[path{client, node}] = true
			}
		}
	}
	return g.install(b)
}

// confine lets each client reach only its home node.
func (g *gates) confine(clients []int, home func(client int) int) (unblock func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	b := &block{paths: map[path]bool{}}
	for _, client := range clients {
		for node := range g.targets {
			b.paths[path{client, node}] = node != home(client)
		}
	}
	return g.install(b)
}

// install puts a block into effect. g.mu is held.
func (g *gates) install(b *block) (unblock func()) {
	for t := range g.tunnels {
		if b.paths[t.path] && !b.stall {
			t.reset()
		}
	}
	g.blocks = append(g.blocks, b)
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.blocks = slices.DeleteFunc(g.blocks, func(other *block) bool { return other == b })
		g.changed.Broadcast()
	}
}

// blocked reports whether a block of that kind applies to a path. g.mu is held.
func (g *gates) blocked(p path, stall bool) bool {
	return slices.ContainsFunc(g.blocks, func(b *block) bool { return b.stall == stall && b.paths[p] })
}

// await waits while a path is stalled, and returns the node's address, or "" if the path is refused.
func (g *gates) await(p path) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	for !g.closed && g.blocked(p, true) {
		g.changed.Wait()
	}
	if g.closed || g.blocked(p, false) {
		return ""
	}
	return g.targets[p.node]
}

func (g *gates) serve(near *net.TCPConn, node int) {
	defer near.Close()
	client, head, err := readClient(near)
	if err != nil {
		return
	}
	p := path{client, node}
	target := g.await(p)
	if target == "" {
		return
	}
	far, err := net.DialTimeout("tcp", target, headTimeout)
	if err != nil {
		return // the client sees that it cannot reach the node
	}
	defer far.Close()
	t := &tunnel{p, near, far.(*net.TCPConn)}
	if !g.add(t) {
		return
	}
	defer g.remove(t)
	if _, err := far.Write(head); err != nil {
		return
	}
	var up sync.WaitGroup
	up.Go(func() { g.forward(t, t.far, t.near) })
	g.forward(t, t.near, t.far)
	up.Wait()
}

// forward copies one direction of a tunnel, including its end or failure.
func (g *gates) forward(t *tunnel, to, from *net.TCPConn) {
	for buffer := make([]byte, 16<<10); ; {
		n, err := from.Read(buffer)
		g.await(t.path)
		if n > 0 {
			_, err = to.Write(buffer[:n])
		}
		switch {
		case err == io.EOF:
			to.CloseWrite()
			return
		case err != nil:
			t.reset()
			return
		}
	}
}

// reset aborts both connections with a TCP reset, which discards data in
// flight.
func (t *tunnel) reset() {
	for _, c := range []*net.TCPConn{t.near, t.far} {
		c.SetLinger(0)
		c.Close()
	}
}

func (g *gates) add(t *tunnel) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed || g.blocked(t.path, false) {
		return false
	}
	g.tunnels[t] = true
	return true
}

func (g *gates) remove(t *tunnel) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.tunnels, t)
}

// readClient reads the first line of a request, which names the client. It returns all that it has read.
func readClient(c net.Conn) (client int, head []byte, err error) {
	c.SetReadDeadline(time.Now().Add(headTimeout))
	defer c.SetReadDeadline(time.Time{})
	for b := make([]byte, maxHeadBytes); len(head) < maxHeadBytes; {
		n, err := c.Read(b[len(head):])
		if err != nil {
			return 0, nil, err
		}
		head = b[:len(head)+n]
		if first, _, whole := bytes.Cut(head, []byte("\r\n")); whole {
			_, number, _ := bytes.Cut(first, []byte("?client="))
			number, _, _ = bytes.Cut(number, []byte("&"))
			client, err = strconv.Atoi(string(number))
			return client, head, err
		}
	}
	return 0, nil, errors.New("the request line is too long")
}
