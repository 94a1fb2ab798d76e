package session

import (
	"slices"
	"strings"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

const (
	// maxDenialsPerSession is how many different denied requests are remembered for a session.
	maxDenialsPerSession = 8
	// maxDeniedPublications is how many denied publications a worker remembers beyond the end of
	// their sessions.
	maxDeniedPublications = 64
	// maxRecordedTextBytes is the length in bytes to which diagnostic records truncate a URI, name
	// or reason.
	maxRecordedTextBytes = 512
)

// Denial is a request that was denied once or repeatedly.
type Denial struct {
	At     int64  // when the request was last denied, on the worker's clock
	Count  uint64 // how often the request has been denied
	Action auth.Action
	Match  wamp.Match
	URI    string
	// why the request was denied, as a phrase for operators, such as "no rule of role "x" allows
	// it"
	Rule string

	Session       uint64
	Realm, AuthID string

	cause denialCause
}

// IsDeniedByRules reports whether the role's rules have denied the request, and not an authorizer,
// a plugin or the router.
func (d *Denial) IsDeniedByRules() bool { return d.cause.kind == DeniedByRules }

// IsAuthorizerFailure reports whether the authorizer has failed to decide.
func (d *Denial) IsAuthorizerFailure() bool { return d.cause.kind == DeniedByAuthorizerFailure }

// denialCause holds the inputs from which the text in Denial.Rule was built. If a request is denied
// again with the same inputs, the existing Denial is reused.
type denialCause struct {
	kind DenialKind
	// the reason if the router denied the request or the authorizer failed, or the name of the hook
	reasonOrHookName string
	role             *RoleQuota
	claims           auth.Claims
}

// DenialKind identifies the component that has denied a request.
type DenialKind uint8

const (
	DeniedByRules DenialKind = iota
	DeniedByAuthorizer
	DeniedByAuthorizerFailure
	DeniedByRouter
	DeniedByHook
	DroppedByHook
)

// sessionDenials holds the denied requests of one session. It is allocated when the session's first
// request is denied.
type sessionDenials struct {
	totalCount    uint64
	recentDenials []*Denial // oldest first
}

// DenialCount returns how many requests of a session have been denied, by rules, authorizers or
// hooks.
func (diag *Diagnostics) DenialCount(slot uint32) uint64 {
	if d := diag.denials[slot]; d != nil {
		return d.totalCount
	}
	return 0
}

// LastDenial returns the most recent denial of a session whose DenialCount is not 0.
func (diag *Diagnostics) LastDenial(slot uint32) *Denial {
	recent := diag.denials[slot].recentDenials
	return recent[len(recent)-1]
}

// RecentDenialsOf returns the last denied requests of a session, newest first.
func (diag *Diagnostics) RecentDenialsOf(slot uint32) (list []Denial) {
	if d := diag.denials[slot]; d != nil {
		for _, denial := range slices.Backward(d.recentDenials) {
			list = append(list, *denial)
		}
	}
	return list
}

// Denial returns the denied request that an FxLogDenial refers to.
func (diag *Diagnostics) Denial(e *Effect) Denial {
	d := Denial{Session: e.Token, Action: auth.Action(e.Level), URI: wamp.UnsafeString(e.Bytes), Rule: e.Text}
	if slot, ok := diag.slots.ByConn.Get(uint64(e.Conn)); ok && diag.slots.BySlot[slot].Realm != nil {
		d.Realm = diag.slots.BySlot[slot].Realm.Name
		d.AuthID = diag.slots.BySlot[slot].AuthID
	}
	return d
}

// RecordDenial records a denied request. It does not allocate if the session's record already has
// that request.
func (diag *Diagnostics) RecordDenial(
	now int64,
	slot uint32,
	a auth.Action,
	match wamp.Match,
	uri string,
	kind DenialKind,
	detail string,
) *Denial {
	s := &diag.slots.BySlot[slot]
	r := diag.denials[slot]
	if r == nil {
		r = new(sessionDenials)
		if diag.denials == nil {
			diag.denials = map[uint32]*sessionDenials{}
		}
		diag.denials[slot] = r
	}

	if kind != DroppedByHook { // a hook that drops a message only filters it, which is not a denial
		r.totalCount++
	}

	origin := denialCause{kind, detail, s.Role, diag.core.Credentials.ClaimsOf(slot)}
	short := TruncateRecordedText(uri)
	i := slices.IndexFunc(r.recentDenials, func(d *Denial) bool {
		return d.URI == short && d.Action == a && d.Match == match && d.cause == origin
	})

	var d *Denial
	if i >= 0 {
		d = r.recentDenials[i]
	} else {
		d = &Denial{
			Action:  a,
			Match:   match,
			URI:     strings.Clone(short),
			Rule:    diag.DescribeDenial(slot, a, match, uri, kind, detail),
			Session: s.ID,
			Realm:   s.Realm.Name,
			AuthID:  s.AuthID,
			cause:   origin,
		}
	}

	d.At = now
	d.Count++

	diag.core.Tail.onDenial(slot, d)
	r.recentDenials = moveToEnd(r.recentDenials, d, maxDenialsPerSession)
	if a == auth.Publish {
		diag.deniedPublications = moveToEnd(diag.deniedPublications, d, maxDeniedPublications)
	}
	return d
}

// moveToEnd makes x the last entry of a list, and drops the first one if the list would exceed the
// limit.
func moveToEnd[T comparable](list []T, x T, limit int) []T {
	if i := slices.Index(list, x); i >= 0 {
		list = slices.Delete(list, i, i+1)
	} else if len(list) == limit {
		list = slices.Delete(list, 0, 1)
	}
	return append(list, x)
}

// TruncateRecordedText truncates text to maxRecordedTextBytes bytes.
func TruncateRecordedText(text string) string { return text[:min(len(text), maxRecordedTextBytes)] }

// DescribeDenial returns the reason that a request is denied. Unlike the client's error message, it
// may disclose the rules.
func (diag *Diagnostics) DescribeDenial(
	slot uint32,
	a auth.Action,
	match wamp.Match,
	uri string,
	kind DenialKind,
	detail string,
) string {
	s := &diag.slots.BySlot[slot]
	role := "role " + wamp.Quoted(s.AuthRole)
	switch kind {
	case DeniedByAuthorizer:
		return "the authorizer " + s.Role.Authorizer.Procedure + " of " + role + " denied it"
	case DeniedByAuthorizerFailure:
		return "the authorizer " + s.Role.Authorizer.Procedure + " of " + role + " " + detail
	case DeniedByRouter:
		return detail
	case DeniedByHook:
		return "the plugin " + wamp.Quoted(detail) + " refused it"
	case DroppedByHook:
		return "the plugin " + wamp.Quoted(detail) + " dropped it"
	}

	text := "no rule of " + role + " allows it"
	if s.PrefixNeedsRule(match, uri) {
		text += ", and its authorizer decides only about prefixes that end with a dot"
	}

	rules := s.Role.Rules
	if rules == nil {
		return text
	}

	subject := diag.core.Credentials.SubjectOf(slot)
	if r := rules.DenyRule(&subject, a, match, uri); r != nil {
		text = "the rule {uri: " + wamp.Quoted(r.URI) + ", match: " + r.Match.String() + ", deny: " +
			auth.ActionNames[a] + "} of " + role + " denies it"
	}
	if rules.Personal(a) {
		if reason := rules.Diagnose(&subject, a, match, uri); reason != "" {
			text += " (" + reason + ")"
		}
	}
	return text
}
