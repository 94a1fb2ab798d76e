package config

import (
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

const tellerFile = `users: [{authid: joe, role: teller, ticket: x}]
realms:
  shop: {}
  bank: {roles: {teller: [{uri: com.bank., match: prefix, allow: call}]}}
`

func TestCheckOfRealmRoles(t *testing.T) {
	for _, c := range []struct{ old, now, problem, warning string }{
		{},
		{old: "allow: call", now: "allow: cal", problem: `k.yaml:4: allow: "cal" is not one of`},
		{old: "{roles: {", now: "{roles: {teller: [], ", problem: "roles.teller is specified twice"},
		{old: "{roles: {", now: "{roles: {}, roles: {", problem: "roles is specified twice in this realm"},
		{old: "shop: {}", now: "shop: {roles: [teller]}", problem: "k.yaml:3: roles takes a mapping"},
		{
			old:     "role: teller",
			now:     "role: teler",
			problem: "role teler is not listed under roles (did you mean teller?)",
		},
		{
			old:     "shop: {}",
			now:     "shop: {roles: {teller: {authorizer: {procedure: a.b, realm: c}}}}",
			problem: "k.yaml:3: role teller uses an authorizer in realm c",
		},
		{old: "shop: {}", now: "shop: {roles: {clerk: []}}", warning: "role clerk has rules but is not assigned"},
		{
			old:     "shop: {}",
			now:     "shop: {roles: {teller: {limits: {calls: 1}}}}",
			problem: "k.yaml:3: role teller could do everything in realm shop",
		},
	} {
		cfg, err := Parse([]string{
			"--config", testutil.TempFile(t, "k.yaml", strings.Replace(tellerFile, c.old, c.now, 1)),
		})
		if (err == nil) != (c.problem == "") || (err != nil && !strings.Contains(err.Error(), c.problem)) {
			t.Errorf("%s: got %v, want %q", c.now, err, c.problem)
		}
		if got := strings.Join(cfg.Warnings, "\n"); (got == "") != (c.warning == "") ||
			!strings.Contains(got, c.warning) {
			t.Errorf("%s: got the warnings %q, want %q", c.now, got, c.warning)
		}
	}
}

func TestRealmRoleStaysRestrictedWhenAFlagReplacesTheRealms(t *testing.T) {
	if c := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", tellerFile),
		"--realm", "shop"); !c.restrictsRole("teller") {
		t.Error("teller may do everything in shop")
	}
}

func TestRealmRolesAreShownAndCompared(t *testing.T) {
	sum := func(text string) uint64 {
		c := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", text))
		return c.Shared(nil)["realms"]
	}
	_, realms, _ := strings.Cut(tellerFile, "\n") // check hides the ticket
	realms += "anonymous: teller"
	_, shown, err := Check([]string{"--config", testutil.TempFile(t, "k.yaml", realms)})
	if err != nil {
		t.Fatal(err)
	}
	if sum(shown) != sum(tellerFile) {
		t.Errorf("check --show loses the roles:\n%s", shown)
	}
	if sum(strings.Replace(tellerFile, "com.bank.", "com.", 1)) == sum(tellerFile) {
		t.Error("other rules have the same checksum")
	}
	if sum("anonymous: x\nrealms: {a: {roles: {x: [], y: []}}}") !=
		sum("anonymous: x\nrealms: {a: {roles: {y: [], x: []}}}") {
		t.Error("the order of the roles changes the checksum")
	}
}

func TestReloadDoesNotOpenRealmRoles(t *testing.T) {
	const (
		joe    = "users: [{authid: joe, role: teller, ticket: x}]\n"
		global = "unlisted_roles: allow\nroles: {teller: {limits: {calls: 9}}}\n"
	)
	for _, c := range []struct{ was, now, want string }{
		{tellerFile, tellerFile, ""},
		{tellerFile, joe + "realms: [shop, bank]\nroles: {teller: []}", ""},
		{joe + "realms: [shop, bank]\nroles: {teller: []}", tellerFile, ""},
		{tellerFile, tellerFile + "  new: {}", ""},
		{tellerFile, joe + "realms: [shop]", "role teller no longer has rules"},
		{global + tellerFile, global + joe + "realms: [shop]", ""},
		{global + tellerFile, global + joe + "realms: [shop, bank]", "role teller would have no rules in realm bank"},
		{global + tellerFile, global + joe + `realms: ["*"]`, "role teller would have no rules in realm bank"},
		{
			global + joe + `realms: {"t.*": {roles: {teller: []}}}`,
			global + joe + `realms: {t.a: {roles: {}}, "t.*": {roles: {teller: []}}}`, "in realm t.a",
		},
		{"realms: [shop]", "name: x", "realms is missing"},
		{"realms: [shop]", "realms: [realm1]", ""},
		{"realms: [realm1]", "name: x", ""},
	} {
		was := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", c.was))
		now := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", c.now))
		if err := was.MayBecome(&now); (err == nil) != (c.want == "") ||
			(err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("from\n%s\nto\n%s\ngot %v, want %q", c.was, c.now, err, c.want)
		}
	}
}
