package config

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"kleeblatt/internal/auth"
)

// Authenticator is a WAMP procedure that authenticates the clients that the configuration file does
// not list as users.
type Authenticator struct {
	Procedure string
	Realm     string   // the realm where the procedure is registered; "" for the realm that the client joins
	Realms    []string // the realms whose logins it handles; nil for every realm
	Listeners []string `shared:"omitzero"` // the names of the listeners whose logins it handles; nil for every listener
	Methods   []string // the authentication methods that it handles, as the specification spells them
	// the roles that the authenticator may assign, besides those that the configuration file
	// mentions elsewhere
	Roles []string
	// Timeout is how long the node waits for the authenticator's response, at most half of
	// Limits.HelloTimeout. Zero selects the default.
	Timeout time.Duration

	// omitsCryptosign takes cryptosign out of the default Methods of an authenticator that a URL
	// serves. Such a login has no ticket, and succeeds with any key if the backend returns a role,
	// as one that was written for tickets may do. The field is separate from Methods so that the
	// checksum of a file equals that of earlier releases.
	omitsCryptosign bool `shared:"-"`
}

// HandledMethods returns the methods whose logins the authenticator gets.
func (a *Authenticator) HandledMethods() []string {
	if !a.omitsCryptosign {
		return a.Methods
	}
	return slices.DeleteFunc(slices.Clone(a.Methods), func(m string) bool { return m == auth.MethodCryptosign })
}

// authenticatorKey is the top-level YAML key under which authenticators are listed. It has no
// command-line flag.
const authenticatorKey = "authenticator"

var (
	authenticatorKeys = []string{"procedure", "realm", "realms", "listeners", "methods", "roles", "timeout"}
	// authenticatorMethods are the authentication methods that an authenticator can handle. By
	// default it handles the first numDefaultAuthMethods of them. It handles "anonymous" and "tls"
	// only if its configuration lists them.
	authenticatorMethods = []string{
		auth.MethodTicket, auth.MethodCRA, auth.MethodScram, auth.MethodCryptosign, auth.MethodCertificate,
		auth.MethodAnonymous,
	}
	numDefaultAuthMethods = 4
)

// readAuthenticators reads the value of the YAML key "authenticator": a procedure URI, a mapping,
// or a list of either. A word such as "off" (see isOff) means no authenticator.
func (r *yamlReader) readAuthenticators(at location, n ast.Node) {
	r.parser.config.Guarded = true
	nodes := []ast.Node{n}
	if seq, ok := n.(*ast.SequenceNode); ok {
		nodes = seq.Values
	} else if s, ok := scalarText(n); ok && isOff(s) {
		return
	}

	for _, n := range nodes {
		if len(nodes) > 1 {
			at = r.locationOf(n)
		}
		r.parser.authenticatorLocations = append(r.parser.authenticatorLocations, at)
		r.parser.config.Authenticators = append(r.parser.config.Authenticators, r.readAuthenticator(at, n))
	}
}

func (r *yamlReader) readAuthenticator(at location, n ast.Node) Authenticator {
	a := Authenticator{Methods: slices.Clone(authenticatorMethods[:numDefaultAuthMethods])}
	hasMethods := false
	r.readAuthProcedure(authenticatorKey, at, n, authenticatorKeys, &a.Procedure, &a.Realm, &a.Timeout,
		func(k string, at location, v ast.Node) {
			switch k {
			case "realms":
				a.Realms = r.readStrings(k, at, v)
			case "listeners":
				a.Listeners = r.readStrings(k, at, v)
			case "methods":
				a.Methods = r.readAuthMethods(at, v)
				hasMethods = true
			case "roles":
				a.Roles = r.readStrings(k, at, v)
				for i, name := range a.Roles {
					a.Roles[i] = r.recordAssignableRole(at, name)
				}
			}
		})
	r.parser.authenticatorHasMethods = append(r.parser.authenticatorHasMethods, hasMethods)
	return a
}

func (r *yamlReader) readAuthMethods(at location, n ast.Node) (out []string) {
	for _, m := range r.readStrings("methods", at, n) {
		if m == auth.MethodScramShort {
			m = auth.MethodScram
		}
		switch {
		case m == "":
			continue
		case !slices.Contains(authenticatorMethods, m):
			r.parser.addProblem(at, "methods: %s is not one of %s%s",
				quoteForError(m), strings.Join(authenticatorMethods, ", "), didYouMean(m, authenticatorMethods))
		case !slices.Contains(out, m):
			out = append(out, m)
		}
	}
	return out
}

// validateAuthenticators checks that at most one authenticator handles each realm, listener and
// method. It warns if limits.hello shortens an authenticator's timeout, and narrows the default
// methods of one that a URL serves.
func (p *parser) validateAuthenticators() {
	type realmMethod struct{ realm, method string }
	earlier := map[realmMethod][]Authenticator{}
	for i := range p.config.Authenticators {
		a := &p.config.Authenticators[i]
		at := p.authenticatorLocations[i]
		if limit := p.config.Limits.HelloTimeout / 2; a.Timeout > limit {
			p.config.Warnings = append(p.config.Warnings, fmt.Sprintf("%v: the timeout of authenticator %s is %v "+
				"instead of %v, because it cannot exceed half of limits.hello", at, a.Procedure, limit, a.Timeout))
		}
		if !p.authenticatorHasMethods[i] && p.config.isServedByURL(a) {
			a.omitsCryptosign = true
			p.addWarning(at, "%s has no methods, so its URL gets ticket, wampcra and wamp-scram logins, but no "+
				"cryptosign: list those that the backend verifies, as in {procedure: %[1]s, methods: [ticket]}",
				escapeForError(a.Procedure))
		}

		for _, name := range append(slices.Clone(a.Realms), a.Realm) {
			if name != "" && !p.servesRealm(name) {
				p.addProblem(at, "authenticator %s is for realm %s, which this node does not serve",
					a.Procedure, name)
			}
		}

		for _, r := range p.config.Realms {
			for _, m := range a.HandledMethods() {
				if !a.For(r.Name) {
					continue
				}

				k := realmMethod{r.Name, m}
				sharesListener := func(b Authenticator) bool { return namesOverlap(a.Listeners, b.Listeners) }
				if j := slices.IndexFunc(earlier[k], sharesListener); j >= 0 {
					p.addProblem(at, "in realm %s, both %s and %s handle %s: list the method in only one of them",
						r.Name, earlier[k][j].Procedure, a.Procedure, m)
				}
				earlier[k] = append(earlier[k], *a)
			}
		}
	}
}

// isServedByURL reports whether an entry of http_procedures gets calls of the authenticator.
func (c *Config) isServedByURL(a *Authenticator) bool {
	return slices.ContainsFunc(c.httpProcedures, func(x HTTPProcedure) bool {
		realm := c.realmFor(x.Realm)
		if realm == nil || !auth.Matches(x.Match, x.Procedure, a.Procedure) {
			return false
		}
		if a.Realm != "" {
			return c.realmFor(a.Realm) == realm
		}
		return a.For(realm.Name)
	})
}

// For reports whether the authenticator handles logins to the realm.
func (a *Authenticator) For(realm string) bool {
	return a.Realms == nil || slices.Contains(a.Realms, realm)
}

// ServesCrossbarRealm reports whether the authenticator handles logins to a realm that is like
// Crossbar.
func (c *Config) ServesCrossbarRealm(a *Authenticator) bool {
	return slices.ContainsFunc(c.Realms, func(r Realm) bool { return r.Like == LikeCrossbar && a.For(r.Name) })
}

// HasCrossbarAuthenticator reports whether a realm that is like Crossbar has an authenticator.
func (c *Config) HasCrossbarAuthenticator() bool {
	return slices.ContainsFunc(c.Authenticators, func(a Authenticator) bool { return c.ServesCrossbarRealm(&a) })
}
