package config

import (
	"strings"
	"testing"
)

// An embedded node takes its settings from the text and the flags, and ignores KLEEBLATT_
// variables.
func TestParseEmbedded(t *testing.T) {
	t.Setenv("KLEEBLATT_SLOW_CONSUMER", "drop")
	t.Setenv("KLEEBLATT_CONFIG", "/nowhere.yaml")
	t.Setenv("SECRET_OF_JOE", "ticket1")
	c, err := ParseEmbedded(
		[]byte(
			`{"name": "text", "realm": "a", "users": [{"authid": "joe", "role": "r", "ticket": {"env": "SECRET_OF_JOE"}}]}`,
		),
		"YAML",
		[]string{"--name", "word"},
	)
	if err != nil {
		t.Fatal(err)
	}
	if c.Name != "word" || c.Realms[0].Name != "a" || c.SlowConsumer != SlowConsumerDisconnect || len(c.Users) != 1 ||
		c.File != "" {
		t.Errorf("parsing gave %+v, want the flag's name, the text's realm and user, defaults and no file", c)
	}
}

// Errors and warnings name keys and their lines in the text.
func TestParseEmbeddedErrorsNameKeys(t *testing.T) {
	_, err := ParseEmbedded([]byte("users:\n- {authid: joe, role: r, ticket: t}\nlisten: wss://0.0.0.0:1/ws\n"),
		"YAML", []string{"--gossip", "10.0.0.1:7946", "--slow-consumer", "wait"})
	const want = `3 problems:
  slow_consumer: "wait" is not one of disconnect, drop
  gossip: any node that can reach 10.0.0.1:7946 could join the cluster, and bypass all logins and rules: set cluster_key or cluster_key_file: FILE, or run a single node with gossip: off
  YAML:3: listen: wss://0.0.0.0:1/ws requires cert: FILE and key: FILE`
	if err == nil || err.Error() != want {
		t.Errorf("%v\nwant\n%s", err, want)
	}
	for i := range options {
		o := &options[i]
		if got := FlagsToKeys("set --" + o.flagName() + " first"); !strings.HasPrefix(got, "set "+o.key) ||
			!strings.HasSuffix(got, " first") {
			t.Errorf("--%s becomes %q", o.flagName(), got)
		}
	}
	for text, want := range map[string]string{
		"choose another with --admin, or --admin off": "choose another with admin, or admin: off",
		"the next port: give --link HOST:PORT":        "the next port: give link: HOST:PORT",
		"--config: n.yaml cannot be read":             "the file: n.yaml cannot be read",
		"raise it by --ulimit nofile=":                "raise it by --ulimit nofile=",
	} {
		if got := FlagsToKeys(text); got != want {
			t.Errorf("%q became %q, want %q", text, got, want)
		}
	}
}
