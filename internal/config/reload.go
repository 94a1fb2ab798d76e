package config

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// MayBecome says why another configuration may not take the place of c while the node runs. Nothing opens
// because something is missing: a full disk or a crash leaves files that are cut off, and a slip of the hand
// takes a paragraph away.
func (c *Config) MayBecome(now *Config) error {
	var problems Problems
	fail := func(format string, a ...any) {
		problems = append(problems, Problem{At: now.File, Text: fmt.Sprintf(format, a...)})
	}
	if cutOff(c.Text, now.Text) {
		fail("is truncated at line %d, possibly because of a full disk or a crash: restore it",
			1+bytes.Count(now.Text, []byte("\n")))
	}
	if c.knowsAnybody() && !now.knowsAnybody() && !now.Guarded {
		fail("users is missing: restore it, or set users: [] to remove all users")
	}
	bounds := map[string]bool{}
	for _, u := range c.Users {
		bounds[u.AuthID] = u.Realms != nil
	}
	for _, u := range now.Users {
		if u.Realms == nil && bounds[u.AuthID] {
			fail("user %s no longer has realms, so it could join every realm: restore the list, or list all realms if "+
				"that is intended", cut(u.AuthID))
		}
	}
	for _, a := range now.Authenticators {
		if a.Realms == nil && c.asksForSome(a.Procedure) {
			fail("authenticator %s no longer has realms, so it would apply to every realm: restore the list, or list "+
				"all realms if that is intended", cut(a.Procedure))
		}
	}
	if len(c.Plugins) > 0 && !now.Judged {
		fail("plugins is missing, so messages would no longer be checked: restore it, or set plugins: [] to remove all plugins")
	}
	for _, problem := range c.loosenedIssuers(now) {
		fail("%s: restore the key, or restart the node if that is intended", problem)
	}
	for _, name := range c.freed(now) {
		switch {
		case c.bounds(name):
			fail("role %s no longer has rules, so it could do everything: restore its rules, or allow everything "+
				"explicitly with %s: [%s]", cut(name), cut(name), everything)
		case name == now.Anonymous && !now.AnonymousSaid:
			fail("anonymous is missing, so anyone could join and do everything: restore anonymous: %s, or set "+
				"anonymous: %s and add %s: [%s] under roles",
				cut(c.Anonymous), cut(name), cut(name), everything)
		default:
			fail("role %s has no rules, but is now assigned to clients that were restricted or could not join: list it "+
				"under roles, as %s: [%s] if it may do everything", cut(name), cut(name), everything)
		}
	}
	c.realmsMayBecome(now, fail)
	if len(problems) == 0 {
		return nil
	}
	return problems
}

// everything is the rule for a role that may do all that a role without rules may.
const everything = `{uri: "", match: prefix, allow: [call, register, publish, subscribe]}`

// freed are the roles without rules that now gives to those who had rules before or could not join, where
// that comes of something that is missing: the rules of the role, those of the role that they had, or all
// rules. A user who gets another role while the rules of the old one stay has it on purpose. Strangers who
// had rules keep some.
func (c *Config) freed(now *Config) (out []string) {
	ruled := func(r Role) bool { return r.ruled() }
	allLost := slices.ContainsFunc(c.Roles, ruled) && !slices.ContainsFunc(now.Roles, ruled)
	give := func(name, before string) {
		if name == "" || now.bounds(name) || slices.Contains(out, name) {
			return
		}
		wasFree := before != "" && !c.bounds(before)
		oldLost := c.bounds(before) && (!now.bounds(before) || name == now.Anonymous)
		if c.bounds(name) || !wasFree && (allLost || oldLost) {
			out = append(out, name)
		}
	}
	before := map[string]string{}
	for _, u := range c.Users {
		before[u.AuthID] = u.Role
	}
	for _, u := range now.Users {
		give(u.Role, before[u.AuthID])
	}
	for _, name := range now.GivenRoles() {
		if slices.Contains(c.GivenRoles(), name) {
			give(name, name)
		} else {
			give(name, "")
		}
	}
	give(now.Anonymous, c.Anonymous)
	return out
}

// bounds says whether the role has rules.
func (c *Config) bounds(role string) bool {
	r := c.role(role)
	return r != nil && r.ruled()
}

// asksForSome says whether the authenticator is there and asked for some realms alone.
func (c *Config) asksForSome(procedure string) bool {
	there := false
	for _, a := range c.Authenticators {
		if a.Procedure == procedure {
			if there = true; a.Realms == nil {
				return false
			}
		}
	}
	return there
}

// ruled says whether something bounds what the role may do.
func (r *Role) ruled() bool { return r.Rules != nil || r.Authorizer != nil }

// cutOff says whether a file has lost its end, and with it the end of its last line. A person who removes
// lines leaves whole ones.
func cutOff(was, is []byte) bool {
	return len(is) > 0 && len(is) < len(was) && bytes.HasPrefix(was, is) &&
		strings.ContainsRune("\r\n", rune(was[len(was)-1])) && !strings.ContainsRune("\r\n", rune(is[len(is)-1]))
}
