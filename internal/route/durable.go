package route

import "slices"

// Durable reports whether a realm, which need not be open, is stored on disk.
func (p *Policy) Durable(realm string) bool {
	if c := p.configs[realm]; c != nil {
		return c.Durable
	}
	t := p.template(realm)
	return t != nil && t.Durable
}

// DurableRealms returns the sorted names of the durable realms and templates.
func (p *Policy) DurableRealms() (names []string) {
	for name, c := range p.configs {
		if c.Durable {
			names = append(names, name)
		}
	}
	for i := range p.templates {
		if t := &p.templates[i]; t.Durable {
			names = append(names, t.Pattern)
		}
	}
	slices.Sort(names)
	return names
}
