package link

import (
	"bytes"
	"fmt"
	"slices"
)

// mesh simulates several nodes, each with a machine per peer and its RelayPaths, on a network with
// one-way partitions.
type mesh struct {
	*sim
	nodes []*meshNode
	conns map[uint64]*meshConn
	cuts  map[[2]string]bool // traffic from the first node to the second is dropped
	gone  map[string]bool    // killed: dials are refused
	delay map[[2]string]int64
	mtu   map[[2]string]int // larger packets from the first node to the second are dropped
	// isPlain reports whether a dial opens a connection without encryption. nil means never.
	isPlain func(from, to string) bool
	last    uint64
	logf    func(n *meshNode, peer string, format string, args ...any)
}

type meshNode struct {
	w     *mesh
	name  string
	m     map[string]*Machine
	d     *RelayPaths
	full  map[string]bool // the connection to this peer accepts no more relayed frames
	busy  map[string]bool
	wait  map[string][]Input
	wakes map[string]int64
	turn  bool
	sent  map[string]*[maxLanesWithControl]uint64
	got   map[string]*[maxLanesWithControl]uint64
	lost  int
	calls int // times that calls failed
	on    func(peer string, e *Effect)
}

// meshConn is a direct connection; end 0 dialed it.
type meshConn struct {
	id   uint64
	end  [2]*meshNode
	up   [2]bool
	dead [2]bool // a frame to that end was lost, so all later ones are too
	at   [2]int64

	segmentLimit int
	isPlain      bool
}

func newMesh(cfg func(self, peer string, c *Config), names ...string) *mesh {
	w := &mesh{
		sim:   newSim(),
		conns: map[uint64]*meshConn{},
		cuts:  map[[2]string]bool{},
		gone:  map[string]bool{},
		delay: map[[2]string]int64{},
	}
	w.logf = func(*meshNode, string, string, ...any) {}

	for _, name := range names {
		n := &meshNode{w: w, name: name, m: map[string]*Machine{}, d: NewRelayPaths(name, uint64(name[0])<<20),
			full: map[string]bool{},
			busy: map[string]bool{}, wait: map[string][]Input{}, wakes: map[string]int64{},
			sent: map[string]*[maxLanesWithControl]uint64{}, got: map[string]*[maxLanesWithControl]uint64{}}
		for _, peer := range names {
			if peer == name {
				continue
			}

			c := testConfig(name, peer)
			c.Relay = true
			c.Nonce = seeded(uint64(name[0])<<8 | uint64(peer[0]))
			if cfg != nil {
				cfg(name, peer, &c)
			}

			n.m[peer] = New(c)
			n.sent[peer] = new([maxLanesWithControl]uint64)
			n.got[peer] = new([maxLanesWithControl]uint64)
			n.d.Add(peer, n.m[peer], func(int) bool { return !n.full[peer] })
		}
		w.nodes = append(w.nodes, n)
	}
	return w
}

func (m *mesh) node(name string) *meshNode {
	for _, n := range m.nodes {
		if n.name == name {
			return n
		}
	}
	m.fail("no node %q", name)
	return nil
}

// meet makes every node a member on every other node.
func (m *mesh) meet() {
	for _, n := range m.nodes {
		for _, peer := range n.peers() {
			n.feed(peer, Input{Kind: InMember, Alive: true})
		}
	}
}

func (n *meshNode) peers() (names []string) {
	for name := range n.m {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// feed steps one machine and performs the effects. Inputs that those cause for the same machine are
// queued.
func (n *meshNode) feed(peer string, in Input) {
	if n.busy[peer] {
		in.Bytes = bytes.Clone(in.Bytes)
		n.wait[peer] = append(n.wait[peer], in)
		return
	}

	n.busy[peer] = true
	in.Now = n.w.now
	n.do(peer, n.m[peer].Step(&in, nil))
	n.busy[peer] = false

	for len(n.wait[peer]) > 0 {
		next := n.wait[peer][0]
		n.wait[peer] = n.wait[peer][1:]
		n.feed(peer, next)
	}
	n.endTurn()
}

func (n *meshNode) feeds(fs []Feed) {
	for _, f := range fs {
		n.feed(f.Peer, f.In)
	}
}

func (n *meshNode) endTurn() {
	if n.turn {
		return
	}

	n.turn = true
	n.w.at(n.w.now, func() {
		n.turn = false
		list := n.d.List(nil)
		for _, peer := range n.peers() {
			m := n.m[peer]
			if !bytes.Equal(m.neighbourList, list) {
				m.SetNeighbours(list, true)
			}

			n.do(peer, m.Flush(n.w.now, nil))
			if err := m.check(); err != nil {
				n.w.fail("the link from %s to %s broke an invariant: %v", n.name, peer, err)
			}
		}
	})
}

func (n *meshNode) do(peer string, out []Effect) {
	for i := range out {
		e := &out[i]
		if n.on != nil {
			n.on(peer, e)
		}

		switch e.Kind {
		case FxWrite:
			if e.Conn&VirtualConn != 0 {
				n.feeds(n.d.Write(e.Conn, e.Bytes, nil))
			} else {
				n.w.send(n, e.Conn, bytes.Clone(e.Bytes))
			}
		case FxClose:
			if e.Conn&VirtualConn != 0 {
				n.feeds(n.d.Close(e.Conn, nil))
			} else {
				n.w.shut(n, e.Conn)
			}
		case FxDial:
			n.w.dialTo(n, n.w.node(peer))
		case FxRelayPath:
			n.feeds(n.d.Open(peer, e.Conn, nil))
		case FxRelay:
			n.feeds(n.d.Item(peer, e.Bytes, nil))
		case FxNear:
			n.d.Near(peer, e.Bytes)
		case FxUp:
			n.feeds(n.d.Up(peer, e.Conn, nil))
		case FxSuspect, FxDown:
			n.feeds(n.d.End(peer, nil))
		case FxLost:
			n.lost++
		case FxCallsFail:
			n.calls++
		case FxData:
			n.take(peer, e.Lane, e.Bytes)
		case FxWakeAt:
			at := e.At
			if at < n.w.now {
				n.w.fail("%s>%s: at %d, requested a wake-up at %d", n.name, peer, n.w.now, at)
			}

			n.wakes[peer] = at
			n.w.at(at, func() {
				if n.wakes[peer] == at {
					n.feed(peer, Input{Kind: InTick})
				}
			})
		}
	}
}

// publish sends one numbered frame to the peer.
func (n *meshNode) publish(peer string, hash uint64, size int) { n.number(peer, hash, size, false) }

func (n *meshNode) number(peer string, hash uint64, size int, call bool) {
	lane := n.m[peer].LaneOf(hash)
	s := n.sent[peer]
	s[lane]++
	n.feed(peer, Input{Kind: InData, Lane: hash, Call: call, Bytes: payload(uint64(lane)<<48|s[lane], size)})
}

// take checks that the frame is the next one of its lane.
func (n *meshNode) take(peer string, lane uint8, b []byte) {
	id, ok := readPayload(b)
	got := n.got[peer]
	if !ok {
		n.w.fail("%s got a damaged frame from %s on lane %d", n.name, peer, lane)
	}
	if sentOn := id >> 48; sentOn != uint64(lane) {
		n.w.fail("%s got a frame from %s on lane %d, want it on lane %d", n.name, peer, lane, sentOn)
	}
	if number := id & (1<<48 - 1); number != got[lane]+1 {
		n.w.fail("%s got frame %d from %s on lane %d, want frame %d", n.name, number, peer, lane, got[lane]+1)
	}

	got[lane]++
}

func (m *mesh) cut(from, to string, on bool) { m.cuts[[2]string{from, to}] = on }

func (m *mesh) way(from, to *meshNode) int64 {
	if d := m.delay[[2]string{from.name, to.name}]; d != 0 {
		return d
	}
	return m.latency()
}

func (m *mesh) dialTo(n, to *meshNode) {
	limit := n.m[to.name].SegmentLimit()
	m.at(m.now+m.way(n, to)+m.way(to, n), func() {
		if m.cuts[[2]string{n.name, to.name}] || m.cuts[[2]string{to.name, n.name}] {
			return
		}
		if m.gone[to.name] {
			n.feed(to.name, Input{Kind: InDown, Refused: true})
			return
		}

		m.last++
		c := &meshConn{id: m.last, end: [2]*meshNode{n, to}, up: [2]bool{true, false}, segmentLimit: limit}
		c.isPlain = m.isPlain != nil && m.isPlain(n.name, to.name)
		m.conns[c.id] = c
		n.feed(to.name, Input{Kind: InUp, Conn: c.id, Dialed: true, Plain: c.isPlain})
	})
}

func (m *mesh) send(n *meshNode, id uint64, frame []byte) {
	c := m.conns[id]
	to := 0
	if c.end[0] == n {
		to = 1
	}
	if !c.up[1-to] {
		return
	}

	m.oneHop(n, c.end[to], frame)
	at := max(m.now+m.way(n, c.end[to]), c.at[to])
	c.at[to] = at
	m.at(at, func() {
		const headerBytes = 40
		path := [2]string{n.name, c.end[to].name}
		packetBytes := headerBytes + min(len(frame), orDefault(c.segmentLimit, 1460))
		exceedsMTU := m.mtu[path] != 0 && packetBytes > m.mtu[path]
		if m.cuts[path] || exceedsMTU {
			c.dead[to] = true
		}
		if c.dead[to] {
			return
		}

		// The accepting end learns of a connection from its hello.
		if !c.up[to] {
			if to == 0 || (c.dead[0] && c.dead[1]) {
				return
			}
			if _, _, ok := ParseHello(frame); !ok {
				return
			}
			c.up[1] = true
			c.end[1].feed(n.name, Input{Kind: InUp, Conn: id, Plain: c.isPlain})
		}
		c.end[to].feed(n.name, Input{Kind: InBytes, Conn: id, Bytes: frame})
	})
}

// kill stops a node. Dials to it are refused, and the nodes in heard see their connections close
// immediately.
func (m *mesh) kill(name string, heard ...string) {
	m.gone[name] = true
	for id := range m.last {
		c := m.conns[id+1]
		for i := range 2 {
			if c == nil || c.end[i].name != name {
				continue
			}

			far := c.end[1-i]
			c.dead = [2]bool{true, true}
			c.up[i] = false
			if c.up[1-i] && slices.Contains(heard, far.name) {
				c.up[1-i] = false
				far.feed(name, Input{Kind: InDown, Conn: c.id})
			}
		}
	}
}

// oneHop fails the test if a relay item takes more than one relay hop, or returns to a node that it
// has passed.
func (m *mesh) oneHop(from, to *meshNode, frame []byte) {
	if len(frame) < 4 || frame[1] != kindBatch || frame[2] != itemRelay {
		return
	}

	_, n := readUvarint(frame[3:])
	h, _, ok := readRelayItem(frame[3+n:])
	if !ok {
		m.fail("%s sent an unreadable relay item to %s", from.name, to.name)
	}

	sender, receiver := string(h.senderName), string(h.receiverName)
	if sender != from.name && receiver != to.name {
		m.fail("an item from %s to %s passed both %s and %s, want one relay", sender, receiver, from.name, to.name)
	}
	if sender == to.name {
		m.fail("%s returned an item for %s to its sender %s", from.name, receiver, sender)
	}
	if receiver == from.name {
		m.fail("%s passed its own item from %s on to %s", receiver, sender, to.name)
	}
}

func (m *mesh) shut(n *meshNode, id uint64) {
	c := m.conns[id]
	side := 0
	if c.end[1] == n {
		side = 1
	}
	c.up[side] = false

	far := c.end[1-side]
	name := n.name
	at := max(m.now+m.way(n, far), c.at[1-side])
	m.at(at, func() {
		if c.up[1-side] && !m.cuts[[2]string{name, far.name}] {
			c.up[1-side] = false
			far.feed(name, Input{Kind: InDown, Conn: id})
		}
	})
}

// links describes the state and relay of every link.
func (m *mesh) links() (s string) {
	for _, n := range m.nodes {
		for _, p := range n.peers() {
			kind := n.m[p].State().String()
			if n.m[p].Relayed() {
				kind += fmt.Sprintf("(over %s)", n.d.Via(n.m[p].conns.current.id))
			}
			s += fmt.Sprintf("%s>%s %s ", n.name, p, kind)
		}
	}
	return s
}
