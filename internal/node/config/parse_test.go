package config

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/testing/golden"
	"kleeblatt/internal/testing/testutil"
)

func testEnv() environment {
	return environment{
		hostname:         func() (string, error) { return "Box.example.org", nil },
		randomNameSuffix: func() string { return "k7m2q" },
		cpuCount:         func() int { return 4 },
		lookupVariable:   func(string) (string, bool) { return "", false },
	}
}

func mustParse(t *testing.T, words ...string) Config {
	t.Helper()
	c, err := parse(words, testEnv())
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// testdata/defaults.txt lists the fields that have a default. make docs updates it.
func TestDefaults(t *testing.T) {
	var fields strings.Builder
	listNonZeroFields(&fields, "Config", reflect.ValueOf(mustParse(t)))

	golden.ExpectFileContent(t, filepath.Join("testdata", "defaults.txt"), fields.String())
}

func listNonZeroFields(out *strings.Builder, path string, v reflect.Value) {
	switch {
	case v.IsZero():
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			listNonZeroFields(out, path+"."+v.Type().Field(i).Name, v.Field(i))
		}
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			listNonZeroFields(out, fmt.Sprintf("%s[%d]", path, i), v.Index(i))
		}
	default:
		fmt.Fprintf(out, "%s = %v\n", path, v)
	}
}

// The same configuration, once as flags and once as a file: there is no difference but the file's
// name.
func TestFlagsAndFileAreTheSame(t *testing.T) {
	key := testutil.TempFile(t, "key", "0123456789abcdef0123456789abcdef\n")
	words := strings.Fields(
		`--name n1 --workers 2 --listen ws://127.0.0.1:8080 --listen=rs://[::1]:8081 --listen unix:///tmp/k.sock
		--realm realm1 --realm bank,strict,conflict=standby,like=crossbar --anonymous guest --allowed-origins https://app.example --slow-consumer drop --gossip 127.0.0.1:7946
		--link 127.0.0.1:8000 --advertise node1.example --join node2.example:7946 --join srv+_k._tcp.example --cluster-key-file ` + key + `
		--admin off --admin-hosts node1 --insecure --log-level debug --log-format json --limit-message 1MiB --limit-first-message 4096
		--limit-outbox 2MiB --limit-hello 3s --limit-ping 0s --limit-connections-per-address 0
		--leave-grace 5s --retain 1h --retain-bytes 1MiB --directory query --trusted-proxies 10.1.2.3/8 --trusted-proxies ::1 --unlisted-roles allow
		--drain-timeout 0s --limit-input-total 1GiB`,
	)
	file := testutil.TempFile(t, "kleeblatt.yaml", `# everything
name: n1
workers: 2
listen:
  - ws://127.0.0.1:8080
  - "rs://[::1]:8081"
  - unix:///tmp/k.sock
realm:
  - realm1
  - name: bank
    strict: true
    conflict: standby
    like: crossbar
trusted_proxies: [10.0.0.0/8, "::1/128"]
unlisted_roles: allow
drain_timeout: 0s
allowed_origins: [https://app.example]
slow_consumer: drop
gossip: 127.0.0.1:7946
link: 127.0.0.1:8000
advertise: node1.example
join: [node2.example:7946, srv+_k._tcp.example]
directory: query
cluster_key_file: `+key+`
admin: off
admin_hosts: node1
anonymous: guest
insecure: yes
log_level: debug
log_format: json
cluster:
  leave_grace: 5s
  retain: 1h
  retain_bytes: 1MiB
limits:
  message: 1MiB
  first_message: 4096
  outbox: 2MiB
  input_total: 1GiB
  hello: 3s
  ping: 0s
  connections_per_address: 0
`)
	a := mustParse(t, words...)
	b := mustParse(t, "--config", file)
	if b.File != file {
		t.Errorf("the file is not named: %q", b.File)
	}
	b.File = ""
	b.Text = nil
	if !reflect.DeepEqual(a, b) {
		t.Errorf("flags %+v\nfile  %+v", a, b)
	}
	if a.Listen[0].URL != "ws://127.0.0.1:8080/" || a.Listen[1].Addr != "[::1]:8081" ||
		a.Listen[2].Addr != "/tmp/k.sock" || !a.Realms[1].Strict || a.Realms[1].Conflict != ConflictStandby {
		t.Errorf("the flags were parsed as %+v, want their three listeners and a strict second realm with standby", a)
	}
	if string(a.ClusterKey) != "0123456789abcdef0123456789abcdef" || a.Admin != "" || len(a.Warnings) != 0 {
		t.Errorf("the flags were parsed as %+v, want the cluster key, no admin port and no warnings", a)
	}
}

func TestFlagsWinOverTheFile(t *testing.T) {
	file := testutil.TempFile(t, "k.yaml", "name: a\nrealm: [one, two]\nlimits: {outbox: 1MiB, calls: 5}\n")
	c := mustParse(t, "--realm", "three", "--config", file, "--limit-outbox", "2MiB", "--name=b", "--name=c")
	if c.Name != "c" || len(c.Realms) != 1 || c.Realms[0].Name != "three" || c.Limits.OutboxBytes != 2<<20 ||
		c.Limits.CallsPerSession != 5 {
		t.Errorf("parsing gave %+v, want name c, realm three and a 2MiB outbox from flags, and the file's 5 calls", c)
	}
}

func TestComputedDefaults(t *testing.T) {
	for _, c := range []struct {
		words string
		link  string
	}{
		{"", "127.0.0.1:7947"},
		{"--gossip 127.0.0.1:7000", "127.0.0.1:7001"},
		{"--gossip off", ""},
		{"--gossip [::1]:0", "[::1]:0"},
		{"--gossip :7946 --insecure", ":7947"},
		{"--gossip 127.0.0.1:7946 --link 127.0.0.1:5", "127.0.0.1:5"},
	} {
		if got := mustParse(t, strings.Fields(c.words)...); got.Link != c.link {
			t.Errorf("%s: link %q, want %q", c.words, got.Link, c.link)
		}
	}
	for host, want := range map[string]string{
		"":                      "node-k7m2q",
		"ÄÖ.x":                  "node-k7m2q",
		"a_b-c.d":               "ab-c-k7m2q",
		strings.Repeat("h", 64): strings.Repeat("h", 40) + "-k7m2q",
	} {
		e := testEnv()
		e.hostname = func() (string, error) { return host, nil }
		if c, err := parse(nil, e); err != nil || c.Name != want {
			t.Errorf("host %q: name %q, %v", host, c.Name, err)
		}
	}
}

// All mistakes are reported at once, each with its line. The cases and their expected messages are
// in testdata/problems.txt.
func TestProblems(t *testing.T) {
	path := filepath.Join("testdata", "problems.txt")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	t.Chdir(dir)
	for name, content := range map[string]string{
		"short.key": "abc\n",
		"good.key":  "0123456789abcdef\n",
		"no.pem":    "nothing\n",
	} {
		testutil.WriteFile(t, name, content)
	}
	var out bytes.Buffer
	for i, scenario := range strings.Split(string(text), "\n\n") {
		scenario = strings.Trim(scenario, "\n")
		asked, _, _ := strings.Cut(scenario, "\n---")
		head, file, _ := strings.Cut(asked, "\n")
		var words []string
		if rest, ok := strings.CutPrefix(head, "$ serve"); ok {
			words = strings.Fields(rest)
		} else {
			t.Fatalf("case %d begins with %q", i, head)
		}
		if file != "" {
			testutil.WriteFile(t, "k.yaml", unbar(file))
			words = append(words, "--config", "k.yaml")
		}
		outcome := "ok"
		if _, err := parse(words, testEnv()); err != nil {
			var ps Problems
			if !errors.As(err, &ps) || len(ps) == 0 {
				t.Fatalf("%s failed with a %T, want a list of at least one problem", head, err)
			}
			outcome = ps.Error()
		}
		if i > 0 {
			out.WriteString("\n\n")
		}
		fmt.Fprintf(&out, "%s\n---\n%s", asked, outcome)
	}
	out.WriteString("\n")
	golden.ExpectFileContent(t, filepath.Join(origin, path), out.String())
}

// unbar removes the leading "|" from the lines of a file in a test case. The bar allows empty
// lines.
func unbar(s string) string {
	lines := strings.Split(s, "\n")
	for i, l := range lines {
		l = strings.TrimPrefix(l, "|")
		lines[i] = strings.TrimPrefix(l, " ")
	}
	return strings.Join(lines, "\n") + "\n"
}

var origin, _ = os.Getwd()

func TestHelp(t *testing.T) {
	for _, words := range [][]string{{"-h"}, {"--nonsense", "--help"}} {
		if _, err := parse(words, testEnv()); !errors.Is(err, flag.ErrHelp) {
			t.Errorf("parsing %v returned %v, want flag.ErrHelp", words, err)
		}
	}
	var b bytes.Buffer
	Usage(&b)
	golden.ExpectFileContent(t, filepath.Join("testdata", "usage.txt"), b.String())
	for _, line := range strings.Split(b.String(), "\n") {
		if len([]rune(line)) > usageWidth {
			t.Errorf("too long: %s", line)
		}
	}
}

// Option names are unique and follow one convention, every option has a default and a help text,
// and setting a list replaces its content.
func TestOptionsTable(t *testing.T) {
	seen := map[string]bool{configFlag: true}
	for i := range options {
		o := &options[i]
		if seen[o.flagName()] {
			t.Errorf("%s: twice", o.flagName())
		}
		seen[o.flagName()] = true
		if o.helpText == "" || o.defaultText == "" || o.helpGroup == "" || strings.ToLower(o.key) != o.key ||
			strings.Contains(o.key, "-") {
			t.Errorf("%s: incomplete or oddly named", o.key)
		}
		if o.isRepeatable {
			p := newParser(testEnv())
			p.applyDefaults()
			p.applyAssignments([]optionAssignment{{option: o, value: "unix:///x"}})
			p.applyAssignments([]optionAssignment{{option: o, value: "unix:///y"}})
			if len(p.locationsByKey[o.key]) != 1 {
				t.Errorf("%s: two sources are added up", o.key)
			}
			before := p.config
			p.clearOption(o.key)
			if reflect.DeepEqual(before, p.config) {
				t.Errorf("%s: clear does not reset this list", o.key)
			}
		}
	}
	for key := range hasComputedDefault {
		if findOption(key) == nil {
			t.Errorf("a formula for %s, which is not an option", key)
		}
	}
}

func TestSizes(t *testing.T) {
	for s, want := range map[string]int64{
		"0":     0,
		"512":   512,
		"1KiB":  1024,
		"3 MiB": 3 << 20,
		"1GiB":  1 << 30,
		"1TiB":  1 << 40,
	} {
		if got, err := parseBytes(s); got != want || err != nil {
			t.Errorf("parsing the size %q gave %d (error %v), want %d", s, got, err, want)
		}
	}
	for _, s := range []string{
		"", "KiB", "-1", "1.5MiB", "1kb", "1MB", "99999999999999999999", "9223372036854775807KiB", "0x10",
	} {
		if got, err := parseBytes(s); err == nil {
			t.Errorf("the invalid size %q was parsed as %d, want an error", s, got)
		}
	}
	for n, want := range map[int64]string{0: "0", 512: "512", 1024: "1KiB", 1536: "1536", 16 << 20: "16MiB"} {
		if got := formatBytes(n); got != want {
			t.Errorf("the size %d is formatted as %s, want %s", n, got, want)
		}
	}
}

func TestParseNetwork(t *testing.T) {
	for s, want := range map[string]string{
		"10.0.0.5": "10.0.0.5/32", "10.1.2.3/8": "10.0.0.0/8", "0.0.0.0/0": "0.0.0.0/0", "::1": "::1/128",
		"fd00::5/8":       "fd00::/8",
		"::ffff:10.0.0.5": "10.0.0.5/32", "::ffff:10.0.0.5/104": "10.0.0.0/8",
	} {
		if got, err := parseNetwork(s); err != nil || got.String() != want {
			t.Errorf("parsing the network %q gave %v (error %v), want %s", s, got, err, want)
		}
	}
	for _, s := range []string{
		"", "10.0.0.5:80", "[::1]", "proxy.example", "10.0.0.0/33", "10.0/8", "fe80::1%eth0", "fe80::%eth0/64",
		" 10.0.0.5", "/8", "10.0.0.0/-1",
	} {
		if got, err := parseNetwork(s); err == nil {
			t.Errorf("the invalid network %q was parsed as %v, want an error", s, got)
		}
	}
}

func TestIsLoopback(t *testing.T) {
	for a, want := range map[string]bool{
		"127.0.0.1:1": true, "127.9.9.9:1": true, "[::1]:1": true, "localhost:1": true, "LocalHost:1": true,
		"[::ffff:127.0.0.1]:1": true,
		":1":                   false, "0.0.0.0:1": false, "[::]:1": false, "10.0.0.1:1": false,
		"localhost.example:1": false,
		"127.0.0.1":           false, "": false,
	} {
		if got := isLoopback(a); got != want {
			t.Errorf("the address %q has loopback=%v, want %v", a, got, want)
		}
	}
}

func TestWarnsOfAReadableKey(t *testing.T) {
	key := testutil.TempFile(t, "key", "0123456789abcdef")
	if err := os.Chmod(key, 0o644); err != nil {
		t.Fatal(err)
	}
	if c := mustParse(t, "--cluster-key-file", key); len(c.Warnings) != 1 {
		t.Errorf("warnings %q", c.Warnings)
	}
}

func FuzzFile(f *testing.F) {
	f.Add([]byte("name: a\nlisten: [ws://127.0.0.1:1/x]\nlimits:\n  outbox: 1MiB\n"))
	f.Add([]byte("realm: [{name: a, strict: yes}]\n? [a]\n: b\n"))
	f.Add([]byte("a: &x 1\nb: *x\n<<: *x\n---\n- a\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		p := newParser(testEnv())
		as := p.parseYAML("k.yaml", text)
		p.applyDefaults()
		p.applyAssignments(slices.DeleteFunc(as, func(a optionAssignment) bool { // nothing is read from the machine
			return strings.HasSuffix(a.option.key, "_file") || a.option.key == "cert" || a.option.key == "key" ||
				a.option.key == "data"
		}))
		p.applyComputedDefaults()
		p.loadCertificatesAndKeys()
		p.validate()
		for _, pr := range p.problems {
			if pr.Location == "" || pr.Text == "" {
				t.Errorf("the parser reported the problem %+v, want both a location and a text", pr)
			}
		}
	})
}

func FuzzWords(f *testing.F) {
	f.Add("--name a --realm=b,strict --limit-outbox 3MiB")
	f.Add("--= -- - --x=y --insecure=maybe")
	f.Fuzz(func(t *testing.T, s string) {
		words := strings.Fields(s)
		for _, w := range words {
			if strings.Contains(w, "config") || strings.Contains(w, "file") || strings.Contains(w, "cert") ||
				strings.Contains(w, "key") || strings.Contains(w, "data") {
				return // nothing is read from the machine
			}
		}
		parse(words, testEnv())
	})
}

func TestWorldReadableSecretIsNamed(t *testing.T) {
	key := testutil.TempFile(t, "key", strings.Repeat("k", 32))
	identity := testutil.TempFile(t, "identity", strings.Repeat("i", 32))
	for _, file := range []string{key, identity} {
		if err := os.Chmod(file, 0o644); err != nil || worldReadableRemedy(file) == "" {
			t.Skip("this system has no file modes")
		}
	}
	got := mustParse(t, "--cluster-key-file", key, "--identity-file", identity).Warnings
	want := []string{
		"the cluster key file is world-readable: chmod o-r " + key,
		"the identity file is world-readable: chmod o-r " + identity,
	}
	if !slices.Equal(got, want) {
		t.Errorf("warnings %q, want %q", got, want)
	}
}
