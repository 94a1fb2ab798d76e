package config

import (
	"strings"
	"testing"
)

const (
	tokenUsers  = "jwt: {secret: " + sharedSecret + ", role: customer}\n"
	backendUser = "users: [{authid: app, role: backend, ticket: x}]\n"
	someRules   = "[{uri: app., match: prefix, allow: subscribe}]"
)

// expectRefusal checks that the file is refused with an error that contains want, or that it is
// valid if want is empty.
func expectRefusal(t *testing.T, text, want string, flags ...string) {
	t.Helper()

	got := refused(t, text, flags...)
	if (got == "") != (want == "") || !strings.Contains(got, want) {
		t.Errorf("parsing\n%s\nwith the flags %q gave the error %q, want %q", text, flags, got, want)
	}
}

func TestRoleWithoutRulesIsRefused(t *testing.T) {
	const listeners = "listen: ['web=ws://127.0.0.1:8080/ws', 'api=ws://127.0.0.1:8081/ws']\n"
	for _, c := range []struct{ name, text, want string }{
		{"tokens", tokenUsers, "k.yaml:1: role customer is not listed under roles, so it could do everything"},
		{
			"default role of tokens",
			"jwt: {secret: " + sharedSecret + ", roles: [a], default_role: b}\nroles: {a: []}", "role b is not listed",
		},
		{"authenticator", "authenticator: {procedure: com.who, roles: [customer]}", "role customer is not listed"},
		{"user beside an authenticator", backendUser + "authenticator: com.who", "role backend is not listed"},
		{"login role", "authenticator: com.who\nrealms: {a: {login_roles: [clerk]}}", "role clerk is not listed"},
		{
			"users of two roles", "users: [{authid: a, role: x, ticket: t}, {authid: b, role: y, ticket: t}]",
			"role y is not listed",
		},
		{"guests beside users", backendUser + "anonymous: guest", "role guest is not listed"},
		{"guests of two roles", listeners + "anonymous: {web: guest, api: backend}", "role guest is not listed"},
		{"another role has rules", backendUser + "roles: {other: []}", "role backend is not listed"},
		{"a realm has rules", backendUser + "realms: {a: {roles: {other: []}}}", "role backend is not listed"},
		{"guests by default", "roles: {member: []}", "k.yaml:1: clients without a login get the role anonymous"},
		{"only limits", tokenUsers + "roles: {customer: {limits: {calls: 5}}}", "k.yaml:2: role customer has neither"},
		{
			"only limits in a realm", tokenUsers + "realms: {a: {roles: {customer: {limits: {calls: 5}}}}}",
			"k.yaml:2: role customer could do everything in realm a",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			expectRefusal(t, c.text, c.want)
			expectRefusal(t, c.text+"\nunlisted_roles: allow", "")
			expectRefusal(t, c.text, "", "--unlisted-roles", "allow")
		})
	}
}

func TestRoleFromAFlagNeedsRules(t *testing.T) {
	expectRefusal(t, backendUser+"roles: {backend: []}", "--anonymous: role guest is not listed",
		"--anonymous", "guest")
}

func TestVariableAllowsUnlistedRoles(t *testing.T) {
	variables := map[string]string{YAMLVariable: tokenUsers, "KLEEBLATT_UNLISTED_ROLES": "allow"}
	e := testEnv()
	e.lookupVariable = func(name string) (string, bool) {
		value, isSet := variables[name]
		return value, isSet
	}

	if _, err := parse(nil, e); err != nil {
		t.Error(err)
	}
}

func TestNodeThatTreatsAllClientsAlikeNeedsNoRules(t *testing.T) {
	for _, text := range []string{
		"{}",
		"anonymous: guest",
		"roles: {anonymous: {limits: {calls: 5}}}",
		"realms: {a: {roles: {anonymous: {limits: {calls: 5}}}}}",
		"users: [{authid: a, role: x, ticket: t}, {authid: b, role: x, ticket: t}]",
		backendUser + "realms: {a: {login_roles: [backend]}}",
	} {
		if c := fromText(t, text); len(c.Warnings) > 0 {
			t.Errorf("parsing %q gave the warnings %q, want none", text, c.Warnings)
		}
	}
}

func TestUnlistedRolesDoesNotHideMissingRules(t *testing.T) {
	expectRefusal(t, backendUser+"unlisted_roles: refuse\nroles: {backend: {limits: {calls: 5}}}",
		"role backend has neither rules nor an authorizer")

	expectRefusal(t, backendUser+"unlisted_roles: allow\nroles: {backend: "+someRules+"}\n"+
		"realms: {a: {roles: {backend: {limits: {calls: 5}}}}}", "role backend could do everything in realm a")
}

// Each line that the error suggests makes the file valid.
func TestAdviceForMissingRulesWorks(t *testing.T) {
	problem := refused(t, tokenUsers)

	for _, line := range []string{
		"customer: [{uri: app., match: prefix, allow: [call, subscribe]}]", "customer: []",
		"customer: [" + allowAllRule + "]",
	} {
		if !strings.Contains(problem, line) {
			t.Errorf("the error %q does not suggest %s", problem, line)
		}
		expectRefusal(t, tokenUsers+"roles:\n  "+line, "")
	}
}

func TestRolesOfAnEmbeddingProgramNeedRules(t *testing.T) {
	for text, want := range map[string]string{
		"listen: off\nroles: {member: " + someRules + "}":       "",
		"roles: {member: " + someRules + "}":                    "set anonymous: off",
		"anonymous: off":                                        "",
		"anonymous: off\nroles: {member: " + someRules + "}":    "",
		"roles: {anonymous: {limits: {calls: 5}}}":              "",
		"anonymous: off\nroles: {member: {limits: {calls: 5}}}": "role member has neither rules nor an authorizer",
		"anonymous: off\nrealms: {a: {login_roles: [member]}}":  "role member is not listed",
		"realms: {a: {login_roles: [member]}}":                  "set anonymous: off",
	} {
		_, err := ParseEmbedded([]byte(text), "node.yaml", nil)

		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("parsing %q gave the error %v, want %q", text, err, want)
		}
	}
}
