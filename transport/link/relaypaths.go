package link

import (
	"slices"
	"strings"
)

// RelayPaths implements relaying for one node. It manages the virtual connections of the node's own
// links, each carried by a common neighbor of the two ends, and forwards items for other nodes.
// Like the machines it is a pure state machine, and it must be used on their goroutine. Its methods
// return a [Feed] for each input that the caller must pass to a machine.
//
//	A's machine for B ─FxWrite─▶ Write ─InRelay─▶ A's machine for C
//	                                                      │
//	C's machine for B ◀─InRelay─ Item ◀─FxRelay─  C's machine for A
//
// A relay neither stores nor inspects the frames that it forwards. It accepts an item only from its
// stated sender, and forwards it only to its stated receiver if that is a live direct neighbor, so
// an item is relayed at most once. If the relay cannot forward an item, it closes the virtual
// connection, and the two ends retransmit the lost frames.
type RelayPaths struct {
	self  []byte
	peers map[string]*relayPathPeer
	order []*relayPathPeer // by name
	conns map[uint64]*virtual
	last  uint64 // number of the connection that we dialed last
	lastC uint64 // and the id given out last
	buf   []byte
	stats RelayPathStats
}

// RelayPathStats counts the items relayed for other nodes.
type RelayPathStats struct {
	Frames, Bytes uint64 // items and bytes forwarded
	Refused       uint64 // items rejected because one end was unknown or not a live direct neighbor
	Crowded       uint64 // items rejected because the receiver's connection was full
	Strange       uint64 // items that were malformed or had a false sender
}

// VirtualConn is the bit that marks the ID of a virtual connection. Transports never set it.
const VirtualConn = 1 << 63

// virtualMax bounds the virtual connections of one pair: what its machine keeps, and as many that are ending.
const virtualMax = 2 * pendingMax

type relayPathPeer struct {
	name  string
	wire  []byte // the same
	m     *Machine
	room  func(bytes int) bool // the connection to it takes as much now
	near  []neighbour          // its list
	conn  uint64               // its current connection
	tried []*relayPathPeer     // neighbours over which it could not be reached since it was last linked
	conns []*virtual           // to it
}

// virtual is one virtual connection.
type virtual struct {
	id     uint64 // what the machine knows it by
	dialed bool   // by us
	number uint64
	peer   *relayPathPeer
	via    *relayPathPeer
}

// Feed is an input for the machine of one peer. In.Bytes is valid until the next call on the same
// RelayPaths.
type Feed struct {
	Peer string
	In   Input
}

// NewRelayPaths returns the relay state for the node named self. random seeds the connection
// numbers, and should differ from the values of earlier incarnations.
func NewRelayPaths(self string, random uint64) *RelayPaths {
	return &RelayPaths{self: []byte(self), peers: map[string]*relayPathPeer{}, conns: map[uint64]*virtual{}, last: random >> 8}
}

// Add registers a peer or replaces its machine. room reports whether the peer's connection can
// accept the given number of bytes immediately.
func (d *RelayPaths) Add(name string, m *Machine, room func(bytes int) bool) {
	p := d.peers[name]
	if p == nil {
		p = &relayPathPeer{name: name, wire: []byte(name)}
		d.peers[name] = p
		i, _ := slices.BinarySearchFunc(d.order, name, func(p *relayPathPeer, n string) int { return strings.Compare(p.name, n) })
		d.order = slices.Insert(d.order, i, p)
	}
	p.m, p.room = m, room
}

// Remove unregisters a peer and closes the virtual connections to it and through it.
func (d *RelayPaths) Remove(name string, out []Feed) []Feed {
	p := d.peers[name]
	if p == nil {
		return out
	}
	out = d.End(name, out)
	for len(p.conns) > 0 {
		d.drop(p.conns[0])
	}
	delete(d.peers, name)
	d.order = slices.DeleteFunc(d.order, func(x *relayPathPeer) bool { return x == p })
	for _, x := range d.order {
		x.tried = slices.DeleteFunc(x.tried, func(y *relayPathPeer) bool { return y == p })
	}
	return out
}

// Up handles an FxUp from the peer's machine. If conn is a new connection, Up closes the virtual
// connections that went through the peer on the previous one.
func (d *RelayPaths) Up(name string, conn uint64, out []Feed) []Feed {
	p := d.peers[name]
	if p == nil {
		return out
	}
	p.tried = p.tried[:0]
	if p.conn != conn {
		p.conn, p.near = conn, p.near[:0]
		out = d.End(name, out)
	}
	return out
}

// End closes the virtual connections through a peer whose own path was lost (FxSuspect, FxDown) or
// replaced.
func (d *RelayPaths) End(name string, out []Feed) []Feed {
	p := d.peers[name]
	if p == nil {
		return out
	}
	for _, x := range d.order {
		for i := len(x.conns) - 1; i >= 0; i-- {
			if v := x.conns[i]; v.via == p {
				out = d.fail(v, d.tellEnd(v, out))
			}
		}
	}
	return out
}

// Open handles an FxRelayPath by opening a virtual connection through the best neighbor that has
// not been tried for the peer. avoid is the effect's Conn.
func (d *RelayPaths) Open(name string, avoid uint64, out []Feed) []Feed {
	p := d.peers[name]
	if p == nil {
		return out
	}
	if v := d.conns[avoid]; v != nil {
		p.failedOver(v.via)
	}
	via := d.best(p)
	if via == nil {
		p.tried = p.tried[:0]
		return append(out, Feed{name, Input{Kind: InDown, Relay: true}})
	}
	p.failedOver(via)
	d.last++
	v := d.add(p, via, d.last, true)
	return append(out, Feed{name, Input{Kind: InUp, Conn: v.id, Dialed: true, Relay: true}})
}

// failedOver notes that via is not the next to be tried.
func (p *relayPathPeer) failedOver(via *relayPathPeer) {
	if !slices.Contains(p.tried, via) {
		p.tried = append(p.tried, via)
	}
}

// best is the neighbour with the least sum of round trips, then the least name.
func (d *RelayPaths) best(p *relayPathPeer) (via *relayPathPeer) {
	least := int64(0)
	for _, c := range d.order {
		if c == p || !c.m.Relays() || slices.Contains(p.tried, c) {
			continue
		}
		i := slices.IndexFunc(c.near, func(n neighbour) bool { return n.name == p.name })
		if i < 0 {
			continue
		}
		if sum := c.m.RTT()/1000 + c.near[i].rtt; via == nil || sum < least {
			via, least = c, sum
		}
	}
	return via
}

// Near handles an FxNear by storing the peer's list of live direct neighbors.
func (d *RelayPaths) Near(name string, list []byte) {
	if p := d.peers[name]; p != nil {
		p.near, _ = readNeighbours(p.near, list)
	}
}

// Neighbours returns the names of the peer's live direct neighbors. known is false if the list is
// missing or may have been truncated.
func (d *RelayPaths) Neighbours(name string) (names []string, known bool) {
	p := d.peers[name]
	if p == nil || len(p.near) == 0 || len(p.near) >= neighboursMax || len(p.near) == oldNeighboursMax && p.m.Protocol() < fullListVersion {
		return nil, false
	}
	for _, n := range p.near {
		names = append(names, n.name)
	}
	return names, true
}

// List appends the local node's list of neighbors to dst, for [Machine.SetNeighbours].
func (d *RelayPaths) List(dst []byte) []byte {
	list := make([]neighbour, 0, len(d.order))
	for _, p := range d.order {
		if p.m.Relays() && len(list) < neighboursMax {
			list = append(list, neighbour{p.name, coarse(p.m.RTT() / 1000)})
		}
	}
	return appendNeighbours(dst, list)
}

// Via returns the name of the neighbor that relays a virtual connection, or "" for any other
// connection.
func (d *RelayPaths) Via(conn uint64) string {
	if v := d.conns[conn]; v != nil {
		return v.via.name
	}
	return ""
}

// Stats returns a copy of the counters.
func (d *RelayPaths) Stats() RelayPathStats { return d.stats }

// Write handles an FxWrite on a virtual connection. If the connection to the neighbor is full,
// Write closes the virtual connection, because relayed traffic must neither wait for the neighbor
// nor delay it.
func (d *RelayPaths) Write(conn uint64, frame []byte, out []Feed) []Feed {
	v := d.conns[conn]
	if v == nil {
		return out
	}
	h := d.head(v)
	d.buf = appendRelay(d.buf[:0], &h, frame)
	if !v.via.m.Relays() || !v.via.room(len(d.buf)) {
		return d.fail(v, d.tellEnd(v, out))
	}
	return append(out, Feed{v.via.name, Input{Kind: InRelay, Bytes: d.buf}})
}

// Close handles an FxClose by closing a virtual connection at both ends.
func (d *RelayPaths) Close(conn uint64, out []Feed) []Feed {
	v := d.conns[conn]
	if v == nil {
		return out
	}
	d.drop(v)
	return d.tellEnd(v, out)
}

// Item handles an FxRelay from a peer. It delivers the item locally or forwards it to its receiver.
func (d *RelayPaths) Item(from string, body []byte, out []Feed) []Feed {
	p := d.peers[from]
	h, frame, ok := readRelay(body)
	switch {
	case p == nil || !ok:
		d.stats.Strange++
		return out
	case string(h.to) == string(d.self):
		return d.arrived(p, &h, frame, out)
	case string(h.from) != from || string(h.to) == from:
		d.stats.Strange++
		return out
	}
	to := d.peers[string(h.to)]
	if to == nil || to == p || !to.m.Relays() {
		d.stats.Refused++
		return d.answerEnd(p, &h, out)
	}
	if !to.room(len(body)) {
		d.stats.Crowded++
		out = d.answerEnd(p, &h, out)
		h.end, frame = true, nil
		return append(out, Feed{to.name, Input{Kind: InRelay, Bytes: appendRelay(nil, &h, frame)}})
	}
	d.stats.Frames++
	d.stats.Bytes += uint64(len(body))
	return append(out, Feed{to.name, Input{Kind: InRelay, Bytes: body}})
}

// arrived takes an item whose way ends here.
func (d *RelayPaths) arrived(via *relayPathPeer, h *relayHead, frame []byte, out []Feed) []Feed {
	p := d.peers[string(h.from)]
	if p == via || string(h.from) == string(d.self) {
		d.stats.Strange++
		return out
	}
	if p == nil || !via.m.Relays() { // membership may tell us of it later
		d.stats.Refused++
		return d.answerEnd(via, h, out)
	}
	var v *virtual
	for _, x := range p.conns {
		if x.via == via && x.dialed != h.dialer && x.number == h.number {
			v = x
		}
	}
	switch {
	case v != nil && h.end:
		return d.fail(v, out)
	case v != nil:
		return append(out, Feed{p.name, Input{Kind: InBytes, Conn: v.id, Bytes: frame}})
	case h.end:
		return out
	}
	if _, _, hello := ParseHello(frame); !h.dialer || !hello || len(p.conns) >= virtualMax {
		return d.answerEnd(via, h, out)
	}
	v = d.add(p, via, h.number, false)
	out = append(out, Feed{p.name, Input{Kind: InUp, Conn: v.id, Relay: true}})
	return append(out, Feed{p.name, Input{Kind: InBytes, Conn: v.id, Bytes: frame}})
}

func (d *RelayPaths) add(p, via *relayPathPeer, number uint64, dialed bool) *virtual {
	d.lastC++
	v := &virtual{id: VirtualConn | d.lastC, dialed: dialed, number: number, peer: p, via: via}
	d.conns[v.id] = v
	p.conns = append(p.conns, v)
	return v
}

func (d *RelayPaths) drop(v *virtual) {
	delete(d.conns, v.id)
	v.peer.conns = slices.DeleteFunc(v.peer.conns, func(x *virtual) bool { return x == v })
}

// fail ends a virtual connection that should have lasted. Its neighbour is not the next to be tried.
func (d *RelayPaths) fail(v *virtual, out []Feed) []Feed {
	d.drop(v)
	v.peer.failedOver(v.via)
	return append(out, Feed{v.peer.name, Input{Kind: InDown, Conn: v.id}})
}

func (d *RelayPaths) head(v *virtual) relayHead {
	return relayHead{dialer: v.dialed, number: v.number, from: d.self, to: v.peer.wire}
}

// tellEnd tells the other end of v that it has ended. It is small and rare: it need not wait for room.
func (d *RelayPaths) tellEnd(v *virtual, out []Feed) []Feed {
	h := d.head(v)
	h.end = true
	return append(out, Feed{v.via.name, Input{Kind: InRelay, Bytes: appendRelay(nil, &h, nil)}})
}

// answerEnd answers an item on behalf of whom it was for. An end is not answered.
func (d *RelayPaths) answerEnd(p *relayPathPeer, h *relayHead, out []Feed) []Feed {
	if h.end {
		return out
	}
	back := relayHead{dialer: !h.dialer, end: true, number: h.number, from: h.to, to: h.from}
	return append(out, Feed{p.name, Input{Kind: InRelay, Bytes: appendRelay(nil, &back, nil)}})
}
