package link

import (
	"bytes"
	"container/heap"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
)

// sim is two machines and an adversarial network between them, in virtual time.
type sim struct {
	now    int64
	seq    int
	events eventHeap
	nodes  map[string]*simNode
	conns  map[uint64]*simConn
	lastID uint64

	latency func() int64
	// bytesPerSecond is the speed of each direction of a connection, or 0 for no limit. A frame
	// then arrives in pieces.
	bytesPerSecond int64
	refuse         bool // dials are refused
	hole           bool // dials and frames vanish
	logf           func(format string, args ...any)
	fail           func(format string, args ...any)
}

type event struct {
	at  int64
	seq int
	do  func()
}

type eventHeap []event

func (h eventHeap) Len() int { return len(h) }
func (h eventHeap) Less(i, j int) bool {
	return h[i].at < h[j].at || (h[i].at == h[j].at && h[i].seq < h[j].seq)
}
func (h eventHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *eventHeap) Push(x any)   { *h = append(*h, x.(event)) }
func (h *eventHeap) Pop() any {
	old := *h
	e := old[len(old)-1]
	*h = old[:len(old)-1]
	return e
}

// simConn is a connection; end 0 dialed it.
type simConn struct {
	id           uint64
	end          [2]*simNode
	up           [2]bool  // the end has received InUp, but not InDown
	ended        [2]bool  // the end has received InDown
	shut         bool     // nothing more may be written
	dead         bool     // data in flight is dropped
	last         [2]int64 // arrival of the last frame towards end i
	incarnations [2]int   // incarnations of the nodes
}

type simNode struct {
	s           *sim
	name        string
	peer        *simNode
	cfg         Config
	incarnation int
	m           *Machine
	wake        int64
	flushing    bool
	stalled     bool
	waiting     []func()
	out         []Effect

	sent       [maxLanesWithControl][]sentFrame // in this incarnation, towards the current peer incarnation
	got        func(lane uint8, frame []byte)
	onEffect   func(e *Effect)
	lost, down int
	delivered  int
}

type sentFrame struct {
	id   uint64
	size int
}

func newSim() *sim {
	s := &sim{nodes: map[string]*simNode{}, conns: map[uint64]*simConn{}, now: int64(1e9)}
	s.latency = func() int64 { return 1e6 }
	s.logf = func(string, ...any) {}
	s.fail = func(f string, a ...any) { panic(fmt.Sprintf(f, a...)) }
	return s
}

func (s *sim) addPair(a, b Config) (*simNode, *simNode) {
	x := &simNode{s: s, name: a.Self, cfg: a}
	y := &simNode{s: s, name: b.Self, cfg: b}
	x.peer, y.peer = y, x
	if x.name == y.name {
		y.name += "'"
	}

	s.nodes[x.name] = x
	s.nodes[y.name] = y
	x.m = New(a)
	y.m = New(b)
	return x, y
}

func seeded(seed uint64) func() uint64 { return rand.New(rand.NewPCG(seed, 1)).Uint64 }

func testConfig(self, peer string) Config {
	return Config{
		Self: self, Peer: peer, Cluster: "test", Key: []byte("key"), Dialer: true,
		Incarnation: Incarnation{Epoch: 1, Nonce: uint64(self[0])}, Nonce: seeded(uint64(self[0])),
	}
}

func (s *sim) at(t int64, do func()) {
	s.seq++
	heap.Push(&s.events, event{max(t, s.now), s.seq, do})
}

// run advances time by d nanoseconds.
func (s *sim) run(d int64) {
	end := s.now + d
	for len(s.events) > 0 && s.events[0].at <= end {
		e := heap.Pop(&s.events).(event)
		s.now = e.at
		e.do()
	}
	s.now = end
}

// input delivers one input to the node, or queues it while the node is stalled.
func (n *simNode) input(in Input) {
	if n.stalled {
		n.waiting = append(n.waiting, func() { n.input(in) })
		return
	}

	in.Now = n.s.now
	n.out = n.m.Step(&in, n.out[:0])
	n.do(n.out)
	n.endTurn()
}

// endTurn flushes once after everything that happens now.
func (n *simNode) endTurn() {
	if n.flushing {
		return
	}

	n.flushing = true
	n.s.at(n.s.now, func() {
		n.flushing = false
		if n.stalled {
			return
		}

		n.out = n.m.Flush(n.s.now, n.out[:0])
		n.do(n.out)
		n.check()
	})
}

func (n *simNode) resume() {
	n.stalled = false
	w := n.waiting
	n.waiting = nil

	n.input(Input{Kind: InTick})
	for _, f := range w {
		f()
	}
}

func (n *simNode) do(out []Effect) {
	for i := range out {
		e := &out[i]
		switch e.Kind {
		case FxWrite:
			n.s.write(n, e.Conn, bytes.Clone(e.Bytes))
		case FxClose:
			n.s.logf("%s: close %d: %s", n.name, e.Conn, e.Text)
			if c := n.s.conns[e.Conn]; e.On && !c.shut {
				n.s.cut(c, [2]bool{true, true})
			}
			n.s.closeConn(n, e.Conn)
		case FxDial:
			n.s.logf("%s: dial", n.name)
			n.s.dial(n)
		case FxWakeAt:
			n.wakeAt(e.At)
		case FxData, FxControl:
			n.delivered++
			if n.got != nil {
				n.got(e.Lane, e.Bytes)
			}
		case FxLost:
			n.lost++
		case FxDown:
			n.down++
		}

		if n.onEffect != nil {
			n.onEffect(e)
		}
	}
}

func (n *simNode) wakeAt(t int64) {
	n.wake = t
	m := n.m
	n.s.at(t, func() {
		if n.m == m && n.wake == t {
			n.input(Input{Kind: InTick})
		}
	})
}

func (c *simConn) side(n *simNode) int {
	if c.end[0] == n {
		return 0
	}
	return 1
}

func (s *sim) dial(n *simNode) {
	inc := n.incarnation
	lat := s.latency()
	if s.hole {
		return
	}
	if s.refuse {
		s.at(s.now+lat, func() {
			if n.incarnation == inc {
				n.input(Input{Kind: InDown, Refused: true})
			}
		})
		return
	}

	s.at(s.now+lat, func() {
		if n.incarnation == inc {
			s.connect(n)
		}
	})
}

func (s *sim) connect(n *simNode) *simConn {
	s.lastID++
	c := &simConn{id: s.lastID, end: [2]*simNode{n, n.peer}, incarnations: [2]int{n.incarnation, n.peer.incarnation}}
	s.conns[c.id] = c

	c.up[0] = true
	n.input(Input{Kind: InUp, Conn: c.id, Dialed: true})
	return c
}

func (s *sim) write(n *simNode, id uint64, frame []byte) {
	c := s.conns[id]
	if c == nil || c.shut {
		return
	}
	if len(frame) > MaxFrame {
		s.fail("%s wrote a frame of %d bytes, want at most %d", n.name, len(frame), MaxFrame)
	}

	to := 1 - c.side(n)
	for rest := len(frame); s.bytesPerSecond > 0 && rest > 0; rest -= 1400 {
		c.last[to] = max(s.now, c.last[to]) + int64(min(rest, 1400))*1e9/s.bytesPerSecond
		s.arrive(c, to, func() {
			c.end[to].m.Receiving(s.now, id)
			c.end[to].endTurn()
		})
	}

	s.arrive(c, to, func() {
		p := c.end[to]
		if !c.up[to] {
			if to == 0 || c.ended[to] {
				return
			}

			name, _, ok := ParseHello(frame)
			if !ok {
				s.fail("the first frame of a connection is not a hello: %x", frame)
			}
			if name == "" {
				s.fail("the hello names no node: %x", frame)
			}

			c.up[to] = true
			p.input(Input{Kind: InUp, Conn: id})
		}
		p.input(Input{Kind: InBytes, Conn: id, Bytes: frame})
	})
}

// arrive schedules do at one end, after everything in flight to it on this connection.
func (s *sim) arrive(c *simConn, to int, do func()) {
	t := max(s.now+s.latency(), c.last[to])
	c.last[to] = t
	s.at(t, func() {
		if !c.dead && c.end[to].incarnation == c.incarnations[to] && !(s.hole) {
			do()
		}
	})
}

// closeConn closes a connection gracefully from one end.
func (s *sim) closeConn(n *simNode, id uint64) {
	c := s.conns[id]
	side := c.side(n)
	s.at(s.now, func() { s.notifyDown(c, side) })
	if c.shut {
		return
	}

	c.shut = true
	s.arrive(c, 1-side, func() { s.notifyDown(c, 1-side) })
}

func (s *sim) notifyDown(c *simConn, side int) {
	n := c.end[side]
	if !c.up[side] || n.incarnation != c.incarnations[side] {
		return
	}

	c.up[side] = false
	c.ended[side] = true
	n.input(Input{Kind: InDown, Conn: c.id})
}

// cut breaks a connection and drops the data in flight. hear selects the ends that notice; the
// others stay half-open.
func (s *sim) cut(c *simConn, hear [2]bool) {
	c.dead = true
	c.shut = true
	for side := range c.end {
		if hear[side] {
			s.at(s.now, func() { s.notifyDown(c, side) })
		}
	}
}

// live lists the connections that are not closed, in the order in which they were dialed.
func (s *sim) live() (cs []*simConn) {
	for id := uint64(1); id <= s.lastID; id++ {
		if c := s.conns[id]; !c.shut {
			cs = append(cs, c)
		}
	}
	return cs
}

// halfOpen counts the ends of broken or closed connections that still keep them.
func (s *sim) halfOpen() (n int) {
	for _, c := range s.conns {
		if c.shut && (c.up[0] || c.up[1]) {
			n++
		}
	}
	return n
}

// restart simulates a crash and a new incarnation, which resets all connections and state.
func (n *simNode) restart(incarnation Incarnation) {
	n.incarnation++
	n.cfg.Incarnation = incarnation
	n.cfg.Nonce = seeded(incarnation.Epoch<<8 | uint64(n.name[0]))
	n.m = New(n.cfg)
	n.waiting = nil
	n.stalled = false
	n.wake = 0
	n.sent = [maxLanesWithControl][]sentFrame{}

	for _, c := range n.s.live() {
		n.s.cut(c, [2]bool{true, true})
	}
}

// payload returns a frame with its id, its size, and bytes derived from both.
func payload(id uint64, size int) []byte {
	b := make([]byte, max(size, 16))
	binary.BigEndian.PutUint64(b, id)
	binary.BigEndian.PutUint64(b[8:], uint64(len(b)))
	for i := 16; i < len(b); i += 1 + i/64 { // denser at the front; every record of a large frame has some
		b[i] = byte(id) + byte(i*7) + byte(i>>8)
	}
	return b
}

func readPayload(b []byte) (id uint64, ok bool) {
	if len(b) < 16 {
		return 0, false
	}
	id = binary.BigEndian.Uint64(b)
	return id, bytes.Equal(b, payload(id, len(b)))
}

// failer is what the checks need of a testing.T or a rapid.T.
type failer interface {
	Helper()
	Fatalf(format string, args ...any)
}

// expectState checks the state of the link at each of the nodes.
func expectState(t failer, when string, want State, nodes ...*simNode) {
	t.Helper()
	for _, n := range nodes {
		if got := n.m.State(); got != want {
			t.Fatalf("the link at %s is %v %s, want %v", n.name, got, when, want)
		}
	}
}

// check panics if the machine's internal counters are inconsistent.
func (n *simNode) check() {
	if err := n.m.check(); err != nil {
		n.s.fail("the machine of %s broke an invariant: %v", n.name, err)
	}
}

func (m *Machine) check() error {
	for i := range m.sendLanes {
		l := &m.sendLanes[i]
		if l.firstUnackedRecord > l.firstUnsentRecord {
			return fmt.Errorf("lane %d is acknowledged up to record %d, but sent only up to %d",
				i, l.firstUnackedRecord, l.firstUnsentRecord)
		}
		if l.firstUnsentRecord > l.nextRecordNumber {
			return fmt.Errorf("lane %d is sent up to record %d, but ends at %d",
				i, l.firstUnsentRecord, l.nextRecordNumber)
		}

		bytes := 0
		number := l.firstUnackedRecord
		for k, c := range l.chunks[l.headChunkIndex:] {
			hasFirstUnacked := c.firstRecordNumber <= l.firstUnackedRecord && l.firstUnackedRecord < c.endRecordNumber()
			if k == 0 && !hasFirstUnacked {
				return fmt.Errorf("lane %d: the first chunk holds the records %d to %d, want the unacknowledged %d",
					i, c.firstRecordNumber, c.endRecordNumber(), l.firstUnackedRecord)
			}
			if k > 0 && c.firstRecordNumber != number {
				return fmt.Errorf("lane %d: chunk %d begins at record %d, want %d", i, k, c.firstRecordNumber, number)
			}

			number = c.endRecordNumber()
			bytes += len(c.encodedRecords)
		}

		if bytes != l.bufferedBytes {
			return fmt.Errorf("lane %d counts %d bytes, but its chunks hold %d", i, l.bufferedBytes, bytes)
		}
		if number != l.nextRecordNumber {
			return fmt.Errorf("lane %d ends at record %d, but its chunks end at %d", i, l.nextRecordNumber, number)
		}
		if l.inflightBytes < 0 || l.inflightBytes > l.bufferedBytes {
			return fmt.Errorf("lane %d has %d bytes in flight, want 0 to %d", i, l.inflightBytes, l.bufferedBytes)
		}
	}
	return nil
}
