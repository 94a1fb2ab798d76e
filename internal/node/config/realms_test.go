package config

import (
	"reflect"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

func TestRealmsAreAListOrAMapping(t *testing.T) {
	list := testutil.TempFile(t,
		"k.yaml", "realm: [realm1, {name: bank, strict: true, conflict: standby}, {name: tenant.*, strict: true}]\n")
	mapping := testutil.TempFile(t,
		"k.yaml", "realms:\n  realm1:\n  bank: {conflict: standby, strict: yes}\n  tenant.*:\n    strict: true\n")
	a := mustParse(t, "--config", list)
	b := mustParse(t, "--config", mapping)
	if !reflect.DeepEqual(a.Realms, b.Realms) {
		t.Errorf("list    %+v\nmapping %+v", a.Realms, b.Realms)
	}
	for _, text := range []string{
		"realms: [realm1, {name: bank, strict: true, conflict: standby}, {name: tenant.*, strict: true}]\n",
		"realms:\n  - realm1\n  - bank,strict,conflict=standby\n  - tenant.*,strict\n",
	} {
		if c := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", text)); !reflect.DeepEqual(c.Realms, b.Realms) {
			t.Errorf("parsing %q gave the realms %+v, want %+v", text, c.Realms, b.Realms)
		}
	}
	if a.Realms[1].Template() || !a.Realms[2].Template() {
		t.Errorf("not tenant.* is a template: %+v", a.Realms)
	}
}
