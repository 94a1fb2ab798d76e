package config

import (
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

// refused returns the error for a file and flags, or "" if they are valid.
func refused(t *testing.T, text string, words ...string) string {
	t.Helper()
	_, err := parse(append([]string{"--config", testutil.TempFile(t, "k.yaml", text)}, words...), testEnv())
	if err == nil {
		return ""
	}
	return err.Error()
}

// A star in a rule's URI is rejected. Users of other routers expect a wildcard, but it would match
// nothing, so a deny rule would have no effect.
func TestStarInRuleURIIsRejected(t *testing.T) {
	for uri, want := range map[string]string{
		"com.secret.*":    `use uri: "com.secret.", match: prefix`,
		"com.secret*":     `use uri: "com.secret", match: prefix`,
		"com.secret.**":   `use uri: "com.secret.", match: prefix`,
		"*":               `use uri: "", match: prefix`,
		"com.*.log":       `use uri: "com..log", match: wildcard`,
		"*.log":           `use uri: ".log", match: wildcard`,
		"com.*.secret.*":  `use uri: "com..secret.", match: wildcard`,
		"com.a*b.c":       "use match: wildcard with an empty component",
		"com.secret.list": "",
	} {
		for _, rule := range []string{
			"deny: call", "allow: call", "match: prefix, deny: call", "match: wildcard, allow: call",
		} {
			got := refused(t, "anonymous: a\nroles:\n  a:\n    - {uri: \""+uri+"\", "+rule+"}\n")
			if (want == "" && got != "") || !strings.Contains(got, want) ||
				(want != "" && !strings.Contains(got, "k.yaml:4: ")) {
				t.Errorf("%s, %s: %q, not: %s", uri, rule, got, want)
			}
		}
	}
}

// A word that means "off" never becomes the name of an unrestricted role.
func TestAnonymousNegativeWordIsNotARole(t *testing.T) {
	const joe = "users: [{authid: joe, role: r, ticket: x}]\n"
	for _, word := range []string{"off ", " off", " ", "\t", "  no\t", "None ", "\u00a0off\u00a0", "off\u200b"} {
		if c := fromText(t, joe+"anonymous: \""+word+"\"\n"); c.Anonymous != "" {
			t.Errorf("%q admits anonymous clients as %q", word, c.Anonymous)
		}
		if c := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", joe), "--anonymous", word); c.Anonymous != "" {
			t.Errorf("--anonymous %q admits anonymous clients as %q", word, c.Anonymous)
		}
	}
	for _, word := range []string{"disable", "deny", "f", "Denied", " forbidden ", "refuse", "closed", "no one"} {
		if got := refused(t, joe+"anonymous: '"+word+"'\n"); !strings.Contains(got, "k.yaml:2: anonymous: ") ||
			!strings.Contains(got, "use off") {
			t.Errorf("anonymous: %q gave the error %q, want one at line 2 that recommends off", word, got)
		}
		if got := refused(t, joe, "--anonymous", word); !strings.Contains(got, "--anonymous: ") ||
			!strings.Contains(got, "use off") {
			t.Errorf("--anonymous %q: %q", word, got)
		}
		name := trimInvisibleSpace(word)
		if c := fromText(t, joe+"anonymous: '"+word+"'\nroles: {r: [], '"+name+"': []}\n"); c.Anonymous != name {
			t.Errorf("%q is a listed role, but the anonymous role is %q", word, c.Anonymous)
		}
	}
	if c := fromText(t, joe+"anonymous: ' guest '\nroles: {r: [], guest: []}\n"); c.Anonymous != "guest" {
		t.Errorf(`the anonymous role ' guest ' was parsed as %q, want "guest"`, c.Anonymous)
	}
}

// The same applies to the roles of users and authenticators, and trailing white space does not
// separate a role from its rules.
func TestNegativeRoleNamesGrantNothing(t *testing.T) {
	for _, who := range []string{
		"users: [{authid: joe, ticket: x, role: 'ROLE'}]\n", "authenticator: {procedure: com.who, roles: ['ROLE']}\n",
	} {
		for _, word := range []string{"none", "no", "off", "deny"} {
			text := strings.Replace(who, "ROLE", word, 1)
			if got := refused(t, text); !strings.Contains(got,
				"k.yaml:1: the name of role "+word+" suggests that it has no permissions") {
				t.Errorf("parsing %q gave the error %q, want the misleading role name rejected", text, got)
			}
			if got := refused(t, text+"roles: {'"+word+"': []}"); got != "" {
				t.Errorf("parsing %q with rules for that role gave the error %q, want none", text, got)
			}
		}
		c := fromText(t, strings.Replace(who, "ROLE", "meter ", 1)+"roles: {meter: []}")
		if (len(c.Users) == 1 && c.Users[0].Role != "meter") ||
			(len(c.Authenticators) == 1 && c.Authenticators[0].Roles[0] != "meter") {
			t.Errorf(`got the users %+v and authenticators %+v, want the role "meter" without its trailing space`,
				c.Users, c.Authenticators)
		}
	}
}

// A line break that YAML does not recognize must not extend a comment over the next setting.
func TestUnusualLineBreaks(t *testing.T) {
	const joe = "users: [{authid: joe, role: r, ticket: 'a"
	for _, end := range []string{"\v", "\f", "\u0085", "\u2028", "\u2029", "\x85"} {
		for text, line := range map[string]string{
			"# my node" + end + joe + "'}]" + end + "anonymous: off" + end:    "1",
			"# my node" + end + joe + "'}]" + end + "anonymous: off\n":        "1",
			"name: n1\n# my node" + end + "anonymous: off\ngossip: off\n":     "2",
			"name: n1" + end + joe + "'}]\ngossip: off\nadmin: off\n":         "1",
			"gossip: off\nname: n1 # mine" + end + "anonymous: off\nx-a: 1\n": "2",
		} {
			if end == "\x85" && strings.Count(text, "\n") > 1 {
				continue // a letter of an old code page
			}
			if got := refused(t, text); !strings.Contains(got,
				"k.yaml:"+line+": this line contains an unusual line break") {
				t.Errorf("parsing %q gave the error %q, want an unusual line break at line %s", text, got, line)
			}
		}
		if end == "\x85" {
			continue
		}
		if c := fromText(t, "# page 1"+end+"\n"+end+"\n"+joe+end+"b'}]"+end+"\n"); string(c.Users[0].Ticket) !=
			"a"+end+"b" {
			t.Errorf("%q in quotes: %q", end, c.Users[0].Ticket)
		}
	}
	if c := fromText(t, "# see below\x85\nname: n1\n"); c.Name != "n1" {
		t.Errorf(`after a comment that ends in byte 0x85, the name is %q, want "n1"`, c.Name)
	}
}

// For a key that takes a name, a word that means "off" disables it or is rejected. It never names a
// directory or a procedure.
func TestOffWordIsNotAName(t *testing.T) {
	const joe = "users: [{authid: joe, role: r, ticket: x}]\n"
	for _, word := range []string{"none", "no", "off", "No", "'off '"} {
		if c := fromText(t, joe+"data: "+word+"\n"); c.Data != "" {
			t.Errorf("data: %s makes a folder %q", word, c.Data)
		}
		if c := mustParse(t, "--data", strings.Trim(word, "'")); c.Data != "" {
			t.Errorf("--data %s makes a folder %q", word, c.Data)
		}
		if c := fromText(t, joe+"authenticator: "+word+"\n"); len(c.Authenticators) != 0 || c.Anonymous != "" {
			t.Errorf("authenticator: %s: %+v, the anonymous role is %q", word, c.Authenticators, c.Anonymous)
		}
		if got := refused(t, "authenticator: "+word+"\n"); !strings.Contains(got, "no client could join") {
			t.Errorf("authenticator: %s alone: %q", word, got)
		}
		for _, text := range []string{
			"authenticator: {procedure: " + word + "}", "roles: {r: {authorizer: " + word + "}}",
		} {
			if got := refused(t, joe+text); !strings.Contains(got, "is not a valid procedure: specify its URI") {
				t.Errorf("parsing %q gave the error %q, want the word rejected as a procedure", text, got)
			}
		}
	}
	for _, word := range []string{"yes", "' '", "disable"} {
		if got := refused(t, joe+"data: "+word); !strings.Contains(got, "k.yaml:2: data: ") {
			t.Errorf("data: %s: %q", word, got)
		}
	}
	if c := fromText(t, joe+"data: ./none"); c.Data != "./none" {
		t.Errorf("data: ./none was parsed as %q, want that path", c.Data)
	}
}

// An empty secret, as an unfilled template produces, is reported as empty.
func TestEmptySecret(t *testing.T) {
	for value, want := range map[string]string{
		`""`: "ticket is empty", `null`: "ticket is empty", ``: "ticket is empty", `[[a]]`: "not a list",
	} {
		got := refused(t, "users:\n  - authid: joe\n    role: r\n    ticket: "+value+"\n")
		if !strings.Contains(got, "k.yaml:4: ") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %s", value, got, want)
		}
	}
}
