package config

import (
	"slices"
	"time"

	"github.com/goccy/go-yaml/ast"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// Postgres names the application's database, from which the node relays events and rechecks. The
// zero value means none.
type Postgres struct {
	URL          auth.Secret
	Realm, Role  string
	PollInterval time.Duration
}

// postgresKey is the top-level YAML key. It has no command-line flag.
const postgresKey = "postgres"

const defaultPostgresPollInterval = 50 * time.Millisecond

var postgresKeys = []string{"url", "realm", "role", "poll_interval"}

func (r *yamlReader) readPostgres(at location, n ast.Node) {
	const usage = "postgres needs the database's URL: postgres: {url: {env: DATABASE_URL}}"
	if _, ok := n.(ast.MapNode); !ok {
		r.parser.addProblem(at, usage)
		return
	}

	x := Postgres{Realm: "realm1", Role: "backend", PollInterval: defaultPostgresPollInterval}
	earlierProblemCount := len(r.parser.problems)
	r.forEachKey(n, postgresKey, postgresKeys, func(k string, at location, v ast.Node) {
		switch k {
		case "url":
			x.URL = r.readSecret("postgres.url", at, v)
		case "realm":
			x.Realm = r.readString(k, at, v)
		case "role":
			x.Role = trimInvisibleSpace(r.readString(k, at, v))
		case "poll_interval":
			set := durationOption(func(*Config) *duration { return &x.PollInterval }, 5*ms, minute)
			if err := set(nil, r.readString(k, at, v)); err != nil {
				r.parser.addProblem(at, "%s: %v", k, err)
			}
		}
	})

	if x.URL == "" && len(r.parser.problems) == earlierProblemCount {
		r.parser.addProblem(at, usage)
	}

	r.parser.config.Postgres = x
	r.parser.postgresLocation = at
}

// validatePostgres checks the relay's realm and role. A missing rule is only a warning, because an
// application may use only one of the two SQL functions.
func (p *parser) validatePostgres() {
	c := &p.config
	x := p.config.Postgres
	at := p.postgresLocation

	if i := slices.IndexFunc(c.Users, func(u User) bool { return u.AuthID == auth.RelayAuthID }); i >= 0 {
		p.addProblem(p.userLocations[i],
			"the authid %s is reserved, and the setting postgres needs no user: remove or rename it", auth.RelayAuthID)
	}

	if x.URL == "" {
		return
	}
	if wamp.IsRealmTemplate(x.Realm) || !p.servesRealm(x.Realm) {
		p.addProblem(at, "postgres: this node does not serve realm %s: set postgres.realm to the name of one realm",
			escapeForError(x.Realm))
		return
	}

	role := c.withRealmRoles(c.realmFor(x.Realm)).findRole(x.Role)
	name := escapeForError(x.Role)
	const publishRule = "{uri: app., match: prefix, allow: publish}"
	const recheckRule = "{uri: " + wamp.ProcedureRecheckUser + ", allow: call}"
	if role == nil && (len(c.Roles) > 0 || c.UnlistedRoles == RefuseUnlisted) {
		p.addProblem(at, "postgres: role %s is not listed under roles: correct postgres.role, or add %[1]s: [%s, %s]",
			name, publishRule, recheckRule)
		return
	}

	allowsPublish := func(r auth.Rule) bool { return r.Allow.Has(auth.Publish) }
	if role != nil && role.Rules != nil && role.Authorizer == nil && !slices.ContainsFunc(role.Rules, allowsPublish) {
		p.addWarning(at, "postgres: role %s may not publish, so all events would be refused: add a rule such as %s",
			name, publishRule)
	}

	allowsRecheck := func(r auth.Rule) bool {
		return r.URI == wamp.ProcedureRecheckUser && r.Match == wamp.Exact && r.Allow.Has(auth.Call)
	}
	if role == nil || !slices.ContainsFunc(role.Rules, allowsRecheck) {
		p.addWarning(at,
			"postgres: role %s may not recheck, so kleeblatt.recheck would hold back its user's events: "+
				"add the rule %s",
			name, recheckRule)
	}
}
