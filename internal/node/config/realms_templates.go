package config

import (
	"slices"
	"strconv"
	"strings"
)

// checkTemplateOptions rejects the realm with index i if its own entry omits an option with which
// its template protects data or access. The entry does not inherit such an option, because that
// could widen the access that an existing file grants.
func (p *parser) checkTemplateOptions(i int) {
	r := &p.config.Realms[i]
	t := p.config.templateFor(r.Name)
	if t == nil || r.Template() {
		return
	}

	durableDanger := "its data would not be stored"
	if r.Durable {
		durableDanger = "its data would be written to disk"
	}

	var dangers, lines []string
	for _, o := range []struct {
		isOmitted    bool
		line, danger string
	}{
		{
			t.Durable != r.Durable && !p.realmHasOption(i, "durable"),
			"durable: " + strconv.FormatBool(t.Durable), durableDanger,
		},
		{
			t.RetainFor > 0 && r.RetainFor == 0,
			"retain_for: " + formatRetainFor(t.RetainFor), "its retained events would never expire",
		},
		{
			t.NoPassthru && !p.realmHasOption(i, "no-passthru"),
			"no_passthru: true", "it would accept payloads that the router cannot inspect",
		},
		{
			t.Disclose != DiscloseOnRequest && r.Disclose == DiscloseOnRequest,
			"disclose: " + string(t.Disclose), "its clients would decide who is disclosed",
		},
		{
			t.LoginRoles != nil && r.LoginRoles == nil,
			"login_roles: " + yamlList(t.LoginRoles), "every role could join it",
		},
		{
			p.rolesOf(t.Name) != nil && p.rolesOf(r.Name) == nil,
			"the template's roles (or roles: {} for none)", "only the global roles would apply",
		},
	} {
		if o.isOmitted {
			dangers = append(dangers, o.danger)
			lines = append(lines, o.line)
		}
	}

	if lines != nil {
		p.addProblem(p.locationOf("realm", i),
			"realm %s has its own entry and inherits nothing from its template %s, so %s: add %s to the entry, "+
				"or merge the template into it with <<",
			escapeForError(r.Name), escapeForError(t.Name), strings.Join(dangers, ", and "),
			strings.Join(lines, " and "))
	}
}

// warnOfTemplateOnlyLogins warns if a realm has its own entry in the configuration, but token
// issuers, users or authenticators list only a template that matches the realm's name. The clients
// that they authenticate cannot log in to that realm. The node warns instead of admitting those
// clients, because a configuration may rely on this behavior to keep clients out.
func (p *parser) warnOfTemplateOnlyLogins() {
	c := &p.config
	var issuers, users, authenticators []string
	for i := range c.JWT {
		issuers = append(issuers, c.JWT[i].Realms...)
	}
	for i := range c.Users {
		users = append(users, c.Users[i].Realms...)
	}
	for i := range c.Authenticators {
		authenticators = append(authenticators, c.Authenticators[i].Realms...)
	}

	for i, r := range c.Realms {
		t := c.templateFor(r.Name)
		if t == nil || r.Template() {
			continue
		}

		warn := func(kind string, realms []string) {
			if slices.Contains(realms, t.Name) && !slices.Contains(realms, r.Name) {
				p.addWarning(p.locationOf("realm", i),
					"realm %s has its own entry, so the %s that list only its template %s do not apply to it: "+
						"to let their clients in, add %[1]s to their realms",
					escapeForError(r.Name), kind, escapeForError(t.Name))
			}
		}
		warn("jwt issuers", issuers)
		warn("users", users)
		warn("authenticators", authenticators)
	}
}
