package config

import (
	"cmp"
	"slices"

	"github.com/goccy/go-yaml/ast"
)

// realmRoles holds the roles that the configuration file defines for one realm, under
// realms.NAME.roles.
type realmRoles struct {
	realm           string
	roles           []Role
	locationsByRole map[string]location // the location of each role's entry, by role name
	node            ast.Node
}

// readRealmRoles reads the roles of a realm. It sorts them, so that their order in the file does
// not affect the checksums of Config.Shared.
func (r *yamlReader) readRealmRoles(at location, n ast.Node) *realmRoles {
	x := &realmRoles{node: n}
	x.roles, x.locationsByRole = r.readRoles(at, n)
	slices.SortFunc(x.roles, func(a, b Role) int { return cmp.Compare(a.Name, b.Name) })
	return x
}

// rolesOf returns the roles that the configuration file defines for a realm, or nil.
func (p *parser) rolesOf(realm string) *realmRoles {
	if i := slices.IndexFunc(p.realmRoles, func(x *realmRoles) bool { return x.realm == realm }); i >= 0 {
		return p.realmRoles[i]
	}
	return nil
}

// assignRealmRoles copies the roles under realms.NAME.roles into their realms.
func (p *parser) assignRealmRoles() {
	c := &p.config
	for _, x := range p.realmRoles {
		if r := findRealm(c.Realms, x.realm); r != nil {
			r.Roles = x.roles
		}

		for _, role := range x.roles {
			at := x.locationsByRole[role.Name]
			if a := role.Authorizer; a != nil && a.Realm != "" && !p.servesRealm(a.Realm) {
				p.addProblem(at, "role %s uses an authorizer in realm %s, which this node does not serve",
					escapeForError(role.Name), escapeForError(a.Realm))
			}
		}
	}
}

// withRealmRoles returns a view of the configuration in which the roles of the realm r take
// precedence over the global roles of the same names. If r is nil, it returns c.
func (c *Config) withRealmRoles(r *Realm) *Config {
	if r == nil {
		return c
	}
	in := *c
	in.Roles = slices.Concat(r.Roles, c.Roles) // findRole returns the first match
	return &in
}
