package config

import (
	"encoding/binary"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"kleeblatt/internal/testing/testutil"
)

// sample uses every construct of a configuration file. The tests below save it in other forms.
const sample = `# node 1
name: n1
listen:
  - ws://127.0.0.1:8080/ws
  - "rs://127.0.0.1:8081"
realms:
  realm1: {strict: true}
  bank:
    disclose: never
users:
  - authid: joe
    role: meter
    ticket: "pass word"
  - {authid: ann, role: meter, ticket: 'it''s'}
roles:
  meter:
    - {uri: com.example., match: prefix, allow: [call, publish]}
limits:
  outbox: 2MiB
`

// fromText parses text as a configuration file, and clears the fields that identify the file.
func fromText(t *testing.T, text string) Config {
	t.Helper()
	c := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", text))
	c.File = ""
	c.Text = nil
	return c
}

// Encodings and the artifacts of editors, Windows and web pages do not change a file's meaning.
func TestFileEncodingsAndEditorArtifacts(t *testing.T) {
	want := fromText(t, sample)
	if len(want.Users) != 2 || want.Users[1].Ticket != "it's" || want.Limits.OutboxBytes != 2<<20 ||
		len(want.Warnings) != 0 {
		t.Fatalf(`the sample was parsed as %+v, want 2 users, the ticket "it's", a 2MiB outbox and no warnings`, want)
	}
	wide := []byte("\xff\xfe")
	for _, u := range utf16.Encode([]rune(strings.ReplaceAll(sample, "\n", "\r\n"))) {
		wide = binary.LittleEndian.AppendUint16(wide, u)
	}
	line := func(old, now string) string {
		if !strings.Contains(sample, old) {
			t.Fatalf("the sample has no %q", old)
		}
		return strings.Replace(sample, old, now, 1)
	}
	for form, text := range map[string]string{
		"byte-order mark":       "\ufeff" + sample,
		"Windows":               "\ufeff" + strings.ReplaceAll(sample, "\n", "\r\n"),
		"old Mac":               strings.ReplaceAll(sample, "\n", "\r"),
		"UTF-16":                string(wide),
		"no newline at the end": strings.TrimSpace(sample),
		"spaces at the ends":    strings.ReplaceAll(sample, "\n", "  \n"),
		"tabs at the ends":      strings.ReplaceAll(sample, "\n", "\t\n"),
		"document markers":      "---\n" + sample + "...\n",
		"a directive":           "%YAML 1.2\n---\n" + sample,
		"tabs":                  strings.ReplaceAll(sample, "  ", "\t"),
		"tabs, then spaces":     strings.ReplaceAll(strings.ReplaceAll(sample, "    ", "\t  "), "\n  ", "\n\t"),
		"tabs behind colons":    strings.ReplaceAll(sample, ": ", ":\t"),
		"tabs behind dashes":    strings.ReplaceAll(sample, "- ", "-\t"),
		"spaces that do not break": strings.ReplaceAll(strings.ReplaceAll(sample, "  ", "\u00a0\u00a0"), ": ",
			":\u00a0"),
		"one of them at the end":   line("name: n1", "name: n1\u00a0"),
		"one before a comment":     line("name: n1", "name: n1\u00a0# the first"),
		"spaces of no width":       line("name: n1", "\u200bname: n1\u200b"),
		"indented as a whole":      "  " + strings.ReplaceAll(strings.TrimSpace(sample), "\n", "\n  ") + "\n",
		"empty lines":              strings.ReplaceAll(sample, "\n", "\n\n"),
		"a comment in an old code": line("# node 1", "# f\xfcr M\xfcnchen"),
		"anchor and alias":         line("role: meter\n", "role: &r meter\n") + "x-unused: *r\n",
		// with the anchor put before it, below
		"alias of a list": line("[call, publish]", "*both") + "\n",
		"merge key": "x-user: &user {role: meter}\n" +
			line("{authid: ann, role: meter, ticket", "{authid: ann, <<: *user, ticket"),
		"merge key that is outvoted": "x-user: &user\n  role: other\n  authid: nobody\n" +
			line("    role: meter\n", "    <<: *user\n    role: meter\n"),
		"merge of several": "x-a: &a {role: meter}\nx-b: &b {role: other}\n" +
			line("    role: meter\n", "    <<: [*a, *b]\n"),
		"copied with its fence": "```yaml\n" + sample + "```\n",
		"capitals": line("match: prefix, allow: [call, publish]",
			"match: Prefix, allow: [CALL, Publish]"),
		"tags": line("name: n1", "name: !!str n1"),
	} {
		if form == "alias of a list" {
			text = "x-actions: &both [call, publish]\n" + text
		}
		if got := fromText(t, text); !reflect.DeepEqual(got, want) {
			t.Errorf("%s\ngot  %+v\nwant %+v", form, got, want)
		}
	}
}

// Curly quotes around a value count as quotes, with a warning. Within a value, they are kept.
func TestCurlyQuotes(t *testing.T) {
	for text, want := range map[string]string{
		"ticket: “pass: word”":       "pass: word",
		"ticket: „pass word“ # x":    "pass word",
		"ticket: ‘it’s’":             "it’s",
		"ticket: «a \"b\"»":          `a "b"`,
		"“ticket”: x":                "x",
		`ticket: "“mine”"`:           "“mine”",
		"ticket: the “best” one":     "the “best” one",
		"ticket: he said, “so”":      "he said, “so”",
		"ticket: 'a\u00a0b'":         "a\u00a0b",
		"ticket: a\u00a0b":           "a\u00a0b",
		"ticket: \"a # b: “c”\\\"\"": `a # b: “c”"`,
	} {
		c := fromText(t, "users:\n  - authid: joe\n    role: r\n    "+text+"\n")
		if got := string(c.Users[0].Ticket); got != want {
			t.Errorf("parsing %q gave the ticket %q, want %q", text, got, want)
		}
		if warned := len(c.Warnings) == 1 && strings.Contains(c.Warnings[0], "k.yaml:4: curly quotes"); warned !=
			(strings.ContainsAny(text, "“„‘«") && want != "“mine”" && !strings.ContainsAny(want, "“")) {
			t.Errorf("%s: warnings %q", text, c.Warnings)
		}
	}
}

// Every boolean accepts YAML's historical spellings, in any case, with or without quotes, and as a
// flag.
func TestBooleanWords(t *testing.T) {
	const joe = "users: [{authid: joe, role: r, ticket: x}]\n"
	for _, word := range []string{
		"false", "False", "FALSE", "no", "NO", "No", "off", "Off", "OFF", "n", `"false"`, "'no'", `"Off"`, "none", "0",
	} {
		c := fromText(t, joe+"anonymous: "+word+"\nbridge: "+word+"\nlongpoll: "+word+"\ngossip: "+word+"\nadmin: "+
			word+"\ninsecure: "+word+
			"\nrealms: {realm1: {strict: "+word+", strict_uri: "+word+", no_passthru: "+word+"}}\nlimits: {ping: "+word+
			", rate: "+word+"}")
		if c.Anonymous != "" || c.Bridge != "" || c.LongPoll != LongPollOff || c.Gossip != "" || c.Admin != "" ||
			c.Insecure || c.Limits.PingInterval != 0 || c.Limits.Rate != 0 {
			t.Errorf("setting the switches to %s gave %+v, want all of them off", word, c)
		}
		if r := c.Realms[0]; r.Strict || r.StrictURI || r.NoPassthru {
			t.Errorf("setting the realm's switches to %s gave %+v, want all of them off", word, r)
		}
		word = strings.Trim(word, `"'`)
		file := testutil.TempFile(t, "k.yaml", joe)
		c = mustParse(t, "--config", file, "--anonymous", word, "--bridge="+word, "--longpoll", word, "--gossip", word,
			"--admin", word, "--insecure="+word, "--realm", "a,strict="+word)
		if c.Anonymous != "" || c.Bridge != "" || c.LongPoll != LongPollOff || c.Gossip != "" || c.Admin != "" ||
			c.Insecure || c.Realms[0].Strict {
			t.Errorf("flags, %s: %+v", word, c)
		}
	}
	for _, word := range []string{"true", "True", "yes", "YES", "on", "On", `"true"`, "'yes'"} {
		c := fromText(t,
			"anonymous: "+word+"\nlongpoll: "+word+"\ninsecure: "+word+"\nrealms: {realm1: {strict: "+word+"}}")
		if c.Anonymous != "anonymous" || c.LongPoll != LongPollOn || !c.Insecure || !c.Realms[0].Strict {
			t.Errorf("setting the switches to %s gave %+v, want all of them on", word, c)
		}
	}
	// An empty value also disables anonymous access.
	for _, nothing := range []string{"", " ~", " null", ` ""`, " # later"} {
		if c := fromText(t, joe+"anonymous:"+nothing+"\nbridge:"+nothing+"\n"); c.Anonymous != "" || c.Bridge != "" {
			t.Errorf("the empty value %q gave %+v, want anonymous access and the bridge off", nothing, c)
		}
	}
	if c := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", joe),
		"--anonymous", "", "--bridge="); c.Anonymous != "" || c.Bridge != "" {
		t.Errorf("empty flags gave %+v, want anonymous access and the bridge off", c)
	}
	// The word names a role if the file has rules for that role.
	if c := fromText(t, joe+"anonymous: no\nroles: {r: [], no: []}"); c.Anonymous != "no" {
		t.Errorf(`with a role named no, anonymous: no gave the role %q, want "no"`, c.Anonymous)
	}
	if c := fromText(t, joe+"anonymous: No\nroles: {r: [], no: []}"); c.Anonymous != "" {
		t.Errorf("with a role named no, anonymous: No gave the role %q, want anonymous access off", c.Anonymous)
	}
}
