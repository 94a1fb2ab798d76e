package worker

import (
	"strconv"

	"kleeblatt/dealer"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The text of an ERROR names the failed operation, its procedure or topic, the cause and the
// remedy, because a client may have many requests in flight and libraries show only the text.
// Failing requests can be as frequent as successful ones, so the texts are built in the arena and
// do not allocate. No text reveals other sessions, or the rules that apply to them.

// errorPrefixByMessageType is the beginning of the error text for each type of request.
var errorPrefixByMessageType = [...]string{
	wamp.Call:      "cannot call ",
	wamp.Publish:   "cannot publish to ",
	wamp.Subscribe: "cannot subscribe to ",
	wamp.Register:  "cannot register ",
	wamp.Cancel:    "cannot cancel the call",
}

// denyRequest responds with ERROR to a request that names a procedure or topic.
func (w *Worker) denyRequest(slot uint32, m *codec.Message, uri, reason string) {
	w.denyRequestByID(slot, m.Type, m.Request, m.URI, uri, reason)
}

// denyRequestByID responds with ERROR like Worker.denyRequest, for a request whose message is no
// longer available. The name parameter is the request's procedure or topic, and uri is the error
// URI.
func (w *Worker) denyRequestByID(slot uint32, t wamp.MessageType, request uint64, name []byte, uri, reason string) {
	if reason == "" {
		reason = defaultErrors[uri].text
	}
	w.tail.onRefusal(slot, t, name, uri, reason)
	w.failRequest(slot, t, request, uri, w.textWithQuotedName(errorPrefixByMessageType[t], name, ": ", reason))
}

// textWithQuotedName concatenates its four arguments, and puts quotes around the second. The result
// is stored in the arena, so it is valid until the end of the step.
func (w *Worker) textWithQuotedName(before string, name []byte, between, after string) string {
	at := len(w.arena)
	w.arena = append(w.arena, before...)
	w.arena = wamp.AppendQuoted(w.arena, name)
	w.arena = append(append(w.arena, between...), after...)
	return wamp.UnsafeString(w.arena[at:])
}

// textWithCount returns the concatenation of before, the decimal form of n, and after. The result
// is valid until the end of the step.
func (w *Worker) textWithCount(before string, n int, after string) string {
	return w.textWithNumber(before, int64(n), after)
}

// textWithNumber is like textWithCount, for ids and other numbers that do not fit in a 32-bit int.
func (w *Worker) textWithNumber(before string, n int64, after string) string {
	at := len(w.arena)
	w.arena = strconv.AppendInt(append(w.arena, before...), n, 10)
	w.arena = append(w.arena, after...)
	return wamp.UnsafeString(w.arena[at:])
}

// invalidOptionText returns the error text for an option with an unknown value.
func (w *Worker) invalidOptionText(option string, value []byte, choices string) string {
	return w.textWithQuotedName(option, value, "; it must be ", choices)
}

const (
	tooManyPendingText = "too many requests of this session are waiting for other nodes; " +
		"wait for responses before sending more"
	noDisclosureText = "this realm does not disclose callers or publishers; " +
		"remove options.disclose_caller and disclose_me"

	// invalidNewestText is the error text for x_newest. That option skips events, so it conflicts
	// with x_keep.
	invalidNewestText = "options.x_newest must be an interval of at most 60000 ms, and cannot be combined with x_keep"

	validMatchPoliciesText  = "exact, prefix or wildcard"
	validInvokePoliciesText = "single, roundrobin, random, first or last"
)

// barrierTooLongText returns the error text for an x_barrier above the limit.
func (w *Worker) barrierTooLongText(ms uint64) string {
	return w.textWithNumber("options.x_barrier is ", int64(min(ms, 1<<53)),
		" ms, but the limit is "+strconv.Itoa(maxBarrierMillis)+" ms")
}

// invalidTopicText returns why clients cannot publish to a URI, which is invalid or reserved.
func (w *Worker) invalidTopicText(uri []byte, realm *route.Realm) string {
	if validURI(uri, wamp.Exact, realm.StrictURI) {
		return reservedURIText
	}
	return invalidURIText(uri, wamp.Exact, realm.StrictURI)
}

// procedureOf returns the registered procedure or pattern that a call was routed to, or nil if its
// registration is not in the procedure cache.
func (w *Worker) procedureOf(c *dealer.Call) []byte {
	if c.Registration == 0 {
		return nil
	}

	for i := range w.procedureCache {
		p := &w.procedureCache[i]
		if p.registration != nil && p.registration.ID == c.Registration &&
			p.realm == w.sessions.sessions[c.Caller].realm {
			return wamp.UnsafeBytes(p.registration.Procedure)
		}
	}
	return nil
}

// endRoutedCall ends a call that has been routed to a callee, with a text that names the call.
func (w *Worker) endRoutedCall(c *dealer.Call, uri, reason string) {
	w.endCallWithError(c, uri, w.callErrorText(c, "", reason))
}

// callErrorText returns an error text that names the call, followed by prefix and reason. It names
// the call by its procedure, or by its request id if the procedure is not known.
func (w *Worker) callErrorText(c *dealer.Call, prefix, reason string) string {
	at := len(w.arena)
	if name := w.procedureOf(c); name != nil {
		w.textWithQuotedName("the call to ", name, " ", prefix)
	} else {
		w.textWithNumber("the call with request id ", int64(c.Request), " ")
		w.arena = append(w.arena, prefix...)
	}

	w.arena = append(w.arena, reason...)
	return wamp.UnsafeString(w.arena[at:])
}
