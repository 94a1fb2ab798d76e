package auth

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"kleeblatt/internal/wamp"
)

// Action is an operation that a session performs on a URI.
type Action uint8

const (
	Call Action = iota
	Register
	Publish
	Subscribe
	NumActions
)

// ActionNames are the names of the actions in the configuration and in metrics.
var ActionNames = [NumActions]string{Call: "call", Register: "register", Publish: "publish", Subscribe: "subscribe"}

// Actions is a set of actions.
type Actions uint8

// ActionsOf returns the set of the given actions.
func ActionsOf(actions ...Action) (s Actions) {
	for _, a := range actions {
		s |= 1 << a
	}
	return s
}

// Has reports whether the action is in the set.
func (acts Actions) Has(a Action) bool { return acts&(1<<a) != 0 }

// MaxRules limits the number of rules of a role, because all of them are evaluated for a URI whose
// verdict is not cached.
const MaxRules = 1024

// maxTemplateClaims limits how many different claims the rule templates of one role may use.
const maxTemplateClaims = 64

// Rule allows or denies actions on a set of URIs.
type Rule struct {
	URI         string
	Match       wamp.Match
	Allow, Deny Actions
	// Disclose is a subset of Allow, limited to Call and Publish. For these actions, receivers
	// learn the sender's identity even if the sender does not request that.
	Disclose Actions
	Template bool `shared:"omitzero"` // true if URI contains placeholders such as {authid}
}

// Precedence specifies how a role's prefix and wildcard rules rank. Exact rules always come first.
type Precedence uint8

const (
	PrefixFirst Precedence = iota // prefix rules rank above wildcard rules, which all rank equally
	// WildcardFirst ranks wildcard rules above prefix rules, as Crossbar does. Among wildcard
	// rules, the one with the longest text before its first empty component ranks highest.
	WildcardFirst
)

// PrecedenceNames are the names of the Precedence values in the configuration.
var PrecedenceNames = [...]string{PrefixFirst: "prefix_first", WildcardFirst: "wildcard_first"}

// Rules are the compiled rules of one role. They are immutable.
//
// For a single URI, the most specific rule that names the action decides: exact before prefix, a
// longer prefix before a shorter one, and wildcards last unless the Precedence is WildcardFirst. Of
// two equally specific rules, the one that denies wins. An action that no rule names is denied. A
// pattern is allowed if one rule allows all of its URIs and no rule denies any of them, so a
// pattern never grants more than its URIs would individually.
//
// Privileged procedures (see IsPrivileged) require a rule whose own URI is in a reserved namespace.
// A catch-all rule does not allow them, but it can deny them. Some require an exact rule (see
// NeedsExactRule).
//
// A template rule is equivalent to the rules that result from replacing its placeholders with each
// of the session's values.
type Rules struct {
	// rulesByTemplatePrefix holds, for each action, the rules grouped by the literal prefixes of
	// the template rules.
	rulesByTemplatePrefix [NumActions][]templatePrefixRules
	compiledRules         []*compiledRule
	templateClaimNames    []string // the names of the claims that the rule templates use
}

// compiledRule is a Rule with its parsed pattern or template.
type compiledRule struct {
	Rule
	uriSet              pattern   // the URIs that the rule matches; for a template, the prefix that all its URIs share
	template            *template // the parsed template; nil for a rule without placeholders
	inReservedNamespace bool      // true if the rule's URI begins with "wamp." or "kleeblatt."
	wildcardSpecificity int       // the rule's specificity if it is a wildcard rule
}

// templatePrefixRules holds the rules for the URIs that start with a template's literal prefix,
// which is the text before its first placeholder. Only for such URIs can the verdict differ between
// two sessions with the same role.
type templatePrefixRules struct {
	prefix         string
	candidateRules []*compiledRule // all rules that can match a URI with this prefix
}

// Verdict is the result of evaluating rules for an action.
type Verdict struct {
	Allowed  bool
	Disclose bool // disclose the session's identity to receivers
	Silent   bool // true if the action is denied because no rule applies to it
}

// NewRules compiles the rules of a role with the default precedence. An empty list allows nothing.
func NewRules(list []Rule) (*Rules, error) { return NewRulesWithPrecedence(list, PrefixFirst) }

// NewRulesWithPrecedence compiles the rules of a role.
func NewRulesWithPrecedence(list []Rule, precedence Precedence) (*Rules, error) {
	if len(list) > MaxRules {
		return nil, fmt.Errorf("auth: a role has %d rules, but the limit is %d", len(list), MaxRules)
	}

	r := &Rules{compiledRules: make([]*compiledRule, 0, len(list))}
	for _, x := range list {
		if err := r.addRule(x); err != nil {
			return nil, err
		}
	}

	if precedence == WildcardFirst {
		for _, x := range r.compiledRules {
			x.wildcardSpecificity = specificityAbovePrefixes + x.componentsBeforeWildcard()
		}
	}

	for a := range NumActions {
		r.groupByTemplatePrefix(a)
	}
	return r, nil
}

func (r *Rules) addRule(rule Rule) (err error) {
	x := &compiledRule{
		Rule:                rule,
		uriSet:              patternOf(rule.Match, rule.URI),
		inReservedNamespace: wamp.IsReservedURI([]byte(rule.URI)),
	}
	r.compiledRules = append(r.compiledRules, x)

	if !x.Template {
		if !wamp.ValidURI([]byte(x.URI), x.Match, false) {
			return fmt.Errorf("auth: %q is not a valid URI for match %s", x.URI, x.Match)
		}
		return nil
	}

	x.template, err = parseTemplate(x.Match, x.URI)
	if err != nil {
		return fmt.Errorf("auth: template %q: %w", x.URI, err)
	}
	x.uriSet = pattern{x.template.literalPrefix, wamp.Prefix}

	for i := range x.template.parts {
		p := &x.template.parts[i]
		if p.kind != claimPart {
			continue
		}
		p.rules = r
		p.claimIndex = slices.Index(r.templateClaimNames, p.text)
		if p.claimIndex < 0 {
			p.claimIndex = len(r.templateClaimNames)
			r.templateClaimNames = append(r.templateClaimNames, p.text)
		}
	}

	if len(r.templateClaimNames) > maxTemplateClaims {
		return fmt.Errorf("auth: the templates of a role use more than %d different claims", maxTemplateClaims)
	}
	return nil
}

func (r *Rules) groupByTemplatePrefix(a Action) {
	hasAction := func(x *compiledRule) bool { return (x.Allow | x.Deny).Has(a) }
	for _, t := range r.compiledRules {
		if t.template == nil || !hasAction(t) {
			continue
		}

		coversTemplate := func(z templatePrefixRules) bool { return strings.HasPrefix(t.uriSet.uri, z.prefix) }
		if slices.ContainsFunc(r.rulesByTemplatePrefix[a], coversTemplate) {
			continue
		}

		z := templatePrefixRules{prefix: t.uriSet.uri}
		for _, x := range r.compiledRules {
			if hasAction(x) && x.uriSet.overlaps(t.uriSet) {
				z.candidateRules = append(z.candidateRules, x)
			}
		}
		r.rulesByTemplatePrefix[a] = append(r.rulesByTemplatePrefix[a], z)
	}
}

// IsPrivileged reports whether a procedure removes the state of others, such as sessions,
// registrations, subscriptions, histories or a node's cluster membership. Only an explicit rule
// allows such a call, so that neither a role without rules nor a catch-all rule grants it by
// accident.
func IsPrivileged(procedure string) bool {
	switch procedure {
	case wamp.ProcedureSessionKill, wamp.ProcedureSessionKillByAuthID, wamp.ProcedureSessionKillByAuthRole,
		wamp.ProcedureSessionKillAll,
		wamp.ProcedureRemoveCallee, wamp.ProcedureRemoveSubscriber, wamp.ProcedureForget,
		wamp.ProcedureRevokeUser, wamp.ProcedureRevokeToken, wamp.ProcedureRecheckUser, wamp.ProcedureHistoryClear:
		return true
	}
	return false
}

// NeedsExactRule reports whether only a rule with exactly this URI can allow an action. That
// applies to the procedures that revoke or recheck users and tokens, because a prefix rule that is
// meant to grant kleeblatt.user.list would also match them. It also applies to clearing a history,
// which cannot be undone.
func NeedsExactRule(a Action, uri string) bool {
	switch uri {
	case wamp.ProcedureRevokeUser, wamp.ProcedureRevokeToken, wamp.ProcedureRecheckUser, wamp.ProcedureHistoryClear:
		return a == Call
	}
	return false
}

// IsExemptFromRules reports whether an action is allowed whatever the rules say. A client needs
// these calls to leave a node that is cut off without losing acknowledged events. They concern only
// the caller, who has to present a signed token.
func IsExemptFromRules(a Action, uri string) bool {
	return a == Call && (uri == wamp.ProcedureUnconfirmed || uri == wamp.ProcedureReplace)
}

// AllowsExactly reports whether an exact rule without placeholders allows the action for the URI.
func (r *Rules) AllowsExactly(a Action, uri string) bool {
	return slices.ContainsFunc(r.compiledRules, func(x *compiledRule) bool {
		return x.Allow.Has(a) && x.Match == wamp.Exact && !x.Template && x.URI == uri
	})
}

// specificityAbovePrefixes exceeds the specificity of every prefix rule.
const specificityAbovePrefixes = math.MaxInt32 / 2

// componentsBeforeWildcard returns the number of components before the first empty one. Of two
// wildcard rules that match the same URI, the one with more such components starts with the longer
// text.
func (r *compiledRule) componentsBeforeWildcard() int {
	if r.template != nil {
		return slices.IndexFunc(r.template.parts, func(p templatePart) bool {
			return p.kind == literalPart && p.text == ""
		})
	}
	return slices.Index(strings.Split(r.URI, "."), "")
}

// specificity returns the specificity of the rule if it matches with the policy m: higher is more
// specific. length is the length of the prefix, for prefix rules.
func (r *compiledRule) specificity(m wamp.Match, length int) int {
	switch m {
	case wamp.Exact:
		return math.MaxInt
	case wamp.Prefix:
		return 1 + length
	}
	return r.wildcardSpecificity
}

// Personal reports whether verdicts on the action can differ between sessions, because a rule with
// placeholders names the action.
func (r *Rules) Personal(a Action) bool { return len(r.rulesByTemplatePrefix[a]) > 0 }

// Decide is like DecideFor with an empty Subject, which has no authid, realm or claims for the
// placeholders of templates.
func (r *Rules) Decide(a Action, m wamp.Match, uri string) Verdict {
	return r.DecideFor(&Subject{}, a, m, uri)
}

// DecideFor returns the verdict on an action for a valid URI or pattern. It allocates nothing for a
// URI, except when it first uses the subject's Values.
func (r *Rules) DecideFor(subject *Subject, a Action, m wamp.Match, uri string) Verdict {
	p := patternOf(m, uri)
	if p.match != wamp.Exact {
		return r.decidePattern(subject, a, p)
	}
	return decideURI(r.compiledRules, subject, a, uri)
}

// DecidePersonal is like DecideFor if the verdict can depend on the session. Otherwise dependent is
// false, and the verdict of Decide holds for all sessions, so it may be cached.
func (r *Rules) DecidePersonal(subject *Subject, a Action, m wamp.Match, uri string) (v Verdict, dependent bool) {
	if m != wamp.Exact && r.Personal(a) {
		return r.DecideFor(subject, a, m, uri), true
	}
	for i := range r.rulesByTemplatePrefix[a] {
		if z := &r.rulesByTemplatePrefix[a][i]; strings.HasPrefix(uri, z.prefix) {
			return decideURI(z.candidateRules, subject, a, uri), true
		}
	}
	return v, false
}

func decideURI(list []*compiledRule, subject *Subject, a Action, uri string) Verdict {
	if IsExemptFromRules(a, uri) {
		return Verdict{Allowed: true}
	}

	// the highest specificity of a matching rule of each kind; -1 for none
	allowRank := -1
	denyRank := -1
	discloseRank := -1
	privileged := a == Call && IsPrivileged(uri)
	needsExact := privileged && NeedsExactRule(a, uri)

	for _, x := range list {
		denies := x.Deny.Has(a)
		if !denies {
			if !x.Allow.Has(a) || (privileged && !x.inReservedNamespace) {
				continue
			}
			if needsExact && (x.Template || x.Match != wamp.Exact) {
				continue
			}
		}

		switch n := x.specificityFor(subject, denies, uri); {
		case denies:
			denyRank = max(denyRank, n)
		case x.Disclose.Has(a):
			discloseRank = max(discloseRank, n)
			fallthrough
		default:
			allowRank = max(allowRank, n)
		}
	}

	if allowRank > denyRank {
		return Verdict{Allowed: true, Disclose: discloseRank == allowRank}
	}
	return Verdict{Silent: denyRank < 0}
}

// specificityFor returns how specific the rule is for a URI (see specificity), or -1 if the rule
// does not apply to the URI.
func (r *compiledRule) specificityFor(subject *Subject, denies bool, uri string) int {
	var length int
	var applies bool
	match := r.uriSet.match
	switch t := r.template; {
	case t == nil:
		length = len(r.URI)
		applies = r.uriSet.matches(uri)
	case denies:
		length, applies = t.overlaps(subject, pattern{uri, wamp.Exact})
		match = t.match
	default:
		length, applies = t.covers(subject, pattern{uri, wamp.Exact})
		match = t.match
	}

	if !applies {
		return -1
	}
	return r.specificity(match, length)
}

// decidePattern allows a pattern if one rule allows all of its URIs and no rule denies any.
func (r *Rules) decidePattern(subject *Subject, a Action, p pattern) (v Verdict) {
	for _, x := range r.compiledRules {
		if x.Deny.Has(a) && x.overlaps(subject, p) {
			return Verdict{}
		}
		v.Allowed = v.Allowed || (x.Allow.Has(a) && x.covers(subject, p))
	}
	v.Silent = !v.Allowed
	return v
}

func (r *compiledRule) overlaps(subject *Subject, p pattern) (ok bool) {
	if r.template == nil {
		return r.uriSet.overlaps(p)
	}
	_, ok = r.template.overlaps(subject, p)
	return ok
}

func (r *compiledRule) covers(subject *Subject, p pattern) (ok bool) {
	if r.template == nil {
		return r.uriSet.covers(p)
	}
	_, ok = r.template.covers(subject, p)
	return ok
}
