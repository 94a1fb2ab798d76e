package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"kleeblatt/internal/wamp"
)

// realmsKey is the top-level YAML key that maps realm names to their options. It has no
// command-line flag, and is an alternative to the "realm" option.
const realmsKey = "realms"

var realmKeys = []string{
	"name", "strict", "strict_uri", "no_passthru", "conflict", "disclose", "like", "retain_for", "durable", "barrier",
	"limits", "login_roles", "roles",
}

// Template reports whether r is a realm template, whose name is a pattern, rather than a single
// realm.
func (r *Realm) Template() bool { return wamp.IsRealmTemplate(r.Name) }

// readRealms reads the value of the YAML key "realms". The value is either a mapping such as {NAME:
// {strict: true}, NAME: {}}, or anything that the option "realm" accepts, such as [NAME, NAME].
func (r *yamlReader) readRealms(at location, n ast.Node) {
	m, ok := n.(ast.MapNode)
	if _, null := n.(*ast.NullNode); null {
		r.parser.addProblem(at,
			"realms takes a list of names, [NAME, NAME], or names with options: NAME: {strict: true}")
		return
	}
	if !ok {
		r.readEntry("realm", at, n)
		return
	}

	seen := map[string]bool{}
	for it := m.MapRange(); it.Next(); {
		name, at := r.readKey(it.KeyValue())
		switch {
		case name == "":
			continue
		case seen[name]:
			r.parser.addProblem(at, "realms.%s is specified twice", name)
		default:
			seen[name] = true
			if _, null := it.Value().(*ast.NullNode); null {
				r.addRealm(name, at, "")
			} else if m, ok := it.Value().(ast.MapNode); ok {
				r.readRealmOptions(name, at, m)
			} else {
				r.parser.addProblem(at, "realms.%s takes a mapping; use {} for no options", name)
			}
		}
	}
}

// readRealmOptions reads the options of a realm. The value parameter is the realm's name, or "" if
// the mapping itself contains the name, as in {name: NAME, strict: true}.
func (r *yamlReader) readRealmOptions(value string, at location, m ast.MapNode) {
	flags := ""
	var limits SessionLimits
	var roles *realmRoles
	var loginRoles []string

	known := realmKeys
	if value != "" {
		known = known[1:]
	}

	for it := m.MapRange(); it.Next(); {
		k, kat := r.readKey(it.KeyValue())
		s, ok := scalarText(it.Value())
		switch {
		case k == "":
			continue
		case !slices.Contains(known, k):
			r.parser.addProblem(kat, "unknown realm key %s%s", escapeForError(k), unknownNameAdvice(k, known))
		case k == "limits":
			limits = r.readSessionLimits(it.Value())
		case k == "login_roles" && loginRoles != nil:
			r.parser.addProblem(kat, "login_roles is specified twice in this realm: merge them")
		case k == "login_roles":
			loginRoles = r.readStrings(k, kat, it.Value())
			for i, name := range loginRoles {
				loginRoles[i] = r.recordAssignableRole(kat, name)
			}
		case k == rolesKey && roles != nil:
			r.parser.addProblem(kat, "roles is specified twice in this realm: merge them")
		case k == rolesKey:
			roles = r.readRealmRoles(kat, it.Value())
		case !ok:
			r.parser.addProblem(kat, "%s takes one value, not a list or a mapping", k)
		case k == "name":
			value = s
		case k == "conflict":
			if s != string(ConflictRevoke) && s != string(ConflictStandby) {
				r.parser.addProblem(kat, "conflict: %s is not %s or %s",
					quoteForError(s), ConflictRevoke, ConflictStandby)
			} else {
				flags += ",conflict=" + s
			}
		case k == "disclose":
			if !slices.Contains(discloseValues, Disclose(s)) {
				r.parser.addProblem(kat,
					"disclose: %s is not %s, %s or %s; without this key, callers and publishers are disclosed at "+
						"their own request", quoteForError(s), DiscloseNever, DiscloseAlways, DiscloseByRules)
			} else {
				flags += ",disclose=" + s
			}
		case k == "retain_for":
			if _, err := parseRetainFor(s); err != nil {
				r.parser.addProblem(kat, "retain_for: %v", err)
			} else {
				flags += ",retain-for=" + s
			}
		case k == "barrier":
			if _, err := parseBarrierTimeout(s); err != nil {
				r.parser.addProblem(kat, "barrier: %v", err)
			} else {
				flags += ",barrier=" + s
			}
		case k == "like":
			if s != LikeCrossbar {
				r.parser.addProblem(kat, "like: %s is not %s; remove the key for the default behavior",
					quoteForError(s), LikeCrossbar)
			} else {
				flags += ",like=" + s
			}
		default:
			on := false
			if err := setBool(&on, s); err != nil {
				r.parser.addProblem(kat, "%s: %v", k, err)
			}
			flags += "," + strings.ReplaceAll(k, "_", "-") + "=" + strconv.FormatBool(on)
		}
	}

	r.parser.realmLimits[value] = limits
	r.parser.realmLoginRoles[value] = loginRoles
	if roles != nil {
		roles.realm = value
		r.parser.realmRoles = append(r.parser.realmRoles, roles)
	}

	r.addRealm(value, at, flags)
}

// maxBarrierTimeout is the limit of the option x_barrier, for which a realm's barrier is the
// default.
const maxBarrierTimeout = time.Minute

// parseBarrierTimeout parses a realm's barrier. It returns 0 for "off".
func parseBarrierTimeout(v string) (time.Duration, error) {
	if v == "off" {
		return 0, nil
	}

	d, err := time.ParseDuration(v)
	if err != nil || (d != 0 && d < ms) || d > maxBarrierTimeout {
		return 0, fmt.Errorf("%s is not off or a duration from %s to %s (units: ms, s or m)",
			quoteForError(v), ms, maxBarrierTimeout)
	}
	return d, nil
}

func (r *yamlReader) addRealm(name string, at location, flags string) {
	if strings.Contains(name, ",") {
		r.parser.addProblem(at, "%s is not a valid realm name", quoteForError(name))
		return
	}
	r.assignments = append(r.assignments,
		optionAssignment{option: findOption("realm"), value: name + flags, location: at})
}

// assignRealmLimits gives each realm the limits and login roles that the file specifies for it.
func (p *parser) assignRealmLimits() {
	for i := range p.config.Realms {
		r := &p.config.Realms[i]
		r.Limits = p.realmLimits[r.Name]
		r.LoginRoles = p.realmLoginRoles[r.Name]
	}
}

// realmHasOption reports whether the realm with index i has an option, whatever its value. The
// option is spelled as in the flag --realm.
func (p *parser) realmHasOption(i int, option string) bool {
	values := p.rawValues["realm"]
	if i >= len(values) { // the default realm
		return false
	}

	return slices.ContainsFunc(strings.Split(values[i], ",")[1:], func(flag string) bool {
		key, _, _ := strings.Cut(flag, "=")
		return key == option
	})
}

// makeRealmsDurable applies the default of the option durable.
func (p *parser) makeRealmsDurable() {
	c := &p.config
	// The directory of a disposable node ends with it.
	if c.Data == "" || c.Cluster.Disposable {
		return
	}

	for i := range c.Realms {
		if !p.realmHasOption(i, "durable") {
			c.Realms[i].Durable = true
			c.Realms[i].DurableByDefault = true
		}
	}
}

// HasDurableRealm reports whether one of the realms or templates is durable.
func HasDurableRealm(realms []Realm) bool {
	return slices.ContainsFunc(realms, func(r Realm) bool { return r.Durable })
}

// validateRealms checks the list of realms, and the realms that the bridge and the users refer to.
func (p *parser) validateRealms() {
	c := &p.config
	seen := map[string]bool{}
	for i, r := range c.Realms {
		if seen[r.Name] {
			p.addProblem(p.locationOf("realm", i), "realm %s is specified twice", r.Name)
		}
		seen[r.Name] = true

		p.checkTemplateOptions(i)
		if r.Durable && c.Data == "" {
			p.addProblem(p.locationOf("realm", i), "realm %s is durable, so the node needs a data directory: set data",
				r.Name)
		}
	}

	if len(c.Realms) == 0 {
		p.addProblem(p.locationOf("realm", 0), "list at least one realm")
	}
	if c.Bridge != "" && (!p.servesRealm(c.Bridge) || wamp.IsRealmTemplate(c.Bridge)) {
		p.addProblem(p.locationOf("bridge", 0), "the HTTP bridge uses realm %s, which this node does not serve",
			c.Bridge)
	}

	for i, u := range c.Users {
		for _, name := range u.Realms {
			if !p.servesRealm(name) {
				p.addProblem(p.userLocations[i], "user %s lists realm %s, which this node does not serve",
					escapeForError(u.AuthID), escapeForError(name))
			}
		}
	}
}

// servesRealm reports whether name is a configured realm or template, or matches a template.
func (p *parser) servesRealm(name string) bool { return p.config.realmFor(name) != nil }
