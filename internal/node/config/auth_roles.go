package config

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// Role holds the permissions and limits that apply to the sessions with one authrole.
type Role struct {
	Name string
	// the role's permissions; an empty list allows nothing, and nil allows everything or defers to
	// Authorizer
	Rules      []auth.Rule
	Authorizer *Authorizer // the procedure to call if no rule decides; nil for none
	Limits     SessionLimits
	Trust      *uint32     // the trust level sent with the role's publications and calls; nil sends none
	Compress   Compression `shared:"omitzero"` // the compression mode of the role's sessions; "" for the node's setting
	// Precedence specifies how the role's prefix and wildcard rules rank.
	Precedence auth.Precedence `shared:"omitzero"`
}

// Authorizer is a WAMP procedure that decides whether a role may perform an action. Zero durations
// select the defaults.
type Authorizer struct {
	Procedure string
	// the realm where the procedure is registered; "" for the realm of the session being authorized
	Realm   string
	Timeout time.Duration // how long the node waits for the procedure's result
	Cache   time.Duration // how long a cacheable response stays valid
	// KeepOnRenewal turns off the recheck of the authorizer's grants after a token renewal with
	// equal claims.
	KeepOnRenewal bool `shared:"omitzero"`
}

// rolesKey is the YAML key under which roles are listed. It has no command-line flag.
const rolesKey = "roles"

// The valid keys and values in a role. discloseActions[i] is the action that discloseNames[i]
// refers to.
var (
	roleKeys         = []string{"rules", "precedence", "authorizer", "limits", "trustlevel", "compress"}
	authorizerKeys   = []string{"procedure", "realm", "timeout", "cache", "on_renewal"}
	ruleKeys         = []string{"uri", "template", "match", "allow", "deny", "disclose"}
	matchPolicyNames = []string{wamp.Exact.String(), wamp.Prefix.String(), wamp.Wildcard.String()}
	discloseNames    = []string{"caller", "publisher"}
	discloseActions  = []auth.Action{auth.Call, auth.Publish}
)

// readRoles reads a YAML mapping from role names to their rules. It returns the roles, and the
// location of each role's entry by role name.
func (r *yamlReader) readRoles(at location, n ast.Node) (roles []Role, places map[string]location) {
	places = map[string]location{}
	m, ok := n.(ast.MapNode)
	if !ok {
		r.parser.addProblem(at,
			"roles takes a mapping from role names to lists of rules: NAME: [{uri: URI, allow: [call]}]")
		return nil, places
	}

	for it := m.MapRange(); it.Next(); {
		name, at := r.readKey(it.KeyValue())
		name = trimInvisibleSpace(name)
		if name == "" {
			if _, ok := scalarText(it.KeyValue().Key); ok {
				r.parser.addProblem(at, "a role requires a name")
			}
			continue
		}
		if first, duplicate := places[name]; duplicate {
			r.parser.addProblem(at, "roles.%s is specified twice, first on line %d", name, first.line)
			continue
		}

		places[name] = at
		roles = append(roles, r.readRole(name, at, it.Value()))
	}
	return roles, places
}

func (r *yamlReader) readRole(name string, at location, n ast.Node) Role {
	role := Role{Name: name}
	rulesAt := at
	hasPrecedence := false
	var validRules *ast.SequenceNode
	if _, ok := n.(ast.MapNode); ok {
		r.forEachKey(n, "a role", roleKeys, func(k string, at location, v ast.Node) {
			switch k {
			case "rules":
				rulesAt = at
				role.Rules, validRules = r.readRules(name, at, v)
			case "precedence":
				role.Precedence = r.readPrecedence(at, v)
				hasPrecedence = true
			case "authorizer":
				role.Authorizer = r.readAuthorizer(at, v)
			case "limits":
				role.Limits = r.readSessionLimits(v)
			case "compress":
				role.Compress = r.readCompression(at, v)
			case "trustlevel":
				role.Trust = r.readTrustLevel(at, v)
			}
		})
	} else {
		role.Rules, validRules = r.readRules(name, at, n)
	}

	if validRules != nil {
		r.checkRules(&role, rulesAt, validRules, hasPrecedence)
	}
	return role
}

func (r *yamlReader) readPrecedence(at location, n ast.Node) auth.Precedence {
	s := r.readString("precedence", at, n)
	names := auth.PrecedenceNames[:]
	i := slices.Index(names, strings.ToLower(s))
	if i < 0 && s != "" {
		r.parser.addProblem(at, "precedence: %s is not one of %s%s",
			quoteForError(s), strings.Join(names, ", "), didYouMean(s, names))
	}
	return auth.Precedence(max(i, 0))
}

func (r *yamlReader) readTrustLevel(at location, n ast.Node) *uint32 {
	s := r.readString("trustlevel", at, n)
	level, err := strconv.ParseUint(s, 10, 31)
	if err != nil {
		r.parser.addProblem(at, "trustlevel: %s is not a non-negative integer", quoteForError(s))
	}
	trust := uint32(level)
	return &trust
}

// readRules reads a list of rules. It also returns that list if all of its rules are valid. The
// rules are never nil, so an invalid list is not also reported as a missing one.
func (r *yamlReader) readRules(role string, at location, n ast.Node) (_ []auth.Rule, validList *ast.SequenceNode) {
	seq, ok := n.(*ast.SequenceNode)
	switch {
	case !ok:
		r.parser.addProblem(at, "role %s takes a list of rules: - {uri: URI, allow: [call]}; [] allows nothing", role)
		return []auth.Rule{}, nil
	case len(seq.Values) > auth.MaxRules:
		r.parser.addProblem(at, "role %s has %d rules, but the maximum is %d", role, len(seq.Values), auth.MaxRules)
		return []auth.Rule{}, nil
	}

	rules := []auth.Rule{}
	earlierProblemCount := len(r.parser.problems)
	for _, v := range seq.Values {
		rules = append(rules, r.readRule(v))
	}

	if len(r.parser.problems) > earlierProblemCount {
		return rules, nil
	}
	return rules, seq
}

// readAuthorizer reads a role's authorizer: either a procedure URI, or {procedure: URI, realm:
// NAME, timeout: TIME, cache: TIME, on_renewal: recheck or keep}.
func (r *yamlReader) readAuthorizer(at location, n ast.Node) *Authorizer {
	a := &Authorizer{}
	r.readAuthProcedure("authorizer", at, n, authorizerKeys, &a.Procedure, &a.Realm, &a.Timeout,
		func(k string, at location, v ast.Node) {
			if k == "cache" {
				a.Cache = r.readDuration(k, at, v, maxAuthorizerCacheTime)
				return
			}

			value := r.readString(k, at, v)
			if value != "" && value != "recheck" && value != "keep" {
				r.parser.addProblem(at, "on_renewal takes recheck or keep, not %q", value)
			}
			a.KeepOnRenewal = value == "keep"
		})
	return a
}

// readAuthProcedure reads the configuration of an authenticator or authorizer: either a procedure
// URI, or a mapping with the keys "procedure", "realm" and "timeout". It calls readOther for the
// mapping's other keys.
func (r *yamlReader) readAuthProcedure(
	key string,
	at location,
	n ast.Node,
	keys []string,
	procedure, realm *string,
	timeout *time.Duration,
	readOther func(k string, at location, v ast.Node),
) {
	if _, ok := n.(ast.MapNode); !ok {
		*procedure = r.readString(key, at, n)
	} else {
		r.forEachKey(n, "an "+key, keys, func(k string, at location, v ast.Node) {
			switch k {
			case "procedure":
				*procedure = r.readString(k, at, v)
			case "realm":
				*realm = r.readString(k, at, v)
			case "timeout":
				*timeout = r.readDuration(k, at, v, maxCalloutTimeout)
			default:
				readOther(k, at, v)
			}
		})
	}
	r.checkProcedure(at, key, *procedure)
}

// The upper limits for the timeout of an auth callout and for the cache time of an authorizer.
const (
	maxCalloutTimeout      = time.Minute
	maxAuthorizerCacheTime = day
)

func (r *yamlReader) checkProcedure(at location, key, uri string) {
	if isOn(uri) || resemblesOff(uri) {
		r.parser.addProblem(at, "%s: %s is not a valid procedure: specify its URI, or remove the key",
			key, quoteForError(uri))
		return
	}
	if len(uri) > wamp.MaxURIBytes || !wamp.ValidURI([]byte(uri), wamp.Exact, false) ||
		wamp.IsReservedURI([]byte(uri)) {
		r.parser.addProblem(at, "%s: no client could register the procedure %s: choose another name",
			key, quoteForError(uri))
	}
}

func (r *yamlReader) readDuration(key string, at location, n ast.Node, limit time.Duration) time.Duration {
	s := r.readString(key, at, n)
	d, err := time.ParseDuration(s)
	if err != nil || d < ms || d > limit {
		r.parser.addProblem(at, "%s: %s is not a duration from %s to %s (units: ms, s, m or h)",
			key, quoteForError(s), ms, limit)
	}
	return d
}

func (r *yamlReader) readRule(n ast.Node) (x auth.Rule) {
	earlierProblemCount := len(r.parser.problems)
	hasURI := false
	template := ""

	r.forEachKey(n, "a rule", ruleKeys, func(k string, at location, v ast.Node) {
		switch k {
		case "uri":
			x.URI, hasURI = scalarText(v)
			if !hasURI { // an empty URI is valid as a prefix, so only a non-scalar value is an error
				r.parser.addProblem(at, "uri takes one value, not a list or a mapping")
			}
		case "template":
			template = r.readString(k, at, v)
			x.Template = true
		case "match":
			x.Match = r.readMatchPolicy(at, v)
		case "allow":
			x.Allow = r.readActions(k, at, v)
		case "deny":
			x.Deny = r.readActions(k, at, v)
		case "disclose":
			x.Disclose = r.readDiscloseSetting(at, v)
		}
	})

	if len(r.parser.problems) > earlierProblemCount {
		return x
	}

	at := r.locationOf(n)
	var invalid error
	if x.Template {
		x.URI = template
		invalid = auth.CheckTemplate(x.Match, template)
	} else if strings.ContainsAny(x.URI, "{}") {
		r.reportLiteralBraces(at, &x)
	}

	switch {
	case !hasURI && !x.Template:
		r.parser.addProblem(at, "a rule requires a uri or a template")
	case hasURI && x.Template:
		r.parser.addProblem(at, "a rule cannot have both a uri and a template: write two rules")
	case invalid != nil:
		r.parser.addProblem(at, "template: %s is not valid: %v", quoteForError(x.URI), invalid)
	case hasURI && strings.Contains(x.URI, globWildcard):
		r.parser.addProblem(at, "uri: * is not a wildcard in %s: use %s", quoteForError(x.URI), suggestPattern(x.URI))
	case hasURI && (len(x.URI) > wamp.MaxURIBytes || !wamp.ValidURI([]byte(x.URI), x.Match, false)):
		r.parser.addProblem(at, "uri: %s is not valid for match: %s", quoteForError(x.URI), x.Match)
	case x.Allow|x.Deny == 0:
		r.parser.addProblem(at, "a rule must allow or deny at least one action: %s",
			strings.Join(auth.ActionNames[:], ", "))
	case x.Allow&x.Deny != 0:
		r.parser.addProblem(at, "a rule cannot both allow and deny the same action")
	case x.Disclose&^x.Allow != 0:
		r.parser.addProblem(at, "disclose: caller requires allow: call, and publisher requires allow: publish")
	}
	return x
}

// reportLiteralBraces reports a rule whose uri looks like a template. If the rule only allows, the
// mistake grants too little, and its first request shows that.
func (r *yamlReader) reportLiteralBraces(at location, x *auth.Rule) {
	uri := quoteForError(x.URI)
	if x.Deny != 0 {
		r.parser.addProblem(at, "uri: the braces in %s are literal characters, so the rule would deny nothing: "+
			"for placeholders such as {authid}, write template: %[1]s", uri)
		return
	}

	r.parser.addWarning(at, "uri: the braces in %s are literal characters: "+
		"for placeholders such as {authid}, use the key template instead of uri", uri)
}

// globWildcard is the wildcard of shells and other routers. It is not a wildcard in a rule's URI.
const globWildcard = "*"

// suggestPattern returns advice for a URI that contains * wildcards: the "uri" and "match" settings
// that express the same pattern in WAMP.
func suggestPattern(uri string) string {
	if pattern, match, ok := patternForGlob(uri); ok {
		return "uri: " + quoteForError(pattern) + ", match: " + match.String()
	}
	return "match: wildcard with an empty component for each wildcard, as in com..log"
}

// patternForGlob returns the WAMP pattern for a URI with * wildcards, if there is one.
func patternForGlob(uri string) (pattern string, match wamp.Match, ok bool) {
	if prefix := strings.TrimRight(uri, globWildcard); !strings.Contains(prefix, globWildcard) {
		return prefix, wamp.Prefix, true
	}

	parts := strings.Split(uri, ".")
	for i := range parts {
		if strings.Trim(parts[i], globWildcard) == "" {
			parts[i] = ""
		}
	}
	pattern = strings.Join(parts, ".")
	return pattern, wamp.Wildcard, !strings.Contains(pattern, globWildcard)
}

func (r *yamlReader) readMatchPolicy(at location, n ast.Node) wamp.Match {
	s := r.readString("match", at, n)
	m, ok := wamp.ParseMatch([]byte(strings.ToLower(s)))
	if !ok && s != "" {
		r.parser.addProblem(at, "match: %s is not one of %s%s",
			quoteForError(s), strings.Join(matchPolicyNames, ", "), didYouMean(s, matchPolicyNames))
	}
	return m
}

func (r *yamlReader) readActions(key string, at location, n ast.Node) (set auth.Actions) {
	for i := range r.readChoiceIndexes(key, at, n, auth.ActionNames[:]) {
		set |= auth.ActionsOf(auth.Action(i))
	}
	return set
}

func (r *yamlReader) readDiscloseSetting(at location, n ast.Node) (set auth.Actions) {
	for i := range r.readChoiceIndexes("disclose", at, n, discloseNames) {
		set |= auth.ActionsOf(discloseActions[i])
	}
	return set
}

// readChoiceIndexes reads a list of values, each of which must be one of the given names. It
// returns the set of their indexes in the names slice.
func (r *yamlReader) readChoiceIndexes(key string, at location, n ast.Node, names []string) map[int]bool {
	out := map[int]bool{}
	for _, s := range r.readStrings(key, at, n) {
		if i := slices.Index(names, strings.ToLower(s)); i >= 0 {
			out[i] = true
		} else if s != "" {
			r.parser.addProblem(at, "%s: %s is not one of %s%s",
				key, quoteForError(s), strings.Join(names, ", "), didYouMean(s, names))
		}
	}
	return out
}
