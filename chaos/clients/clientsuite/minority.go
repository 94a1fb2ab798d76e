package clientsuite

import (
	"errors"
	"fmt"
	"maps"

	"kleeblatt/internal/wamp"
)

// The shared node is never in a minority, so a client's proxy plays the partition.

// otherSideSuffix turns a scenario's realm into the one that stands for the other side of a
// partition.
const otherSideSuffix = "_other"

// announceMinority sends the notice of a minority on one connection, or on the latest if conn is 0.
func (p *proxy) announceMinority(conn, reach int) error {
	p.mu.Lock()
	p.playsMinority = true
	p.mu.Unlock()

	tunnels := p.selectTunnels(conn)
	if len(tunnels) == 0 {
		return errors.New("the client has no such connection")
	}

	t := tunnels[len(tunnels)-1]
	args := []any{reach, 0, fmt.Sprint("token", t.connNumber)}
	return t.inject(newMessage("EVENT", uint64(wamp.MinoritySubscriptionID), 1, map[string]any{}, args))
}

func (p *proxy) split() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isSplit = true
}

// rewriteHello returns the HELLO that the node gets in place of m, or nil if it gets m itself.
func (p *proxy) rewriteHello(m message) message {
	if m.typeName() != "HELLO" {
		return nil
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.playsMinority && !p.isSplit {
		return nil
	}

	realm := fmt.Sprint(m.at(1))
	if p.isSplit {
		realm += otherSideSuffix
	}
	details := maps.Clone(dictOf(m.at(2)))
	delete(details, wamp.DetailReachAbove)
	return newMessage("HELLO", realm, details)
}
