package config

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

func TestDataMakesRealmsDurable(t *testing.T) {
	for text, want := range map[string]bool{
		"data: state":                                    true,
		"data: state\nrealms: [shop]":                    true,
		"data: state\nrealms: {'tenant.*': {}}":          true,
		"data: state\nrealms: {shop: {durable: yes}}":    true,
		"data: state\nrealms: {shop: {durable: no}}":     false,
		"data: state\nrealms: ['shop,durable=no']":       false,
		"data: off\nrealms: [shop]":                      false,
		"data: state\ncluster: {disposable: yes}":        false,
		"data: state\nrealms: {shop: {no_passthru: no}}": true,

		"data: state\ncluster: {disposable: yes}\nrealms: {shop: {durable: yes}}": true,
	} {
		if got := fromText(t, text).Realms[0].Durable; got != want {
			t.Errorf("%q: durable is %v, want %v", text, got, want)
		}
	}
}

func TestEntryMustNotDropTheOptionsOfItsTemplate(t *testing.T) {
	for _, c := range []struct{ template, line, departure string }{
		{"durable: no", "durable: false", "durable: yes"},
		{"retain_for: 7d", "retain_for: 7d", "retain_for: never"},
		{"no_passthru: yes", "no_passthru: true", "no_passthru: no"},
		{"disclose: never", "disclose: never", "disclose: always"},
		{"login_roles: [anonymous]", "login_roles: [anonymous]", "login_roles: []"},
		{"roles: {anonymous: []}", "the template's roles", "roles: {}"},
	} {
		file := "data: state\nroles: {anonymous: []}\nrealms:\n  'tenant.*': &tenant {" + c.template + "}\n  tenant.a: "

		got := refused(t, file+"{limits: {sessions: 5}}")
		if !strings.Contains(got, "k.yaml:5: ") || !strings.Contains(got, "tenant.a") ||
			!strings.Contains(got, "add "+c.line) {
			t.Errorf("an entry without %s has the error %q, want its location and the line to add", c.template, got)
		}

		for _, entry := range []string{"<<: *tenant", c.template, c.departure} {
			cfg, shown, err := Check([]string{"--config", testutil.TempFile(t, "k.yaml", file+"{"+entry+"}")})
			if err != nil {
				t.Errorf("the entry {%s} for the template {%s} is refused: %v", entry, c.template, err)
			} else if again := fromText(t, shown); again.Realms[1].Durable != cfg.Realms[1].Durable {
				t.Errorf("check --show changes durable of the entry {%s}:\n%s", entry, shown)
			}
		}
	}
}

func TestEntryOnADisposableNodeMustRepeatDurable(t *testing.T) {
	got := refused(t, "data: state\ncluster: {disposable: yes}\nrealms: {'tenant.*': {durable: yes}, tenant.a: {}}")
	if !strings.Contains(got, "add durable: true") {
		t.Errorf("got the error %q, want the line to add", got)
	}
}

func TestChecksumsOfDurability(t *testing.T) {
	const history = "history: ['realm1,room.,match=prefix,per_topic=5']\n"
	for _, c := range []struct{ a, b, differs string }{
		// A node without data has the checksum of the realms that release 0.12 has with data.
		{"data: state", "data: off", ""},
		{history + "data: state", history + "data: off", "data"},
		{history + "data: state", history + "data: state\nrealms: {realm1: {durable: no}}", "data"},
		{history + "data: state", history + "data: other", ""},
	} {
		a := fromText(t, c.a)
		b := fromText(t, c.b)
		checksums := a.Shared(nil)
		maps.DeleteFunc(checksums, func(key string, sum uint64) bool { return b.Shared(nil)[key] == sum })

		if got := strings.Join(slices.Sorted(maps.Keys(checksums)), " "); got != c.differs {
			t.Errorf("%q and %q differ in %q, want %q", c.a, c.b, got, c.differs)
		}
	}
}

func TestRemovingARedundantDurableNeedsNoRestart(t *testing.T) {
	before := fromText(t, "data: state\nrealms: {shop: {durable: yes}}")
	after := fromText(t, "data: state\nrealms: {shop: {}}")

	if got := after.RealmsAfterReload(before.Realms); !reflect.DeepEqual(got, after.Realms) {
		t.Errorf("the realms after the reload are %+v, want %+v", got, after.Realms)
	}
}
