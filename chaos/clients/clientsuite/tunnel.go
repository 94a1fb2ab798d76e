package clientsuite

import (
	"sync"
	"sync/atomic"
)

// A tunnel is one connection through a proxy.
type tunnel struct {
	proxy        *proxy
	connNumber   int // from 1, in the order in which the client has connected
	client, node *webSocket
	frozen       atomic.Bool // nothing passes, not even the end of the connection

	closedSignal chan struct{}
	closeOnce    sync.Once

	mu            sync.Mutex
	releaseSignal chan struct{} // closed and replaced by release
}

func newTunnel(p *proxy, number int, client, node *webSocket) *tunnel {
	return &tunnel{
		proxy:         p,
		connNumber:    number,
		client:        client,
		node:          node,
		closedSignal:  make(chan struct{}),
		releaseSignal: make(chan struct{}),
	}
}

// run forwards frames until both sides have closed the connection.
func (t *tunnel) run() {
	var both sync.WaitGroup
	both.Go(func() { t.forward(directionSends, t.client, t.node) })
	both.Go(func() { t.forward(directionReceives, t.node, t.client) })
	both.Wait()
}

// A relay forwards one direction of a tunnel. It keeps a batch together, unless a fault applies to
// one of its messages.
type relay struct {
	*tunnel
	direction  string
	to         *webSocket
	totalBytes int

	// the messages of the current batch that have yet to be written
	encoded [][]byte
	decoded []message
}

func (t *tunnel) forward(direction string, from, to *webSocket) {
	r := relay{tunnel: t, direction: direction, to: to}
	for {
		frame, err := from.read()
		if err != nil {
			break
		}

		isHeartbeat := direction == directionReceives && len(frame.Payload) == 0
		if frame.Header.OpCode.IsControl() || isHeartbeat {
			if !t.frozen.Load() {
				to.write(frame, nil)
			}
			continue
		}

		messages, err := from.split(frame.Payload)
		if err != nil {
			t.proxy.recordEntry("cuts", t.connNumber, err.Error())
			t.closeBothSides()
			break
		}
		for _, data := range messages {
			r.forwardMessage(data)
		}
		r.flush()
	}

	if direction == directionSends {
		t.proxy.recordEntry("disconnects", t.connNumber)
	}
	if !t.frozen.Load() {
		to.closeWrite()
	}
}

// forwardMessage adds a message to the current batch, or applies a fault to it.
func (r *relay) forwardMessage(data []byte) {
	r.totalBytes += len(data)
	if r.direction == directionReceives && r.proxy.shouldDisconnectAfter(r.totalBytes) {
		r.flush()
		r.closeBothSides()
	}
	if r.frozen.Load() {
		return
	}

	m := decodeMessage(r.to.serializer, data)
	released := r.nextRelease() // before the rule is taken, so that no release after that is missed
	rule := r.proxy.takeRule(r.direction, r.connNumber, m)
	if rule.fault != "" {
		r.flush()
	}

	if r.applyFaultRule(rule, r.direction, m, released) {
		r.encoded = append(r.encoded, data)
		r.decoded = append(r.decoded, m)
	}

	if rule.fault == "cut_after" {
		r.flush()
		r.proxy.recordEntry("cuts", r.connNumber)
		r.closeBothSides()
	}
}

// flush writes the current batch, and records its messages.
func (r *relay) flush() {
	if len(r.encoded) == 0 {
		return
	}

	r.to.write(r.to.join(r.encoded...), func() {
		for _, m := range r.decoded {
			r.proxy.recordEntry(r.direction, r.connNumber, m...)
		}
	})
	r.encoded = nil
	r.decoded = nil
}

// applyFaultRule applies a rule to a message, and reports whether to forward it.
func (t *tunnel) applyFaultRule(r faultRule, direction string, m message, released <-chan struct{}) bool {
	switch r.fault {
	case "drop":
		t.proxy.recordEntry("drops", t.connNumber, m...)
		return false
	case "refuse":
		t.proxy.recordEntry(direction, t.connNumber, m...)
		t.inject(refusalMessage(m, r.refusalURI, r.refusalDetails))
		return false
	case "hold":
		if !t.holdUntilReleased(m, released) {
			return false
		}
	}
	if m.typeName() == "WELCOME" && t.proxy.removeHiddenFeatures(m) {
		t.inject(m)
		return false
	}
	if hello := t.proxy.rewriteHello(m); hello != nil {
		t.proxy.recordEntry(direction, t.connNumber, m...)
		t.node.send(hello)
		return false
	}
	return true
}

// refusalMessage returns the message with which a router refuses a request or a login.
func refusalMessage(m message, uri string, details map[string]any) message {
	const text = "refused by the scenario"
	if m.isRequest() {
		return newMessage("ERROR", m.at(0), m.at(1), details, uri, []any{text})
	}
	return newMessage("ABORT", map[string]any{"message": text}, uri)
}

// holdUntilReleased delays a message, and with it all later ones in its direction. It returns false
// if the connection is cut instead of released.
func (t *tunnel) holdUntilReleased(m message, released <-chan struct{}) bool {
	t.proxy.recordEntry("holds", t.connNumber, m...)
	select {
	case <-released:
		return true
	case <-t.closedSignal:
		return false
	}
}

// nextRelease returns a channel that the next call of releaseHeldMessages closes.
func (t *tunnel) nextRelease() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.releaseSignal
}

func (t *tunnel) releaseHeldMessages() {
	t.mu.Lock()
	defer t.mu.Unlock()
	close(t.releaseSignal)
	t.releaseSignal = make(chan struct{})
}

// inject sends a message to the client as if it came from the node.
func (t *tunnel) inject(m message) error {
	frame, err := t.client.frameOf(m)
	if err == nil {
		t.client.write(frame, func() { t.proxy.recordEntry(directionReceives, t.connNumber, m...) })
	}
	return err
}

// closeBothSides closes both sides.
func (t *tunnel) closeBothSides() {
	t.closeOnce.Do(func() {
		t.frozen.Store(true) // discard the frames that have already been read
		t.client.conn.Close()
		t.node.conn.Close()
		close(t.closedSignal)
	})
}

// closeClientSide closes only the client's side, so the node keeps the session.
func (t *tunnel) closeClientSide() {
	t.frozen.Store(true)
	t.client.conn.Close()
}
