package dealer

import (
	"slices"
	"strings"
	"time"

	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A call of a procedure that a URL serves leaves the worker as FxStartHTTPCall. The node
// queues and sends it, and enforces its timeout. Exactly one InHTTPResponse follows, also after
// FxCancelHTTPCall.

const (
	ServedOverHTTPText = "an HTTP backend serves this procedure (http_procedures), so clients cannot register it"
	routerOnlyText     = "this procedure is an authenticator or authorizer, which only the router may call"
)

// httpCalls holds a worker's calls to HTTP backends that have no response yet. The backends' queues
// limit their number.
type httpCalls struct {
	dealer         *Dealer
	pendingByToken map[uint64]pendingHTTPCall
	tokensByCallID map[uint64]uint64 // has only the calls of clients
	lastToken      uint64
}

type pendingHTTPCall struct {
	call       *route.HTTPCall
	callID     uint64 // the id of a client's call in Dealer.outgoingCalls; 0 for a callout
	onResponse func(*route.HTTPResponse)
}

func newHTTPCalls(d *Dealer) httpCalls {
	return httpCalls{dealer: d, pendingByToken: map[uint64]pendingHTTPCall{}, tokensByCallID: map[uint64]uint64{}}
}

// HTTPCallOf returns the call that an FxStartHTTPCall or FxCancelHTTPCall of the
// worker refers to.
func (d *Dealer) HTTPCallOf(e *session.Effect) *route.HTTPCall {
	return d.callData.httpCalls.pendingByToken[e.Token].call
}

func (h *httpCalls) start(p pendingHTTPCall) (token uint64) {
	h.lastToken++
	h.pendingByToken[h.lastToken] = p
	if p.callID != 0 {
		h.tokensByCallID[p.callID] = h.lastToken
	}
	h.dealer.core.EmitEffect(session.Effect{Kind: session.FxStartHTTPCall, Token: h.lastToken})
	return h.lastToken
}

// cancel aborts a call, unless it has ended. Its onResponse function still runs.
func (h *httpCalls) cancel(token uint64) {
	if _, isPending := h.pendingByToken[token]; isPending {
		h.dealer.core.EmitEffect(session.Effect{Kind: session.FxCancelHTTPCall, Token: token})
	}
}

func (h *httpCalls) cancelClientCall(callID uint64) { h.cancel(h.tokensByCallID[callID]) }

func (h *httpCalls) onResponse(token uint64) {
	if p, isPending := h.pendingByToken[token]; isPending {
		delete(h.pendingByToken, token)
		delete(h.tokensByCallID, p.callID)
		p.onResponse(&p.call.Response)
	}
}

// OnHTTPResponse handles the end of the call of an FxStartHTTPCall.
func (d *Dealer) OnHTTPResponse(token uint64) { d.callData.httpCalls.onResponse(token) }

// CancelHTTPCall aborts the call of an FxStartHTTPCall, unless it has ended.
func (d *Dealer) CancelHTTPCall(token uint64) { d.callData.httpCalls.cancel(token) }

// tryRoute takes over a client's call if a URL serves its procedure, and reports whether it did.
func (h *httpCalls) tryRoute(c *inflight.Call, f *wire.Frame) bool {
	d := h.dealer
	s := &d.core.Sessions.BySlot[c.Caller]
	entry := s.Realm.FindHTTPProcedure(wamp.Exact, wamp.UnsafeString(f.URI))
	if entry == nil {
		return false
	}

	procedure := string(f.URI)
	switch {
	case d.core.Config.Realms.Policy().Guards(s.Realm.Name, wamp.Exact, procedure):
		d.core.CountDenial(uint32(c.Caller), auth.Call, wamp.Exact, procedure, session.DeniedByRouter, routerOnlyText)
		h.fail(c, procedure, wamp.ErrNotAuthorized, routerOnlyText)
		return true
	case f.Flags&(wire.FlagMoreChunks|wire.FlagPassthru) != 0:
		h.fail(c, procedure, wamp.ErrFeatureNotSupported,
			"an HTTP backend serves it, which supports neither progressive calls nor payload passthru")
		return true
	}

	call := &route.HTTPCall{
		Entry:      entry.HTTPProcedureKey,
		Realm:      s.Realm.Name,
		Procedure:  procedure,
		Owner:      d.core.Sessions.BackendOwner(uint32(c.Caller)),
		Timeout:    time.Duration(f.Timeout) * time.Millisecond,
		Serializer: f.Serializer,
		Payload:    codec.Payload{N: f.Payload.N, Raw: slices.Clone(f.Payload.Raw)},
		Options:    codec.Passthrough{N: f.Pass.N, Raw: slices.Clone(f.Pass.Raw)},
	}
	if f.Flags&wire.FlagDisclose != 0 || (entry.DiscloseCaller && s.Realm.Disclosure == route.DiscloseOnRequest) {
		call.Caller = &route.HTTPCaller{Session: s.ID, AuthID: strings.Clone(s.AuthID), AuthRole: s.AuthRole}
	}

	id := c.ID
	h.start(pendingHTTPCall{call, id, func(response *route.HTTPResponse) { h.respond(id, procedure, response) }})
	return true
}

func (h *httpCalls) respond(callID uint64, procedure string, response *route.HTTPResponse) {
	d := h.dealer
	c := d.outgoingCalls.FindByID(callID)
	if c == nil {
		return
	}

	if response.FailureText != "" {
		if response.ErrorURI == wamp.ErrTimeout {
			d.core.Stats.Failed[session.FailedTimeout]++
		}
		d.core.Tail.OnCallEnd(c.ID, response.ErrorURI, response.FailureCause)
		h.fail(c, procedure, response.ErrorURI, response.FailureText)
		return
	}

	f := FrameOfHTTPResponse(response)
	f.Call = callID
	f.Session = d.core.Sessions.BySlot[c.Caller].ID
	// as for any last callee (RER-04); unavailable would mean that nothing was sent
	if response.ErrorURI == wamp.ErrUnavailable {
		f.URI = []byte(wamp.ErrNoAvailableCallee)
	}

	if f.Kind == wire.Error {
		d.onErrorFrame(f, 0)
	} else {
		d.onReplyFrame(f, 0)
	}
}

func (h *httpCalls) fail(c *inflight.Call, procedure, errorURI, reason string) {
	h.dealer.endCallWithError(c, errorURI,
		h.dealer.core.TextWithQuotedName("the call to ", wamp.UnsafeBytes(procedure), " failed: ", reason))
}

// FrameOfHTTPResponse returns a backend's result or error in the form in which a callee's arrives.
func FrameOfHTTPResponse(response *route.HTTPResponse) *wire.Frame {
	f := &wire.Frame{Kind: wire.Reply, Serializer: wamp.JSON, Payload: response.Payload}
	if response.ErrorURI != "" {
		f.Kind = wire.Error
		f.URI = []byte(response.ErrorURI)
	}
	return f
}
