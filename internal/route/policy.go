package route

import (
	"maps"
	"slices"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// realmAccess holds a realm's authentication settings, roles, limits and histories. It is
// immutable; Reload replaces it.
type realmAccess struct {
	auth        *auth.Realm
	roles       map[string]*Role
	limits      SessionLimits
	histories   []HistoryConfig
	defaultRole Role // the role that applies to role names that are not configured

	httpProcedures []*HTTPProcedure
	allowsRevoking bool // some role may revoke users or tokens
}

func newRealmAccess(c *RealmConfig) *realmAccess {
	r := &realmAccess{
		auth:           c.Auth,
		limits:         c.Limits,
		histories:      c.Histories,
		httpProcedures: c.HTTPProcedures,
		roles:          make(map[string]*Role, len(c.Roles)),
	}
	if r.auth == nil {
		r.auth, _ = auth.NewRealm(auth.RealmConfig{Name: c.Name, Anonymous: true})
	}
	for name, c := range c.Roles {
		r.roles[name] = &Role{RoleConfig: *c}
		r.allowsRevoking = r.allowsRevoking || allowsRevoking(c.Rules)
	}
	return r
}

// CurrentAuth returns the realm's authentication settings as of the last reload.
func (r *Realm) CurrentAuth() *auth.Realm { return r.accessConfig.Load().auth }

// CurrentLimits returns the realm's session limits as of the last reload.
func (r *Realm) CurrentLimits() SessionLimits { return r.accessConfig.Load().limits }

// Role returns the role with that name as of the last reload, or DefaultRole.
func (r *Realm) Role(name string) *Role {
	a := r.accessConfig.Load()
	if x := a.roles[name]; x != nil {
		return x
	}
	return &a.defaultRole
}

// RoleNames returns the sorted names of the configured roles.
func (r *Realm) RoleNames() []string { return slices.Sorted(maps.Keys(r.accessConfig.Load().roles)) }

// HasAuthorizer reports whether some role of the realm has an authorizer.
func (r *Realm) HasAuthorizer() bool {
	for _, role := range r.accessConfig.Load().roles {
		if role.Authorizer != nil {
			return true
		}
	}
	return false
}

// DefaultRole returns the role without rules that applies to role names that are not configured.
func (r *Realm) DefaultRole() *Role { return &r.accessConfig.Load().defaultRole }

// Histories returns the realm's histories as of the last reload. The caller must not modify them.
func (r *Realm) Histories() []HistoryConfig { return r.accessConfig.Load().histories }

// AuthSource specifies how a session's identity was established.
type AuthSource uint8

const (
	AuthAnonymous AuthSource = iota
	AuthStatic               // a user in the configuration
	AuthDynamic              // an authenticator procedure
	AuthToken                // a JSON Web Token
	AuthRelay                // the in-process connection of the PostgreSQL relay
)

// Principals lists the identities that may have a session. It is immutable.
type Principals struct {
	Users               []auth.User
	Anonymous           string            // the role of anonymous clients; "" if they may not join
	AnonymousByListener map[string]string // the role of anonymous clients by listener name, in place of Anonymous
	Vouched             []string          // the roles that authenticators may assign
	Bearers             []string          // the roles that JSON Web Tokens may assign
}

// Policy is the reloadable configuration of all realms. It is immutable.
type Policy struct {
	number uint64 // counts the policies that the node has installed

	hasTopicHistories         bool // some realm or template has per-topic histories
	hasVolatileTopicHistories bool // one of those is not durable
	historyDisks              int
	syncedHistoriesDigest     uint64

	// the identities that may have a session; if nil, every session may stay
	principals          *Principals
	users               map[string][]*auth.User // the configured users, by authid
	configByRealmName   map[string]*RealmConfig
	templates           []RealmTemplate
	scopeByTemplate     map[string]string // see RevocationScope
	calloutProcedures   map[calloutProcedure]bool
	placeholderRealm    *Realm  // see Realms.Realmless
	pendingReloadPolicy *Policy // the policy that a reload in progress is about to install; nil at other times
}

// calloutProcedure names an authenticator or authorizer procedure. An empty realm field stands for
// the realm of the session that is being authenticated or authorized.
type calloutProcedure struct{ realm, procedure string }

func newPolicy(configs []RealmConfig, templates []RealmTemplate) *Policy {
	p := &Policy{
		configByRealmName: map[string]*RealmConfig{},
		templates:         templates,
		scopeByTemplate:   templateScopes(configs, templates),
		calloutProcedures: map[calloutProcedure]bool{},
	}
	p.hasTopicHistories = anyRealmConfig(configs, templates, func(c RealmConfig) bool {
		return len(c.TopicHistories) > 0
	})
	p.hasVolatileTopicHistories = anyRealmConfig(configs, templates, func(c RealmConfig) bool {
		return len(c.TopicHistories) > 0 && !c.Durable
	})

	for i := range configs {
		p.configByRealmName[configs[i].Name] = &configs[i]
		p.addSyncedHistories(configs[i].Name, configs[i].TopicHistories)
		p.addCalloutProcedures(&configs[i])
		p.setRealmless(configs[i].RealmlessAuth)
	}
	for i := range templates {
		p.addSyncedHistories(templates[i].Pattern, templates[i].TopicHistories)
		p.addCalloutProcedures(&templates[i].RealmConfig)
		p.setRealmless(templates[i].RealmlessAuth)
	}

	return p
}

func (p *Policy) setRealmless(a *auth.Realm) {
	if a != nil && p.placeholderRealm == nil {
		p.placeholderRealm = newRealm(RealmConfig{Auth: a, LikeCrossbar: true}, realmUnserved, p)
	}
}

// Realmless returns the placeholder for the realm of a client that has omitted it, until an
// authenticator assigns one. The placeholder has no name and is never opened. The result is nil if
// no client may omit its realm.
func (r *Realms) Realmless() *Realm { return r.policy.Load().placeholderRealm }

// addCalloutProcedures records the authenticators and authorizers of a realm.
func (p *Policy) addCalloutProcedures(c *RealmConfig) {
	for _, role := range c.Roles {
		if a := role.Authorizer; a != nil {
			p.calloutProcedures[calloutProcedure{a.Realm, a.Procedure}] = true
		}
	}

	if c.Auth == nil {
		return
	}
	for _, a := range c.Auth.Authenticators() {
		p.calloutProcedures[calloutProcedure{a.Realm, a.Procedure}] = true
	}
}

// Guards reports whether a registration would receive the calls of an authenticator or authorizer.
// Only a configured user, or a session with a rule that allows it, may hold such a registration.
func (p *Policy) Guards(realm string, match wamp.Match, uri string) bool {
	for g := range p.calloutProcedures {
		if (g.realm == "" || g.realm == realm) && auth.Matches(match, uri, g.procedure) {
			return true
		}
	}
	return false
}

// AllowsOn reports whether an open session may stay under this policy, which requires that its user
// and role are still configured for its realm and listener.
func (p *Policy) AllowsOn(listener, realm, authID, role string, source AuthSource) bool {
	if p.principals == nil {
		return true
	}

	switch source {
	case AuthStatic:
		return slices.ContainsFunc(p.users[authID], func(u *auth.User) bool {
			return u.Role == role && p.mayJoin(u, realm) && auth.AppliesToListener(u.Listeners, listener)
		})
	case AuthToken:
		return slices.Contains(p.principals.Bearers, role)
	case AuthDynamic:
		return slices.Contains(p.principals.Vouched, role)
	}
	return role == p.principals.Anonymous || role == p.principals.AnonymousByListener[listener]
}

// mayJoin reports whether the user may join the realm. A user's list of realms may contain the
// realm's name or the pattern of the realm's template.
func (p *Policy) mayJoin(u *auth.User, realm string) bool {
	if u.Realms == nil || slices.Contains(u.Realms, realm) {
		return true
	}
	t := p.matchingTemplate(realm)
	return p.configByRealmName[realm] == nil && t != nil && slices.Contains(u.Realms, t.Pattern)
}

// Policy returns the current policy.
func (r *Realms) Policy() *Policy { return r.policy.Load() }
