package auth

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"kleeblatt/internal/wamp"
)

// Action is what a session wants to do with a URI.
type Action uint8

const (
	Call Action = iota
	Register
	Publish
	Subscribe
	ActionBound
)

// ActionNames are the actions in the configuration and in metrics.
var ActionNames = [ActionBound]string{Call: "call", Register: "register", Publish: "publish", Subscribe: "subscribe"}

// Actions is a set of them.
type Actions uint8

// Of returns a set.
func Of(actions ...Action) (s Actions) {
	for _, a := range actions {
		s |= 1 << a
	}
	return s
}

// Has says whether the action is in the set.
func (s Actions) Has(a Action) bool { return s&(1<<a) != 0 }

// RulesMax bounds the rules of a role: all of them are looked at for a URI that is not remembered.
const RulesMax = 1024

// maxTemplateClaims limits the different claims that the templates of a role use.
const maxTemplateClaims = 64

// Rule says what a role may do, and may not do, with a set of URIs.
type Rule struct {
	URI         string
	Match       wamp.Match
	Allow, Deny Actions
	// for Call and Publish, if allowed: others learn who does it, even if the session does not ask for that
	Disclose Actions
	Template bool `shared:"omitzero"` // URI has placeholders
}

// Rules are those of a role. They are immutable.
//
// For one URI the most specific rule that names the action decides: exact before prefix, a longer prefix
// before a shorter one, wildcards last. Of two equally specific rules the one that denies wins. An action
// that no rule names is denied. A pattern is a set of URIs. It is allowed if one rule allows all of them and
// no rule denies any. So a pattern never gives more than its URIs would give one by one.
//
// Calls that end what others have (see Ends) need a rule whose own URI is in a reserved name space. A rule
// for "everything" does not allow them, but it may deny them. Some need an exact rule (see NeedsExactRule).
//
// A template counts like the rules that result from inserting each of the session's values.
type Rules struct {
	zones  [ActionBound][]zone
	list   []*ruled
	claims []string // the names that templates use
}

type ruled struct {
	Rule
	set      pattern   // for a template, the prefix that all its URIs share
	template *template // nil for a fixed rule
	reserved bool      // its URI begins with wamp. or kleeblatt.
}

// zone is the URIs below the fixed start of a template. Only there does a verdict on the action depend on the session.
type zone struct {
	prefix string
	list   []*ruled // all rules that can match in it
}

// Verdict is what rules say of an action.
type Verdict struct {
	Allowed  bool
	Disclose bool // the session is to be named to others
	Silent   bool // no rule speaks of it; it is denied
}

// NewRules makes rules for a role; without any it may do nothing.
func NewRules(list []Rule) (*Rules, error) {
	if len(list) > RulesMax {
		return nil, fmt.Errorf("auth: a role has %d rules, but the limit is %d", len(list), RulesMax)
	}
	r := &Rules{list: make([]*ruled, 0, len(list))}
	for _, x := range list {
		if err := r.add(x); err != nil {
			return nil, err
		}
	}
	for a := range ActionBound {
		r.findZones(a)
	}
	return r, nil
}

func (r *Rules) add(rule Rule) (err error) {
	x := &ruled{Rule: rule, set: patternOf(rule.Match, rule.URI), reserved: wamp.Reserved([]byte(rule.URI))}
	r.list = append(r.list, x)
	if !x.Template {
		if !wamp.ValidURI([]byte(x.URI), x.Match, false) {
			return fmt.Errorf("auth: %q is not a valid URI for match %s", x.URI, x.Match)
		}
		return nil
	}
	if x.template, err = parseTemplate(x.Match, x.URI); err != nil {
		return fmt.Errorf("auth: template %q: %w", x.URI, err)
	}
	x.set = pattern{x.template.head, wamp.Prefix}
	for i := range x.template.parts {
		p := &x.template.parts[i]
		if p.kind != claimPart {
			continue
		}
		p.rules = r
		if p.claim = slices.Index(r.claims, p.text); p.claim < 0 {
			p.claim, r.claims = len(r.claims), append(r.claims, p.text)
		}
	}
	if len(r.claims) > maxTemplateClaims {
		return fmt.Errorf("auth: the templates of a role use more than %d different claims", maxTemplateClaims)
	}
	return nil
}

func (r *Rules) findZones(a Action) {
	names := func(x *ruled) bool { return (x.Allow | x.Deny).Has(a) }
	for _, t := range r.list {
		if t.template == nil || !names(t) || slices.ContainsFunc(r.zones[a], func(z zone) bool { return strings.HasPrefix(t.set.uri, z.prefix) }) {
			continue
		}
		z := zone{prefix: t.set.uri}
		for _, x := range r.list {
			if names(x) && x.set.meets(t.set) {
				z.list = append(z.list, x)
			}
		}
		r.zones[a] = append(r.zones[a], z)
	}
}

// Ends says whether a procedure ends what others have: their sessions, registrations or subscriptions, or
// their place in the cluster. Nobody may call one who is not let by name, so that neither a role without
// rules nor one that may call everything comes by it unawares.
func Ends(procedure string) bool {
	switch procedure {
	case wamp.ProcedureSessionKill, wamp.ProcedureSessionKillByAuthID, wamp.ProcedureSessionKillByAuthRole, wamp.ProcedureSessionKillAll,
		wamp.ProcedureRemoveCallee, wamp.ProcedureRemoveSubscriber, wamp.ProcedureForget,
		wamp.ProcedureRevokeUser, wamp.ProcedureRevokeToken, wamp.ProcedureHistoryClear:
		return true
	}
	return false
}

// NeedsExactRule reports whether only a rule with exactly this URI can allow an action. The revoke procedures share their
// prefix with kleeblatt.user.list, which existing rules and authorizers grant to ordinary users. Clearing a history cannot be undone.
func NeedsExactRule(a Action, uri string) bool {
	return a == Call && (uri == wamp.ProcedureRevokeUser || uri == wamp.ProcedureRevokeToken || uri == wamp.ProcedureHistoryClear)
}

// AllowsExactly reports whether an exact rule without placeholders allows the action for the URI.
func (r *Rules) AllowsExactly(a Action, uri string) bool {
	return slices.ContainsFunc(r.list, func(x *ruled) bool { return x.Allow.Has(a) && x.Match == wamp.Exact && !x.Template && x.URI == uri })
}

// rank is higher for what is more specific. length is that of a prefix.
func rank(m wamp.Match, length int) int {
	switch m {
	case wamp.Exact:
		return math.MaxInt
	case wamp.Prefix:
		return 1 + length
	}
	return 0
}

// Personal reports whether verdicts on the action can depend on the session.
func (r *Rules) Personal(a Action) bool { return len(r.zones[a]) > 0 }

// Decide is DecideFor for a session whose values are all missing.
func (r *Rules) Decide(a Action, m wamp.Match, uri string) Verdict {
	return r.DecideFor(&Subject{}, a, m, uri)
}

// DecideFor says whether the action is granted for a valid URI or pattern. It allocates nothing for a URI, except
// when it first uses the subject's Values.
func (r *Rules) DecideFor(who *Subject, a Action, m wamp.Match, uri string) Verdict {
	p := patternOf(m, uri)
	if p.match != wamp.Exact {
		return r.decidePattern(who, a, p)
	}
	return decideURI(r.list, who, a, uri)
}

// DecidePersonal is DecideFor if the verdict can depend on the session. Otherwise it returns false, and the verdict of Decide
// holds for all sessions, so it may be cached.
func (r *Rules) DecidePersonal(who *Subject, a Action, m wamp.Match, uri string) (v Verdict, personal bool) {
	if m != wamp.Exact && r.Personal(a) {
		return r.DecideFor(who, a, m, uri), true
	}
	for i := range r.zones[a] {
		if z := &r.zones[a][i]; strings.HasPrefix(uri, z.prefix) {
			return decideURI(z.list, who, a, uri), true
		}
	}
	return v, false
}

func decideURI(list []*ruled, who *Subject, a Action, uri string) Verdict {
	allow, deny, disclose := -1, -1, -1 // the highest rank of each
	byName := a == Call && Ends(uri)
	exactly := byName && NeedsExactRule(a, uri)
	for _, x := range list {
		denies := x.Deny.Has(a)
		if !denies && (!x.Allow.Has(a) || byName && !x.reserved || exactly && (x.Template || x.Match != wamp.Exact)) {
			continue
		}
		switch n := x.rankFor(who, denies, uri); {
		case denies:
			deny = max(deny, n)
		case x.Disclose.Has(a):
			disclose = max(disclose, n)
			fallthrough
		default:
			allow = max(allow, n)
		}
	}
	if allow > deny {
		return Verdict{Allowed: true, Disclose: disclose == allow}
	}
	return Verdict{Silent: deny < 0}
}

// rankFor returns the rank of the rule for a URI, or -1 if it does not apply.
func (x *ruled) rankFor(who *Subject, denies bool, uri string) int {
	var length int
	var applies bool
	match := x.set.match
	switch t := x.template; {
	case t == nil:
		length, applies = len(x.URI), x.set.matches(uri)
	case denies:
		length, applies = t.meets(who, pattern{uri, wamp.Exact})
		match = t.match
	default:
		length, applies = t.covers(who, pattern{uri, wamp.Exact})
		match = t.match
	}
	if !applies {
		return -1
	}
	return rank(match, length)
}

// decidePattern grants a pattern where all of its URIs are.
func (r *Rules) decidePattern(who *Subject, a Action, p pattern) (v Verdict) {
	for _, x := range r.list {
		if x.Deny.Has(a) && x.meets(who, p) {
			return Verdict{}
		}
		v.Allowed = v.Allowed || x.Allow.Has(a) && x.covers(who, p)
	}
	v.Silent = !v.Allowed
	return v
}

func (x *ruled) meets(who *Subject, p pattern) (ok bool) {
	if x.template == nil {
		return x.set.meets(p)
	}
	_, ok = x.template.meets(who, p)
	return ok
}

func (x *ruled) covers(who *Subject, p pattern) (ok bool) {
	if x.template == nil {
		return x.set.covers(p)
	}
	_, ok = x.template.covers(who, p)
	return ok
}
