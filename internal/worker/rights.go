package worker

import (
	"maps"
	"slices"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// rights are who may join a realm, and what its roles may do. They never change; Reload exchanges them as a
// whole.
type rights struct {
	auth   *auth.Realm
	roles  map[string]*role
	others role // for roles that roles does not name
}

func newRights(c *RealmConfig) *rights {
	r := &rights{auth: c.Auth, roles: make(map[string]*role, len(c.Roles))}
	if r.auth == nil {
		r.auth, _ = auth.NewRealm(auth.RealmConfig{Name: c.Name, Anonymous: true})
	}
	for name, c := range c.Roles {
		r.roles[name] = &role{RoleConfig: *c}
	}
	return r
}

// role returns what is said of that role.
func (r *rights) role(name string) *role {
	if x := r.roles[name]; x != nil {
		return x
	}
	return &r.others
}

// Principals are who may have a session. It never changes.
type Principals struct {
	Users     []auth.User // in their roles and realms
	Anonymous string      // the role of clients without a proof; "": they may not join
	Vouched   []string    // the roles that authenticators may give
	Bearers   []string    // the roles that JSON Web Tokens may give
	// KeepGrants lets sessions keep the subscriptions, registrations and testaments that the rules no longer allow.
	KeepGrants bool
}

// policy is what rights are made of: it never changes.
type policy struct {
	who       *Principals           // nil: whoever has got in
	users     map[string]*auth.User // by authid
	configs   map[string]*RealmConfig
	templates []RealmTemplate
	guarded   map[guarded]bool
}

// guarded is a procedure that decides about others, and the realm in which it is asked; "" for that of whom
// it is asked about.
type guarded struct{ realm, procedure string }

func newPolicy(configs []RealmConfig, templates []RealmTemplate) *policy {
	p := &policy{configs: map[string]*RealmConfig{}, templates: templates, guarded: map[guarded]bool{}}
	for i := range configs {
		p.configs[configs[i].Name] = &configs[i]
		p.guard(&configs[i])
	}
	for i := range templates {
		p.guard(&templates[i].RealmConfig)
	}
	return p
}

// guard notes the procedures that decide about sessions of a realm.
func (p *policy) guard(c *RealmConfig) {
	for _, role := range c.Roles {
		if a := role.Authorizer; a != nil {
			p.guarded[guarded{a.Realm, a.Procedure}] = true
		}
	}
	if c.Auth == nil {
		return
	}
	for _, a := range c.Auth.Authenticators() {
		p.guarded[guarded{a.Realm, a.Procedure}] = true
	}
}

// guards says whether a registration would answer for a procedure that decides about others. Only a user of
// the configuration, or a session with a rule that allows it, may hold such a registration.
func (p *policy) guards(realm string, match wamp.Match, uri string) bool {
	for g := range p.guarded {
		if (g.realm == "" || g.realm == realm) && auth.Holds(match, uri, g.procedure) {
			return true
		}
	}
	return false
}

// whyRevoked returns why a session could not log in as what it is any more, or "" if it could.
func (p *policy) whyRevoked(s *session, origin auth.Origin) string {
	switch {
	case !p.stays(s):
		return "this user is no longer allowed in this realm, or its role has changed"
	case s.realm.rights.Load().auth.Accepts(origin):
		return ""
	case s.vouched == byToken:
		return "this realm no longer accepts this session's token; log in again with a new one"
	}
	return "this user can no longer log in: the realm no longer has an authenticator for its method"
}

// stays reports whether the session's user and role still exist.
func (p *policy) stays(s *session) bool {
	if p.who == nil {
		return true
	}
	switch s.vouched {
	case byConfiguration:
		u := p.users[s.authID]
		return u != nil && u.Role == s.authRole && p.mayJoin(u, s.realm.Name)
	case byToken:
		return slices.Contains(p.who.Bearers, s.authRole)
	case byAuthenticator:
		return slices.Contains(p.who.Vouched, s.authRole)
	}
	return s.authRole == p.who.Anonymous
}

func (p *policy) keepsGrants() bool { return p.who != nil && p.who.KeepGrants }

// mayJoin says whether the user may join the realm, by its name or that of its template.
func (p *policy) mayJoin(u *auth.User, realm string) bool {
	if u.Realms == nil || slices.Contains(u.Realms, realm) {
		return true
	}
	t := p.template(realm)
	return p.configs[realm] == nil && t != nil && slices.Contains(u.Realms, t.Pattern)
}

// setRights gives a realm its rights. One of which nothing is said any more keeps those that it has.
func (p *policy) setRights(r *Realm) {
	c := p.configs[r.Name]
	if c == nil {
		c = p.fromTemplate(r.Name)
	}
	if c != nil {
		r.rights.Store(newRights(c))
	}
}

// Guard makes sure that only sessions with the right to do so hold the procedures that decide by configs and
// templates, or that decide now. Give each worker InReloaded after this, and wait until none is Reviewing before
// Reload, so that no other session is asked. Any goroutine may call it, one at a time.
func (r *Realms) Guard(configs []RealmConfig, templates []RealmTemplate) {
	now, next := *r.policy.Load(), newPolicy(configs, templates)
	maps.Copy(next.guarded, now.guarded)
	now.guarded = next.guarded
	r.policy.Store(&now)
}

// Reload changes who may join the realms, and what their roles may do: of configs and templates Auth, AuthFor
// and Roles count, nothing else. Each worker is to be given InReloaded then, and ends the sessions that are
// not among who (nil: all are), or whose origin the realm no longer accepts.
// Any goroutine may call it, one at a time.
func (r *Realms) Reload(configs []RealmConfig, templates []RealmTemplate, who *Principals) {
	p := newPolicy(configs, templates)
	if p.who = who; who != nil {
		p.users = make(map[string]*auth.User, len(who.Users))
		for i := range who.Users {
			p.users[who.Users[i].AuthID] = &who.Users[i]
		}
	}
	r.policy.Store(p)
	for _, x := range r.All() {
		p.setRights(x)
	}
}
