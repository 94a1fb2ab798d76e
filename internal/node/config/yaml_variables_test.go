package config

import (
	"net"
	"net/netip"
	"os"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

const firstKey, secondKey = "first-0123456789abcdef", "second-0123456789abcdef"

// parseVariables parses a configuration from KLEEBLATT_YAML and the process's other variables.
func parseVariables(t *testing.T, text string, args ...string) (Config, error) {
	t.Setenv(YAMLVariable, text)
	e := testEnv()
	e.lookupVariable = os.LookupEnv
	c, err := parse(args, e)
	c.Text = nil
	return c, err
}

// Each <value> means the same in a variable as in the file, and stops the start if its variable is
// blank.
func TestAnyValueFromVariable(t *testing.T) {
	const template = `
name: <n1>
listen: [<ws://127.0.0.1:81/ws>]
join: <a.example:7946>
anonymous: <guest>
bridge: <shop>
limits: {outbox: <1MiB>}
realms: {shop: {strict: <yes>, limits: {rate: <7>}}}
cluster_key: [<first-0123456789abcdef>, <with,comma-0123456789>]
identity: <identity-0123456789>
admin_token: <token-0123456789abc>
users: [{authid: <joe>, role: <settings>, realms: [<shop>], scram: <a: [b] # c>}]
roles:
  guest: []
  settings: [{uri: <app.>, match: <prefix>, allow: [<call>]}]
http_procedures:
  - {realm: shop, procedure: a.b, url: <https://a.example/>, headers: {A: <b>}, secret: <whsec_0123456789abcdef0123456789abcdef>}
`
	marked := regexp.MustCompile(`<(.*?)>`)
	want, err := parseVariables(t, marked.ReplaceAllString(template, `"$1"`))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	text := marked.ReplaceAllStringFunc(template, func(value string) string {
		name := "VALUE_" + strconv.Itoa(len(names))
		names = append(names, name)
		t.Setenv(name, strings.Trim(value, "<>")+"\r\n")
		return "{env: " + name + "}"
	})
	if got, err := parseVariables(t, text); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("%v\ngot  %+v\nwant %+v", err, got, want)
	}
	if _, shown, err := Check(nil); err != nil || strings.Contains(shown, "0123456789") ||
		!strings.Contains(shown, "scram: {env: VALUE_") {
		t.Errorf("check shows %s, %v", shown, err)
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, " ")
			if _, err := parseVariables(t, text); err == nil ||
				!strings.Contains(err.Error(), "no variable "+name+",") {
				t.Error(err)
			}
		})
	}
}

// Where env and $PORT were ordinary text in earlier releases, they still are.
func TestTextThatIsNoReference(t *testing.T) {
	c, err := parseVariables(t, `
x-unused: &stage {env: staging}
listen: ["env=ws://127.0.0.1:81/a:$PORT"]
anonymous: {env: guest}
plugins: [{file: `+strconv.Quote(testutil.TempFile(t, "p.wasm", "x"))+`, settings: {a: *stage}}]
http_procedures: [{realm: realm1, procedure: a.b, url: "https://a.example/", headers: *stage, secret: whsec_0123456789abcdef0123456789abcdef}]
`)
	if err != nil {
		t.Fatal(err)
	}
	if c.Listen[0].Path != "/a:$PORT" || c.AnonymousRoleOn("env") != "guest" ||
		c.Plugins[0].Settings != `{"a":{"env":"staging"}}` || c.httpProcedures[0].Headers["Env"] != "staging" {
		t.Errorf("parsing gave %+v, want $PORT in a path and each key named env taken literally", c)
	}
}

func TestPortAndListVariables(t *testing.T) {
	t.Setenv("PORT", "8123")
	t.Setenv("SEEDS", "a:1, b:2")
	c, err := parseVariables(t, "listen: [ws://127.0.0.1:$PORT/ws, 'a=rs://[::1]:${PORT}']\njoin: {env: SEEDS}")
	if err != nil || c.Listen[0].URL != "ws://127.0.0.1:8123/ws" || c.Listen[1].Addr != "[::1]:8123" ||
		len(c.Join) != 2 {
		t.Errorf("the variables gave the listeners %v and seeds %v (error %v), want port 8123 twice and 2 seeds",
			c.Listen, c.Join, err)
	}
	for _, port := range []string{"", "80/admin", "65536"} {
		t.Setenv("PORT", port)
		if _, err := parseVariables(t, "", "--listen", "ws://127.0.0.1:$PORT"); err == nil ||
			!strings.Contains(err.Error(), "variable PORT") {
			t.Errorf("PORT=%s: %v", port, err)
		}
	}
}

func TestYAMLVariableOverridesFileExceptInCheck(t *testing.T) {
	file := testutil.TempFile(t, "k.yaml", "name: file")
	c, err := parseVariables(t, "name: variable", "--config", file)
	if err != nil || c.Name != "variable" || len(c.Overrides) != 1 {
		t.Errorf("serve: %s, %q, %v", c.Name, c.Overrides, err)
	}
	c, _, err = Check([]string{"--config", file})
	if err != nil || c.Name != "file" {
		t.Errorf("check: %s, %v", c.Name, err)
	}
	c, err = parseVariables(t, "\n", "--config", file)
	if err != nil || c.Name != "file" {
		t.Errorf("empty variable: %s, %v", c.Name, err)
	}
}

func TestSecretAndItsFileAreOneSetting(t *testing.T) {
	t.Setenv("KLEEBLATT_CLUSTER_KEY", firstKey+","+secondKey)
	t.Setenv("KLEEBLATT_IDENTITY", firstKey)
	t.Setenv("KLEEBLATT_ADMIN_TOKEN", "viewer read-only "+secondKey)
	for _, text := range []string{
		"{cluster_key_file: a, identity_file: b, admin_token_file: c}", "cluster_key: {env: KLEEBLATT_CLUSTER_KEY}",
	} {
		c, err := parseVariables(t, text, "--gossip", "0.0.0.0:7946")
		tokens, _ := c.AdminTokens()
		if err != nil || string(c.ClusterKey) != firstKey || len(c.AcceptedKeys) != 1 ||
			string(c.Identity) != firstKey || !tokens[0].ReadOnly {
			t.Errorf("parsing %q gave %+v (error %v), want the keys, identity and admin token of the variables",
				text, c, err)
		}
	}
	c, err := parseVariables(t, "", "--cluster-key-file", testutil.TempFile(t, "key", secondKey))
	if err != nil || string(c.ClusterKey) != secondKey || len(c.AcceptedKeys) != 0 || len(c.Overrides) != 1 {
		t.Errorf("the flag does not override the variable: %+v, %v", c, err)
	}
}

func TestMistakesWithVariablesShowNoSecret(t *testing.T) {
	t.Setenv("SECRET", firstKey)
	for text, want := range map[string]string{
		"workers: {env: SECRET}":                                      "the value of SECRET is not a number",
		"cluster_key_file: {env: SECRET}":                             "name not shown",
		"cluster_key: {env: " + firstKey + "}":                        "name not shown",
		"cluster_key: first":                                          "has 5 bytes",
		"cluster_key: []":                                             "cluster_key",
		"cluster_key: [{env: SECRET}, {env: SECRET}]":                 "set identity",
		"{identity: {env: SECRET}, identity_file: a.key}":             "both identity and identity_file",
		"admin_token: " + redactedSecret:                              "redacted",
		"{admin_token: {env: SECRET}, admin: ':9090', insecure: yes}": "unencrypted",
		"# one line cluster_key: " + firstKey:                         "only comments",
	} {
		if _, err := parseVariables(t, text); err == nil || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "first") {
			t.Errorf("parsing %q returned %v, want an error with %q and without the secret", text, err, want)
		}
	}
	if _, err := parseVariables(t, "", "--cluster-key", firstKey); err == nil ||
		strings.Contains(err.Error(), firstKey) {
		t.Errorf("as a flag: %v", err)
	}
}

func TestAdvertisedNetwork(t *testing.T) {
	var interfaces []net.Addr
	for _, text := range []string{"127.0.0.1/8", "169.254.172.2/22", "10.0.1.5/24", "fe80::1/64", "fdaa::3/112"} {
		ip, network, _ := net.ParseCIDR(text)
		interfaces = append(interfaces, &net.IPNet{IP: ip, Mask: network.Mask})
	}
	for network, want := range map[string]string{
		"fd00::/8": "fdaa::3", "::/0": "fdaa::3", "0.0.0.0/0": "10.0.1.5", "127.0.0.0/8": "127.0.0.1",
		"192.168.0.0/16": "",
	} {
		if got, err := addressInNetwork(netip.MustParsePrefix(network), interfaces); got != want ||
			(err != nil) != (want == "") {
			t.Errorf("the address in network %s is %q (error %v), want %q, and an error only if there is none",
				network, got, err, want)
		}
	}
}
