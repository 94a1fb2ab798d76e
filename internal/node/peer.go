package node

import (
	"crypto/tls"
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"kleeblatt/broker"
	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/route"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/wire"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
	"kleeblatt/transport/link"
)

const (
	// helloTimeout is how long an accepted link connection may stay silent before it is closed.
	helloTimeout = int64(5 * time.Second)
	// helloBytesMax bounds the frames of a handshake: two names, two proofs and a number for each lane.
	helloBytesMax = 4 << 10
	// greetersMax bounds the accepted connections of which it is not known whose they are. Honest ones tell
	// at once.
	greetersMax = 64
	dialTimeout = 2 * time.Second
	// blockedTick is how often a link whose connection is full is looked after meanwhile: its deadlines come
	// with its flushes.
	blockedTick = int64(50 * time.Millisecond)
)

// peer is another node: its place in our numbering and the link to it.
type peer struct {
	o         *cluster
	name      string
	slot      route.NodeSlot
	differs   bool   // one of us links over TLS and the other does not
	unlinked  string // why there is no link, as last told to the log; "" since one was up
	linkAddr  string // as it was told to us; "" as long as we do not know how to dial it
	linkUnix  string // a socket that we can reach; "" for none, or when a dial failed
	directory string // what it says of its own, see sessions.go
	traits    traits
	alive     bool  // SWIM's word
	away      int64 // since when it was neither a member nor linked, if it is so now
	state     gossip.PeerState
	came      uint64 // how far its part had come when we last looked, before we took clients
	life      gossip.Life

	l        *link.Machine
	speaks   uint8      // the protocol version that the two ends have agreed on, 1 as long as they have not
	warnedAt int64      // when it was last told to the log that the versions do not fit
	data     link.Input // a frame for it, the input that there are most of
	m        machine[link.Input, link.Effect]
	wakeAt   int64
	rtt      time.Duration    // of the last probe
	fed      bool             // since the last flush, so that there may be something to write
	waited   bool             // the last turn did not flush, since the connection was half full
	blocked  transport.ConnID // whose outbox is half full: frames gather in the window meanwhile; 0: none
	kind     string           // of the connection: tcp, tls, quic, unix or relay
	quicNext bool             // the next dial is one over QUIC
	conn     transport.ConnID // the direct connection, 0 where there is none
	via      *peer            // the neighbour that carries the link, nil where it is direct

	full       uint32 // lanes whose window or credit is used up
	moved      uint64 // what was acknowledged when the workers were last told that it is full
	movedAt    int64
	refused    bool // a redial was refused since the path was lost: the process is probably gone
	cut        bool // it was routed to and is not any more, though it has not said goodbye
	overBudget bool // its window exceeds its share of limits.link_total, so its events are dropped
	hiding
	reached reachedVersion // of its tables, as far as the workers route by them
	// closedAfter is heardAt if the peer has closed a working connection and no new one is up; otherwise 0.
	closedAfter int64
	// storeOut and storeIn count the link's data frames that are between event stores, and so are not clients' messages.
	storeOut, storeIn uint64
	suspected         uint64 // times
	heardAt           int64  // when the incarnation in shownLife last sent bytes on the direct connection

	// for the watch
	silence silence
	reach   reach
	stateAt int64 // when it was routed to, or ceased to be
	// of the process that was routed to last
	shownLife gossip.Life
	clients   int           // sessions that it had when it ceased to be
	ahead     time.Duration // how far its clock is ahead of ours, if that matters; else 0
	unlike    []string      // settings that should be the same as ours
	// when its clock and settings were last found to be as ours; 0: they were not, or it has not said
	settledAt int64
}

// dialled is a dial under way. The next one may begin before we are told how it has ended.
type dialled struct {
	peer    *peer
	network string
}

// linkConn is one link connection; peer is nil until its hello has come.
type linkConn struct {
	id     transport.ConnID
	peer   *peer
	opened int64
	remote string
	kind   string
	tls    *tls.ConnectionState // nil where it is plain, or dialled by us
	name   string               // that its hello gave, while membership has not told us of it
	hello  []byte
}

// peer returns the named node, giving it a place when it is new. It returns nil when the table is full.
func (o *cluster) peer(name string) *peer {
	if p := o.peers[name]; p != nil {
		return p
	}
	slot := o.freeSlot()
	if slot == 0 {
		o.n.log.Error("too many nodes: cannot link to this peer", "node", name, "max", broker.MaxNodes)
		return nil
	}
	p := &peer{o: o, name: name, slot: slot, kind: "none", state: gossip.Hidden, away: o.h.loop.Now(), stateAt: o.h.loop.Now()}
	p.relink()
	o.slots[slot], o.peers[name] = p, p
	o.slotsEnd = max(o.slotsEnd, int(slot)+1)
	return p
}

// freeSlot finds a place for a new node, 0 if there is none. When all are taken, the node that has been away
// for longest loses its own.
func (o *cluster) freeSlot() route.NodeSlot {
	var oldest *peer
	for i, p := range o.slots {
		switch {
		case i == 0:
		case p == nil:
			return route.NodeSlot(i)
		case p.isAway() && (oldest == nil || p.away < oldest.away):
			oldest = p
		}
	}
	if oldest == nil {
		return 0
	}
	o.evict(oldest)
	return oldest.slot
}

// isAway says that nothing is known of the node but that it was there.
func (p *peer) isAway() bool {
	s := p.l.State()
	return !p.alive && s != link.Up && s != link.Suspect && p.state != gossip.Reachable && p.state != gossip.Suspect
}

// evict forgets a node that is away. gossip still remembers it. If the node comes back, it gets a new place.
func (o *cluster) evict(p *peer) {
	for _, lc := range o.conns {
		if lc != nil && lc.peer == p { // a handshake at most
			o.h.loop.Reset(lc.id)
		}
	}
	for tag, of := range o.tags {
		if of.peer == p {
			delete(o.tags, tag)
		}
	}
	o.questionsLost(p)
	o.everywhere(worker.Input{Kind: worker.InNodeLost, Node: p.slot})
	o.carry(o.relayPaths.Remove(p.name, nil))
	o.tables.HideNode(p.slot)
	o.roster.Evict(o.h.loop.Now(), uint8(p.slot))
	o.tables.Shown(p.slot)
	o.gone(p)
	p.cutOff(false)
	o.dirty = true
	o.endLink(p)
	o.slots[p.slot] = nil
	o.histories.stale = true
	delete(o.peers, p.name)
}

// endLink gives up what the peer's machine, which is about to go, still keeps for it, and remembers all that
// it has given up.
func (o *cluster) endLink(p *peer) {
	if p.l == nil {
		return
	}
	p.tellGap(p.l.Abandon())
	for kind, n := range p.l.Stats().LostKinds {
		o.lost[kind] += n
	}
}

// tellGap says that frames were given up that the peer has not taken, if any were.
func (p *peer) tellGap(frames uint64) {
	if frames == 0 {
		return
	}
	say := p.o.n.log.Warn
	if p.o.n.ready.Load().leaving {
		say = p.o.n.log.Info // whose acknowledgement has not come may be leaving as well
	}
	say("discarded frames that the peer had not acknowledged", "node", p.name, "frames", frames)
	p.o.directory.Tell(tables.TopicGap, p.name, frames)
}

// relink begins a fresh link, as for a new life of ours.
func (p *peer) relink() {
	p.stopLingering()
	for lane := range uint8(32) {
		p.lanePaused(lane, false)
	}
	p.o.endLink(p)
	p.l = link.New(p.o.n.linkConfig(p.name))
	p.m = machine[link.Input, link.Effect]{step: p.l.Step, exec: p.exec}
	p.conn, p.via, p.speaks, p.settledAt = 0, nil, 1, 0
	p.storeOut, p.storeIn = 0, 0
	p.o.relayPaths.Add(p.name, p.l, p.room)
	p.l.SetDigest(p.o.root)
	p.l.SetNeighbours(p.o.near, false)
	p.ownVersion(p.o.version)
	if p.o.stopped {
		p.feed(link.Input{Kind: link.InCredit})
	}
}

func (p *peer) feed(in link.Input) {
	in.Now = p.o.h.loop.Now()
	p.fed = true
	p.m.feed(in)
}

func (p *peer) control(b []byte)    { p.feed(link.Input{Kind: link.InControl, Bytes: b}) }
func (p *peer) ownVersion(v uint64) { p.feed(link.Input{Kind: link.InVersion, Version: v}) }

func (p *peer) reachedVersion(life gossip.Life, v uint64) {
	p.feed(link.Input{Kind: link.InReached, Life: link.Life(life), Version: v})
}

// send queues one forward frame on its lane.
func (p *peer) send(lane uint64, frame []byte) {
	if frame[0] > p.speaks {
		if frame = p.older(frame); frame == nil {
			return
		}
	}
	in := &p.data
	in.Kind, in.Now, in.Lane, in.Call, in.Event, in.Bytes = link.InData, p.o.h.loop.Now(), lane, wire.IsCall(frame), wire.IsEvent(frame), frame
	p.fed = true
	p.m.feedAt(in)
}

// member takes SWIM's word.
func (p *peer) member(life gossip.Life, e *swim.Event) {
	p.alive, p.away = e.Alive, p.o.h.loop.Now()
	p.reach.member(e, p.life, p.away)
	if e.Alive {
		p.linkAddr, p.linkUnix, p.directory = e.LinkAddr, "", e.Directory
		p.traits = parseTraits(e.Traits)
		if p.o.n.viaUnix() {
			p.linkUnix = unixPath(e.LinkUnix)
		}
		if p.differs = e.LinkAddr != "" && strings.HasPrefix(e.LinkAddr, tlsScheme) != (p.o.n.cfg.LinkTLS != nil); p.differs {
			p.linkAddr, p.linkUnix = "", ""
			p.noLink(kindsDiffer)
		}
	}
	p.o.applyBudgets()
	p.maybeDead()
	p.o.feedGossip(gossip.Input{Kind: gossip.InMember, Name: p.name, Life: life, Alive: e.Alive})
	p.feed(link.Input{Kind: link.InMember, Alive: e.Alive})
}

func (p *peer) exec(e *link.Effect) {
	o := p.o
	switch e.Kind {
	case link.FxWrite:
		if isVirtual(e.Conn) {
			o.write(e)
		} else if !o.h.loop.Send(transport.ConnID(e.Conn), e.Bytes, true) {
			o.h.loop.Reset(transport.ConnID(e.Conn)) // the window sends it again on the next connection
		}
	case link.FxClose:
		o.n.log.Debug("link connection closed", "node", p.name, "why", e.Text)
		switch {
		case isVirtual(e.Conn):
			o.carry(o.relayPaths.Close(e.Conn, nil))
		case e.On:
			o.h.loop.Reset(transport.ConnID(e.Conn))
		default:
			o.h.loop.Close(transport.ConnID(e.Conn), closeLinger)
		}
	case link.FxDial:
		o.dial(p)
	case link.FxRelayPath:
		o.carry(o.relayPaths.Open(p.name, e.Conn, nil))
	case link.FxRelay:
		var few [2]link.Feed
		o.carry(o.relayPaths.Item(p.name, e.Bytes, few[:0]))
	case link.FxOutlived:
		o.feedGossip(gossip.Input{Kind: gossip.InMember, Name: o.n.name, Life: gossip.Life(e.Life)})
	case link.FxNear:
		o.relayPaths.Near(p.name, e.Bytes)
	case link.FxData:
		o.fromPeer(p, e.Bytes, e.Version)
	case link.FxControl:
		o.feedGossip(gossip.Input{Kind: gossip.InControl, Name: p.name, Bytes: o.gossip.lasting(e.Bytes)})
		o.settle()
	case link.FxUp:
		if p.unrouted && !p.lingers && p.life == gossip.Life(e.Life) {
			o.n.log.Warn("a peer that was presumed dead was still running: its subscribers missed events, which were not counted", "node", p.name)
		}
		if p.life == gossip.Life(e.Life) {
			p.closedAfter = 0
		}
		p.life, p.refused, p.unlinked, p.speaks = gossip.Life(e.Life), false, "", max(p.l.Protocol(), 1)
		p.pathUp(e.Conn)
		o.n.log.Info("link is up", "node", p.name, "by", p.kind, "resumed", e.Resumed, "protocol", p.speaks)
		o.everywhere(worker.Input{Kind: worker.InNodeUp, Node: p.slot})
		if p.full != 0 { // what filled it while there was no path has still to leave
			o.everywhere(worker.Input{Kind: worker.InNodePaused, Node: p.slot, On: true})
		}
		o.feedGossip(gossip.Input{Kind: gossip.InLink, Name: p.name, Life: p.life, Version: e.Version, Protocol: p.speaks, Up: true})
		p.reportLink(e)
		o.settle()
	case link.FxDigest:
		o.feedGossip(gossip.Input{Kind: gossip.InDigest, Name: p.name, Bytes: o.gossip.lasting(e.Bytes)})
	case link.FxCalls:
		p.stillCalls()
	case link.FxSuspect:
		p.suspected++
		p.refused = false
		p.pathLost()
		p.reportLink(e)
		o.feedGossip(gossip.Input{Kind: gossip.InLinkSuspect, Name: p.name})
	case link.FxCallsFail:
		o.questionsLost(p)
		o.everywhere(worker.Input{Kind: worker.InNodeLost, Node: p.slot})
	case link.FxLost:
		p.speaks, p.settledAt = 1, 0 // its next life may be of an older version, or have other settings
		p.tellGap(e.Lost)
		p.reportLink(e)
		o.questionsLost(p)
		o.everywhere(worker.Input{Kind: worker.InNodeLost, Node: p.slot})
	case link.FxDown:
		p.kind, p.away = "none", o.h.loop.Now()
		p.pathLost()
		p.reportLink(e)
		o.feedGossip(gossip.Input{Kind: gossip.InLink, Name: p.name, Life: p.life, Up: false})
		o.settle()
	case link.FxPaused:
		p.lanePaused(e.Lane, e.On)
	case link.FxRefused:
		o.n.refused(p.name, e.Text)
	case link.FxWakeAt:
		p.wakeAt = e.At // of all its deadlines, so it replaces what was asked for before
	}
}

// lanePaused tells the workers when the first lane of the link is full, and when none is any more: sessions
// are not kept apart by lane.
func (p *peer) lanePaused(lane uint8, on bool) {
	was := p.full
	if p.full &^= 1 << lane; on {
		p.full |= 1 << lane
	}
	if (was != 0) != (p.full != 0) {
		p.moved, p.movedAt = p.l.Acked(), p.o.h.loop.Now()
		p.o.everywhere(worker.Input{Kind: worker.InNodePaused, Node: p.slot, On: p.full != 0})
	}
}

// fullEvery is how often workers are told that a full link moves, at most: far below the time that they wait
// for one that does not.
const fullEvery = int64(20 * time.Millisecond)

// tellMoves gives a full link that moves, if slowly, more time: only one that is stuck is not waited for.
func (p *peer) tellMoves(now int64) {
	if n := p.l.Acked(); n != p.moved && now-p.movedAt >= fullEvery {
		p.moved, p.movedAt = n, now
		p.o.everywhere(worker.Input{Kind: worker.InNodePaused, Node: p.slot, On: true})
	}
}

// turn sends what gathered for the peer.
func (p *peer) turn(now int64) {
	due := p.wakeAt != 0 && now >= p.wakeAt
	if due {
		p.wakeAt = 0
	}
	clogged := p.clogged()
	if due || clogged {
		p.feed(link.Input{Kind: link.InTick})
	}
	if p.full != 0 {
		p.tellMoves(now)
	}
	idle := !p.fed && !due && !p.waited && p.via == nil && p.l.State() == link.Up
	p.fed, p.waited = false, clogged
	if !clogged && !idle {
		p.m.flush(func(out []link.Effect) []link.Effect { return p.l.Flush(now, out) })
	}
}

// wake is when the peer needs its next turn at the latest.
func (p *peer) wake(now int64) int64 {
	if p.clogged() {
		return earlier(earlier(p.wakeAt, p.silence.next), now+blockedTick)
	}
	return earlier(p.wakeAt, p.silence.next)
}

// fromPeer hands a forward frame from another node to the workers that it is for.
func (o *cluster) fromPeer(p *peer, frame []byte, stamp uint64) {
	if len(frame) > 0 && frame[0] > wire.Protocol {
		p.unread(frame)
		return
	}
	if wire.IsQuestion(frame) {
		o.fromCluster(p, frame)
		return
	}
	if wire.IsStore(frame) {
		o.fromStore(p, frame, stamp)
		return
	}
	o.directory.Published(p.slot, frame)
	if len(o.n.executors) == 1 {
		o.h.fromLink(uint8(p.slot), frame, 1)
		return
	}
	workers, err := o.n.realms.WorkersFor(frame, len(o.n.executors))
	if err != nil {
		o.n.log.Error("cannot decode a forwarded frame", "node", p.name, "err", err)
		return
	}
	o.h.fromLink(uint8(p.slot), frame, workers)
}

func (o *cluster) dial(p *peer) {
	if p.linkAddr == "" && p.linkUnix == "" {
		p.feed(link.Input{Kind: link.InDown, Refused: true})
		return
	}
	network, address := "unix", p.linkUnix
	if address == "" {
		network, address = p.carrier()
	}
	o.tag++
	o.tags[o.tag] = dialled{p, network}
	o.h.loop.Dial(network, address, o.tag, dialTimeout)
}

func (o *cluster) linkOpened(c transport.ConnID, info *transport.Info) {
	lc := &linkConn{id: c, opened: o.h.loop.Now(), remote: info.Peer, kind: linkKind(info), tls: info.TLS}
	o.h.loop.SetLimit(c, helloBytesMax)
	for len(o.conns) <= int(c.Slot()) {
		o.conns = append(o.conns, nil)
	}
	o.conns[c.Slot()] = lc
	if info.Tag == 0 {
		if len(o.greeters) >= greetersMax {
			o.h.loop.Reset(o.greeters[0].id)
			o.notGreeting(o.greeters[0])
		}
		o.greeters = append(o.greeters, lc)
		return
	}
	d := o.tags[info.Tag]
	delete(o.tags, info.Tag)
	p := d.peer
	if p == nil {
		o.h.loop.Reset(c)
		return
	}
	p.quicNext = false
	if why := p.doubt(info.TLS); why != "" {
		p.noLink(why)
		o.h.loop.Reset(c)
		p.feed(link.Input{Kind: link.InDown})
		return
	}
	lc.peer, lc.kind, lc.tls = p, d.network, nil
	p.feed(link.Input{Kind: link.InUp, Conn: uint64(c), Dialed: true})
}

func (o *cluster) dialFailed(tag uint64, err error) {
	d := o.tags[tag]
	delete(o.tags, tag)
	p := d.peer
	if p == nil {
		return
	}
	o.n.log.Debug("link dial failed", "node", p.name, "err", err)
	distrust := errors.Is(err, errUntrusted) || refusedByTLS(err)
	switch {
	case refusedByTLS(err):
		p.noLink(takesNoCertificate + err.Error())
	case distrust:
		p.noLink(err.Error())
	}
	refused := d.network != "quic" && (errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, os.ErrNotExist))
	if refused || distrust {
		p.quicNext = false
	}
	if d.network == "unix" { // its socket may be gone, or not for us: from now on as from everywhere
		p.linkUnix = ""
		o.dial(p)
		return
	}
	if refused && p.l.State() != link.Up { // that it is relayed proves the opposite
		p.refused = true // before calls to it fail: who waits for it wants to know why
	}
	p.feed(link.Input{Kind: link.InDown, Refused: refused})
	if refused && p.l.State() != link.Up {
		p.refused = true
		p.reportEnd(false)
		p.maybeDead()
		o.feedGossip(gossip.Input{Kind: gossip.InVacant, Name: p.name})
		o.settle()
	}
}

func (o *cluster) linkReceived(c transport.ConnID, msg []byte) {
	lc := o.conns[c.Slot()]
	if lc.peer == nil && !o.greet(lc, msg) {
		return
	}
	if p := lc.peer; p.conn == c && p.life == p.shownLife {
		p.heardAt = o.h.loop.Now()
	}
	lc.peer.feed(link.Input{Kind: link.InBytes, Conn: uint64(c), Bytes: msg})
}

// greet finds the peer that an accepted connection belongs to by its first frame.
func (o *cluster) greet(lc *linkConn, msg []byte) bool {
	name, _, ok := link.ParseHello(msg)
	if !ok {
		o.stranger("a connection to the link port is not from a node of this cluster", lc.remote)
		o.h.loop.Reset(lc.id)
		return false
	}
	p := o.peers[name]
	if p == nil {
		// Only membership's word gives a place in the tables: a stranger could claim them all. It may be on
		// its way.
		if lc.hello != nil {
			o.h.loop.Reset(lc.id)
			return false
		}
		lc.name, lc.hello = name, append([]byte{}, msg...)
		return false
	}
	if why := p.doubt(lc.tls); why != "" {
		o.turnAway(lc, p, why)
		return false
	}
	o.notGreeting(lc)
	lc.peer, lc.hello, lc.tls = p, nil, nil
	p.feed(link.Input{Kind: link.InUp, Conn: uint64(lc.id)})
	return true
}

// greetWaiting goes on with the connections of a node that membership has just told us of.
func (o *cluster) greetWaiting(name string) {
	for _, lc := range slices.Clone(o.greeters) {
		if lc.hello == nil || lc.name != name {
			continue
		}
		hello := lc.hello
		if o.greet(lc, hello) {
			lc.peer.feed(link.Input{Kind: link.InBytes, Conn: uint64(lc.id), Bytes: hello})
		}
	}
}

func (o *cluster) linkClosed(c transport.ConnID, err error) {
	lc := o.conns[c.Slot()]
	o.conns[c.Slot()] = nil
	if lc.peer == nil {
		o.notGreeting(lc)
		return
	}
	if refusedByTLS(err) {
		lc.peer.noLink(takesNoCertificate + err.Error())
	}
	if lc.peer.blocked == c {
		lc.peer.blocked = 0
	}
	if p := lc.peer; p.conn == c && p.l.State() == link.Up {
		p.closedAfter = p.heardAt
	}
	lc.peer.feed(link.Input{Kind: link.InDown, Conn: uint64(c)})
}

func (o *cluster) linkPressure(c transport.ConnID, level transport.Level) {
	p := o.conns[c.Slot()].peer
	switch {
	case p == nil:
	case level != transport.Drained:
		p.blocked = c
	case p.blocked == c:
		p.blocked = 0
	}
}

// notGreeting takes a connection off the list of those of which it is not known whose they are.
func (o *cluster) notGreeting(lc *linkConn) {
	o.greeters = slices.DeleteFunc(o.greeters, func(x *linkConn) bool { return x == lc })
}

// expireGreeters closes accepted connections that never said which node they are, or one that is no member.
func (o *cluster) expireGreeters(now int64) {
	for at := o.greetBy(); at != 0 && now >= at; at = o.greetBy() {
		o.h.loop.Reset(o.greeters[0].id)
		o.notGreeting(o.greeters[0])
	}
}

// greetBy is when the oldest of them has to have said it, 0 if there is none.
func (o *cluster) greetBy() int64 {
	if len(o.greeters) == 0 {
		return 0
	}
	return o.greeters[0].opened + helloTimeout
}
