package sidecar

import (
	"cmp"
	"sync/atomic"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// maxInvocations limits the invocations to which a program has not responded. It equals a
	// node's limit.
	maxInvocations = 1 << 16
	// headBytes is about the size of a message without its URI, dict and payload.
	headBytes = 64
)

// encode returns a copy of a parsed message.
func (p *program) encode(m *codec.Message) []byte {
	size := headBytes + len(m.URI) + len(m.Dict) + len(m.Payload.Raw)
	return codec.AppendMessage(make([]byte, 0, size), p.serializer, m)
}

// registration is the client's handler for one REGISTER. It implements client.RelayedCallee.
type registration struct {
	program      *program
	request      uint64
	respondsLate bool // the program has set x_late_response
	handle       atomic.Pointer[client.Registration]

	// program.mu guards the following fields.
	id        uint64 // 0 until REGISTERED has been queued
	revokedBy string // the reason of a revocation that has overtaken OnResponse, or ""
	// earlier is the previous REGISTER that has got the same id, as in a shared registration.
	earlier *registration
}

func (p *program) register(m *codec.Message) error {
	if err := checkURI(m.URI); err != nil {
		return err
	}
	if len(m.Options.Shard) > wamp.MaxURIBytes {
		return refusal(wamp.ErrInvalidArgument, "x_shard exceeds 1 KiB")
	}

	r := &registration{program: p, request: m.Request, respondsLate: m.Options.LateResponse}
	handle, err := p.relay.Register(m, r)
	r.handle.Store(handle)
	return err
}

func (r *registration) OnResponse(id uint64, err error) {
	p := r.program
	p.mu.Lock()
	defer p.mu.Unlock()

	if err == nil {
		r.confirm(id)
	} else if r.id == 0 {
		p.queueFailure(wamp.Register, r.request, err)
	}
}

// confirm queues REGISTERED, unless an invocation has caused that already. program.mu is held.
func (r *registration) confirm(id uint64) {
	if r.id != 0 {
		return
	}

	p := r.program
	r.id = id
	r.earlier = p.registrations[id]
	p.registrations[id] = r
	p.queueResponse(codec.AppendRegistered(nil, p.serializer, r.request, id))
	if r.revokedBy != "" {
		r.revoke()
	}
}

func (r *registration) OnRevoked(reason string) {
	p := r.program
	p.mu.Lock()
	defer p.mu.Unlock()

	r.revokedBy = reason
	if p.registrations[r.id] == r {
		r.revoke()
	}
}

// revoke reports the end of a confirmed registration. program.mu is held.
func (r *registration) revoke() {
	p := r.program
	delete(p.registrations, r.id)
	p.relay.Queue(r.forgetEarlier, 0)

	if p.roles.CalleeFeatures&wamp.FeatureRegistrationRevocation != 0 {
		p.queue(codec.AppendUnregisteredRevoked(nil, p.serializer, r.id, r.revokedBy))
		return
	}
	e := ending{reason: wamp.CloseKilled, text: "a registration was revoked: " + r.revokedBy}
	p.relay.Queue(func() { p.end(e) }, 0)
}

// forgetEarlier keeps the client from restoring the earlier REGISTERs of an ended registration.
func (r *registration) forgetEarlier() {
	for e := r.earlier; e != nil; e = e.earlier {
		if handle := e.handle.Load(); handle != nil {
			r.program.relay.Forget(handle)
		}
	}
}

func (p *program) unregister(m *codec.Message) error {
	p.mu.Lock()
	r := p.registrations[m.ID]
	delete(p.registrations, m.ID)
	p.mu.Unlock()
	if r == nil {
		return refusal(wamp.ErrNoSuchRegistration, "no such registration")
	}

	r.forgetEarlier()
	p.relay.Unregister(r.handle.Load())
	p.queueResponse(codec.AppendUnregistered(nil, p.serializer, m.Request))
	return nil
}

func (r *registration) OnInvocation(inv *client.Invocation, m *codec.Message) {
	if uri, text := r.queueInvocation(inv, m); uri != "" {
		inv.Decline(uri, text)
	}
}

// queueInvocation passes an INVOCATION on, or returns the error with which to decline it.
func (r *registration) queueInvocation(inv *client.Invocation, m *codec.Message) (uri, text string) {
	p := r.program
	p.mu.Lock()
	defer p.mu.Unlock()

	r.confirm(m.ID)
	if len(p.invocations) >= maxInvocations {
		return wamp.ErrUnavailable, "the callee has too many invocations to which it has not responded"
	}

	// The ids start where the node starts them: at 1 in a strict realm, and otherwise at random.
	renumbered := *m
	renumbered.Request = cmp.Or(p.lastInvocationID, m.Request-1) + 1
	renumbered.ID = r.id
	encoded := p.encode(&renumbered)
	if len(encoded) > p.conn.maxMessageBytes {
		return wamp.ErrPayloadSizeExceeded, "the message exceeds the receiver's size limit; send a smaller message"
	}

	p.lastInvocationID = renumbered.Request
	p.invocations[renumbered.Request] = inv
	p.invocationIDs[inv] = renumbered.Request
	p.queue(encoded)
	return "", ""
}

func (r *registration) OnInterrupt(inv *client.Invocation, mode wamp.CancelMode) {
	p := r.program
	needsResponse := mode == wamp.CancelKill || (r.respondsLate && !inv.IsLost())

	p.mu.Lock()
	id, isRunning := p.invocationIDs[inv]
	if !needsResponse {
		p.forgetInvocation(id, inv)
	}
	p.mu.Unlock()

	if !needsResponse {
		inv.Discard()
	}
	if isRunning && p.roles.CalleeFeatures&wamp.FeatureCallCanceling != 0 {
		p.queue(codec.AppendInterrupt(nil, p.serializer, id, mode))
	}
}

// forgetInvocation makes the sidecar discard further responses. p.mu is held.
func (p *program) forgetInvocation(id uint64, inv *client.Invocation) {
	delete(p.invocations, id)
	delete(p.invocationIDs, inv)
}

// respond forwards a YIELD or ERROR. One with an unknown id counts as late, and is discarded.
func (p *program) respond(m *codec.Message) {
	p.mu.Lock()
	inv := p.invocations[m.Request]
	if inv != nil && !m.Options.Progress {
		p.forgetInvocation(m.Request, inv)
	}
	p.mu.Unlock()

	if inv != nil && !p.relay.Respond(inv, m) {
		p.mu.Lock()
		p.forgetInvocation(m.Request, inv)
		p.mu.Unlock()
	}
}
