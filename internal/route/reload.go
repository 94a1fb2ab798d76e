package route

import (
	"errors"
	"fmt"
	"maps"

	"kleeblatt/internal/auth"
)

// A node tracks the replicated state of every realm that any node serves, even if its own clients
// may not join that realm. This costs little, because the node holds copies of its peers' elements
// anyway. A reload then only has to change whether clients may join. Nodes can therefore reload in
// any order, and a realm that is added later has its complete state at once.
//
//	            element of a peer                 Reload adds it
//	(closed) ──────────────────────▶ unserved ─────────────────────▶ configured or templated
//	         ◀──────────────────────          ◀─────────────────────
//	          no node has state in it              Guard removes it

// realmState specifies whether clients may join a realm, and why.
type realmState uint32

const (
	realmUnserved realmState = iota
	realmConfigured
	realmTemplated
	numRealmStates
)

// Served reports whether clients may join the realm on this node. A worker may read the RealmConfig
// of a realm in which it has no session only after Served has returned true.
func (r *Realm) Served() bool { return r.currentState() != realmUnserved }

// Templated reports whether the realm is served because it matches a template.
func (r *Realm) Templated() bool { return r.currentState() == realmTemplated }

func (r *Realm) currentState() realmState { return realmState(r.state.Load()) }

// setState changes the state of an open realm.
func (r *Realms) setState(x *Realm, s realmState) {
	r.countByState[s].Add(1)
	r.countByState[x.state.Swap(uint32(s))].Add(-1)
}

// Unserved returns the number of realms that clients may not join on this node, and that are open
// only because some node has state in them.
func (r *Realms) Unserved() int { return int(r.countByState[realmUnserved].Load()) }

// Transient reports whether any realm can become unused and be freed. That is the case if the node
// has realm templates, or has open realms that it does not serve.
func (r *Realms) Transient() bool { return len(r.policy.Load().templates) > 0 || r.Unserved() > 0 }

// ValidateRealms returns an error if a node cannot serve these realms.
func ValidateRealms(configs []RealmConfig, templates []RealmTemplate, maxTemplated int) error {
	if len(configs)+len(templates) == 0 {
		return errors.New("no realm is configured, so no client can join")
	}

	if len(templates) == 0 {
		maxTemplated = 0
	}
	if n := len(configs) + maxTemplated; n > maxRealms {
		return fmt.Errorf("%d realms exceed the limit of %d", n, maxRealms)
	}

	seen := make(map[string]bool, len(configs))
	for i := range configs {
		name := configs[i].Name
		if !isValidRealmName(name) {
			return fmt.Errorf("realm %q is not a valid URI", name)
		}
		if seen[name] {
			return fmt.Errorf("realm %q is defined twice", name)
		}
		seen[name] = true
		if err := checkDisks(name, &configs[i]); err != nil {
			return err
		}
	}

	for i := range templates {
		if err := checkDisks(templates[i].Pattern, &templates[i].RealmConfig); err != nil {
			return err
		}
	}
	return checkTemplates(templates)
}

// Guard prepares a reload, which Reload then completes. The configuration must have passed
// Validate. Guard restricts which sessions may register the new authenticator and authorizer
// procedures. It also stops serving the realms that are removed or whose fixed options (see
// sameNonReloadableOptions) change. Before calling Reload, the caller must have every worker
// recheck its sessions, so that no unauthorized callee and no session of those realms remains.
// Calls must not overlap.
func (r *Realms) Guard(configs []RealmConfig, templates []RealmTemplate) {
	p := *r.policy.Load()
	p.number++
	p.pendingReloadPolicy = newPolicy(configs, templates)
	maps.Copy(p.pendingReloadPolicy.calloutProcedures, p.calloutProcedures)
	p.calloutProcedures = p.pendingReloadPolicy.calloutProcedures
	r.policy.Store(&p)

	for _, x := range r.All() {
		if c, _ := p.configOf(x.Name); c == nil && !x.Freed() {
			r.setState(x, realmUnserved)
		}
	}
}

// Reload is the second step of a reload, after Realms.Guard. It starts serving the new realms, and
// updates the authentication settings, roles, limits and histories of the others. Only the cluster
// loop may call it. The caller must then notify every worker, so that the workers end the sessions
// that the new configuration no longer allows.
func (r *Realms) Reload(configs []RealmConfig, templates []RealmTemplate, principals *Principals) {
	p := newPolicy(configs, templates)
	p.number = r.policy.Load().number + 1
	p.principals = principals
	if principals != nil {
		p.users = make(map[string][]*auth.User, len(principals.Users))
		for i := range principals.Users {
			u := &principals.Users[i]
			p.users[u.AuthID] = append(p.users[u.AuthID], u)
		}
	}
	r.policy.Store(p)

	for _, x := range r.All() {
		if !x.Freed() {
			r.applyPolicy(p, x)
		}
	}

	for i := range configs {
		r.Open(configs[i].Name)
	}
}

// applyPolicy updates an open realm's state, authentication settings, roles, limits and histories
// to match the policy p.
func (r *Realms) applyPolicy(p *Policy, x *Realm) {
	c, state := p.configOf(x.Name)
	if c != nil {
		if !x.Served() {
			x.RealmConfig = fixedOptionsOf(*c) // safe, because no worker reads the RealmConfig of an unserved realm
		}
		x.accessConfig.Store(newRealmAccess(c))
	}
	r.setState(x, state)
}

// configOf returns the configuration of a realm, or nil if it is not served.
func (p *Policy) configOf(name string) (*RealmConfig, realmState) {
	c := p.configByRealmName[name]
	state := realmConfigured
	if c == nil {
		c = p.configFromTemplate(name)
		state = realmTemplated
	}
	if c == nil {
		return nil, realmUnserved
	}

	if p.pendingReloadPolicy != nil {
		if next, _ := p.pendingReloadPolicy.configOf(name); next == nil || !sameNonReloadableOptions(c, next) {
			return nil, realmUnserved
		}
	}
	return c, state
}

// ServesNext reports whether a reload is in progress, and the new configuration serves the named
// realm.
func (p *Policy) ServesNext(name string) bool {
	if p.pendingReloadPolicy == nil {
		return false
	}
	c, _ := p.pendingReloadPolicy.configOf(name)
	return c != nil
}

// sameNonReloadableOptions reports whether a and b agree in the settings that cannot change while a
// realm is served.
func sameNonReloadableOptions(a, b *RealmConfig) bool {
	return a.Strict == b.Strict &&
		a.StrictURI == b.StrictURI &&
		a.Disclosure == b.Disclosure &&
		a.NoPassthru == b.NoPassthru &&
		a.LikeCrossbar == b.LikeCrossbar &&
		a.Conflict == b.Conflict &&
		a.Durable == b.Durable &&
		a.RetainFor == b.RetainFor &&
		a.BarrierMillis == b.BarrierMillis &&
		a.BarrierIsOff == b.BarrierIsOff
}
