package degrade

import (
	"container/heap"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"kleeblatt/internal/testing/task"
)

const (
	maxDatagramBytes = 64 << 10
	// maxPending bounds a flow's datagrams in flight. Further ones are dropped
	// and counted.
	maxPending = 4096
	// maxPeers bounds the UDP peers of one port. Datagrams from further peers are
	// dropped and counted.
	maxPeers = 1024
	// peerIdle is how long a UDP peer is kept without traffic in either
	// direction.
	peerIdle = 2 * time.Minute
)

// courier delivers the datagrams of one flow at their release times.
type courier struct {
	to      io.Writer
	refused func() // called when a write fails
	wake    chan struct{}

	mu      sync.Mutex
	pending datagrams
	sent    uint64
}

type datagram struct {
	at     time.Time
	number uint64 // keeps datagrams with equal times in order
	bytes  []byte
}

func newCourier(to io.Writer, refused func()) *courier {
	return &courier{to: to, refused: refused, wake: make(chan struct{}, 1)}
}

// post queues b for delivery at the given time, and takes ownership of it. It
// returns false if the queue is full.
func (c *courier) post(at time.Time, b []byte) bool {
	c.mu.Lock()
	if len(c.pending) >= maxPending {
		c.mu.Unlock()
		return false
	}
	c.sent++
	heap.Push(&c.pending, datagram{at, c.sent, b})
	first := c.pending[0].number == c.sent
	c.mu.Unlock()
	if first {
		task.Offer(c.wake, struct{}{})
	}
	return true
}

// run delivers until ctx ends.
func (c *courier) run(ctx context.Context) {
	timer := time.NewTimer(peerIdle)
	defer timer.Stop()
	for ctx.Err() == nil {
		wait := peerIdle
		if at, ok := c.next(); ok {
			wait = time.Until(at)
			if wait <= 0 {
				c.deliver()
				continue
			}
		}
		timer.Reset(wait)
		select {
		case <-timer.C:
		case <-c.wake:
		case <-ctx.Done():
		}
	}
}

func (c *courier) next() (at time.Time, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.pending) == 0 {
		return at, false
	}
	return c.pending[0].at, true
}

func (c *courier) deliver() {
	c.mu.Lock()
	d := heap.Pop(&c.pending).(datagram)
	c.mu.Unlock()
	if _, err := c.to.Write(d.bytes); err != nil {
		c.refused() // the destination is not listening
	}
}

// datagrams is a min-heap ordered by release time.
type datagrams []datagram

func (d datagrams) Len() int { return len(d) }
func (d datagrams) Less(i, j int) bool {
	return d[i].at.Before(d[j].at) || (d[i].at.Equal(d[j].at) && d[i].number < d[j].number)
}
func (d datagrams) Swap(i, j int) { d[i], d[j] = d[j], d[i] }
func (d *datagrams) Push(x any)   { *d = append(*d, x.(datagram)) }
func (d *datagrams) Pop() any {
	last := len(*d) - 1
	x := (*d)[last]
	(*d)[last] = datagram{}
	*d = (*d)[:last]
	return x
}

// peer is a UDP source address. It has its own socket to the node, so that
// replies can be routed back to it.
type peer struct {
	far    net.Conn
	flow   *flow
	post   *courier
	cancel context.CancelFunc
}

// packets forwards a port's datagrams until ctx ends.
func (p *Proxy) packets(ctx context.Context, g gate) {
	var mu sync.Mutex
	peers := map[string]*peer{}
	defer func() {
		mu.Lock()
		defer mu.Unlock()
		for _, x := range peers {
			x.cancel()
		}
	}()
	buffer := make([]byte, maxDatagramBytes)
	for number := 0; ; {
		n, from, err := g.udp.ReadFrom(buffer)
		if err != nil {
			if task.Pause(ctx, time.Millisecond) != nil {
				return
			}
			continue // a peer refused a reply
		}
		p.counted[There].datagrams.Add(1)
		mu.Lock()
		x, known := peers[from.String()]
		full := len(peers) >= maxPeers
		mu.Unlock()
		if !known {
			if !full {
				x, err = p.newPeer(ctx, g, from, number)
			}
			if full || err != nil {
				p.counted[There].dropped.Add(1)
				continue
			}
			back := p.flow("udp", g.number, number, Back)
			number++
			mu.Lock()
			peers[from.String()] = x
			mu.Unlock()
			p.work.Go(func() {
				p.forwardReplies(x, back, writerTo{g.udp, from})
				mu.Lock()
				delete(peers, from.String())
				mu.Unlock()
			})
		}
		x.far.SetReadDeadline(time.Now().Add(peerIdle))
		p.forward(x.flow, x.post, buffer[:n], There)
	}
}

func (p *Proxy) newPeer(ctx context.Context, g gate, from net.Addr, number int) (*peer, error) {
	far, err := net.Dial("udp", g.to)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	x := &peer{far: far, flow: p.flow("udp", g.number, number, There), cancel: cancel}
	x.post = newCourier(far, func() { p.counted[There].dropped.Add(1) })
	context.AfterFunc(ctx, func() { far.Close() })
	p.work.Go(func() { x.post.run(ctx) })
	return x, nil
}

// forwardReplies forwards the node's datagrams to a peer, until the peer has
// been idle for peerIdle.
func (p *Proxy) forwardReplies(x *peer, f *flow, to io.Writer) {
	ctx, cancel := context.WithCancel(context.Background())
	post := newCourier(to, func() { p.counted[Back].dropped.Add(1) })
	p.work.Go(func() { post.run(ctx) })
	defer cancel()
	defer x.cancel()
	buffer := make([]byte, maxDatagramBytes)
	for {
		n, err := x.far.Read(buffer)
		if errors.Is(err, syscall.ECONNREFUSED) {
			continue // the node is down at the moment
		}
		if err != nil {
			return
		}
		x.far.SetReadDeadline(time.Now().Add(peerIdle))
		p.counted[Back].datagrams.Add(1)
		p.forward(f, post, buffer[:n], Back)
	}
}

// forward drops, delays or duplicates a datagram, as its flow decides.
func (p *Proxy) forward(f *flow, post *courier, b []byte, d Direction) {
	x, began := decide(p, f.datagram, len(b))
	switch {
	case x.lost:
		p.counted[d].lost.Add(1)
		return
	case x.duplicated:
		p.counted[d].twice.Add(1)
	}
	b = append([]byte(nil), b...)
	if !post.post(began.Add(x.at), b) || (x.duplicated && !post.post(began.Add(x.again), b)) {
		p.counted[d].dropped.Add(1)
	}
}

// writerTo is an io.Writer that sends datagrams to one address.
type writerTo struct {
	conn net.PacketConn
	to   net.Addr
}

func (w writerTo) Write(b []byte) (int, error) { return w.conn.WriteTo(b, w.to) }
