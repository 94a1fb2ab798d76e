package node

import (
	"io"
	"net"
	"path/filepath"
	"sync"
	"testing"

	"kleeblatt/internal/testing/platform"
)

// proxy sits in front of a node's link port and injects network faults.
type proxy struct {
	ln     net.Listener
	target string
	work   sync.WaitGroup

	mu      sync.Mutex
	moved   *sync.Cond
	conns   map[net.Conn]bool
	stalled bool // data is held back
	refuses bool // new connections are closed at once
	closed  bool
}

func newProxy(t *testing.T, network, target string) *proxy {
	t.Helper()
	address := "127.0.0.1:0"
	if network == "unix" {
		address = filepath.Join(platform.SocketDir(t), "p")
	}
	ln, err := net.Listen(network, address)
	if err != nil {
		t.Fatal(err)
	}
	p := &proxy{ln: ln, target: target, conns: map[net.Conn]bool{}}
	p.moved = sync.NewCond(&p.mu)
	p.work.Go(p.accept)
	t.Cleanup(func() {
		p.ln.Close()
		p.mu.Lock()
		p.closed = true
		p.mu.Unlock()
		p.cut()
		p.work.Wait()
	})
	return p
}

func (p *proxy) accept() {
	for {
		near, err := p.ln.Accept()
		if err != nil {
			return
		}
		far, err := net.Dial(p.ln.Addr().Network(), p.target)
		if err != nil || !p.hold(near, far) {
			near.Close()
			if err == nil {
				far.Close()
			}
			continue
		}
		p.work.Go(func() { p.pipe(near, far) })
		p.work.Go(func() { p.pipe(far, near) })
	}
}

func (p *proxy) hold(near, far net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.refuses || p.closed {
		return false
	}
	p.conns[near], p.conns[far] = true, true
	return true
}

func (p *proxy) pipe(from, to net.Conn) {
	defer from.Close()
	defer to.Close()
	b := make([]byte, 16<<10)
	for {
		n, err := from.Read(b)
		p.mu.Lock()
		for p.stalled && p.conns[from] {
			p.moved.Wait()
		}
		p.mu.Unlock()
		if n > 0 {
			if _, err := to.Write(b[:n]); err != nil {
				break
			}
		}
		if err == io.EOF {
			break
		}
		if err != nil {
			break
		}
	}
	p.mu.Lock()
	delete(p.conns, from)
	p.mu.Unlock()
}

// set changes the proxy's faults under its lock, and wakes its connections.
func (p *proxy) set(f func(p *proxy)) {
	p.mu.Lock()
	f(p)
	p.moved.Broadcast()
	p.mu.Unlock()
}

// cut closes all connections, which loses the data in flight.
func (p *proxy) cut() {
	p.set(func(p *proxy) {
		for c := range p.conns {
			c.Close()
			delete(p.conns, c)
		}
	})
}

// network holds the proxies of all nodes.
type network []*proxy

func (n network) each(f func(p *proxy)) {
	for _, p := range n {
		f(p)
	}
}
func (n network) cut()           { n.each((*proxy).cut) }
func (n network) stall(on bool)  { n.each(func(p *proxy) { p.set(func(p *proxy) { p.stalled = on }) }) }
func (n network) refuse(on bool) { n.each(func(p *proxy) { p.set(func(p *proxy) { p.refuses = on }) }) }

// runBehindProxies starts nodes whose links of that kind (tcp, tls, unix) go through proxies.
func runBehindProxies(t *testing.T, kind string, count int) (nodes []*Node, net network) {
	t.Helper()
	carrier, ca := kind, (*authority)(nil)
	if kind == "tls" {
		carrier, ca = "tcp", newAuthority(t)
	}
	for i := range count {
		through := func(target string) string {
			p := newProxy(t, carrier, target)
			net = append(net, p)
			return p.ln.Addr().String()
		}
		h := embedderSettings{rewriteLinkAddr: through, disableUnixLinks: true}
		if kind == "unix" {
			h = embedderSettings{rewriteLinkSocket: through}
		}
		name := []string{"n1", "n2", "n3"}[i]
		words := []string{"--name", name, "--workers", "2"}
		if ca != nil {
			words = append(words, ca.node(name)...)
		}
		if i > 0 {
			words = append(words, "--join", nodes[0].GossipAddr())
		}
		nodes = append(nodes, run(t, h, words...))
	}
	settle(t, nodes...)
	for _, n := range nodes {
		for _, m := range n.Status().Members {
			if m.Link != kind {
				t.Fatalf("%s is linked with %s by %s", n.name, m.Name, m.Link)
			}
		}
	}
	return nodes, net
}
