package config

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/testutil"
)

// Parsing fetches nothing, so these tests need no server.
func TestKeyURLs(t *testing.T) {
	const discovered = "https://a.example/x/.well-known/openid-configuration"
	const start = "roles: {x: []}\njwt: {issuer: 'https://a.example/x/', audience: a, role: x"
	keys := testutil.TempFile(t, "keys.json", issuerKey)
	for text, want := range map[string]KeyURLs{
		"":                                     {Discovery: discovered, Refresh: 5 * time.Minute},
		", refresh: 1h":                        {Discovery: discovered, Refresh: time.Hour},
		", keys: KEYS":                         {},
		", secret: " + sharedSecret:            {},
		", keys: KEYS, discovery: yes":         {Discovery: discovered, Refresh: 5 * time.Minute},
		", discovery: 'http://localhost/d'":    {Discovery: "http://localhost/d", Refresh: 5 * time.Minute},
		", keys: [KEYS, 'https://b.example/']": {Keys: []string{"https://b.example/"}, Refresh: 5 * time.Minute},
	} {
		c := fromText(t, start+strings.ReplaceAll(text, "KEYS", keys)+"}")
		if got := c.JWT[0].URLs; !reflect.DeepEqual(got, want) {
			t.Errorf("with %q, the key URLs are %+v, want %+v", text, got, want)
		}
		if file := fromText(t, start+", keys: "+keys+"}"); file.Shared(nil)["jwt"] != c.Shared(nil)["jwt"] {
			t.Errorf("%s: the checksum differs from that of a node with a key file", text)
		}
	}
	for text, want := range map[string]string{
		"keys: 'http://a.example/keys'":                        "keys: the URL must start with https://",
		"keys: 'https://joe:sesame@a.example/keys'":            "keys: the URL contains a user name or password",
		"issuer: 'http://a.example'":                           "cannot use issuer for discovery: the URL must start with https://",
		"issuer: i, discovery: 'http://a.example/'":            "discovery: the URL must start with https://",
		"issuer: i, discovery: maybe":                          "discovery: the URL is invalid",
		"discovery: 'https://a.example/'":                      "discovery requires issuer",
		"issuer: i":                                            "jwt requires keys",
		"issuer: 'https://a.example', discovery: no":           "jwt requires keys",
		"issuer: 'https://a.example', keys: []":                "keys is empty",
		"issuer: 'https://a.example', refresh: 10ms":           "refresh: 10ms is out of range",
		"issuer: 'https://a.example', ca: KEYS":                "contains no certificate",
		"issuer: 'https://a.example', keys: KEYS, refresh: 1m": "ca and refresh require a URL",
	} {
		if got := refused(t, "jwt: {role: x, "+strings.ReplaceAll(text, "KEYS", keys)+"}"); !strings.Contains(got,
			want) || strings.Contains(got, "sesame") {
			t.Errorf("%s: %s, want: %s", text, got, want)
		}
	}
}
