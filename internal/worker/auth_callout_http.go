package worker

import (
	"kleeblatt/dealer"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// httpProcedure returns the entry that serves the callout, or nil. The realm need not be open, so a
// backend can authenticate the first client of a templated realm.
func (c *callout) httpProcedure() *route.HTTPProcedure {
	if c.realm == nil || !c.realm.Served() {
		return nil
	}
	return c.realm.FindHTTPProcedure(wamp.Exact, c.procedure)
}

// sendOverHTTP sends a callout to the backend of an entry. It fills in x, which may be nil.
func (s *calloutState) sendOverHTTP(
	entry *route.HTTPProcedure,
	c callout,
	x *calloutHandle,
	callback func(*calloutResult),
) {
	purpose := c.purpose
	call := &route.HTTPCall{
		Entry:      entry.HTTPProcedureKey,
		Realm:      c.realm.Name,
		Procedure:  c.procedure,
		Purpose:    purpose,
		Owner:      c.owner,
		Timeout:    c.timeout,
		Serializer: wamp.MsgPack,
		Validate:   func(response *route.HTTPResponse) string { return validateCalloutResponse(purpose, response) },
	}
	_, call.Payload = codec.AppendPayload(nil, wamp.MsgPack, c.args, nil)

	token := s.worker.dealer.StartHTTPCallout(call, func(response *route.HTTPResponse) {
		if x != nil && x.httpCallToken == 0 { // the session has ended
			return
		}

		result := calloutResult{failureReason: response.FailureCause}
		if response.FailureText == "" {
			result = readCalloutResult(dealer.FrameOfHTTPResponse(response))
		}
		s.finishedCallouts = append(s.finishedCallouts, finishedCallout{callback, result})
	})
	if x != nil {
		x.httpCallToken = token
	}
}

// validateCalloutResponse returns why a backend's response is not a decision, or "" if it is one.
func validateCalloutResponse(purpose route.CallPurpose, response *route.HTTPResponse) string {
	switch uri := response.ErrorURI; {
	case isRouterError([]byte(uri)), uri == wamp.ErrRuntime, uri == wamp.ErrNetworkFailure,
		uri == wamp.ErrNoSuchProcedure, uri == wamp.ErrAuthorizationFailed, uri == wamp.ErrAuthenticationFailed:
		return "it returned the error " + uri
	}

	result := readCalloutResult(dealer.FrameOfHTTPResponse(response))
	if result.failureReason != "" {
		return result.failureReason
	}

	if purpose == route.ForLogin {
		if _, ok := parseAuthenticatorResponse(&result); !ok {
			return `its result is invalid; ` +
				`an authenticator returns {"args": [{"role": ROLE}]}, optionally with authid and claims`
		}
		return ""
	}

	var decision authorizerResult
	decision.parse(&result)
	if decision.hasFailed {
		return `its result is invalid; ` +
			`an authorizer returns {"args": [true]}, {"args": [false]} or {"args": [{"allow": BOOLEAN}]}`
	}
	return ""
}

// awaitsBackend reports whether a message that the session sent by the given time waits for an HTTP
// backend.
func (s *calloutState) awaitsBackend(slot uint32, receivedBy int64) bool {
	x := s.suspendedBySlot[slot]
	return x != nil && x.httpCallToken != 0 && x.receivedAt <= receivedBy
}
