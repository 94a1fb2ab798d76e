package config

import (
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

// A reload never widens access because a section is missing. Intentional removals must be explicit.
func TestCheckReload(t *testing.T) {
	const was = `anonymous: public
users:
  - {authid: joe, role: backend, ticket: x}
  - {authid: ann, role: meter, ticket: x}
roles:
  backend: {authorizer: com.ask}
  meter: [{uri: com.meter, allow: call}]
  public: []
`
	const guest = "anonymous: guest\nroles:\n  guest: [{uri: com.pub, allow: call}]"
	with := func(old, now string) string {
		if !strings.Contains(was, old) {
			t.Fatalf("there is no %q", old)
		}
		return strings.Replace(was, old, now, 1)
	}
	users, roles, _ := strings.Cut(was, "roles:\n")
	roles = "roles:\n" + roles
	for _, c := range []struct{ what, was, now, want string }{
		{"the same", was, was, ""},
		{"other rules", was, with("com.meter", "com.other"), ""},
		{"less users", was, with("  - {authid: ann, role: meter, ticket: x}\n", ""), ""},
		{
			"rules of a role that nobody has any more", was,
			strings.Replace(with("  - {authid: ann, role: meter, ticket: x}\n", ""),
				"  meter: [{uri: com.meter, allow: call}]\n", "", 1), "",
		},
		{"another role", was, with("role: backend", "role: admin"), ""},
		{"no roles", was, users, "role backend no longer has rules"},
		{"no roles", was, users, "role meter no longer has rules"},
		{"no roles", was, users, "role public no longer has rules"},
		{
			"a role without rules", was, with("meter: [{uri: com.meter, allow: call}]", "meter: {}"),
			`role meter no longer has rules, so it could do everything: restore its rules, or allow everything explicitly with meter: [{uri: ""`,
		},
		{"all is allowed", was, with("meter: [{uri: com.meter, allow: call}]", "meter: ["+allowAllRule+"]"), ""},
		{"no users", was, "anonymous: public\n" + roles, "users is missing"},
		{"no users, on purpose", was, "anonymous: public\nusers: []\n" + roles, ""},
		{"nobody to ask", "authenticator: com.who\n", "name: n1\n", "users is missing"},
		{"users for an authenticator", "authenticator: com.who\n", "users: [{authid: joe, role: r, ticket: x}]\n", ""},
		{"a comment alone", "users: [{authid: joe, role: r, ticket: x}]\n", "# users:\n", "users is missing"},
		{
			"unlisted roles open", "unlisted_roles: refuse\nusers: [{authid: joe, role: r, ticket: x}]\n",
			"users: [{authid: joe, role: r, ticket: x}]\n", "role r no longer has rules",
		},
		{
			"a user's realms", "users: [{authid: joe, role: r, realms: realm1, ticket: x}]",
			"users: [{authid: joe, role: r, ticket: x}]", "user joe no longer has realms",
		},
		{
			"an authenticator's realms", "authenticator: {procedure: com.who, realms: [realm1]}",
			"authenticator: com.who", "authenticator com.who no longer has realms",
		},
		{
			"an authenticator's other realms", "authenticator: {procedure: com.who, realms: [realm1]}",
			"authenticator: {procedure: com.who, realms: [a]}\nrealm: a", "",
		},
		{"an authenticator for all realms", "authenticator: com.who", "authenticator: com.who\nname: x", ""},
		{
			"all, and anonymous clients had rules", guest, "{}",
			"anonymous is missing, so anyone could join and do everything: restore anonymous: guest,",
		},
		{"all but a comment", guest, "# my node", "anonymous is missing"},
		{"all but a name", guest, "name: x", "anonymous is missing"},
		{"the key anonymous", guest, "roles: {guest: [{uri: com.pub, allow: call}]}", "anonymous is missing"},
		{"the roles", guest, "anonymous: guest", "role guest no longer has rules"},
		{"the roles, with another name", guest, "anonymous: visitor", "role visitor has no rules"},
		{"the rules for another name", guest, guest + "\n  other: []\n" + "x-old: 1", ""},
		{
			"anonymous clients get a role without rules", guest,
			strings.Replace(guest, "anonymous: guest", "anonymous: visitor", 1), "role visitor has no rules",
		},
		{"anonymous clients may do everything on purpose", guest, "roles: {anonymous: [" + allowAllRule + "]}", ""},
		{"nobody had rules", "name: x", "{}", ""},
		{
			"anonymous clients come in on purpose", "users: [{authid: joe, role: r, ticket: x}]",
			"users: []\nanonymous: guest", "",
		},
		{"the rules of unlisted roles", "unlisted_roles: refuse\nanonymous: guest", "{}", "anonymous is missing"},
		{
			"roles, and a user has another one", was, "users: [{authid: joe, role: admin, ticket: x}]",
			"role admin has no rules",
		},
		{
			"roles, and there is a new user", was, "users: [{authid: zoe, role: admin, ticket: x}]",
			"role admin has no rules",
		},
		{
			"roles, and an authenticator gives one", was, "authenticator: {procedure: com.who, roles: admin}",
			"role admin has no rules",
		},
		{"no file", "", "", ""},
	} {
		a := mustParse(t)
		b := mustParse(t)
		if c.was != "" {
			a = fromText(t, c.was)

			// Without this flag, most of these files would not even be valid.
			b = mustParse(t, "--config", testutil.TempFile(t, "k.yaml", c.now), "--unlisted-roles", "allow")
		}
		switch err := a.MayBecome(&b); {
		case c.want == "" && err != nil:
			t.Errorf("%s: the reload was refused, want it accepted: %v", c.what, err)
		case c.want != "" &&
			(err == nil || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), "k.yaml: ")):
			t.Errorf("%s: %v, not: %s", c.what, err, c.want)
		}
	}
}

// A file truncated at any byte grants no additional access: either it is rejected, or each
// remaining user keeps its role and rules.
func TestTruncatedFileGrantsNothing(t *testing.T) {
	const text = `roles:
  meter: [{uri: com.meter, allow: call}]
  m: [{uri: com.m, allow: call}]
realms: {realm1: {}, bank: {}}
users:
  - authid: joe
    role: meter
    ticket: secret
    realms: [realm1]
  - authid: ann
    ticket: secret
    realms: realm1
    role: meter
`
	was := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", text))
	taken := 0
	for i := range len(text) {
		now, err := parse([]string{"--config", testutil.TempFile(t, "k.yaml", text[:i])}, testEnv())
		if err != nil || was.MayBecome(&now) != nil {
			continue
		}
		taken++
		if now.Anonymous != "" || len(now.Users) == 0 {
			t.Errorf("anonymous clients are allowed after reloading %q", text[:i])
		}
		for _, u := range now.Users {
			if u.Role != "meter" || len(u.Realms) != 1 || now.findRole(u.Role) == nil ||
				!now.findRole(u.Role).isRestricted() {
				t.Errorf("%+v after %q", u, text[:i])
			}
		}
	}
	if taken == 0 {
		t.Error("no truncated file was accepted, so the test checked nothing")
	}
}
