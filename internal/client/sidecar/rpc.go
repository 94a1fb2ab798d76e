package sidecar

import (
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

func (p *program) call(m *codec.Message) error {
	if string(m.URI) == wamp.ProcedureResume {
		return refusal(wamp.ErrFeatureNotSupported, "the sidecar resumes the session's subscriptions itself")
	}
	p.translateMetaArguments(m)

	request := m.Request
	call := new(client.RelayedCall)
	p.mu.Lock()
	p.calls[request] = call
	p.mu.Unlock()

	var err error
	*call, err = p.relay.Call(m, func(response *codec.Message, err error) { p.onCallResponse(request, response, err) })
	if err != nil {
		p.forgetCall(request)
	}
	return err
}

func (p *program) onCallResponse(request uint64, response *codec.Message, err error) {
	if response == nil {
		p.forgetCall(request)
		p.queueResponse(p.errorResponse(wamp.Call, request, err))
		return
	}

	renumbered := *response
	renumbered.Request = request
	if response.Options.Progress {
		p.queue(p.encode(&renumbered))
	} else {
		p.forgetCall(request)
		p.queueResponse(p.encode(&renumbered))
	}
}

func (p *program) forgetCall(request uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.calls, request)
}

func (p *program) cancelCall(m *codec.Message) {
	p.mu.Lock()
	call := p.calls[m.Request]
	p.mu.Unlock()

	if call != nil {
		p.relay.Cancel(*call, m)
	}
}

// registration is the client's handler for one REGISTER. It implements client.RelayedCallee.
type registration struct {
	program      *program
	request      uint64
	respondsLate bool                 // the program has set x_late_response
	handle       *client.Registration // only the goroutine of program.run uses it

	// program.mu guards the following fields.
	id        uint64 // 0 until REGISTERED has been queued
	revokedBy string // the reason of a revocation that has overtaken OnResponse, or ""
}

func (p *program) register(m *codec.Message) error {
	if err := checkURI(m.URI); err != nil {
		return err
	}
	if len(m.Options.Shard) > wamp.MaxURIBytes {
		return refusal(wamp.ErrInvalidArgument, "x_shard exceeds 1 KiB")
	}

	r := &registration{program: p, request: m.Request, respondsLate: m.Options.LateResponse}
	var err error
	r.handle, err = p.relay.Register(m, r)
	return err
}

func (r *registration) OnResponse(id uint64, err error) {
	p := r.program
	p.mu.Lock()
	defer p.mu.Unlock()

	if err == nil {
		r.confirm(id)
	} else if r.id == 0 {
		p.queueResponse(p.errorResponse(wamp.Register, r.request, err))
	}
}

// confirm queues REGISTERED, unless an invocation has caused that already. program.mu is held.
func (r *registration) confirm(id uint64) {
	if r.id != 0 {
		return
	}

	p := r.program
	r.id = id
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

	if p.roles.CalleeFeatures&wamp.FeatureRegistrationRevocation != 0 {
		p.queue(codec.AppendUnregisteredRevoked(nil, p.serializer, r.id, r.revokedBy))
		return
	}
	e := ending{reason: wamp.CloseKilled, text: "a registration was revoked: " + r.revokedBy}
	p.relay.Queue(func() { p.end(e) }, 0)
}

func (p *program) unregister(m *codec.Message) error {
	p.mu.Lock()
	r := p.registrations[m.ID]
	delete(p.registrations, m.ID)
	p.mu.Unlock()
	if r == nil {
		return &client.Error{URI: wamp.ErrNoSuchRegistration}
	}

	p.relay.Unregister(r.handle)
	p.queueResponse(codec.AppendUnregistered(nil, p.serializer, m.Request))
	return nil
}

func (r *registration) OnInvocation(inv *client.Invocation, m *codec.Message) {
	p := r.program
	renumbered := *m

	p.mu.Lock()
	r.confirm(m.ID)
	hasRoom := len(p.invocations) < maxInvocations
	if hasRoom {
		p.lastInvocationID++
		renumbered.Request = p.lastInvocationID
		renumbered.ID = r.id
		p.invocations[renumbered.Request] = inv
		p.invocationIDs[inv] = renumbered.Request
	}
	p.mu.Unlock()

	if hasRoom {
		p.queue(p.encode(&renumbered))
	} else {
		inv.Decline(wamp.ErrUnavailable, "the callee has too many invocations to which it has not responded")
	}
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
