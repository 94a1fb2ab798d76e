package capacity

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/task"
	"kleeblatt/transport/link"
)

const peerTickInterval = 10 * time.Millisecond

// peer imitates a cluster node with many sessions. It accepts a link from the real node under test,
// gossips its own routing table entries, and ignores everything else.
type peer struct {
	ctx       context.Context
	address   string // the address on which this peer listens for the real node's link
	swim      *swim.Swim
	tasks     chan func()
	startedAt time.Time
	sessions  imitatedSessions

	// Only the goroutine that executes peer.run may use the following fields.
	listener                  net.Listener
	conns                     map[uint64]net.Conn
	lastConnID                uint64
	gossipMachine             *gossip.Machine
	link                      *link.Machine
	gossipDriver              machine.Driver[gossip.Input, gossip.Effect]
	linkDriver                machine.Driver[link.Input, link.Effect]
	churnStartedAt            time.Time
	replacedSessionsPerSecond float64 // the number of sessions that are replaced per second
}

// newPeer creates a generated peer with routing table entries for the given number of sessions. The
// peer runs until ctx ends.
func newPeer(ctx context.Context, index, peers, sessions int, seeds []string) (*peer, error) {
	name := fmt.Sprintf("generated-%02d", index)
	incarnation := gossip.Incarnation{Epoch: 1, Nonce: rand.Uint64() | 1}
	p := &peer{
		ctx:       ctx,
		address:   "127.0.0.1:0",
		tasks:     make(chan func()),
		startedAt: time.Now(),
		conns:     map[uint64]net.Conn{},
	}
	p.sessions = imitatedSessions{peerIndex: index, peerCount: peers}
	p.gossipMachine = gossip.New(gossip.Config{Name: name, Incarnation: incarnation, Rand: rand.Uint64, Told: true})
	p.link = link.New(link.Config{
		Self:        name,
		Peer:        realNodeName,
		Incarnation: incarnation,
		Nonce:       rand.Uint64,
	})
	p.gossipDriver = machine.Driver[gossip.Input, gossip.Effect]{Step: p.gossipMachine.Step, Exec: p.execGossip}
	p.linkDriver = machine.Driver[link.Input, link.Effect]{Step: p.link.Step, Exec: p.execLink}
	for p.sessions.nextSession < sessions && ctx.Err() == nil {
		p.sessions.addSession(p.proposeChange)
	}
	if err := p.listen(); err != nil {
		return nil, err
	}
	var err error
	p.swim, err = swim.New(swim.Config{
		Name: name, BindAddr: "127.0.0.1:0", Seeds: seeds, OnEvent: func(swim.Event) {},
		Tags: swim.Tags{Incarnation: incarnation, LinkAddr: p.address, Proto: link.ProtocolMax, Directory: "r"},
	})
	if err != nil {
		p.disconnect()
		return nil, err
	}
	go p.run()
	return p, nil
}

func (p *peer) now() int64 { return int64(time.Since(p.startedAt)) + 1 }

func (p *peer) run() {
	ticker := time.NewTicker(peerTickInterval)
	defer ticker.Stop()
	for {
		select {
		case <-p.ctx.Done():
			p.disconnect()
			p.swim.Shutdown()
			return
		case f := <-p.tasks:
			f()
		case <-ticker.C:
			p.replaceDueSessions()
			p.feedGossip(gossip.Input{Kind: gossip.InTick})
			p.feedLink(link.Input{Kind: link.InTick})
		}
		p.gossipDriver.Flush(func(out []gossip.Effect) []gossip.Effect { return p.gossipMachine.Flush(p.now(), out) })
		p.feedLink(link.Input{Kind: link.InVersion, Version: p.gossipMachine.Self().Version})
		p.linkDriver.Flush(func(out []link.Effect) []link.Effect { return p.link.Flush(p.now(), out) })
	}
}

// runTaskAndWait runs a task on the peer's goroutine and waits for it, unless the peer has stopped.
func (p *peer) runTaskAndWait(f func()) {
	done := make(chan struct{})
	select {
	case p.tasks <- func() {
		f()
		close(done)
	}:
		<-done
	case <-p.ctx.Done():
	}
}

// startChurn makes the peer replace rate sessions per second with new ones from now on.
func (p *peer) startChurn(rate float64) {
	p.churnStartedAt = time.Now()
	p.replacedSessionsPerSecond = rate
}

func (p *peer) replaceDueSessions() {
	for float64(p.sessions.oldestSession) < p.replacedSessionsPerSecond*time.Since(p.churnStartedAt).Seconds() {
		p.sessions.removeOldestSession(p.proposeChange)
		p.sessions.addSession(p.proposeChange)
	}
}

func (p *peer) proposeChange(element string, add bool) {
	p.feedGossip(gossip.Input{Kind: gossip.InPropose, Element: element, Add: add})
}

// listen opens the listener for the real node's link. The first call picks a free port, and later
// calls reuse that port.
func (p *peer) listen() error {
	listener, err := net.Listen("tcp", p.address)
	if err != nil {
		return err
	}
	p.listener = listener
	p.address = listener.Addr().String()
	go task.Serve(listener, p.serve)
	return nil
}

// disconnect closes the listener and the link's connections, so that the real node stops routing to
// this peer.
func (p *peer) disconnect() {
	p.listener.Close()
	for _, conn := range p.conns {
		conn.Close()
	}
}

// serve passes the length-prefixed frames of a connection to the link's state machine, until the
// connection ends.
func (p *peer) serve(conn net.Conn) {
	defer conn.Close()
	var id uint64
	p.runTaskAndWait(func() {
		p.lastConnID++
		id = p.lastConnID
		p.conns[id] = conn
		p.feedLink(link.Input{Kind: link.InUp, Conn: id})
	})
	in := bufio.NewReader(conn)
	for length := uint32(0); binary.Read(in, binary.BigEndian, &length) == nil && length <= link.MaxFrame; {
		frame := make([]byte, length)
		if _, err := io.ReadFull(in, frame); err != nil {
			break
		}
		p.runTaskAndWait(func() { p.feedLink(link.Input{Kind: link.InBytes, Conn: id, Bytes: frame}) })
	}
	p.runTaskAndWait(func() {
		delete(p.conns, id)
		p.feedLink(link.Input{Kind: link.InDown, Conn: id})
	})
}

func (p *peer) feedGossip(in gossip.Input) {
	in.Now = p.now()
	p.gossipDriver.Feed(in)
}

func (p *peer) feedLink(in link.Input) {
	in.Now = p.now()
	p.linkDriver.Feed(in)
}

func (p *peer) execGossip(e *gossip.Effect) {
	switch e.Kind {
	case gossip.FxControl:
		p.feedLink(link.Input{Kind: link.InControl, Bytes: e.Bytes})
	case gossip.FxReached:
		p.feedLink(link.Input{Kind: link.InReached, Incarnation: e.Incarnation, Version: e.Version})
	}
}

func (p *peer) execLink(e *link.Effect) {
	switch conn := p.conns[e.Conn]; e.Kind {
	case link.FxWrite:
		if conn != nil {
			frame := net.Buffers{binary.BigEndian.AppendUint32(nil, uint32(len(e.Bytes))), e.Bytes}
			// a write error is ignored, because the read in peer.serve also fails and handles the
			// broken connection
			frame.WriteTo(conn)
		}
	case link.FxClose:
		if conn != nil {
			conn.Close()
		}
	case link.FxUp:
		p.feedGossip(gossip.Input{
			Kind:        gossip.InLink,
			Name:        realNodeName,
			Incarnation: e.Incarnation,
			Version:     e.Version,
			Up:          true,
			Resumed:     e.Resumed,
		})
	case link.FxSuspect:
		p.feedGossip(gossip.Input{Kind: gossip.InLinkSuspect, Name: realNodeName})
	case link.FxDown:
		p.feedGossip(gossip.Input{Kind: gossip.InLink, Name: realNodeName, Incarnation: p.link.PeerIncarnation()})
	case link.FxControl:
		p.feedGossip(gossip.Input{
			Kind:  gossip.InControl,
			Name:  realNodeName,
			Bytes: p.gossipDriver.CloneIfBusy(e.Bytes),
		})
	case link.FxData:
		p.declineRequest(e.Bytes)
	}
}

// declineRequest sends an empty response if frame is a request. A real node responds in the same
// way to a kind of request that it does not support.
func (p *peer) declineRequest(frame []byte) {
	if !wire.IsRequest(frame) {
		return
	}
	if q, err := wire.ParseRequest(frame); err == nil && !q.IsResponse {
		p.feedLink(link.Input{
			Kind:  link.InData,
			Bytes: wire.AppendRequest(nil, &wire.Request{ID: q.ID, IsResponse: true}),
		})
	}
}
