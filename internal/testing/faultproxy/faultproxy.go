package faultproxy

import (
	"bytes"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"kleeblatt/internal/testing/task"
)

// setupTimeout bounds both the wait for a dialer's first bytes and the connection to its target.
const setupTimeout = 5 * time.Second

// Path is one direction of the traffic between two parties.
type Path struct{ From, To string }

// All selects every path.
func All(Path) bool { return true }

// Is selects only this path.
func (p Path) Is(other Path) bool { return p == other }

func (p Path) reverse() Path { return Path{p.To, p.From} }

// Network is a set of proxies with common faults. It is safe for concurrent use.
type Network struct {
	identify func(io.Reader) (string, error)
	running  sync.WaitGroup

	mu        sync.Mutex
	lifted    sync.Cond
	listeners []net.Listener
	targets   map[string]string
	faults    []*fault
	tunnels   map[*tunnel]bool
}

type fault struct {
	selects func(Path) bool
	stalls  bool // otherwise it refuses
}

// tunnel is a dialer's connection and its continuation to the target.
type tunnel struct {
	path      Path // from the dialer
	near, far net.Conn
}

// New returns a network without proxies. identify returns the name of a dialer from its first
// bytes, which the target also receives. If it is nil, dialers have no name.
func New(identify func(io.Reader) (string, error)) *Network {
	n := &Network{identify: identify, targets: map[string]string{}, tunnels: map[*tunnel]bool{}}
	n.lifted.L = &n.mu
	return n
}

// Add starts a proxy that forwards the connections of a listener to the named party, at the address
// target.
func (n *Network) Add(listener net.Listener, name, target string) {
	n.Route(name, target)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners = append(n.listeners, listener)
	n.running.Go(func() { task.Serve(listener, func(near net.Conn) { n.serve(near, name) }) })
}

// Route changes a party's address.
func (n *Network) Route(name, target string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.targets[name] = target
}

// Stall holds back the data on some paths, and the end of their connections. Both arrive after
// lift, as they do after a TCP retransmission.
func (n *Network) Stall(selects func(Path) bool) (lift func()) {
	return n.inject(&fault{selects: selects, stalls: true})
}

// Refuse resets the connections that have a selected path, which loses the data in flight. It
// closes new ones until lift.
func (n *Network) Refuse(selects func(Path) bool) (lift func()) {
	return n.inject(&fault{selects: func(p Path) bool { return selects(p) || selects(p.reverse()) }})
}

// Close stops the proxies, and waits until their connections have ended.
func (n *Network) Close() {
	n.Refuse(All)
	n.mu.Lock()
	task.CloseAll(n.listeners)
	n.mu.Unlock()
	n.running.Wait()
}

func (n *Network) inject(f *fault) (lift func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faults = append(n.faults, f)
	for t := range n.tunnels {
		if n.has(t.path, false) {
			t.reset()
		}
	}
	n.lifted.Broadcast() // a refusal ends a stall
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.faults = slices.DeleteFunc(n.faults, func(other *fault) bool { return other == f })
		n.lifted.Broadcast()
	}
}

// has reports whether a path has a fault of that kind. n.mu is held.
func (n *Network) has(p Path, stall bool) bool {
	return slices.ContainsFunc(n.faults, func(f *fault) bool { return f.stalls == stall && f.selects(p) })
}

// await waits while a path is stalled. It returns the address of the path's end, or "" if the path
// is refused, which makes a dial fail.
func (n *Network) await(p Path) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	for !n.has(p, false) {
		if !n.has(p, true) {
			return n.targets[p.To]
		}
		n.lifted.Wait()
	}
	return ""
}

func (n *Network) serve(near net.Conn, name string) {
	defer near.Close()
	t := &tunnel{path: Path{To: name}, near: near}
	var head bytes.Buffer
	var err error
	if n.identify != nil {
		near.SetReadDeadline(time.Now().Add(setupTimeout))
		t.path.From, err = n.identify(io.TeeReader(near, &head))
		near.SetReadDeadline(time.Time{})
	}
	if err == nil {
		t.far, err = net.DialTimeout(near.LocalAddr().Network(), n.await(t.path), setupTimeout)
	}
	if err != nil {
		return // the dialer sees that it cannot reach the target
	}
	defer t.far.Close()
	defer n.setOpen(t, false)
	n.setOpen(t, true)
	var back sync.WaitGroup
	back.Go(func() { n.forward(t, t.path.reverse(), near, t.far) })
	n.forward(t, t.path, t.far, io.MultiReader(&head, near))
	back.Wait()
}

// setOpen adds or removes a tunnel. It resets one that was refused while it connected.
func (n *Network) setOpen(t *tunnel, open bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case !open:
		delete(n.tunnels, t)
	case n.has(t.path, false):
		t.reset()
	default:
		n.tunnels[t] = true
	}
}

// forward copies one direction of a tunnel, including its end or failure.
func (n *Network) forward(t *tunnel, p Path, to net.Conn, from io.Reader) {
	for buffer := make([]byte, 16<<10); ; {
		size, err := from.Read(buffer)
		n.await(p)
		if size > 0 {
			_, err = to.Write(buffer[:size])
		}
		switch {
		case err == io.EOF:
			to.(interface{ CloseWrite() error }).CloseWrite()
			return
		case err != nil:
			t.reset()
			return
		}
	}
}

// reset aborts both connections, with a reset if they use TCP.
func (t *tunnel) reset() {
	for _, c := range []net.Conn{t.near, t.far} {
		if tcp, ok := c.(*net.TCPConn); ok {
			tcp.SetLinger(0)
		}
		c.Close()
	}
}
