package config

import (
	"reflect"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

func moduleFile(t *testing.T, name string) string {
	return testutil.TempFile(t, name, "a module")
}

func TestPlugins(t *testing.T) {
	file := moduleFile(t, "schema.wasm")
	c := fromText(t, `
realm: [a, tenant.*]
plugins:
  - file: `+file+`
  - file: `+file+`
    name: other
    realms: [a, tenant.x]
    uris: [com.a, {uri: com.b., match: prefix}, {uri: com..c, match: wildcard}]
    on_failure: open
    report_only: yes
    settings:
      "<com.a>": {type: [object, "null"], most: 0x10, least: -1.5, big: 18446744073709551615, "on": true, nothing: ~}
      text: |
        two
        lines
`)
	want := []Plugin{
		{Name: "schema", File: file, OnFailure: FailClosed},
		{
			Name:       "other",
			File:       file,
			Realms:     []string{"a", "tenant.x"},
			OnFailure:  FailOpen,
			ReportOnly: true,
			URIs:       []URIPattern{{"com.a", wamp.Exact}, {"com.b.", wamp.Prefix}, {"com..c", wamp.Wildcard}},
			Settings: `{"\u003ccom.a\u003e":{"type":["object","null"],"most":16,"least":-1.5,"big":18446744073709551615,"on":true,"nothing":null},` +
				`"text":"two\nlines\n"}`,
		},
	}
	for i := range c.Plugins {
		x := &c.Plugins[i]
		if string(x.Module) != "a module" || len(x.Sum) != 64 || !strings.Contains(x.At, ":") {
			t.Errorf("plugin %d has %q with the sum %q, at %q", i, x.Module, x.Sum, x.At)
		}
		x.Module = nil
		x.Sum = ""
		x.At = ""
	}
	if !reflect.DeepEqual(c.Plugins, want) {
		t.Errorf("got %+v", c.Plugins)
	}
}

// A plugin gets the same settings from the output of kleeblatt check --show as from the original
// file.
func TestPluginsAreShown(t *testing.T) {
	file := moduleFile(t, "a.wasm")
	read := func(text string) (Config, string) {
		path := testutil.TempFile(t, "k.yaml", text)
		c, shown, err := Check([]string{"--config", path})
		if err != nil {
			t.Fatal(err)
		}
		return c, shown
	}
	a, shown := read("plugins: [{file: " + file +
		`, uris: [a, {uri: b, match: prefix}], settings: {n: 5, text: "5", yes: "true", no: false, list: [~, "~", 1.50]}}]`)
	b, _ := read(shown)
	a.Plugins[0].At = ""
	b.Plugins[0].At = ""
	if !reflect.DeepEqual(a.Plugins, b.Plugins) {
		t.Errorf("%+v becomes %+v\n%s", a.Plugins, b.Plugins, shown)
	}
}

// Every invalid plugin setting is reported with its line and a remedy, and none is silently
// ignored.
func TestInvalidPlugins(t *testing.T) {
	file := moduleFile(t, "a.wasm")
	for text, wantText := range map[string]string{
		"plugins: x":                                    "takes a list",
		"plugins:":                                      "takes a list",
		"plugins: [{}]":                                 "requires a file",
		"plugins: [{file: /nowhere/a.wasm}]":            "/nowhere/a.wasm cannot be read",
		"plugins: [{file: F, uri: com.a}]":              "did you mean uris?",
		"plugins: [{file: F}, {file: F}]":               "rename one of them",
		"plugins: [{file: F, realms: [b]}]":             "realm b, which this node does not serve",
		"plugins: [{file: F, realms: []}]":              "remove the key to match all",
		"plugins: [{file: F, uris: []}]":                "remove the key to match all",
		"plugins: [{file: F, uris: com.*}]":             "uri: \"com.\", match: prefix",
		"plugins: [{file: F, uris: com..a}]":            "not valid for match: exact",
		"plugins: [{file: F, uris: [{match: prefix}]}]": "missing uri",
		"plugins: [{file: F, on_failure: opn}]":         "not one of closed, open",
		"plugins: [{file: F, report_only: perhaps}]":    "report_only: ",
		"plugins: [{file: F, settings: {a: .inf}}]":     "cannot be represented in JSON",
		"plugins: [{file: F, settings: {a: 1, a: 2}}]":  "a is specified twice",
	} {
		_, err := ParseEmbedded([]byte("# one\n"+strings.ReplaceAll(text, "F", file)), "node.yaml", nil)
		if err == nil || !strings.Contains(err.Error(), wantText) || !strings.HasPrefix(err.Error(), "node.yaml:2: ") {
			t.Errorf("parsing %q returned %v, want an error at node.yaml:2 with %q", text, err, wantText)
		}
	}
}

// A reload that omits the plugins is rejected, and nodes detect that their plugins differ.
func TestReloadRejectsMissingPlugins(t *testing.T) {
	file := moduleFile(t, "a.wasm")
	same := moduleFile(t, "a.wasm")
	with := fromText(t, "plugins: [{file: "+file+"}]")
	alike := fromText(t, "workers: 1\nplugins: [{file: "+same+"}]")
	without := fromText(t, "workers: 1")
	none := fromText(t, "plugins: []")
	if err := with.MayBecome(&without); err == nil || !strings.Contains(err.Error(), "plugins: []") {
		t.Errorf("a file without plugins: %v", err)
	}
	if err := with.MayBecome(&none); err != nil {
		t.Error(err)
	}
	if later := with.ChangedForLater(&none); len(later) > 0 {
		t.Errorf("%v need a restart", later)
	}
	sum := func(c Config) uint64 { return c.Shared(nil)["plugins"] }
	if sum(with) != sum(alike) || sum(with) == sum(none) || sum(none) != sum(without) {
		t.Error("the checksum depends on the plugin's path, or does not depend on its content")
	}
}
