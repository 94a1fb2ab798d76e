package worker

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A call of a procedure that a URL serves leaves the worker as FxStartHTTPCall. The node queues and
// sends it, and enforces its timeout. Exactly one InHTTPResponse follows, also after
// FxCancelHTTPCall.

const (
	servedOverHTTPText = "an HTTP backend serves this procedure (http_procedures), so clients cannot register it"
	routerOnlyText     = "this procedure is an authenticator or authorizer, which only the router may call"
)

// httpCalls holds a worker's calls to HTTP backends that have no response yet. The backends' queues
// limit their number.
type httpCalls struct {
	worker         *Worker
	pendingByToken map[uint64]pendingHTTPCall
	tokensByCallID map[uint64]uint64 // has only the calls of clients
	lastToken      uint64
}

type pendingHTTPCall struct {
	call       *route.HTTPCall
	callID     uint64 // the id of a client's call in Worker.outgoingCalls; 0 for a callout
	onResponse func(*route.HTTPResponse)
}

func newHTTPCalls(w *Worker) httpCalls {
	return httpCalls{worker: w, pendingByToken: map[uint64]pendingHTTPCall{}, tokensByCallID: map[uint64]uint64{}}
}

// HTTPCallOf returns the call that an FxStartHTTPCall or FxCancelHTTPCall of the worker refers to.
func (w *Worker) HTTPCallOf(e *Effect) *route.HTTPCall {
	return w.callData.httpCalls.pendingByToken[e.Token].call
}

func (h *httpCalls) start(p pendingHTTPCall) (token uint64) {
	h.lastToken++
	h.pendingByToken[h.lastToken] = p
	if p.callID != 0 {
		h.tokensByCallID[p.callID] = h.lastToken
	}
	h.worker.emitEffect(Effect{Kind: FxStartHTTPCall, Token: h.lastToken})
	return h.lastToken
}

// cancel aborts a call, unless it has ended. Its onResponse function still runs.
func (h *httpCalls) cancel(token uint64) {
	if _, isPending := h.pendingByToken[token]; isPending {
		h.worker.emitEffect(Effect{Kind: FxCancelHTTPCall, Token: token})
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

// backendOwner returns the user as whom an open session shares a backend. The anonymous sessions of
// a realm have one share, so that they cannot crowd out the users. Within it, each network counts
// as one user, because a client can open many sessions.
func (t *sessionTable) backendOwner(slot uint32) reserve.Owner {
	o := t.sessions[slot].poolOwner()
	if o.User == "" {
		o.Realm += " anonymous" // no realm has a space in its name
		o.User = strconv.FormatUint(uint64(t.clientNetworks[slot]), 16)
	}
	return o
}

// loginOwner returns the user as whom a login shares a backend. It ignores the realm and authid,
// which the client chooses.
func loginOwner(c *auth.Channel) reserve.Owner {
	return reserve.Owner{Realm: " logins", User: strconv.FormatUint(uint64(clientNetworkOf(c)), 16)}
}

// clientNetworkOf returns a client's IPv4 address, a hash of its IPv6 /64, or 0 if it has neither.
// Channel.From does not suffice, because loopback and the bridge leave it empty.
func clientNetworkOf(c *auth.Channel) uint32 {
	if c == nil {
		return 0
	}

	_, address, _ := strings.Cut(c.Peer, ":")
	withPort, err := netip.ParseAddrPort(address)
	ip := withPort.Addr()
	if err != nil { // a proxy reports no port
		ip, _ = netip.ParseAddr(address)
	}

	const largestUint32Prime = 1<<32 - 5
	b := ip.As16()
	if ip.Unmap().Is4() {
		return binary.BigEndian.Uint32(b[12:])
	}
	return uint32(binary.BigEndian.Uint64(b[:8]) % largestUint32Prime)
}

// tryRoute takes over a client's call if a URL serves its procedure, and reports whether it did.
func (h *httpCalls) tryRoute(c *dealer.Call, f *wire.Frame) bool {
	w := h.worker
	s := &w.sessions.sessions[c.Caller]
	entry := s.realm.FindHTTPProcedure(wamp.Exact, wamp.UnsafeString(f.URI))
	if entry == nil {
		return false
	}

	procedure := string(f.URI)
	switch {
	case w.config.Realms.Policy().Guards(s.realm.Name, wamp.Exact, procedure):
		w.countDenial(uint32(c.Caller), auth.Call, wamp.Exact, procedure, deniedByRouter, routerOnlyText)
		h.fail(c, procedure, wamp.ErrNotAuthorized, routerOnlyText)
		return true
	case f.Flags&(wire.FlagMoreChunks|wire.FlagPassthru) != 0:
		h.fail(c, procedure, wamp.ErrFeatureNotSupported,
			"an HTTP backend serves it, which supports neither progressive calls nor payload passthru")
		return true
	}

	call := &route.HTTPCall{
		Entry:      entry.HTTPProcedureKey,
		Realm:      s.realm.Name,
		Procedure:  procedure,
		Owner:      w.sessions.backendOwner(uint32(c.Caller)),
		Timeout:    time.Duration(f.Timeout) * time.Millisecond,
		Serializer: f.Serializer,
		Payload:    codec.Payload{N: f.Payload.N, Raw: slices.Clone(f.Payload.Raw)},
		Options:    codec.Passthrough{N: f.Pass.N, Raw: slices.Clone(f.Pass.Raw)},
	}
	if f.Flags&wire.FlagDisclose != 0 || (entry.DiscloseCaller && s.realm.Disclosure == route.DiscloseOnRequest) {
		call.Caller = &route.HTTPCaller{Session: s.id, AuthID: strings.Clone(s.authID), AuthRole: s.authRole}
	}

	id := c.ID
	h.start(pendingHTTPCall{call, id, func(response *route.HTTPResponse) { h.respond(id, procedure, response) }})
	return true
}

func (h *httpCalls) respond(callID uint64, procedure string, response *route.HTTPResponse) {
	w := h.worker
	c := w.outgoingCalls.FindByID(callID)
	if c == nil {
		return
	}

	if response.FailureText != "" {
		if response.ErrorURI == wamp.ErrTimeout {
			w.stats.Failed[FailedTimeout]++
		}
		w.tail.onCallEnd(c, response.ErrorURI, response.FailureCause)
		h.fail(c, procedure, response.ErrorURI, response.FailureText)
		return
	}

	f := frameOfHTTPResponse(response)
	f.Call = callID
	f.Session = w.sessions.sessions[c.Caller].id
	// as for any last callee (RER-04); unavailable would mean that nothing was sent
	if response.ErrorURI == wamp.ErrUnavailable {
		f.URI = []byte(wamp.ErrNoAvailableCallee)
	}

	if f.Kind == wire.Error {
		w.onErrorFrame(f, 0)
	} else {
		w.onReplyFrame(f, 0)
	}
}

func (h *httpCalls) fail(c *dealer.Call, procedure, errorURI, reason string) {
	h.worker.endCallWithError(c, errorURI,
		h.worker.textWithQuotedName("the call to ", wamp.UnsafeBytes(procedure), " failed: ", reason))
}

// frameOfHTTPResponse returns a backend's result or error in the form in which a callee's arrives.
func frameOfHTTPResponse(response *route.HTTPResponse) *wire.Frame {
	f := &wire.Frame{Kind: wire.Reply, Serializer: wamp.JSON, Payload: response.Payload}
	if response.ErrorURI != "" {
		f.Kind = wire.Error
		f.URI = []byte(response.ErrorURI)
	}
	return f
}
