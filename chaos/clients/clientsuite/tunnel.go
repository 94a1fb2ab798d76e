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

func (t *tunnel) forward(direction string, from, to *webSocket) {
	for total := 0; ; {
		frame, err := from.read()
		if err != nil {
			break
		}
		total += len(frame.Payload)
		if direction == directionReceives && t.proxy.shouldDisconnectAfter(total) {
			t.closeBothSides()
			break
		}
		if t.frozen.Load() {
			continue
		}
		isHeartbeat := direction == directionReceives && len(frame.Payload) == 0
		if frame.Header.OpCode.IsControl() || isHeartbeat {
			to.write(frame, nil)
			continue
		}
		m := decodeMessage(from.serializer, frame.Payload)
		released := t.nextRelease() // before the rule is taken, so that no release after that is missed
		rule := t.proxy.takeRule(direction, t.connNumber, m)
		if t.applyFaultRule(rule, direction, m, released) {
			to.write(frame, func() { t.proxy.recordEntry(direction, t.connNumber, m...) })
		}
		if rule.fault == "cut_after" {
			t.proxy.recordEntry("cuts", t.connNumber)
			t.closeBothSides()
		}
	}
	if direction == directionSends {
		t.proxy.recordEntry("disconnects", t.connNumber)
	}
	if !t.frozen.Load() {
		to.closeWrite()
	}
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
