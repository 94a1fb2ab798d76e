package clientsuite

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/gobwas/ws"
)

// A peerSession is a bare WAMP session that sends the messages of a scenario as they are written.
// It connects without a proxy.
type peerSession struct {
	socket         *webSocket
	welcomeDetails map[string]any

	mu               sync.Mutex
	responseHandlers map[any]func(response message) // by request id
}

// joinPeer opens a session, which is anonymous if token is empty. receive gets all messages except
// responses.
func joinPeer(ctx context.Context, url, realm, token string, receive func(message)) (*peerSession, error) {
	s, err := dialNode(ctx, url, "wamp.2.msgpack")
	if err != nil {
		return nil, err
	}
	p := &peerSession{socket: s, responseHandlers: map[any]func(message){}}
	defer context.AfterFunc(ctx, p.close)()
	if err := p.login(realm, token); err != nil {
		p.close()
		return nil, err
	}
	go p.dispatchMessages(receive)
	return p, nil
}

func (p *peerSession) login(realm, token string) error {
	role := map[string]any{"features": map[string]any{
		"call_canceling": true, "call_reroute": true, "progressive_call_results": true,
		"registration_revocation": true, "subscription_revocation": true,
	}}
	details := map[string]any{
		"roles": map[string]any{"caller": role, "callee": role, "publisher": role, "subscriber": role},
	}
	if token != "" {
		details["authmethods"] = []any{"ticket"}
	}
	response, err := p.sendAndRead(newMessage("HELLO", realm, details))
	if response.typeName() == "CHALLENGE" {
		response, err = p.sendAndRead(newMessage("AUTHENTICATE", token, map[string]any{}))
	}
	if err == nil && response.typeName() != "WELCOME" {
		return fmt.Errorf("the node refuses the peer:%s", formatValues(response))
	}
	p.welcomeDetails = dictOf(response.at(2))
	return err
}

func (p *peerSession) sendAndRead(m message) (message, error) {
	if err := p.socket.send(m); err != nil {
		return nil, err
	}
	return p.read()
}

// read returns the next message, and responds to pings.
func (p *peerSession) read() (message, error) {
	for {
		frame, err := p.socket.read()
		switch {
		case err != nil:
			return nil, err
		case frame.Header.OpCode == ws.OpPing:
			p.socket.write(ws.NewPongFrame(frame.Payload), nil)
		case frame.Header.OpCode.IsData():
			return decodeMessage(p.socket.serializer, frame.Payload), nil
		}
	}
}

func (p *peerSession) dispatchMessages(receive func(message)) {
	for {
		m, err := p.read()
		if err != nil {
			return
		}
		p.mu.Lock()
		respond := p.responseHandlers[m.respondedRequestID()]
		p.mu.Unlock()
		if respond != nil {
			respond(m)
		} else {
			receive(m)
		}
	}
}

// sendRequest inserts the next request id into a message and sends it. respond gets each response.
func (p *peerSession) sendRequest(m message, respond func(message)) (id float64, err error) {
	p.mu.Lock()
	id = float64(len(p.responseHandlers) + 1)
	p.responseHandlers[id] = respond
	p.mu.Unlock()
	return id, p.socket.send(slices.Insert(m, 1, any(id)))
}

func (p *peerSession) close() { p.socket.conn.Close() }
