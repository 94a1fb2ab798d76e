package crossbar

import (
	"bytes"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf16"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/golden"
)

func testOptions() Options {
	return Options{
		File:          "config.json",
		Directory:     "/srv/app",
		SaltedSecrets: SaltedPasswords,
		NewSecret:     func() string { return "RANDOM" },
	}
}

// mustImport returns the result of an import, and the configuration that a node reads from it.
func mustImport(t testing.TB, original string, options Options) (*Result, config.Config) {
	t.Helper()
	result, err := Import([]byte(original), options)
	if err != nil {
		t.Fatalf("cannot import the Crossbar configuration: %v\n%s", err, original)
	}
	c, err := config.ParseEmbedded(result.YAML, "node.yaml", nil)
	if err != nil {
		t.Fatalf("the import produced an invalid configuration: %v\n%s", err, result.YAML)
	}
	return result, c
}

// resultMarker separates the original from the expected result in the files of testdata.
const resultMarker = "-- result --\n"

// TestScenarios imports the first part of each file in testdata, and compares the result with the
// second part.
func TestScenarios(t *testing.T) {
	t.Setenv("JOE_TICKET", "the value of the variable")
	options := testOptions()
	options.Directory = filepath.Join(t.TempDir(), "app")
	if err := os.Mkdir(options.Directory, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"site", "ca"} {
		cert, key, err := certs.New(x509.Certificate{DNSNames: []string{name}, IsCA: true, BasicConstraintsValid: true},
			nil).Write(options.Directory, name)
		if err == nil {
			err = errors.Join(os.Rename(cert, filepath.Join(options.Directory, name+".pem")),
				os.Rename(key, filepath.Join(options.Directory, name+".key")))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	golden.RunFiles(t, "testdata/*.txt", func(t *testing.T, text string) string {
		original, _, _ := strings.Cut(text, resultMarker)
		result, _ := mustImport(t, original, options)
		return original + resultMarker + strings.ReplaceAll(string(result.YAML), options.Directory, "/srv/app")
	})
}

// router returns a configuration with one role, and one WebSocket transport with the given value
// for auth.
func router(role, auth string) string {
	return `{"version": 2, "workers": [{"type": "router",
"realms": [{"name": "shop", "roles": [` + role + `]}],
"transports": [{"type": "websocket", "endpoint": {"type": "tcp", "port": 8080},
"auth": ` + auth + `}]}]}`
}

const (
	clerkRole = `{"name": "clerk", "permissions": [{"uri": "com.*", "allow": {"call": true, "register": false}}]}`
	joeTicket = `{"ticket": {"type": "static", "principals": {"joe": {"ticket": "hunter2//#,]", "role": "clerk"}}}}`
)

const shopYAML = `version: 2
workers:
  - type: router
    realms:
      - name: shop
        roles:
          - name: clerk
            permissions:
              - <<: &base {allow: {call: yes, register: Off}}
                uri: com.*
    transports:
      - type: websocket
        endpoint: {type: tcp, port: 8080}
        auth:
          ticket:
            type: static
            principals:
              "joe": {ticket: "hunter2//#,]", role: clerk}
`

// withoutComments returns the lines of a result that are not comments, which contain line numbers
// of the original.
func withoutComments(yaml []byte) string {
	return strings.Join(slices.DeleteFunc(strings.Split(string(yaml), "\n"), func(line string) bool {
		return strings.HasPrefix(line, "#")
	}), "\n")
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	plain := router(clerkRole, joeTicket)
	want, _ := mustImport(t, plain, testOptions())
	inUTF16, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+plain)))
	for name, text := range map[string]string{
		"byte order mark and CRLF": "\ufeff" + strings.ReplaceAll(plain, "\n", "\r\n"),
		"UTF-16":                   string(inUTF16),
		"comments":                 "// the shop\n" + strings.ReplaceAll(plain, "\n", " /* a \" */ # b\n"),
		"comment keys":             strings.ReplaceAll(plain, `{"`, `{"_comment": "text", "`),
		"trailing commas":          strings.ReplaceAll(plain, "}", ", }"),
		"non-breaking spaces":      strings.ReplaceAll(plain, " ", "\u00a0"),
		"code fence":               "```json\n" + plain + "\n```\n",
		"repeated key": strings.Replace(plain, `"register": false`,
			`"register": true, "register": false`, 1),
		"no version":        strings.Replace(plain, `"version": 2,`, "", 1),
		"YAML":              shopYAML,
		"YAML with markers": "%YAML 1.1\n---\n" + shopYAML + "...\n",
	} {
		t.Run(name, func(t *testing.T) {
			got, _ := mustImport(t, text, testOptions())
			if withoutComments(got.YAML) != withoutComments(want.YAML) || !got.Complete() {
				t.Errorf("got\n%s\nwant\n%s", got.YAML, want.YAML)
			}
		})
	}
}

func TestErrorsGivePositionAndCause(t *testing.T) {
	plain := router(clerkRole, joeTicket)
	change := func(old, new string) string { return strings.Replace(plain, old, new, 1) }
	for _, c := range []struct{ text, want string }{
		{change(`"router"`, `"Router"`), `the workers have the types ["Router"]`},
		{change(`}}]}`, `}}, {"uri": "com.{user}", "allow": {"call": false}}]}`), "only URIs with literal braces"},
		{"", "config.json is empty"},
		{"[1]", "config.json:1:1: this is not a Crossbar configuration"},
		{`{"workers": []}`, "config.json:1:1: there is nothing to import"},
		{plain[:len(plain)-3], "config.json:4:108: invalid JSON: the file ends too early"},
		{
			change(`"hunter2//#,]"`, "hunter2"),
			"config.json:4:72: invalid JSON: expected a string in straight double quotes",
		},
		{change("hunter2", `hunter2\q`), "config.json:4:81: invalid JSON: a backslash"},
		{change(`"shop",`, `"shop"`), "config.json:2:28: invalid JSON: expected a comma or }"},
		{change("hunter2", "hunter2\xe4"), "principals.joe.ticket: the text is not valid UTF-8"},
		{change(`"auth"`, `"auht"`), "config.json:4:1: workers[0].transports[0].auht: unknown key"},
		{
			change("false", `"false"`),
			"config.json:2:114: workers[0].realms[0].roles[0].permissions[0].allow.register: expected true or false, but found a string",
		},
		{
			change(`"allow"`, `"call": true, "allow"`),
			"permissions[0].call: actions belong under allow: convert the file to version 2",
		},
		{change(`"com.*"`, `"com. *"`), "permissions[0].uri: a URI has at most 1024 bytes, and no white space"},
		{change(`"shop"`, `"shop.*"`), `realms[0].name: "shop.*" is not a valid realm name`},
		{
			change(`"clerk"`, `"clerk "`),
			`roles[0].name: the name "clerk " is empty, or has invisible characters or outer spaces`,
		},
		{
			change("8080", "80800"),
			"config.json:3:66: workers[0].transports[0].endpoint.port: expected a port from 1 to 65535",
		},
		{change(`"type": "static", `, ""), "auth.ticket: the key type is missing"},
		{router(clerkRole+","+clerkRole, joeTicket), `roles[1].name: the realm has two roles named "clerk"`},
		{
			strings.Replace(shopYAML, `"joe"`, "1001", 1),
			"config.json:18:15: workers[0].transports[0].auth.ticket.principals.1001: YAML does not read this name as a string",
		},
		{
			strings.Replace(shopYAML, `"hunter2//#,]"`, "12345", 1),
			"joe.ticket: expected a string: put the value in quotes",
		},
		{
			strings.Replace(shopYAML, `"hunter2//#,]"`, "!hunter2 x", 1),
			"config.json:18: a value that starts with ! is a YAML tag",
		},
		{strings.Repeat(" ", MaxFileBytes+1), "config.json is larger than 4 MiB"},
	} {
		_, err := Import([]byte(c.text), testOptions())
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got the error %v, want %q without a secret", err, c.want)
		}
	}
}

func TestOversizedConfigurationsAreRejected(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var manyRoles, manyUsers, manyRealms strings.Builder
	for i := range maxRealmsRolesAndServices {
		fmt.Fprintf(&manyRoles, `{"name": "r%d"},`, i)
	}
	for i := range 600 {
		fmt.Fprintf(&manyUsers, `"u%d": {"ticket": "t", "role": "clerk"},`, i)
		fmt.Fprintf(&manyRealms, `{"name": "r%d", "roles": [{"name": "clerk"}]},`, i)
	}
	for _, c := range []struct{ text, want string }{
		{router(manyRoles.String(), joeTicket), "roles[4095]: there are more than 4096 realms, roles and transports"},
		{
			strings.Replace(router(clerkRole, strings.Replace(joeTicket, `"joe"`, manyUsers.String()+`"joe"`, 1)),
				`"realms": [`, `"realms": [`+manyRealms.String(), 1), "there are more than 262144 combinations",
		},
	} {
		_, err := Import([]byte(c.text), testOptions())
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got the error %v, want %q without a secret", err, c.want)
		}
	}
}

func TestSaltedSecrets(t *testing.T) {
	const key = "AAAAAAAAAAAAAAAAAAAAAA=="
	original := router(clerkRole, `{"wampcra": {"type": "static", "users": {"joe": {"secret": "`+key+
		`", "role": "clerk", "salt": "s", "iterations": 9, "keylen": 16}}}}`)
	options := testOptions()
	for kind, want := range map[SaltedSecrets]config.CRA{
		SaltedKeys:      {Key: key, Salt: "s", Iterations: 9, KeyLen: 16},
		SaltedPasswords: {Secret: key, Salt: "s", Iterations: 9, KeyLen: 16},
	} {
		options.SaltedSecrets = kind
		if result, c := mustImport(t, original, options); *c.Users[0].CRA != want || !result.Complete() {
			t.Errorf("%s: got\n%s", kind, result.YAML)
		}
	}
	options.SaltedSecrets = ""
	if _, err := Import([]byte(original), options); !errors.Is(err, ErrSaltedSecret) {
		t.Errorf("got %v, want ErrSaltedSecret", err)
	}
}

// TestHostileText puts text with a meaning in YAML, in the configuration or in a terminal into
// names and secrets. It must arrive unchanged.
func TestHostileText(t *testing.T) {
	for _, text := range []string{
		"off", "yes", "deny", "a=b,c", "null", "~", "<<", "*a", "&a", "!a", "a: b", "a #b", `a"b\`, "{env: HOME}",
		"{authid}", "“a”", "0x10", "1e3", "é😀", "- a", "---",
		"a\nanonymous: clerk", "a\rb", "a\u2028b", "a\u0085b", "\x1b[2J", "\u202ea", "\ufeffa", " a ", "a\x00b",
		"\U000e0001",
	} {
		var escaped strings.Builder
		for _, unit := range utf16.Encode([]rune(text)) {
			fmt.Fprintf(&escaped, `\u%04x`, unit)
		}
		roleName := "clerk"
		roleJSON := "clerk"
		if isPlainName(text) {
			roleName = text
			roleJSON = escaped.String()
		}
		options := testOptions()
		options.File = text
		result, c := mustImport(t, router(fmt.Sprintf(`{"name": "%s", "x%s": 1}`, roleJSON, &escaped), fmt.Sprintf(
			`{"anonymous": {"type": "static", "role": "%s"}, "ticket": {"type": "static", "principals": {"%s": {"ticket": "%[2]s", "role": "%[1]s"}}}}`,
			roleJSON,
			&escaped,
		)), options)
		if u := c.Users[0]; u.AuthID != text || string(u.Ticket) != text || u.Role != roleName ||
			c.Anonymous != roleName {
			t.Errorf("%q has changed:\n%s", text, result.YAML)
		}
		checkPrintable(t, result)
	}
}

func checkPrintable(t *testing.T, result *Result) {
	t.Helper()
	isUnprintable := func(c rune) bool { return !unicode.IsPrint(c) }
	if bytes.ContainsFunc(bytes.ReplaceAll(result.YAML, []byte("\n"), nil), isUnprintable) {
		t.Errorf("the result has control characters: %q", result.YAML)
	}
	for _, n := range result.Notes {
		if strings.ContainsFunc(n.String(), isUnprintable) {
			t.Errorf("a note has control characters: %q", n)
		}
	}
}

// FuzzImport checks that any input gives either an error about the original, or a result that a
// node accepts.
func FuzzImport(f *testing.F) {
	files, _ := filepath.Glob("testdata/*.txt")
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		original, _, _ := bytes.Cut(text, []byte(resultMarker))
		f.Add(original)
	}
	f.Add([]byte(router(clerkRole, joeTicket)))
	f.Add([]byte(shopYAML))
	f.Fuzz(func(t *testing.T, original []byte) {
		if bytes.Contains(original, []byte("dev/")) || bytes.Contains(original, []byte("proc/")) {
			t.Skip("reading a device as a certificate could block")
		}
		result, err := Import(original, testOptions())
		if errors.Is(err, errInvalidResult) {
			t.Fatal(err)
		}
		if err == nil {
			checkPrintable(t, result)
		}
	})
}
