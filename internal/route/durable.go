package route

import "slices"

// Durable reports whether a realm, which need not be open, is stored on disk.
func (p *Policy) Durable(realm string) bool {
	if c := p.configByRealmName[realm]; c != nil {
		return c.Durable
	}
	t := p.matchingTemplate(realm)
	return t != nil && t.Durable
}

// DurableConfig returns the configuration of a durable realm or realm template. The name is a
// realm's name or a template's pattern. It returns nil if no durable realm or template matches.
func (p *Policy) DurableConfig(name string) *RealmConfig {
	c := p.configByRealmName[name]
	at := slices.IndexFunc(p.templates, func(t RealmTemplate) bool { return t.Pattern == name })
	if c == nil && at >= 0 {
		c = &p.templates[at].RealmConfig
	} else if t := p.matchingTemplate(name); c == nil && t != nil {
		c = &t.RealmConfig
	}

	if c == nil || !c.Durable {
		return nil
	}
	return c
}

// DurableRealms returns the sorted names of the durable realms, followed by the durable templates
// in the order in which they apply.
func (p *Policy) DurableRealms() (names []string) {
	for name, c := range p.configByRealmName {
		if c.Durable {
			names = append(names, name)
		}
	}
	slices.Sort(names)

	for i := range p.templates {
		if t := &p.templates[i]; t.Durable {
			names = append(names, t.Pattern)
		}
	}
	return names
}
