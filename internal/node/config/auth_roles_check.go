package config

import (
	"slices"

	"kleeblatt/internal/auth"
)

// This file keeps a role from getting every permission because its rules are missing.

// roleAssignment is a location where the configuration assigns a role to clients.
type roleAssignment struct {
	name     string
	location location
}

// recordAssignableRole records a role that an authenticator or a token may assign, and returns its
// trimmed name.
func (r *yamlReader) recordAssignableRole(at location, name string) string {
	name = trimInvisibleSpace(name)
	r.parser.roleAssignments = append(r.parser.roleAssignments, roleAssignment{name: name, location: at})
	return name
}

// hasRules reports whether any role has rules or an authorizer, in any realm.
func (c *Config) hasRules() bool {
	return anyHasRules(c.Roles) || slices.ContainsFunc(c.Realms, func(r Realm) bool { return anyHasRules(r.Roles) })
}

func anyHasRules(roles []Role) bool {
	return slices.ContainsFunc(roles, func(r Role) bool { return r.isRestricted() })
}

// listedRoles returns the entries under roles, followed by those of the realms.
func (p *parser) listedRoles() []Role {
	roles := slices.Clone(p.config.Roles)
	for _, x := range p.realmRoles {
		roles = append(roles, x.roles...)
	}
	return roles
}

// needsRules reports whether every role must have rules or an authorizer. A node can do without
// them only if it treats all clients alike: it has no rules at all, and admits either only
// anonymous clients or only the users in its file, all in the same role.
func (p *parser) needsRules() bool {
	c := &p.config
	if len(p.locationsByKey["unlisted_roles"]) > 0 {
		return c.UnlistedRoles == RefuseUnlisted
	}

	listed := p.listedRoles()
	roles := c.AnonymousRoles()
	admitsUnknownUsers := len(c.JWT)+len(c.Authenticators) > 0
	hasGuestsAndUsers := len(roles) > 0 && len(c.Users) > 0
	if anyHasRules(listed) || admitsUnknownUsers || hasGuestsAndUsers {
		return true
	}

	for _, u := range c.Users {
		roles = append(roles, u.Role)
	}
	isOtherRole := func(name string) bool { return len(roles) == 0 || name != roles[0] }
	if slices.ContainsFunc(roles, isOtherRole) {
		return true
	}

	// An embedding program can give its own users any role under roles or login_roles.
	programRoles := append(roleNames(listed), c.GivenRoles()...)
	return p.isEmbedded && slices.ContainsFunc(programRoles, isOtherRole)
}

func roleNames(roles []Role) (names []string) {
	for _, r := range roles {
		if !slices.Contains(names, r.Name) {
			names = append(names, r.Name)
		}
	}
	return names
}

// validateRoles rejects the roles that could do everything because their rules are missing. It must
// run before denyUnlistedRoles, because it checks the roles as they are written.
func (p *parser) validateRoles() {
	c := &p.config
	needsRules := p.needsRules()
	listed := roleNames(p.listedRoles())

	assignments := slices.Clone(p.roleAssignments)
	for _, name := range c.AnonymousRoles() {
		assignments = append(assignments, roleAssignment{name: name, location: p.locationOf("anonymous", 0)})
	}

	var assigned []string
	for _, a := range assignments {
		if a.name == "" || slices.Contains(assigned, a.name) {
			continue
		}

		assigned = append(assigned, a.name)
		if !slices.Contains(listed, a.name) {
			p.reportUnlistedRole(a, listed, needsRules)
		}
	}

	p.rejectEntriesWithoutRules(needsRules)
	p.warnOfUnassignedRoles(listed, append(assigned, c.Postgres.Role))
}

// adviceForMissingRules returns the lines that give a role some, no or all permissions.
func adviceForMissingRules(role string) string {
	name := escapeForError(role)
	return "add its rules under roles, as in " + name + ": [{uri: app., match: prefix, allow: [call, subscribe]}]. " +
		"To allow nothing, write " + name + ": [], and to allow everything, " + name + ": [" + allowAllRule + "]"
}

// reportUnlistedRole reports the first assignment of a role that has no entry.
func (p *parser) reportUnlistedRole(a roleAssignment, listed []string, needsRules bool) {
	c := &p.config
	name := escapeForError(a.name)
	isDefaultRole := a.name == c.Anonymous && !c.AnonymousSaid

	similar := ""
	if meant := didYouMean(a.name, listed); meant != "" {
		similar = " (" + meant[len("; "):] + ")"
	}

	switch {
	case c.UnlistedRoles == RefuseUnlisted:
		p.addWarning(a.location, "role %s may do nothing, because it is not listed under roles%s", name, similar)
	case resemblesOff(a.name):
		p.addProblem(a.location,
			"the name of role %s suggests that it has no permissions, but it could do everything: list it "+
				"under roles, as %[1]s: [] to deny everything", name)
	case !needsRules:
		// The node treats all clients alike, or has unlisted_roles: allow.
	case isDefaultRole && p.isEmbedded && len(c.Listen) == 0:
		// Without a listener, only the program itself can connect without a login.
	case isDefaultRole:
		at := a.location
		if len(listed) > 0 {
			at = p.locationOfRole(listed[0])
		}
		p.addProblem(at, "clients without a login get the role %s, which has no rules%s, "+
			"so they could do everything: set anonymous: off, or %s", name, similar, adviceForMissingRules(a.name))
	default:
		p.addProblem(a.location, "role %s is not listed under roles%s, so it could do everything: %s",
			name, similar, adviceForMissingRules(a.name))
	}
}

// rejectEntriesWithoutRules rejects the roles whose entries have only other settings, such as
// limits.
func (p *parser) rejectEntriesWithoutRules(needsRules bool) {
	c := &p.config
	const advice = "add rules to its entry, as in rules: [{uri: app., match: prefix, allow: [call, subscribe]}]. " +
		"To allow nothing, write rules: [], and to allow everything, rules: [" + allowAllRule + "]"
	for _, r := range c.Roles {
		if needsRules && !r.isRestricted() {
			p.addProblem(p.roleLocations[r.Name],
				"role %s has neither rules nor an authorizer, so it could do everything: %s",
				escapeForError(r.Name), advice)
		}
	}

	for _, x := range p.realmRoles {
		for _, r := range x.roles {
			at := x.locationsByRole[r.Name]

			// Not even unlisted_roles: allow lets an entry lift the global rules by omission.
			if (needsRules || c.restrictsRole(r.Name)) && !r.isRestricted() {
				p.addProblem(at, "role %s could do everything in realm %s, because its entry there has neither rules "+
					"nor an authorizer, and inherits none: %s", escapeForError(r.Name), escapeForError(x.realm), advice)
			}
		}
	}
}

func (p *parser) warnOfUnassignedRoles(listed, assigned []string) {
	if len(p.config.Authenticators) > 0 || p.isEmbedded {
		return // an authenticator or the program may assign the roles that seem unused
	}

	for _, name := range listed {
		if !slices.Contains(assigned, name) {
			p.addWarning(p.locationOfRole(name), "role %s has rules but is not assigned to any client%s",
				escapeForError(name), didYouMean(name, assigned))
		}
	}
}

// locationOfRole returns the location of a role's global entry, or else of its first one in a
// realm.
func (p *parser) locationOfRole(name string) location {
	at, isFound := p.roleLocations[name]
	for _, x := range p.realmRoles {
		if !isFound {
			at, isFound = x.locationsByRole[name]
		}
	}
	return at
}

// denyUnlistedRoles adds a global entry that allows nothing for two kinds of roles without one:
//
//   - A role that only realms list. That holds even if the --realm flag has replaced those realms.
//   - With "unlisted_roles: refuse", every other role in use. These are known, because
//     authenticators and tokens may assign only roles that the file mentions.
func (p *parser) denyUnlistedRoles() {
	c := &p.config
	names := roleNames(p.listedRoles())
	if c.UnlistedRoles == RefuseUnlisted {
		names = append(names, c.AnonymousRoles()...)
		for _, u := range c.Users {
			names = append(names, u.Role)
		}
		names = append(names, c.GivenRoles()...)
	}

	for _, name := range names {
		if name != "" && c.findRole(name) == nil {
			c.Roles = append(c.Roles, Role{Name: name, Rules: []auth.Rule{}})
		}
	}
}
