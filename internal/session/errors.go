package session

import (
	"strconv"

	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The text of an ERROR names the failed operation, its procedure or topic, the cause and the
// remedy, because a client may have many requests in flight and libraries show only the text.
// Failing requests can be as frequent as successful ones, so the texts are built in the arena and
// do not allocate. No text reveals other sessions, or the rules that apply to them.

// ErrorPrefixByMessageType is the beginning of the error text for each type of request.
var ErrorPrefixByMessageType = [...]string{
	wamp.Call:      "cannot call ",
	wamp.Publish:   "cannot publish to ",
	wamp.Subscribe: "cannot subscribe to ",
	wamp.Register:  "cannot register ",
	wamp.Cancel:    "cannot cancel the call",
}

// DenyRequest responds with ERROR to a request that names a procedure or topic.
func (c *Core) DenyRequest(slot uint32, m *codec.Message, uri, reason string) {
	c.DenyRequestByID(slot, m.Type, m.Request, m.URI, uri, reason)
}

// DenyRequestByID responds with ERROR like Core.DenyRequest, for a request whose message is no
// longer available. The name parameter is the request's procedure or topic, and uri is the error
// URI.
func (c *Core) DenyRequestByID(slot uint32, t wamp.MessageType, request uint64, name []byte, uri, reason string) {
	if reason == "" {
		reason = DefaultErrors[uri].Text
	}
	c.Tail.OnRefusal(slot, t, name, uri, reason)
	c.FailRequest(slot, t, request, uri, c.TextWithQuotedName(ErrorPrefixByMessageType[t], name, ": ", reason))
}

// TextWithQuotedName concatenates its four arguments, and puts quotes around the second. The result
// is stored in the arena, so it is valid until the end of the step.
func (c *Core) TextWithQuotedName(before string, name []byte, between, after string) string {
	at := len(c.Arena)
	c.Arena = append(c.Arena, before...)
	c.Arena = wamp.AppendQuoted(c.Arena, name)
	c.Arena = append(append(c.Arena, between...), after...)
	return wamp.UnsafeString(c.Arena[at:])
}

// TextWithCount returns the concatenation of before, the decimal form of n, and after. The result
// is valid until the end of the step.
func (c *Core) TextWithCount(before string, n int, after string) string {
	return c.TextWithNumber(before, int64(n), after)
}

// TextWithNumber is like TextWithCount, for ids and other numbers that do not fit in a 32-bit int.
func (c *Core) TextWithNumber(before string, n int64, after string) string {
	at := len(c.Arena)
	c.Arena = strconv.AppendInt(append(c.Arena, before...), n, 10)
	c.Arena = append(c.Arena, after...)
	return wamp.UnsafeString(c.Arena[at:])
}

// InvalidOptionText returns the error text for an option with an unknown value.
func (c *Core) InvalidOptionText(option string, value []byte, choices string) string {
	return c.TextWithQuotedName(option, value, "; it must be ", choices)
}

const (
	TooManyPendingText = "too many requests of this session are waiting for other nodes; " +
		"wait for responses before sending more"
	NoDisclosureText = "this realm does not disclose callers or publishers; " +
		"remove options.disclose_caller and disclose_me"

	// InvalidNewestText is the error text for x_newest. That option skips events, so it conflicts
	// with x_keep.
	InvalidNewestText = "options.x_newest must be an interval of at most 60000 ms, and cannot be combined with x_keep"

	ValidMatchPoliciesText  = "exact, prefix or wildcard"
	ValidInvokePoliciesText = "single, roundrobin, random, first or last"
)

// BarrierTooLongText returns the error text for an x_barrier above the limit.
func (c *Core) BarrierTooLongText(ms uint64) string {
	return c.TextWithNumber("options.x_barrier is ", int64(min(ms, 1<<53)),
		" ms, but the limit is "+strconv.Itoa(maxBarrierMillis)+" ms")
}

// InvalidTopicText returns why clients cannot publish to a URI, which is invalid or reserved.
func (c *Core) InvalidTopicText(uri []byte, realm *route.Realm) string {
	if ValidURI(uri, wamp.Exact, realm.StrictURI) {
		return ReservedURIText
	}
	return InvalidURIText(uri, wamp.Exact, realm.StrictURI)
}
