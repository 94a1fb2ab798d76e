package route

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// RealmTemplate creates realms on demand, so tenants need no configuration of their own. The first
// session that authenticates opens the realm on its node. Other nodes open it when they receive a
// table element that names it.
//
//	HELLO tenant.a ─▶ Find: a private candidate ─▶ authentication ─▶ Enter: open and pinned ─▶ WELCOME
//	element of tenant.a from another node ─▶ Open
//
// A client that fails to authenticate opens no realm.
type RealmTemplate struct {
	Pattern     string // the pattern of realm names, see wamp.MatchesRealmTemplate
	RealmConfig        // the configuration of each matching realm; its Name is ignored
	// AuthFor overrides Auth for the realms with these names.
	AuthFor map[string]*auth.Realm
}

const (
	unopenedRealmIndex   = -1            // the Realm.Index of a realm that has not been opened yet
	refCountOfFreedRealm = math.MinInt64 // the reference count that marks a realm as freed
)

func checkTemplates(templates []RealmTemplate) error {
	for i, t := range templates {
		if !isValidRealmName(t.Pattern) || !wamp.IsRealmTemplate(t.Pattern) {
			return fmt.Errorf("%q is not a realm template: at least one component must be *", t.Pattern)
		}
		for _, o := range templates[:i] {
			if o.Pattern == t.Pattern {
				return fmt.Errorf("realm template %s is defined twice", t.Pattern)
			}
		}
	}
	return nil
}

// Find returns the served realm with that name. If the realm is configured or matches a template
// but is not open, Find returns an unopened Realm to pass to Enter. Otherwise it returns nil.
func (r *Realms) Find(name []byte) *Realm {
	p := r.policy.Load()
	if x := r.openRealms.Load().get(name); x != nil && !x.Freed() {
		if !x.Served() {
			return nil
		}
		return x
	}

	if c, state := p.configOf(string(name)); c != nil {
		return newRealm(*c, state, p)
	}
	return nil
}

// configFromTemplate returns the configuration of a templated realm, or nil if no template matches.
func (p *Policy) configFromTemplate(name string) *RealmConfig {
	t := p.matchingTemplate(name)
	if t == nil {
		return nil
	}

	c := t.RealmConfig
	c.Name = name
	if a := t.AuthFor[name]; a != nil {
		c.Auth = a
	}
	return &c
}

// matchingTemplate returns the first template that matches the name, or nil.
func (p *Policy) matchingTemplate(name string) *RealmTemplate {
	for i := range p.templates {
		if wamp.MatchesRealmTemplate(p.templates[i].Pattern, name) {
			return &p.templates[i]
		}
	}
	return nil
}

// Enter opens the realm of a session that has authenticated, if necessary, and returns it with its
// reference count incremented (see Pin). The argument is the realm that Find returned when the
// client sent HELLO. The result is nil if a reload has removed the realm, or if too many realms are
// open. In the latter case, full is true.
func (r *Realms) Enter(x *Realm) (_ *Realm, full bool) {
	for x != nil {
		x = r.openWithinLimit(x, r.maxTemplatedRealms)
		switch {
		case x == nil:
			return nil, true
		case !x.Served():
			return nil, false
		case x.Pin():
			return x, false
		}
		x = r.Find(wamp.UnsafeBytes(x.Name)) // the realm was freed in the meantime
	}
	return nil, false
}

// openWithinLimit opens the realm x, or returns the open realm that has the same name. It returns
// nil if the node has no capacity for another realm, or if x comes from a template and the number
// of such realms has reached the limit parameter.
func (r *Realms) openWithinLimit(x *Realm, limit int) *Realm {
	if x.Index != unopenedRealmIndex {
		return x
	}

	state := x.currentState()
	for {
		set := r.openRealms.Load()
		if open := set.get(wamp.UnsafeBytes(x.Name)); open != nil && !open.Freed() {
			return open
		}
		if len(set.byIndex)-len(set.freeIndexes) >= maxRealms ||
			(state == realmTemplated && r.countTemplatedRealms(set) >= limit) {
			return nil
		}

		if r.openRealms.CompareAndSwap(set, set.copyWithRealm(x)) {
			r.countByState[state].Add(1)
			// If the policy has changed since x was created, the reload may have run before x was
			// in the set. Apply the new policy to x here.
			if p := r.policy.Load(); p.number != x.policyAtCreation {
				r.applyPolicy(p, x)
			}
			return x
		}
	}
}

// Open returns the named realm, and opens it if necessary, even if this node does not serve it. It
// is called to store replicated state that some node has already accepted. It ignores the setting
// limits.realms, because state that is dropped now would be missing when a client joins the realm
// later. It returns nil if the name is invalid or maxRealms realms are open. Only the cluster loop
// may call it.
func (r *Realms) Open(name string) *Realm {
	if x := r.Get(name); x != nil && !x.Freed() {
		return x
	}
	x := r.Placeholder(name)
	if x == nil {
		return nil
	}
	return r.openWithinLimit(x, maxRealms)
}

// Placeholder returns an unopened realm with the current configuration for that name, even if this
// node does not serve it. A reload does not update the result. It is nil if the name is invalid.
func (r *Realms) Placeholder(name string) *Realm {
	if !isValidRealmName(name) {
		return nil
	}

	name = strings.Clone(name) // the name may point into a large element, which must not stay alive
	p := r.policy.Load()
	c, state := p.configOf(name)
	if c == nil {
		c = &RealmConfig{Name: name}
	}
	return newRealm(*c, state, p)
}

// Templated returns how many templated realms are open, and how many the clients of this node may
// open.
func (r *Realms) Templated() (open, limit int) {
	if len(r.policy.Load().templates) > 0 {
		limit = r.maxTemplatedRealms
	}
	return r.countTemplatedRealms(r.openRealms.Load()), limit
}

// countTemplatedRealms returns the number of realms in the set that were created from templates.
// The counter of templated realms lags behind the set when several workers open realms at once. The
// result is therefore computed as the set's size minus the other kinds of realms.
func (r *Realms) countTemplatedRealms(set *realmSet) int {
	return len(set.byIndex) - len(set.freeIndexes) -
		int(r.countByState[realmConfigured].Load()+r.countByState[realmUnserved].Load())
}

// Free closes each of the given realms whose reference count is still 0, and returns the closed
// realms. It closes none during a reload. Only the cluster loop may call it, and the cluster loop
// must then notify every worker.
func (r *Realms) Free(unused []*Realm) []*Realm {
	if r.policy.Load().pendingReloadPolicy != nil {
		return nil
	}

	unused = slices.DeleteFunc(unused, func(x *Realm) bool {
		return !x.refCount.CompareAndSwap(0, refCountOfFreedRealm)
	})
	for len(unused) > 0 {
		set := r.openRealms.Load()
		if r.openRealms.CompareAndSwap(set, set.copyWithoutRealms(unused)) {
			break
		}
	}

	for _, x := range unused {
		r.countByState[x.currentState()].Add(-1)
	}
	return unused
}

// Opened reports whether the realm has been opened and so has an index. A realm that Find returns
// may not be open yet.
func (r *Realm) Opened() bool { return r.Index != unopenedRealmIndex }

// Freed reports whether the realm is closed.
func (r *Realm) Freed() bool { return r.refCount.Load() == refCountOfFreedRealm }

// Unused reports whether the realm can be freed: it is not configured by name, and has no
// references (see Pin), table elements or retained events. It may have tombstones.
func (r *Realm) Unused() bool {
	events, _ := r.Retained().Live()
	return r.currentState() != realmConfigured && r.refCount.Load() == 0 && r.tableBytes.Load() == 0 && events == 0
}

// Pin increments the realm's reference count, which prevents it from being freed. It returns false
// if the realm is already freed. Workers hold a reference while they have state in the realm that
// the cluster loop may not know of: a session, until the directory has processed its end, or a
// proposal in flight.
func (r *Realm) Pin() bool {
	for {
		n := r.refCount.Load()
		if n == refCountOfFreedRealm {
			return false
		}
		if r.refCount.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// Unpin releases a reference that Pin has taken.
func (r *Realm) Unpin() { r.refCount.Add(-1) }
