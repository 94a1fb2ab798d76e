package config

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

// issuersFile returns a configuration with one issuer for each entry, starting on line 3.
func issuersFile(t *testing.T, entries ...string) string {
	text := `realms: {shop: {}, bank: {}, "tenant.*": {}, "*.eu": {}, "tenant.*.test": {}, tenant.admin: {}}` +
		"\njwt:\n"
	for _, e := range entries {
		if !strings.Contains(e, "claims:") && !strings.Contains(e, "realms: bank") {
			e += ", claims: {realms: off}"
		}
		text += fmt.Sprintf("  - {secret: %s, audience: a, role: x, %s}\n", sharedSecret, e)
	}
	return text + "roles: {x: []}\n"
}

func TestIssuersInOneRealm(t *testing.T) {
	const shared = "so they would share user names"
	for _, c := range []struct{ a, b, want string }{
		{"issuer: a, realms: shop", "issuer: b, realms: bank", ""},
		{"issuer: a, realms: shop", "issuer: a, realms: bank", ""},
		{"issuer: a, realms: tenant.a", "issuer: b, realms: tenant.b", ""},
		{"issuer: a, realms: tenant.*", "issuer: b, realms: tenant.*.test", ""},
		{"issuer: a, realms: tenant.*", "issuer: b, realms: tenant.admin", ""},
		{"issuer: a, authid_prefix: 'a:'", "issuer: b, authid_prefix: 'ab:'", ""},
		{
			"issuer: a", "issuer: b",
			"k.yaml:4: jwt: this issuer and the one on line 3 both apply to realm shop, " + shared,
		},
		{"issuer: a", "issuer: b, realms: tenant.b", "realm tenant.b, " + shared},
		{"issuer: a, realms: [shop, bank]", "issuer: b, realms: bank", "realm bank, " + shared},
		{"issuer: a, realms: tenant.*", "issuer: b, realms: tenant.*", "realm tenant.*, " + shared},
		{"issuer: a, realms: tenant.b", "issuer: b, realms: tenant.*", "realm tenant.b, " + shared},
		{"issuer: a, realms: tenant.*", "issuer: b, realms: '*.eu'", "realm tenant.eu, " + shared},
		{"issuer: a, authid_prefix: a", "issuer: b", shared},
		{"issuer: a, authid_prefix: a", "issuer: b, authid_prefix: a", "starts with the other"},
		{"issuer: a, authid_prefix: a", "issuer: b, authid_prefix: ab", "starts with the other"},
		{"issuer: a, authid_prefix: ab", "issuer: b, authid_prefix: a", "starts with the other"},
		{"issuer: a, authid_prefix: a", "issuer: a, authid_prefix: b", "give each a different issuer"},
		{"issuer: a, authid_prefix: a", "authid_prefix: b", "give each a different issuer"},
		{
			"issuer: a, realms: shop", "issuer: b, realms: other.*",
			"k.yaml:4: jwt: jwt is enabled for realm other.*, which is not configured",
		},
		{
			"issuer: a, realms: shop", "issuer: b, realms: bank, authid_prefix: 'b '",
			"k.yaml:4: authid_prefix must have",
		},
	} {
		_, _, err := Check([]string{"--config", testutil.TempFile(t, "k.yaml", issuersFile(t, c.a, c.b))})
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("{%s} and {%s}: %v, want: %s", c.a, c.b, err, c.want)
		}
	}
}

func TestIssuerListChecksums(t *testing.T) {
	sum := func(text string) uint64 {
		c := fromText(t, text)
		return c.Shared(nil)["jwt"]
	}
	one := "{secret: " + sharedSecret + ", role: x}"
	const roles = "\nroles: {x: []}"
	if sum("jwt: "+one+roles) != sum("jwt: ["+one+"]"+roles) {
		t.Error("a list of one issuer differs from the mapping")
	}
	if got := sum("name: n"); got != 0xf375180aba928884 {
		t.Errorf("without issuers the checksum is %#x, which differs from that of released nodes", got)
	}
	const a, b = "issuer: a, realms: shop", "issuer: b, realms: bank"
	if sum(issuersFile(t, a, b)) != sum(issuersFile(t, b, a)) {
		t.Error("the order of the issuers changes the checksum")
	}
	if sum(issuersFile(t, a, b)) == sum(issuersFile(t, a, b+", authid_prefix: b")) {
		t.Error("a prefix does not change the checksum")
	}
}

func TestIssuerListHidesSecrets(t *testing.T) {
	_, settings, err := Check([]string{
		"--config", testutil.TempFile(t, "k.yaml", "jwt:\n  - role: x\n    secret: "+sharedSecret+"\nroles: {x: []}"),
	})
	if err != nil || strings.Contains(settings, sharedSecret) {
		t.Errorf("check should succeed and hide secrets, but gave error %v and the settings\n%s", err, settings)
	}
}

func TestReloadKeepsRestrictionsOfEachIssuer(t *testing.T) {
	const a, b = "issuer: a, realms: shop, authid_prefix: a", "issuer: b, realms: bank, claims: {realms: r}"
	before := fromText(t, issuersFile(t, a, b))
	for _, c := range []struct {
		now  []string
		want string
	}{
		{[]string{b, a}, ""},
		{[]string{b}, ""},
		{[]string{a, b, "issuer: c, realms: tenant.*"}, ""},
		{[]string{a, b, "issuer: c, realms: tenant.*, authid_prefix: c"}, ""},
		{[]string{a, "issuer: b, realms: bank"}, "jwt issuer b no longer has claims.realms"},
		{[]string{a, "issuer: c, realms: bank"}, "jwt issuer c no longer has claims.realms"},
		{[]string{a, "realms: bank, claims: {realms: r}"}, "jwt no longer has issuer"},
		{[]string{"issuer: a, realms: shop", b}, "jwt issuer a no longer has authid_prefix"},
		{[]string{"issuer: a, authid_prefix: a"}, "jwt no longer has realms"},
	} {
		now := fromText(t, issuersFile(t, c.now...))
		if err := before.MayBecome(&now); (err == nil) != (c.want == "") ||
			(err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%q: %v, want: %s", c.now, err, c.want)
		}
	}
}

func TestTenantPlaceholder(t *testing.T) {
	const remedy = "one issuer per tenant"
	for _, placeholder := range []string{"{tenantid}", "{tenantId}"} {
		text := issuersFile(t, "issuer: a, realms: shop",
			"realms: bank, issuer: 'https://login.example/"+placeholder+"/v2.0'")
		_, _, err := Check([]string{"--config", testutil.TempFile(t, "k.yaml", text)})
		if err == nil || !strings.Contains(err.Error(), "k.yaml:4:") || !strings.Contains(err.Error(), remedy) {
			t.Errorf("check: %v", err)
		}
		if c := fromText(t, text); !strings.Contains(fmt.Sprint(c.Warnings), remedy) {
			t.Errorf("serve warns: %q", c.Warnings)
		}
	}
}
