package auth

import "kleeblatt/internal/wamp"

// IneffectiveRule describes a rule that one other rule makes ineffective. Rule and By are indexes
// in the role's list.
type IneffectiveRule struct {
	Rule, By int
	// Overridden holds the actions for which By decides the opposite, for every URI of Rule. If it
	// is empty, Rule is redundant: By already decides all of its actions in the same way.
	Overridden Actions
}

// ruleEffect is the decision of a rule about one action.
type ruleEffect uint8

const (
	noEffect ruleEffect = iota
	denyEffect
	allowEffect
	allowAndDiscloseEffect
)

func (r *compiledRule) effectOn(a Action) ruleEffect {
	switch {
	case r.Deny.Has(a):
		return denyEffect
	case r.Disclose.Has(a):
		return allowAndDiscloseEffect
	case r.Allow.Has(a):
		return allowEffect
	}
	return noEffect
}

// Ineffective returns the rules that one other rule makes ineffective. It does not find a rule that
// only several others cover together.
func (r *Rules) Ineffective() (found []IneffectiveRule) {
	for i, x := range r.compiledRules {
		var reported Actions
		repeatedRule := -1
		for j, y := range r.compiledRules {
			if i == j || !y.coversRule(x) {
				continue
			}

			if actions := y.overriddenActions(x) &^ reported; actions != 0 {
				reported |= actions
				found = append(found, IneffectiveRule{Rule: i, By: j, Overridden: actions})
			}

			isFirstOfEquals := i < j && x.coversRule(y) && x.decidesLike(y)
			if repeatedRule < 0 && y.decidesLike(x) && !isFirstOfEquals {
				repeatedRule = j
			}
		}

		if repeatedRule >= 0 && !r.hasDifferingOverlap(x) {
			found = append(found, IneffectiveRule{Rule: i, By: repeatedRule})
		}
	}
	return found
}

// coversRule reports whether r matches all URIs of the rule other, for every session.
func (r *compiledRule) coversRule(other *compiledRule) bool {
	if r.Template {
		return other.Template && r.URI == other.URI && r.Match == other.Match
	}
	return r.uriSet.covers(other.uriSet)
}

// overriddenActions returns the actions of a covered rule for which r takes precedence and decides
// the opposite.
func (r *compiledRule) overriddenActions(covered *compiledRule) (actions Actions) {
	if r.minSpecificity() >= covered.minSpecificity() {
		actions |= r.Deny & covered.Allow
	}
	if r.minSpecificity() > covered.minSpecificity() {
		actions |= r.Allow & covered.Deny
	}
	return actions
}

// minSpecificity returns the rule's specificity. For a prefix template, it assumes the shortest
// value.
func (r *compiledRule) minSpecificity() int {
	if t := r.template; t != nil {
		return r.specificity(t.match, len(t.literalPrefix)+1)
	}
	return r.specificity(r.uriSet.match, len(r.URI))
}

// decidesLike reports whether r has the effect of a covered rule on all of that rule's actions.
func (r *compiledRule) decidesLike(covered *compiledRule) bool {
	// Only a rule in a reserved namespace allows the privileged procedures, and only an exact rule
	// allows all of them.
	allowsReservedCalls := covered.Allow.Has(Call) && covered.inReservedNamespace
	lacksExactMatch := NeedsExactRule(Call, covered.URI) && r.Match != wamp.Exact
	if allowsReservedCalls && (!r.inReservedNamespace || lacksExactMatch) {
		return false
	}

	for a := range NumActions {
		if effect := covered.effectOn(a); effect != noEffect && effect != r.effectOn(a) {
			return false
		}
	}
	return true
}

// hasDifferingOverlap reports whether another rule decides differently about some of x's URIs and
// actions, so that x may be needed as an exception to it.
func (r *Rules) hasDifferingOverlap(x *compiledRule) bool {
	for _, y := range r.compiledRules {
		for a := range NumActions {
			own := x.effectOn(a)
			other := y.effectOn(a)
			if own != noEffect && other != noEffect && own != other && y.uriSet.overlaps(x.uriSet) {
				return true
			}
		}
	}
	return false
}

// DenialBelowPrefix returns the indexes of a wildcard rule that denies an action, and of a prefix
// rule that allows it for some of the same URIs. With PrefixFirst, the prefix rule wins.
func (r *Rules) DenialBelowPrefix() (deny, allow int, found bool) {
	for i, x := range r.compiledRules {
		// Without an empty component, a wildcard rule ranks as an exact one.
		if x.Match != wamp.Wildcard || !hasEmptyComponent(x.URI) {
			continue
		}

		for j, y := range r.compiledRules {
			if y.Match == wamp.Prefix && x.Deny&y.Allow != 0 && y.uriSet.overlaps(x.uriSet) {
				return i, j, true
			}
		}
	}
	return 0, 0, false
}
