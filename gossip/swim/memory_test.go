package swim

import (
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// memNet is an in-memory network for packets and streams, with delay, loss and one-way or two-way
// partitions. It counts the bytes that each address sends.
type memNet struct {
	mu         sync.Mutex
	ends       map[string]*memEnd
	cut        func(from, to string) bool
	delay      func() time.Duration // one way
	loss       float64              // fraction of packets that are dropped, and of stream writes that are retransmitted
	rumourless string               // packets to this address are dropped if they carry gossip
	hasNoUDP   bool                 // all packets are dropped
	rnd        *rand.Rand
	sent       map[string]int64 // bytes, including packetOverhead
}

const (
	memDelay       = time.Millisecond
	packetOverhead = 28                     // IPv4 and UDP headers; also counted for each stream write
	streamAgain    = 200 * time.Millisecond // TCP retransmission delay
)

func newMemNet() *memNet {
	return &memNet{
		ends: map[string]*memEnd{}, cut: func(string, string) bool { return false },
		delay: func() time.Duration { return memDelay }, rnd: rand.New(rand.NewPCG(1, 2)), sent: map[string]int64{},
	}
}

// setCut sets the function that decides which traffic is dropped. It receives the host:port of both
// ends.
func (m *memNet) setCut(cut func(from, to string) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cut = cut
}

// heal removes all partitions.
func (m *memNet) heal() { m.setCut(func(string, string) bool { return false }) }

// split partitions the given addresses from all others, in both directions.
func (m *memNet) split(side ...string) {
	in := set(side)
	m.setCut(func(from, to string) bool { return in[from] != in[to] })
}

// deafen drops traffic from other nodes to the given addresses, but not in the opposite direction.
func (m *memNet) deafen(side ...string) {
	in := set(side)
	m.setCut(func(from, to string) bool { return in[to] && !in[from] })
}

// slow sets a one-way delay of d ± spread and the loss rate.
func (m *memNet) slow(d, spread time.Duration, loss float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.delay = func() time.Duration { return d - spread + time.Duration(m.rnd.Int64N(int64(2*spread))) }
	m.loss = loss
}

func set(list []string) map[string]bool {
	in := map[string]bool{}
	for _, a := range list {
		in[a] = true
	}
	return in
}

// bytes returns the number of bytes that addr has sent.
func (m *memNet) bytes(addr string) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sent[addr]
}

func (m *memNet) listen(addr string) *memEnd {
	e := &memEnd{net: m, addr: addr, packets: make(chan *memberlist.Packet, 4096), streams: make(chan net.Conn, 64)}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ends[addr] = e
	return e
}

// trip describes the delivery of one packet or write.
type trip struct {
	to     *memEnd // nil if nothing listens
	cut    bool    // dropped by a partition
	lost   bool
	noNews bool
	noUDP  bool
	delay  time.Duration
}

func (m *memNet) trip(from, to string, bytes int) trip {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.sent[from] += int64(bytes + packetOverhead)
	return trip{
		to:     m.ends[to],
		cut:    m.cut(from, to),
		lost:   m.loss > 0 && m.rnd.Float64() < m.loss,
		delay:  m.delay(),
		noNews: to == m.rumourless,
		noUDP:  m.hasNoUDP,
	}
}

// hasNews reports whether an unencrypted memberlist packet contains more than a probe or its
// response.
func hasNews(b []byte) bool {
	const crcMark, crcHead = 12, 5
	b = b[2+len(memberlistLabel):]
	if b[0] == crcMark {
		b = b[crcHead:]
	}
	return !slices.Contains([]byte{0, 1, 2, 11}, b[0]) // ping, indirect ping, ack, nack
}

func (m *memNet) dropNewsTo(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rumourless = addr
}

// memEnd is the memberlist transport for one address of a memNet.
type memEnd struct {
	net     *memNet
	addr    string
	packets chan *memberlist.Packet
	streams chan net.Conn
}

func (e *memEnd) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	a := netip.MustParseAddrPort(e.addr)
	return a.Addr().AsSlice(), int(a.Port()), nil
}

func (e *memEnd) WriteTo(b []byte, to string) (time.Time, error) {
	t := e.net.trip(e.addr, to, len(b))
	canArrive := t.to != nil && !t.cut && !t.lost && !t.noUDP
	if canArrive && !(t.noNews && hasNews(b)) {
		from := net.UDPAddrFromAddrPort(netip.MustParseAddrPort(e.addr))
		b := append([]byte(nil), b...)
		time.AfterFunc(t.delay, func() {
			select {
			case t.to.packets <- &memberlist.Packet{Buf: b, From: from, Timestamp: time.Now()}:
			default: // the receiver's queue is full, so drop the packet
			}
		})
	}
	return time.Now(), nil
}

func (e *memEnd) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	there := e.net.trip(e.addr, to, 0)
	back := e.net.trip(to, e.addr, 0)
	wait := there.wait() + back.wait()
	if there.cut || back.cut || wait > timeout {
		<-time.After(timeout)
		return nil, os.ErrDeadlineExceeded
	}

	<-time.After(wait)
	if there.to == nil {
		return nil, errors.New("connection refused")
	}

	ours, theirs := net.Pipe()
	select {
	case there.to.streams <- &memConn{Conn: theirs, net: e.net, from: to, to: e.addr}:
		return &memConn{Conn: ours, net: e.net, from: e.addr, to: to}, nil
	case <-time.After(timeout):
		return nil, os.ErrDeadlineExceeded
	}
}

func (t trip) wait() time.Duration {
	if t.lost {
		return t.delay + streamAgain
	}
	return t.delay
}

func (e *memEnd) PacketCh() <-chan *memberlist.Packet { return e.packets }
func (e *memEnd) StreamCh() <-chan net.Conn           { return e.streams }

func (e *memEnd) Shutdown() error {
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	if e.net.ends[e.addr] == e {
		delete(e.net.ends, e.addr)
	}
	return nil
}

// memConn is one end of a stream. Data written during a partition is lost, and the stream does not
// recover.
type memConn struct {
	net.Conn
	net      *memNet
	from, to string
	mu       sync.Mutex
	deadline time.Time
}

func (c *memConn) SetDeadline(t time.Time) error {
	c.mu.Lock()
	c.deadline = t
	c.mu.Unlock()
	return c.Conn.SetDeadline(t)
}

func (c *memConn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.to))
}

// left returns the time until the write deadline. It sets one if memberlist has not, because
// memberlist then relies on a socket buffer, which a pipe lacks.
func (c *memConn) left() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.deadline.IsZero() {
		c.Conn.SetWriteDeadline(time.Now().Add(streamTimeout))
		return streamTimeout
	}
	return time.Until(c.deadline)
}

func (c *memConn) Write(b []byte) (int, error) {
	left := c.left()
	t := c.net.trip(c.from, c.to, len(b))
	if t.cut || t.wait() > left {
		<-time.After(left)
		return 0, os.ErrDeadlineExceeded
	}

	<-time.After(t.wait())
	return c.Conn.Write(b)
}
