package config

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"github.com/goccy/go-yaml/ast"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

const (
	maxIssuers           = 256 // limited because a node polls each issuer's key files every second
	maxAuthIDPrefixBytes = 64  // the maximum length of authid_prefix
)

// readIssuers reads the value of the YAML key "jwt", which is one token issuer or a list of them.
func (r *yamlReader) readIssuers(at location, n ast.Node) {
	r.parser.config.Guarded = true
	list, ok := n.(*ast.SequenceNode)
	switch {
	case !ok:
		r.readIssuer(at, n)
	case len(list.Values) > maxIssuers:
		r.parser.addProblem(at, "jwt has %d issuers, but the limit is %d", len(list.Values), maxIssuers)
	default:
		for _, v := range list.Values {
			r.readIssuer(r.locationOf(v), v)
		}
	}
}

func (r *yamlReader) readAuthIDPrefix(at location, n ast.Node) string {
	prefix := r.readString("authid_prefix", at, n)
	isInvisible := func(c rune) bool { return c == ' ' || !unicode.IsPrint(c) }
	if len(prefix) > maxAuthIDPrefixBytes || strings.ContainsFunc(prefix, isInvisible) {
		r.parser.addProblem(at, "authid_prefix must have at most %d bytes, without white space or control characters",
			maxAuthIDPrefixBytes)
	}
	return prefix
}

// For reports whether the token issuer applies to the realm with the given name. The parameter
// configured is the name of the realm's entry in Config.Realms, which is either the same name or
// the template that creates the realm.
func (j *JWT) For(configured, name string) bool {
	return j.Realms == nil || slices.Contains(j.Realms, configured) || slices.Contains(j.Realms, name)
}

// validateIssuers checks that the node serves the realms of each token issuer, and that issuers
// that share a realm can be distinguished.
func (p *parser) validateIssuers() {
	all := p.config.JWT
	for i := range all {
		at := p.locationOf(jwtKey, i)
		if auth.HasTenantPlaceholder(all[i].Rules.Issuer) {
			p.addWarning(at, tenantPlaceholderMessage)
		}

		for _, name := range all[i].Realms {
			if name != "" && !p.servesRealm(name) {
				p.addProblem(at, "jwt is enabled for realm %s, which is not configured", escapeForError(name))
			}
		}

		p.requireRealmsClaim(at, &all[i])

		for k := range i {
			realm := p.commonRealmOfIssuers(&all[k], &all[i])
			if realm != "" && !p.checkIssuersDistinguishable(k, i, realm) {
				break
			}
		}
	}
}

// requireRealmsClaim rejects an issuer that serves a realm template, unless it specifies whether
// its tokens must name their realms.
func (p *parser) requireRealmsClaim(at location, j *JWT) {
	realms := p.realmsOfIssuer(j)
	i := slices.IndexFunc(realms, wamp.IsRealmTemplate)
	if i < 0 || j.Rules.RealmsNeeded || j.isSetToOff(realmsClaimKey) {
		return
	}

	p.addProblem(at, "a token without the claim realms could join every realm of %s: add claims: {realms: realms} "+
		"to require that claim, or claims: {realms: off} to allow such tokens", escapeForError(realms[i]))
}

const tenantPlaceholderMessage = "the issuer contains the placeholder {tenantid}, so no token matches it: " +
	"list one issuer per tenant in jwt, with the tenant's id in place of {tenantid}"

// rejectTenantPlaceholders records an error for each token issuer whose name contains the
// placeholder {tenantid}. Only "kleeblatt check" treats this as an error. A node merely logs a
// warning, because its other issuers and users still work.
func (p *parser) rejectTenantPlaceholders() {
	for i := range p.config.JWT {
		if auth.HasTenantPlaceholder(p.config.JWT[i].Rules.Issuer) {
			p.addProblem(p.locationOf(jwtKey, i), tenantPlaceholderMessage)
		}
	}
}

// checkIssuersDistinguishable reports whether two token issuers can safely apply to the same realm,
// which requires distinct iss values and distinct authid prefixes. If they cannot, it records a
// problem. The issuers are given by their indexes in Config.JWT.
func (p *parser) checkIssuersDistinguishable(first, second int, realm string) bool {
	a := &p.config.JWT[first].Rules
	b := &p.config.JWT[second].Rules
	var reason string
	switch {
	case a.AuthIDPrefix == "" || b.AuthIDPrefix == "":
		reason = "so they would share user names, inboxes and bans: give each an authid_prefix, or separate realms"
	case strings.HasPrefix(a.AuthIDPrefix, b.AuthIDPrefix) || strings.HasPrefix(b.AuthIDPrefix, a.AuthIDPrefix):
		reason = "and one authid_prefix starts with the other, so their user names could collide: " +
			"choose distinct prefixes, " +
			`such as "staff:" and "shop:"`
	case a.Issuer == "" || b.Issuer == "" || a.Issuer == b.Issuer:
		reason = "and the iss claim cannot select one of them: give each a different issuer, or merge them"
	default:
		return true
	}

	p.addProblem(p.locationOf(jwtKey, second), "this issuer and the one on line %d both apply to realm %s, %s",
		p.locationOf(jwtKey, first).line, escapeForError(realm), reason)
	return false
}

// commonRealmOfIssuers returns a realm or template to which both issuers may apply, or "".
func (p *parser) commonRealmOfIssuers(a, b *JWT) string {
	others := p.realmsOfIssuer(b)
	for _, x := range p.realmsOfIssuer(a) {
		for _, y := range others {
			if both := p.intersectRealms(x, y); both != "" {
				return both
			}
		}
	}
	return ""
}

func (p *parser) realmsOfIssuer(j *JWT) []string {
	if j.Realms != nil {
		return j.Realms
	}
	var all []string
	for _, r := range p.config.Realms {
		all = append(all, r.Name)
	}
	return all
}

// intersectRealms takes two realm names or templates, and returns the name or template that matches
// exactly the realms that both match. It returns "" if there are no such realms. A realm that has
// its own entry in the configuration does not count as matching a template. Two overlapping
// templates count as intersecting even though a node uses only the first match, because nodes may
// list them in different orders.
func (p *parser) intersectRealms(x, y string) string {
	if x == y {
		return x
	}
	if !wamp.IsRealmTemplate(x) && !wamp.IsRealmTemplate(y) {
		return ""
	}

	xs := strings.Split(x, ".")
	ys := strings.Split(y, ".")
	if len(xs) != len(ys) {
		return ""
	}
	for i := range xs {
		if xs[i] == "*" {
			xs[i] = ys[i]
		} else if ys[i] != "*" && ys[i] != xs[i] {
			return ""
		}
	}

	both := strings.Join(xs, ".")
	if slices.ContainsFunc(p.config.Realms, func(r Realm) bool { return r.Name == both && !r.Template() }) {
		return ""
	}
	return both
}

// issuerRestrictions lists the YAML keys of a token issuer that a reload must not remove, because
// the node would then accept more tokens. It may set them to off. The consequence field, if not
// empty, replaces that explanation in the error message.
var issuerRestrictions = []struct {
	key, consequence string
	set              func(*JWT) bool
}{
	{key: "issuer", set: func(j *JWT) bool { return j.Rules.Issuer != "" }},
	{key: "audience", set: func(j *JWT) bool { return j.Rules.Audience != nil }},
	{key: "realms", set: func(j *JWT) bool { return j.Realms != nil }},
	{key: realmsClaimKey, set: func(j *JWT) bool { return j.Rules.RealmsNeeded }},
	{"authid_prefix", "its users could take the names of others", func(j *JWT) bool {
		return j.Rules.AuthIDPrefix != ""
	}},
}

// lostIssuerRestrictions returns a message for each key of issuerRestrictions that a token issuer
// has in the running configuration c, but not in the new configuration next.
func (c *Config) lostIssuerRestrictions(next *Config) (problems []string) {
	for i := range next.JWT {
		j := &next.JWT[i]
		name := jwtKey
		if len(next.JWT) > 1 && j.Rules.Issuer != "" {
			name += " issuer " + escapeForError(j.Rules.Issuer)
		}

		previousIssuers := c.replacedIssuers(j, next)
		for _, r := range issuerRestrictions {
			lacksKey := func(old *JWT) bool { return !r.set(old) }
			isOmitted := !r.set(j) && !j.isSetToOff(r.key)
			if isOmitted && len(previousIssuers) > 0 && !slices.ContainsFunc(previousIssuers, lacksKey) {
				problems = append(problems,
					name+" no longer has "+r.key+", so "+cmp.Or(r.consequence, "it would accept more tokens"))
			}
		}
	}
	return problems
}

// replacedIssuers returns the token issuers of the current configuration c that the issuer j of the
// new configuration may be replacing. These are the issuers with the same iss value or, if there
// are none, those whose iss value no longer occurs in the new configuration. If one of them has the
// same realms as j, only that one is returned.
func (c *Config) replacedIssuers(j *JWT, next *Config) []*JWT {
	var same, removed []*JWT
	for i := range c.JWT {
		switch old := &c.JWT[i]; {
		case old.Rules.Issuer == j.Rules.Issuer:
			same = append(same, old)
		case !slices.ContainsFunc(next.JWT, func(n JWT) bool { return n.Rules.Issuer == old.Rules.Issuer }):
			removed = append(removed, old)
		}
	}

	if same == nil {
		same = removed
	}
	if i := slices.IndexFunc(same, func(old *JWT) bool { return slices.Equal(old.Realms, j.Realms) }); i >= 0 {
		return same[i : i+1]
	}
	return same
}

// comparableIssuerSettings returns the settings of the token issuers that all nodes should agree
// on. It omits key files and URLs, which may differ between nodes. For one issuer or none, the
// result hashes to the same checksum as in earlier releases.
func comparableIssuerSettings(all []JWT, withSecrets bool) []*JWT {
	if len(all) == 0 {
		return []*JWT{nil}
	}
	var out []*JWT
	for i := range all {
		j := &JWT{Realms: all[i].Realms, Rules: all[i].Rules}
		if withSecrets {
			j.Secrets = all[i].Secrets
		}
		out = append(out, j)
	}
	return out
}
