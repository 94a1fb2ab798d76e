package config

import (
	"fmt"
	"strings"

	"github.com/goccy/go-yaml/ast"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// checkRules checks a role's rules as a whole. It rejects a denial that the default precedence
// would override, and warns about the rules that one other rule makes ineffective. Each rule must
// be valid by itself. list is the YAML list from which the rules were read, and at is its location.
func (r *yamlReader) checkRules(role *Role, at location, list *ast.SequenceNode, hasPrecedence bool) {
	rules, err := auth.NewRulesWithPrecedence(role.Rules, role.Precedence)
	if err != nil {
		r.parser.addProblem(at, "role %s: %s", role.Name, strings.TrimPrefix(err.Error(), "auth: "))
		return
	}

	if deny, allow, found := rules.DenialBelowPrefix(); found && !hasPrecedence {
		r.parser.addProblem(r.locationOf(list.Values[deny]),
			"role %s: the prefix rule %s would allow what the wildcard rule %s denies: "+
				"write %[1]s: {precedence: wildcard_first, rules: [...]}, or prefix_first if the prefix should win",
			escapeForError(role.Name), quoteForError(role.Rules[allow].URI), quoteForError(role.Rules[deny].URI))
		return
	}

	for i, rule := range role.Rules {
		if rule.Match == wamp.Exact && rule.Deny.Has(auth.Call) && auth.IsExemptFromRules(auth.Call, rule.URI) {
			r.parser.addWarning(
				r.locationOf(list.Values[i]),
				"role %s: the exact rule %s has no effect on call, because no rule applies to that procedure: remove it",
				escapeForError(role.Name),
				quoteForError(rule.URI),
			)
		}
	}

	for _, x := range rules.Ineffective() {
		rule := &role.Rules[x.Rule]
		by := &role.Rules[x.By]
		subject := fmt.Sprintf("role %s: the %s rule %s",
			escapeForError(role.Name), rule.Match, quoteForError(rule.URI))
		other := fmt.Sprintf("the %s rule %s on line %d",
			by.Match, quoteForError(by.URI), r.locationOf(list.Values[x.By]).line)
		ruleAt := r.locationOf(list.Values[x.Rule])

		if x.Overridden == 0 {
			r.parser.addWarning(ruleAt, "%s has no effect, because %s already decides the same: %s",
				subject, other, adviceForRedundant(rule, by))
		} else {
			r.parser.addWarning(ruleAt, "%s has no effect on %s, because %s takes precedence: %s",
				subject, formatActionList(x.Overridden), other, adviceForOverridden(rule, by))
		}
	}
}

func adviceForRedundant(rule, by *auth.Rule) string {
	if unmentioned := by.Allow &^ rule.Allow; rule.Allow != 0 && unmentioned != 0 {
		return "remove it, or add deny: [" + formatActionList(unmentioned) + "] if it should forbid the other actions"
	}
	return "remove it"
}

func adviceForOverridden(rule, by *auth.Rule) string {
	if rule.Match == wamp.Wildcard && by.Match == wamp.Prefix {
		return "set the role's precedence to " + auth.PrecedenceNames[auth.WildcardFirst]
	}
	return "change or remove one of them"
}

// formatActionList returns the names of the actions, separated by commas.
func formatActionList(actions auth.Actions) string {
	var names []string
	for a := range auth.NumActions {
		if actions.Has(a) {
			names = append(names, auth.ActionNames[a])
		}
	}
	return strings.Join(names, ", ")
}
