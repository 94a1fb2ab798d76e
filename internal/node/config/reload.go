package config

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// MayBecome returns an error if a reload must not replace the running configuration c with the
// configuration next. It rejects omissions that would grant more access, because a full disk or a
// crash can truncate the file, and an editing mistake can delete a block.
func (c *Config) MayBecome(next *Config) error {
	var problems Problems
	fail := func(format string, a ...any) {
		problems = append(problems, Problem{Location: next.File, Text: fmt.Sprintf(format, a...)})
	}

	if isTruncatedMidLine(c.Text, next.Text) {
		fail("is truncated at line %d, possibly because of a full disk or a crash: restore it",
			1+bytes.Count(next.Text, []byte("\n")))
	}
	if isTruncatedMidLine(c.IncludedText, next.IncludedText) {
		fail("includes %s, which is truncated, possibly because of a full disk or a crash: restore it",
			next.IncludedFile)
	}

	if c.hasAuthentication() && !next.hasAuthentication() && !next.Guarded {
		fail("users is missing: restore it, or set users: [] to remove all users")
	}
	for _, u := range c.usersLosingRestriction(next, func(u *User) []string { return u.Realms }) {
		fail("user %s no longer has realms, so it could join every realm: restore the list, or list all realms if "+
			"that is intended", escapeForError(u))
	}
	for _, a := range c.authenticatorsLosingRestriction(next, func(a *Authenticator) []string { return a.Realms }) {
		fail("authenticator %s no longer has realms, so it would apply to every realm: restore the list, or list "+
			"all realms if that is intended", escapeForError(a))
	}

	if c.hasKeyAsLine(next) {
		fail("has a cluster key with several lines, which would count as one new key: put each key in a file of " +
			"its own, and list them as cluster_key_file: [CURRENT, NEXT]")
	}

	c.checkListenerReload(next, fail)

	if len(c.Plugins) > 0 && !next.PluginsSaid {
		fail(
			"plugins is missing, so messages would no longer be checked: restore it, or set plugins: " +
				"[] to remove all plugins")
	}

	for _, problem := range c.lostIssuerRestrictions(next) {
		fail("%s: restore the key, or restart the node if that is intended", problem)
	}

	for _, name := range c.newlyUnrestrictedRoles(next) {
		switch {
		case c.restrictsRole(name):
			fail("role %s no longer has rules, so it could do everything: restore its rules, or allow everything "+
				"explicitly with %s: [%s]", escapeForError(name), escapeForError(name), allowAllRule)
		case name == next.Anonymous && !next.AnonymousSaid:
			fail("anonymous is missing, so anyone could join and do everything: restore anonymous: %s, or set "+
				"anonymous: %s and add %s: [%s] under roles",
				escapeForError(c.Anonymous), escapeForError(name), escapeForError(name), allowAllRule)
		default:
			fail(
				"role %s has no rules, but is now assigned to clients that were restricted or could not join: list it "+
					"under roles, as %s: [%s] if it may do everything",
				escapeForError(name), escapeForError(name), allowAllRule)
		}
	}

	c.checkRealmReload(next, fail)

	if len(problems) == 0 {
		return nil
	}
	return problems
}

// allowAllRule is the YAML text of a rule that allows every action on every URI. Error messages
// suggest it.
const allowAllRule = `{uri: "", match: prefix, allow: [call, register, publish, subscribe]}`

// newlyUnrestrictedRoles finds the roles through which a reload would grant full access by
// accident. It returns each role without rules that the new configuration assigns to clients that
// were restricted or could not join, if the cause is an omission. It counts as an omission if the
// new configuration has lost the role's rules, the rules of the client's previous role, or all
// rules.
//
// If a user gets another role while the previous role still has its rules, the change is assumed to
// be intentional. That exception does not apply to the anonymous role.
func (c *Config) newlyUnrestrictedRoles(next *Config) (out []string) {
	restricted := func(r Role) bool { return r.isRestricted() }
	allRulesRemoved := slices.ContainsFunc(c.Roles, restricted) && !slices.ContainsFunc(next.Roles, restricted)

	checkAssignment := func(name, before string) {
		if name == "" || next.restrictsRole(name) || slices.Contains(out, name) {
			return
		}

		wasUnrestricted := before != "" && !c.restrictsRole(before)
		previousRestrictionLost := c.restrictsRole(before) &&
			(!next.restrictsRole(before) || slices.Contains(next.AnonymousRoles(), name))
		if c.restrictsRole(name) || (!wasUnrestricted && (allRulesRemoved || previousRestrictionLost)) {
			out = append(out, name)
		}
	}

	before := map[string]string{}
	for _, u := range c.Users {
		before[u.AuthID] = u.Role
	}
	for _, u := range next.Users {
		checkAssignment(u.Role, before[u.AuthID])
	}

	for _, name := range next.GivenRoles() {
		if slices.Contains(c.GivenRoles(), name) {
			checkAssignment(name, name)
		} else {
			checkAssignment(name, "")
		}
	}

	checkAssignment(next.Postgres.Role, c.Postgres.Role)
	checkAssignment(next.Anonymous, c.Anonymous)
	for _, e := range slices.Concat(c.AnonymousByListener, next.AnonymousByListener) {
		checkAssignment(next.AnonymousRoleOn(e.Listener), c.AnonymousRoleOn(e.Listener))
	}
	return out
}

// restrictsRole reports whether the role is listed with rules or an authorizer.
func (c *Config) restrictsRole(role string) bool {
	r := c.findRole(role)
	return r != nil && r.isRestricted()
}

// usersLosingRestriction returns the authids of the users that lose a list of realms or listeners
// in next.
func (c *Config) usersLosingRestriction(next *Config, list func(*User) []string) []string {
	name := func(u *User) string { return u.AuthID }
	return entriesLosingRestriction(c.Users, next.Users, name, (*User).overlaps, list)
}

// authenticatorsLosingRestriction returns the procedures of the authenticators that lose a list of
// realms or listeners in next.
func (c *Config) authenticatorsLosingRestriction(next *Config, list func(*Authenticator) []string) []string {
	overlap := func(a, b *Authenticator) bool {
		return namesOverlap(a.Realms, b.Realms) && namesOverlap(a.Listeners, b.Listeners)
	}
	name := func(a *Authenticator) string { return a.Procedure }
	return entriesLosingRestriction(c.Authenticators, next.Authenticators, name, overlap, list)
}

// entriesLosingRestriction returns the names of the new entries that lack a restricting list,
// although an old entry of that name had one. Several entries may have the same name, so an entry
// is not reported if it overlaps an old one without the list.
func entriesLosingRestriction[T any](
	before, after []T,
	name func(*T) string,
	overlap func(a, b *T) bool,
	list func(*T) []string,
) (names []string) {
	old := map[string][]*T{}
	for i := range before {
		old[name(&before[i])] = append(old[name(&before[i])], &before[i])
	}

	for i := range after {
		entry := &after[i]
		hadList := slices.ContainsFunc(old[name(entry)], func(o *T) bool { return list(o) != nil })
		wasUnrestricted := slices.ContainsFunc(old[name(entry)], func(o *T) bool {
			return list(o) == nil && overlap(o, entry)
		})
		if list(entry) == nil && hadList && !wasUnrestricted {
			names = append(names, name(entry))
		}
	}
	return names
}

// isRestricted reports whether the role has rules or an authorizer.
func (r *Role) isRestricted() bool { return r.Rules != nil || r.Authorizer != nil }

// isTruncatedMidLine reports whether newText is a prefix of oldText that ends in the middle of a
// line. This indicates an incomplete write, because an operator who shortens the file deletes whole
// lines.
func isTruncatedMidLine(oldText, newText []byte) bool {
	isProperPrefix := len(newText) > 0 && len(newText) < len(oldText) && bytes.HasPrefix(oldText, newText)
	if !isProperPrefix {
		return false
	}

	oldEndsLine := strings.ContainsRune("\r\n", rune(oldText[len(oldText)-1]))
	newEndsLine := strings.ContainsRune("\r\n", rune(newText[len(newText)-1]))
	return oldEndsLine && !newEndsLine
}
