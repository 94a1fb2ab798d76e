package worker

import (
	"slices"
	"strings"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/hook"
	"kleeblatt/internal/wamp"
)

const (
	// maxDenials is how many different denied requests are remembered for a session.
	maxDenials = 8
	// maxDeniedPublications is how many a worker remembers beyond the end of their sessions.
	maxDeniedPublications = 64
	// maxRecordedText bounds a URI, name or reason in these records, in bytes.
	maxRecordedText = 512
)

// Denial is a request that was denied once or repeatedly.
type Denial struct {
	At     int64 // the last time, on the worker's clock
	Count  uint64
	Action auth.Action
	Match  wamp.Match
	URI    string
	Rule   string // what denied it, as a clause for operators

	Session       uint64
	Realm, AuthID string

	origin denialOrigin
}

// ByRules reports whether the role's rules have denied the request, and not an authorizer, a plugin or the router.
func (d *Denial) ByRules() bool { return d.origin.kind == deniedByRules }

// denialOrigin is what Denial.Rule was derived from. While it stays the same, a repeated request reuses the text.
type denialOrigin struct {
	kind   denialKind
	detail string // the reason of deniedByRouter, or the name of a hook
	role   *quota
	claims auth.Claims
}

type denialKind uint8

const (
	deniedByRules denialKind = iota
	deniedByAuthorizer
	deniedByAuthorizerFailure
	deniedByRouter
	deniedByHook
	droppedByHook
)

// denials is the record of one session. It exists from the session's first denial.
type denials struct {
	total uint64
	last  []*Denial // the oldest first
}

// denialsOf returns how many requests of a session have been denied, by rules, authorizers or hooks.
func (w *Worker) denialsOf(slot uint32) uint64 {
	if d := w.slots.incidents.denials[slot]; d != nil {
		return d.total
	}
	return 0
}

// countDenial counts, records and logs a request that the session is not authorized to make.
func (w *Worker) countDenial(slot uint32, a auth.Action, match wamp.Match, uri string, kind denialKind, detail string) {
	w.stats.NotAuthorized[a]++
	w.meter.Denied()
	d := w.recordDenial(slot, a, match, uri, kind, detail)
	w.emit(Effect{Kind: FxDenied, Conn: w.slots.receivers[slot].conn, Token: d.Session, Level: int8(a), Bytes: wamp.Octets(d.URI), Text: d.Rule})
}

// Denial returns the request of an FxDenied.
func (w *Worker) Denial(e *Effect) Denial {
	d := Denial{Session: e.Token, Action: auth.Action(e.Level), URI: wamp.Text(e.Bytes), Rule: e.Text}
	if slot, ok := w.slots.byConn.get(uint64(e.Conn)); ok && w.slots.sessions[slot].realm != nil {
		d.Realm, d.AuthID = w.slots.sessions[slot].realm.Name, w.slots.sessions[slot].authID
	}
	return d
}

// recordHookDenial records a message that a hook has refused or dropped. Hooks have their own counters and log lines.
func (w *Worker) recordHookDenial(slot uint32, kind hook.Kind, uri []byte, by denialKind, name string) {
	a := auth.Publish
	if kind == hook.Call {
		a = auth.Call
	}
	w.recordDenial(slot, a, wamp.Exact, wamp.Text(uri), by, name)
}

// recordDenial allocates nothing for a request that the session's record already has.
func (w *Worker) recordDenial(slot uint32, a auth.Action, match wamp.Match, uri string, kind denialKind, detail string) *Denial {
	x, s := &w.slots.incidents, &w.slots.sessions[slot]
	r := x.denials[slot]
	if r == nil {
		if r = new(denials); x.denials == nil {
			x.denials = map[uint32]*denials{}
		}
		x.denials[slot] = r
	}
	if kind != droppedByHook { // a hook that drops messages is a filter
		r.total++
	}
	origin, short := denialOrigin{kind, detail, s.role, w.claimsOf(slot)}, clip(uri)
	var d *Denial
	if i := slices.IndexFunc(r.last, func(d *Denial) bool {
		return d.URI == short && d.Action == a && d.Match == match && d.origin == origin
	}); i >= 0 {
		d = r.last[i]
	} else {
		d = &Denial{
			Action: a, Match: match, URI: strings.Clone(short), Rule: w.describeDenial(slot, a, match, uri, kind, detail),
			Session: s.id, Realm: s.realm.Name, AuthID: s.authID, origin: origin,
		}
	}
	d.At = w.now
	d.Count++
	if r.last = moveToEnd(r.last, d, maxDenials); a == auth.Publish {
		x.publications = moveToEnd(x.publications, d, maxDeniedPublications)
	}
	return d
}

// moveToEnd makes x the last entry of a list, and drops the first one if the list would exceed the limit.
func moveToEnd[T comparable](list []T, x T, limit int) []T {
	if i := slices.Index(list, x); i >= 0 {
		list = slices.Delete(list, i, i+1)
	} else if len(list) == limit {
		list = slices.Delete(list, 0, 1)
	}
	return append(list, x)
}

func clip(text string) string { return text[:min(len(text), maxRecordedText)] }

// describeDenial names what denies a request. Unlike the client's error message, it may disclose the rules.
func (w *Worker) describeDenial(slot uint32, a auth.Action, match wamp.Match, uri string, kind denialKind, detail string) string {
	s := &w.slots.sessions[slot]
	role := "role " + wamp.Quoted(s.authRole)
	switch kind {
	case deniedByAuthorizer:
		return "the authorizer " + s.role.Authorizer.Procedure + " of " + role + " denied it"
	case deniedByAuthorizerFailure:
		return "the authorizer " + s.role.Authorizer.Procedure + " of " + role + " gave no valid response"
	case deniedByRouter:
		return detail
	case deniedByHook:
		return "the plugin " + wamp.Quoted(detail) + " refused it"
	case droppedByHook:
		return "the plugin " + wamp.Quoted(detail) + " dropped it"
	}
	text, rules := "no rule of "+role+" allows it", s.role.Rules
	if rules == nil {
		return text
	}
	who := w.subjectOf(slot)
	if r := rules.DenyRule(&who, a, match, uri); r != nil {
		text = "the rule {uri: " + wamp.Quoted(r.URI) + ", match: " + r.Match.String() + ", deny: " + auth.ActionNames[a] + "} of " + role + " denies it"
	}
	if rules.Personal(a) {
		if why := rules.Diagnose(&who, a, match, uri); why != "" {
			text += " (" + why + ")"
		}
	}
	return text
}
