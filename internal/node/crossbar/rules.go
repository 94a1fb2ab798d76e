package crossbar

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// rule is a rule of the result. Its role ranks wildcard rules above prefix rules.
type rule struct {
	auth.Rule
	comment string
}

// prefixRegion is the set of URIs that start with a prefix and belong to no region with a longer
// prefix. Apart from exact and wildcard permissions, Crossbar treats all URIs of a region alike.
type prefixRegion struct {
	allowedActions, disclosedActions auth.Actions
	comment                          string
}

// regionsByPrefix holds the regions of a role by their prefix.
type regionsByPrefix map[string]prefixRegion

// regionOfURI returns the region of a URI.
func (rs regionsByPrefix) regionOfURI(uri string) prefixRegion {
	for n := len(uri); n >= 0; n-- {
		if r, ok := rs[uri[:n]]; ok {
			return r
		}
	}
	return prefixRegion{}
}

// parentRegion returns the region that the URIs of a prefix would belong to if the prefix had no
// region of its own.
func (rs regionsByPrefix) parentRegion(prefix string) prefixRegion {
	if prefix == "" {
		return prefixRegion{}
	}
	return rs.regionOfURI(prefix[:len(prefix)-1])
}

// actionsWithin returns the actions that all regions allow and disclose, and those that any region
// does, for the URIs that start with the prefix and match the wildcard.
func (rs regionsByPrefix) actionsWithin(prefix string, w *wildcardPermission) (byAll, byAny prefixRegion) {
	byAll = rs.regionOfURI(prefix)
	byAny = byAll
	for key, r := range rs {
		if strings.HasPrefix(key, prefix) && w.overlaps(wamp.Prefix, key) {
			byAll.allowedActions &= r.allowedActions
			byAll.disclosedActions &= r.disclosedActions
			byAny.allowedActions |= r.allowedActions
			byAny.disclosedActions |= r.disclosedActions
		}
	}
	return byAll, byAny
}

// wildcardPermission is a wildcard permission that can match. Its allowed actions may be fewer than
// the original's.
type wildcardPermission struct {
	permission
	overlapTestRules *auth.Rules // denies calls of the pattern's URIs, which lets the rule engine test for overlaps
}

// overlaps reports whether the wildcard has a URI in common with a URI or pattern.
func (w *wildcardPermission) overlaps(m wamp.Match, uri string) bool {
	return w.overlapTestRules.DenyRule(&auth.Subject{}, auth.Call, m, uri) != nil
}

// fixedPrefix returns the text with which all URIs of the wildcard start.
func (w *wildcardPermission) fixedPrefix() string { return strings.TrimPrefix(w.stem()+".", ".") }

// translatePermissions returns rules that allow no more than the permissions of a role. It writes a
// denial only where another rule would allow the action, because a denial also blocks every pattern
// that overlaps it.
func (t *translator) translatePermissions(roleValue *configValue, s *permissionSet) []rule {
	if t.err != nil {
		return nil
	}

	rs := t.regionsOf(s)
	wildcards := t.wildcardsOf(s, rs)
	rules := slices.Concat(prefixRules(rs, wildcards), wildcardRules(rs, wildcards), t.exactRules(s, wildcards),
		leadingDotRules(s, rs))
	rules = slices.DeleteFunc(rules, func(r rule) bool { return r.Allow|r.Deny == 0 })

	if len(rules) >= auth.MaxRules { // withoutMetaCalls may add one
		t.addTodo(roleValue,
			"The role may do nothing, because it needs %d rules or more. Use rule templates or an authorizer.",
			auth.MaxRules)
		return nil
	}

	rules = withoutRedundantRules(rules)
	for _, r := range rules {
		// A node refuses such a rule, and omitting it would allow more than Crossbar does.
		if r.Deny != 0 && strings.ContainsAny(r.URI, "{}") {
			t.fail(roleValue, "the permission for %q denies only URIs with literal braces, which kleeblatt does not "+
				"support: remove it, import again, and add a rule with a template if you meant a placeholder", r.URI)
		}
	}

	limitsPatterns := func(r rule) bool {
		return r.Deny&patternActions != 0 || (r.Match != wamp.Prefix && r.Allow&patternActions != 0)
	}
	if slices.ContainsFunc(rules, limitsPatterns) {
		t.addRemark(roleValue,
			"A pattern subscription or registration needs one rule that allows all its URIs, "+
				"and no rule that denies any. Crossbar checks only the pattern's text.")
	}
	return rules
}

// withoutRedundantRules removes the rules that change no verdict, because a node would warn about
// them.
func withoutRedundantRules(rules []rule) []rule {
	compiled, err := compileRules(rules)
	if err != nil {
		return rules // the check of the whole result reports the error
	}
	for _, found := range slices.Backward(compiled.Ineffective()) {
		if found.Overridden == 0 {
			rules = slices.Delete(rules, found.Rule, found.Rule+1)
		}
	}
	return rules
}

// compileRules returns the rules as a node evaluates them.
func compileRules(rules []rule) (*auth.Rules, error) {
	list := make([]auth.Rule, len(rules))
	for i, r := range rules {
		list[i] = r.Rule
	}
	return auth.NewRulesWithPrecedence(list, auth.WildcardFirst)
}

// regionsOf returns the regions that the plain permissions form.
func (t *translator) regionsOf(s *permissionSet) regionsByPrefix {
	rs := regionsByPrefix{}
	for _, p := range s.exactAndPrefix { // a prefix precedes the URIs that start with it
		r := prefixRegion{
			comment: fmt.Sprintf(
				"in Crossbar, the permission on line %d hides broader ones from all URIs with this prefix",
				p.definedAt.line),
		}
		if p.match == wamp.Prefix {
			r = prefixRegion{allowedActions: p.allow, disclosedActions: p.disclose}
		}

		switch {
		case strings.HasPrefix(p.uri, "."):
			t.addTodo(p.definedAt,
				"The permission is not translated, because Crossbar applies it to no URI. "+
					"If you need it, write a wildcard rule.")
		case !strings.Contains(p.uri, "*"):
			rs[p.uri] = r
		}
	}

	// A rule cannot contain a star. The region before the star takes over the denials of such a
	// permission. In Crossbar, it also hides broader ones from longer URIs with the same literal
	// star. That is ignored, because the region would lose everything for the sake of those URIs.
	for _, p := range s.exactAndPrefix {
		prefix, _, hasStar := strings.Cut(p.uri, "*")
		if !hasStar || strings.HasPrefix(p.uri, ".") {
			continue
		}

		r := rs.regionOfURI(prefix)
		changesNothing := r.allowedActions == p.allow && r.disclosedActions == p.disclose
		if changesNothing && p.match != wamp.Exact {
			t.addRemark(p.definedAt, "The permission is omitted, because Crossbar reads * as an ordinary character "+
				"if match is set, and the broader permission allows the same.")
			continue
		}

		t.addTodo(p.definedAt,
			"Crossbar reads * as an ordinary character if match is set. The permission allows nothing here, "+
				"and its denials apply to all URIs that start with %q. Remove match or the star, and import again.",
			prefix)

		r.comment = fmt.Sprintf("narrowed by the permission on line %d", p.definedAt.line)
		r.allowedActions &= p.allow
		r.disclosedActions &= p.disclose
		rs[prefix] = r
	}
	return rs
}

// wildcardsOf returns the wildcard permissions that can match, without the actions that they would
// allow too widely.
func (t *translator) wildcardsOf(s *permissionSet, rs regionsByPrefix) (wildcards []*wildcardPermission) {
	for _, p := range s.wildcards {
		probe, err := auth.NewRules([]auth.Rule{
			{URI: p.wildcardPattern(), Match: wamp.Wildcard, Deny: auth.ActionsOf(auth.Call)},
		})
		if err != nil || !p.canMatch() {
			t.addTodo(p.definedAt,
				"The permission is not translated, because Crossbar applies it to no URI: a wildcard there has only "+
					"lower-case letters, digits, _ and -, and cannot start with a single dot. "+
					"If you need it, write a wildcard rule.")
			continue
		}

		w := &wildcardPermission{permission: *p, overlapTestRules: probe}
		for _, other := range s.wildcards {
			if other == p || !strings.HasPrefix(other.stem(), p.stem()) || !w.overlaps(wamp.Prefix, other.stem()) {
				continue
			}

			// Crossbar does not try p for URIs that start with the longer stem, so the regions may
			// decide there.
			byAll, byAny := rs.actionsWithin(other.stem(), w)
			allowDiffers := p.allow&^byAll.allowedActions != 0 || byAny.allowedActions&^p.allow != 0
			discloseDiffers := p.allow&(p.disclose&^byAll.disclosedActions|byAny.disclosedActions&^p.disclose) != 0
			if allowDiffers || discloseDiffers {
				t.addTodo(p.definedAt,
					"Crossbar skips this permission for URIs that start with %q, because of the one on line %d. "+
						"kleeblatt cannot, so the rule allows and discloses only what Crossbar does either way. "+
						"Check the rule.",
					other.stem(), other.definedAt.line)
			}

			w.allow &= byAll.allowedActions
			w.disclose &= byAll.disclosedActions
		}

		for _, exact := range s.exactAndPrefix {
			if exact.match == wamp.Exact && strings.Contains(exact.uri, "*") && w.overlaps(wamp.Exact, exact.uri) {
				w.allow &= exact.allow // the exact permission gets no rule that could override the wildcard
				w.disclose &= exact.disclose
			}
		}

		wildcards = append(wildcards, w)
	}
	return wildcards
}

func prefixRules(rs regionsByPrefix, wildcards []*wildcardPermission) (rules []rule) {
	// Crossbar decides on a wildcard request by the region of its text, and never by a wildcard
	// permission. A denial in that region blocks the request here too, although the wildcard rule
	// outranks it for single URIs.
	blocked := map[string]auth.Actions{}
	for _, w := range wildcards {
		blocked[w.fixedPrefix()] |= w.allow & patternActions
		for prefix := range rs {
			if strings.HasPrefix(prefix, w.fixedPrefix()) && w.overlaps(wamp.Prefix, prefix) {
				blocked[prefix] |= w.allow & patternActions
			}
		}
	}

	prefixes := slices.Concat(slices.Collect(maps.Keys(rs)), slices.Collect(maps.Keys(blocked)))
	slices.Sort(prefixes)
	for _, prefix := range slices.Compact(prefixes) {
		r := rs[prefix]
		allowed := rs.regionOfURI(prefix).allowedActions

		x := rule{
			Rule: auth.Rule{
				URI:      prefix,
				Match:    wamp.Prefix,
				Allow:    r.allowedActions,
				Disclose: r.disclosedActions & r.allowedActions,
			},
			comment: r.comment,
		}

		x.Deny = rs.parentRegion(prefix).allowedActions &^ allowed
		if forPatterns := blocked[prefix] &^ allowed &^ x.Deny; forPatterns != 0 {
			if x.Deny == 0 {
				x.comment = "as in Crossbar, a wildcard rule allows single URIs, but no patterns"
			}
			x.Deny |= forPatterns
		}

		rules = append(rules, x)
	}
	return rules
}

func wildcardRules(rs regionsByPrefix, wildcards []*wildcardPermission) (rules []rule) {
	for i, w := range wildcards {
		_, byAny := rs.actionsWithin(w.fixedPrefix(), w)
		allowedByOthers := byAny.allowedActions
		for _, other := range wildcards[:i] {
			if w.overlaps(wamp.Wildcard, other.wildcardPattern()) {
				allowedByOthers |= other.allow
			}
		}

		x := auth.Rule{
			URI:      w.wildcardPattern(),
			Match:    wamp.Wildcard,
			Allow:    w.allow,
			Deny:     allowedByOthers &^ w.allow,
			Disclose: w.disclose & w.allow,
		}
		rules = append(rules, rule{Rule: x})
	}
	return rules
}

// exactRules returns the rules for the plain permissions that apply to a single URI. The region of
// such a URI allows nothing, so only wildcards can call for a denial.
func (t *translator) exactRules(s *permissionSet, wildcards []*wildcardPermission) (rules []rule) {
	for _, p := range s.exactAndPrefix {
		if p.match == wamp.Prefix || strings.Contains(p.uri, "*") || strings.HasPrefix(p.uri, ".") {
			continue
		}
		if !wamp.ValidURI([]byte(p.uri), wamp.Exact, false) {
			t.addTodo(p.definedAt,
				"The permission allows nothing, because Crossbar applies it only to a pattern with the text %q. "+
					"If it should cover URIs, write a prefix or wildcard rule.", p.uri)
			continue
		}

		decision := s.permissionFor(p.uri)
		x := auth.Rule{URI: p.uri, Allow: decision.allow, Disclose: decision.disclose & decision.allow}
		for _, w := range wildcards {
			if w.overlaps(wamp.Exact, p.uri) {
				x.Deny |= w.allow &^ decision.allow
			}
		}
		rules = append(rules, rule{Rule: x})
	}
	return rules
}

// leadingDotRules handles the plain permissions that start with a dot, which in Crossbar can refuse
// wildcard requests that start with an empty component. A denial of unused URIs overlaps those
// requests, and affects no single URI.
func leadingDotRules(s *permissionSet, rs regionsByPrefix) []rule {
	const unusedPrefix = "kleeblatt_unused."
	var refused auth.Actions
	for _, p := range s.exactAndPrefix {
		switch {
		case !strings.HasPrefix(p.uri, "."):
			continue
		case p.match == wamp.Prefix:
			refused |= patternActions &^ p.allow
		default:
			refused |= patternActions
		}
	}

	x := auth.Rule{URI: unusedPrefix, Match: wamp.Prefix, Deny: refused & rs[""].allowedActions}
	return []rule{{Rule: x, comment: "blocks patterns that start with an empty component"}}
}
