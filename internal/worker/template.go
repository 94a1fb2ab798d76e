package worker

import (
	"fmt"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// RealmTemplate makes realms on demand: the first session that gets in opens one, on its node, and the others
// open it when they learn of it (its entries of the tables name it). So tenants need no configuration of
// their own, and nodes nothing but the one link that they have.
//
//	HELLO tenant.a ─▶ find: a candidate, nowhere visible ─▶ authentication ─▶ admit: open ─▶ WELCOME
//	element of tenant.a, from another node ─▶ Open
//
// Whoever fails to prove who it is opens nothing.
type RealmTemplate struct {
	Pattern     string // as wamp.RealmFits reads it
	RealmConfig        // of such realms; but for their Name
	// AuthFor is how clients get into the realms of these names, where that is not Auth.
	AuthFor map[string]*auth.Realm
}

// onDemand is the index of a realm that is not open.
const onDemand = -1

func checkTemplates(templates []RealmTemplate) error {
	for i, t := range templates {
		if !validURI(wamp.Octets(t.Pattern), wamp.Exact, false) || !wamp.IsRealmTemplate(t.Pattern) {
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

// find is the realm of that name: one that is open, or one that admit may open, or nil.
func (r *Realms) find(name []byte) *Realm {
	p := r.policy.Load()
	if x := r.get(name); x != nil && !x.Freed() || len(p.templates) == 0 {
		return x
	}
	if c := p.fromTemplate(string(name)); c != nil {
		x := newRealm(*c, p)
		x.templated = true
		return x
	}
	return nil
}

// fromTemplate is the configuration of a realm on demand, nil where no template fits.
func (p *policy) fromTemplate(name string) *RealmConfig {
	t := p.template(name)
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

// template is the first that fits the name, or nil.
func (p *policy) template(name string) *RealmTemplate {
	for i := range p.templates {
		if wamp.RealmFits(p.templates[i].Pattern, name) {
			return &p.templates[i]
		}
	}
	return nil
}

// enter returns the pinned realm for a session that has authenticated, and opens it if necessary. x is what find returned
// at HELLO. The result is nil if there are too many realms. Any goroutine may call it.
func (r *Realms) enter(x *Realm) *Realm {
	for x != nil {
		if x = r.admit(x, r.max); x == nil || x.pin() {
			break
		}
		x = r.find(wamp.Octets(x.Name)) // it was freed in the meantime
	}
	return x
}

// admit opens a realm that find returned, unless it or another one of its name is open. It returns nil if limit realms
// are open.
func (r *Realms) admit(x *Realm, limit int) *Realm {
	if x.Index != onDemand {
		return x
	}
	for {
		set := r.set.Load()
		if open := set.get(wamp.Octets(x.Name)); open != nil && !open.Freed() {
			return open
		}
		if len(set.list)-len(set.free) >= limit {
			return nil
		}
		if r.set.CompareAndSwap(set, set.with(x)) {
			// which changed meanwhile, and may have been too early for this realm
			if p := r.policy.Load(); p != x.under {
				p.setRights(x)
			}
			return x
		}
	}
}

// Open returns the realm of that name, opened if a template fits, or nil. It is for state that some node has accepted,
// so limits.realms does not apply: a realm that is opened later would lack that state. Any goroutine may call it.
func (r *Realms) Open(name string) *Realm {
	x := r.find(wamp.Octets(name))
	if x == nil {
		return nil
	}
	return r.admit(x, realmsMax)
}
