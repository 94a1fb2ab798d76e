package config

import (
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

func TestWarningsAboutIneffectiveRules(t *testing.T) {
	const (
		allowApp   = `{uri: com.app., match: prefix, allow: [call, subscribe]}`
		denySecret = `{uri: com.app..secret, match: wildcard, deny: [call, publish]}`
		allowAll   = `{uri: "", match: prefix, allow: [call, register]}`
	)
	for _, x := range []struct {
		name, precedence string
		rules            []string
		want             string
	}{
		{"wildcard deny below a prefix allow", "prefix_first", []string{allowApp, denySecret},
			`6: role guest: the wildcard rule "com.app..secret" has no effect on call, because the prefix rule "com.app." on line 5 ` +
				`takes precedence: set the role's precedence to wildcard_first`},
		{"wildcard deny above a prefix allow", "wildcard_first", []string{allowApp, denySecret}, ""},
		{"allow and deny of one URI", "prefix_first", []string{`{uri: a.b, allow: call}`, `{uri: a.b, deny: call}`},
			`5: role guest: the exact rule "a.b" has no effect on call, because the exact rule "a.b" on line 6 takes precedence: change or remove one of them`},
		{"narrower allow", "prefix_first", []string{allowAll, `{uri: com.admin., match: prefix, allow: call}`},
			`6: role guest: the prefix rule "com.admin." has no effect, because the prefix rule "" on line 5 already decides the same: ` +
				`remove it, or add deny: [register] if it should forbid the other actions`},
		{"duplicate", "prefix_first", []string{allowApp, allowApp},
			`6: role guest: the prefix rule "com.app." has no effect, because the prefix rule "com.app." on line 5 already decides the same: remove it`},
		{
			"narrower allow with deny", "prefix_first",
			[]string{allowAll, `{uri: com.admin., match: prefix, allow: call, deny: register}`}, "",
		},
		{
			"exception to a deny", "prefix_first",
			[]string{allowAll, `{uri: a., match: prefix, deny: call}`, `{uri: a.b, allow: call}`}, "",
		},
		{"procedure without rules", "prefix_first", []string{`{uri: kleeblatt.session.replace, deny: call}`},
			`5: role guest: the exact rule "kleeblatt.session.replace" has no effect on call, ` +
				`because no rule applies to that procedure: remove it`},
		{"disclosure", "prefix_first", []string{allowAll, `{uri: a.b, allow: call, disclose: caller}`}, ""},
		{"privileged procedure", "prefix_first", []string{allowAll, `{uri: wamp.session.kill, allow: call}`}, ""},
		{
			"procedure that needs an exact rule", "prefix_first", []string{
				`{uri: kleeblatt., match: prefix, allow: call}`, `{uri: kleeblatt.user.revoke, allow: call}`,
			}, "",
		},
		{
			"rule below a template", "prefix_first",
			[]string{`{template: "u.{authid}.", match: prefix, allow: call}`, `{uri: u.joe.x, allow: call}`}, "",
		},
		{
			"template above a deny", "prefix_first", []string{
				`{uri: u., match: prefix, deny: call}`, `{template: "u.{authid}.", match: prefix, allow: call}`,
			}, "",
		},
	} {
		t.Run(x.name, func(t *testing.T) {
			file := testutil.TempFile(t, "k.yaml", "anonymous: guest\nroles:\n  guest:\n    rules:\n      - "+
				strings.Join(x.rules, "\n      - ")+"\n    precedence: "+x.precedence+"\n")
			got := strings.TrimPrefix(strings.Join(mustParse(t, "--config", file).Warnings, "\n"), file+":")
			if got != x.want {
				t.Errorf("got  %s\nwant %s", got, x.want)
			}
		})
	}
}

func TestDenialWithoutEffectIsRefused(t *testing.T) {
	const (
		allowApp   = `{uri: app., match: prefix, allow: subscribe}, `
		denySecret = `{uri: app..secret, match: wildcard, deny: subscribe}`
		overridden = `would allow what the wildcard rule`
	)
	for _, c := range []struct{ name, role, want string }{
		{
			"wildcard below a prefix", "[" + allowApp + denySecret + "]",
			`the prefix rule "app." would allow what the wildcard rule "app..secret" denies`,
		},
		{"partial overlap", `[{uri: app.billing., match: prefix, allow: subscribe}, ` + denySecret + "]", overridden},
		{
			"prefix template", `[{template: "app.{authid}", match: prefix, allow: subscribe}, ` + denySecret + "]",
			overridden,
		},
		{
			"wildcard template", "[" + allowApp + `{template: "app..{authid}", match: wildcard, deny: subscribe}]`,
			overridden,
		},
		{"wildcard_first", "{precedence: wildcard_first, rules: [" + allowApp + denySecret + "]}", ""},
		{"prefix_first", "{rules: [" + allowApp + denySecret + "], precedence: prefix_first}", ""},
		{"other action", `[{uri: app., match: prefix, allow: call}, ` + denySecret + "]", ""},
		{"other URIs", `[{uri: com., match: prefix, allow: subscribe}, ` + denySecret + "]", ""},
		{"no empty component", "[" + allowApp + `{uri: app.a.secret, match: wildcard, deny: subscribe}]`, ""},
		{"braces", "[" + allowApp + `{uri: "app.{authid}", deny: subscribe}]`, `write template: "app.{authid}"`},
		{"braces in a rule that only allows", `[{uri: "app.{authid}", allow: subscribe}]`, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			expectRefusal(t, "roles: {anonymous: "+c.role+"}", c.want)
			expectRefusal(t, "realms: {a: {roles: {anonymous: "+c.role+"}}}", c.want)
		})
	}
}
