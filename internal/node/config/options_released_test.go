package config

import (
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// The flags, keys and defaults of version 0.1 still work. Each line of testdata/released.txt has a
// flag, its argument, whether it is repeatable, its key and its default. Options may be added, but
// not changed.
func TestReleasedOptions(t *testing.T) {
	text, err := os.ReadFile("testdata/released.txt")
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	if len(lines) != 57 {
		t.Fatalf("version 0.1 had 57 options besides --config, but the file has %d", len(lines))
	}
	// Computed defaults whose description was reworded. The formulas are unchanged.
	reworded := strings.NewReplacer(
		"the host's name and a suffix; with --data the same at every start",
		"the host name and a suffix; stable across restarts with --data",
		"one per processor", "one per CPU",
		"the host that is bound", "the bind address",
	)
	usual := mustParse(t)
	for _, line := range lines {
		f := strings.Split(line, "\t")
		name, arg, many, key, def := f[0], f[1], f[2] == "many", f[3], reworded.Replace(f[4])
		o := findFlag(strings.TrimPrefix(name, "--"))
		if key == "limits.outbox_total" { // follows the memory limit since version 0.4
			def += ", at most 1/4 of the memory limit"
		}
		if key == "workers" { // limited since version 0.8
			def += ", at most 8"
		}
		switch {
		case o == nil || o != findOption(key):
			t.Errorf("%s (key %s) is no longer an option", name, key)
			continue
		case many && !o.isRepeatable:
			t.Errorf("%s is no longer repeatable", name)
		case (arg == "") != (o.valuePlaceholder == ""):
			t.Errorf("%s has changed whether it takes a value", name)
		case o.defaultText != def:
			t.Errorf("%s has the default %s, and had %s", name, o.defaultText, def)
		}
		if hasComputedDefault[key] {
			continue
		}
		section, last, below := strings.Cut(key, ".")
		file := key + ": " + def + "\n"
		if below {
			file = section + ": {" + last + ": " + def + "}\n"
		}
		for from, c := range map[string]Config{"as a flag": mustParse(t, name, def), "in the file": fromText(t, file)} {
			if !reflect.DeepEqual(c, usual) {
				t.Errorf("%s %s %s differs from the default configuration", name, def, from)
			}
		}
	}
}

// The file-only keys of version 0.1 still exist.
func TestReleasedKeys(t *testing.T) {
	for _, key := range []string{"limits", "cluster", "realms", "users", "roles", "authenticator"} {
		if !slices.Contains(knownKeyNames(), key) {
			t.Errorf("%s is no longer a key", key)
		}
	}
	for what, keys := range map[string][2][]string{
		"user": {
			userKeys, {"authid", "role", "realms", "ticket", "wampcra", "scram", "cryptosign", "certificate"},
		},
		"wampcra":       {craKeys, {"secret", "key", "salt", "iterations", "keylen"}},
		"scram":         {scramKeys, {"password", "stored_key", "server_key", "kdf", "salt", "iterations", "memory"}},
		"secret":        {secretSourceKeys, {"env", "file"}},
		"role":          {roleKeys, {"rules", "authorizer", "limits", "trustlevel"}},
		"authorizer":    {authorizerKeys, {"procedure", "realm", "timeout", "cache"}},
		"authenticator": {authenticatorKeys, {"procedure", "realm", "realms", "methods", "roles", "timeout"}},
		"rule":          {ruleKeys, {"uri", "match", "allow", "deny", "disclose"}},
		"limits": {
			sessionLimitKeys,
			{"sessions", "subscriptions", "registrations", "calls", "invocations", "message", "rate", "burst"},
		},
	} {
		for _, k := range keys[1] {
			if !slices.Contains(keys[0], k) {
				t.Errorf("%s: %s is no longer a key", what, k)
			}
		}
	}
}
