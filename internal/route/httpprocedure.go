package route

import (
	"strings"
	"time"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// HTTPProcedureKey identifies an entry of the setting http_procedures, also across reloads.
type HTTPProcedureKey struct {
	Realm     string // a realm or a realm template
	Procedure string
	Match     wamp.Match // Exact or Prefix
}

// HTTPProcedure is a procedure, or a prefix of procedures, that an HTTP backend serves. It is
// immutable.
type HTTPProcedure struct {
	HTTPProcedureKey
	DiscloseCaller bool // acts like the option disclose_caller of a registration
	// Describe returns the backend's URL and its recent failure, if any. Only operators may see the
	// text.
	Describe func() string
}

// covers reports whether the entry serves every URI that a registration would match.
func (p *HTTPProcedure) covers(match wamp.Match, uri string) bool {
	if p.Match == wamp.Prefix {
		return strings.HasPrefix(uri, p.Procedure)
	}
	return match != wamp.Prefix && uri == p.Procedure
}

// outranks reports whether p is more specific than another entry that covers the same URI.
func (p *HTTPProcedure) outranks(other *HTTPProcedure) bool {
	switch {
	case p.Match != other.Match:
		return p.Match == wamp.Exact
	case p.Procedure != other.Procedure:
		return len(p.Procedure) > len(other.Procedure)
	}
	return !wamp.IsRealmTemplate(p.Realm)
}

// HasHTTPProcedures reports whether FindHTTPProcedure can find anything in the realm. It is cheap
// enough for every call.
func (r *Realm) HasHTTPProcedures() bool { return len(r.accessConfig.Load().httpProcedures) > 0 }

// FindHTTPProcedure returns the most specific entry that serves a URI, or a whole pattern, in the
// realm. It returns nil if there is none.
func (r *Realm) FindHTTPProcedure(match wamp.Match, uri string) (best *HTTPProcedure) {
	for _, p := range r.accessConfig.Load().httpProcedures {
		applies := p.covers(match, uri) && (p.Realm == r.Name || wamp.IsRealmTemplate(p.Realm))
		if applies && (best == nil || p.outranks(best)) {
			best = p
		}
	}

	if best == nil || wamp.IsReservedURI(wamp.UnsafeBytes(uri)) {
		return nil
	}
	return best
}

// CurrentHTTPProcedures returns the entries that apply to a realm.
func (r *Realm) CurrentHTTPProcedures() (entries []*HTTPProcedure) {
	for _, p := range r.accessConfig.Load().httpProcedures {
		if p.Realm == r.Name || wamp.IsRealmTemplate(p.Realm) {
			entries = append(entries, p)
		}
	}
	return entries
}

// CallPurpose specifies on whose behalf a call is made.
type CallPurpose uint8

const (
	ForClient        CallPurpose = iota // a client's CALL
	ForLogin                            // the router calls an authenticator
	ForAuthorization                    // the router calls an authorizer about a client's request
	ForRecheck                          // the router calls an authorizer about an existing grant
)

// HTTPCaller is the disclosed identity of a caller.
type HTTPCaller struct {
	Session          uint64
	AuthID, AuthRole string
}

// HTTPCall is one call of an HTTPProcedure. The worker fills in the request. The backend client
// then sets Response, which the worker reads only after it has been notified.
type HTTPCall struct {
	Entry            HTTPProcedureKey
	Realm, Procedure string
	Purpose          CallPurpose
	Owner            reserve.Owner // the user whose share of the entry's capacity the call uses
	Caller           *HTTPCaller   // nil if the caller is not disclosed
	Timeout          time.Duration // shortens the entry's timeout; 0 for none
	Serializer       wamp.Serializer
	Payload          codec.Payload
	Options          codec.Passthrough // the caller's custom options
	// Validate returns why the router cannot use a well-formed response, or "". It may be nil, and
	// runs on any goroutine.
	Validate func(*HTTPResponse) string

	Response HTTPResponse
}

// HTTPResponse is the outcome of an HTTPCall: the backend's result or error, or a failure.
type HTTPResponse struct {
	ErrorURI string        // "" for a result
	Payload  codec.Payload // the payload of the backend's result or error, in JSON
	// FailureText is set if the backend gave no valid response. It is for the caller, and names
	// neither the URL nor the body.
	FailureText string
	// FailureCause names the URL and the cause of a failure, for operators.
	FailureCause string
}
