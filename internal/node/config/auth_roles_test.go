package config

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

func TestRoles(t *testing.T) {
	file := testutil.TempFile(t, "k.yaml", `
anonymous: public
users: [{authid: joe, role: backend, ticket: x}]
roles:
  backend:
    - {uri: com.example., match: prefix, allow: [call, publish], disclose: [caller, publisher]}
    - {uri: com..log, match: wildcard, allow: register, deny: subscribe}
    - uri: com.example.status
      allow: subscribe
  public: []
  bakend:
    - {uri: "", match: prefix, allow: call}
`)
	c := mustParse(t, "--config", file)
	want := []Role{
		{Name: "backend", Rules: []auth.Rule{
			{
				URI:      "com.example.",
				Match:    wamp.Prefix,
				Allow:    auth.ActionsOf(auth.Call, auth.Publish),
				Disclose: auth.ActionsOf(auth.Call, auth.Publish),
			},
			{
				URI:   "com..log",
				Match: wamp.Wildcard,
				Allow: auth.ActionsOf(auth.Register),
				Deny:  auth.ActionsOf(auth.Subscribe),
			},
			{URI: "com.example.status", Allow: auth.ActionsOf(auth.Subscribe)},
		}},
		{Name: "public", Rules: []auth.Rule{}},
		{Name: "bakend", Rules: []auth.Rule{{URI: "", Match: wamp.Prefix, Allow: auth.ActionsOf(auth.Call)}}},
	}
	if !reflect.DeepEqual(c.Roles, want) {
		t.Errorf("got  %+v\nwant %+v", c.Roles, want)
	}
	if w := file +
		":11: role bakend has rules but is not assigned to any client; did you mean backend?"; !reflect.DeepEqual(
		c.Warnings, []string{w}) {
		t.Errorf("warned of %q, want %q", c.Warnings, w)
	}
	for _, r := range c.Roles {
		if _, err := auth.NewRules(r.Rules); err != nil {
			t.Errorf("NewRules rejects rules that the parser accepted: %v", err)
		}
	}
}

// With "unlisted_roles: refuse", every assignable role that is not listed gets an empty set of
// rules.
func TestUnlistedRoles(t *testing.T) {
	text := `
anonymous: public
users: [{authid: joe, role: backend, ticket: x}, {authid: ann, role: backend, ticket: x}, {authid: zoe, role: known, ticket: x}]
authenticator: {procedure: com.who, roles: [customer, known]}
roles: {known: {rules: [], limits: {calls: 5}}}
`
	nothing := []auth.Rule{}
	known := Role{Name: "known", Rules: nothing, Limits: SessionLimits{Calls: 5}}
	for rule, want := range map[string][]Role{
		"allow": {known},
		"refuse": {
			known, {Name: "public", Rules: nothing}, {Name: "backend", Rules: nothing},
			{Name: "customer", Rules: nothing},
		},
	} {
		if c := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", text),
			"--unlisted-roles", rule); !reflect.DeepEqual(c.Roles, want) {
			t.Errorf("%s\ngot  %+v\nwant %+v", rule, c.Roles, want)
		}
	}
}

func TestAuthorizer(t *testing.T) {
	file := testutil.TempFile(t, "k.yaml", `
anonymous: a
realm: [realm1, realm2]
roles:
  a: {authorizer: com.ask}
  b:
    rules: [{uri: com.open, allow: call}]
    authorizer: {procedure: com.ask, realm: realm2, timeout: 2s, cache: 1m, on_renewal: keep}
users: [{authid: joe, role: b, ticket: x}]
`)
	want := []Role{
		{Name: "a", Authorizer: &Authorizer{Procedure: "com.ask"}},
		{Name: "b", Rules: []auth.Rule{{URI: "com.open", Allow: auth.ActionsOf(auth.Call)}},
			Authorizer: &Authorizer{
				Procedure:     "com.ask",
				Realm:         "realm2",
				Timeout:       2 * time.Second,
				Cache:         time.Minute,
				KeepOnRenewal: true,
			}},
	}
	if c := mustParse(t, "--config", file); !reflect.DeepEqual(c.Roles, want) {
		t.Errorf("got  %+v\nwant %+v", c.Roles, want)
	}
}

func TestAuthenticators(t *testing.T) {
	usual := []string{auth.MethodTicket, auth.MethodCRA, auth.MethodScram, auth.MethodCryptosign}
	for text, want := range map[string][]Authenticator{
		"authenticator: com.who": {{Procedure: "com.who", Methods: usual}},
		"authenticator: {procedure: com.who, realm: realm1, realms: realm1, methods: [scram, anonymous], roles: [guest], timeout: 2s}\nroles: {guest: []}": {{
			Procedure: "com.who", Realm: "realm1", Realms: []string{"realm1"},
			Methods: []string{auth.MethodScram, auth.MethodAnonymous},
			Roles:   []string{"guest"}, Timeout: 2 * time.Second,
		}},
		"authenticator: [{procedure: com.one, methods: ticket}, {procedure: com.two, methods: tls}]": {
			{Procedure: "com.one", Methods: []string{auth.MethodTicket}},
			{Procedure: "com.two", Methods: []string{auth.MethodCertificate}},
		},
	} {
		c := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", text))
		if !reflect.DeepEqual(c.Authenticators, want) {
			t.Errorf("%s\ngot  %+v\nwant %+v", text, c.Authenticators, want)
		}
		if c.Anonymous != "" {
			t.Errorf("%s: anonymous clients are allowed", text)
		}
		if len(c.Warnings) != 0 {
			t.Errorf("parsing %q gave the warnings %q, want none", text, c.Warnings)
		}
	}
	c := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", "authenticator: {procedure: com.who, timeout: 6s}"))
	if len(c.Warnings) != 1 || !strings.Contains(c.Warnings[0], "com.who is 5s instead of 6s") {
		t.Errorf("an authenticator has more time than the clients: %q", c.Warnings)
	}
}

func TestSessionLimits(t *testing.T) {
	c := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", `
realms:
  realm1: {strict_uri: true, no_passthru: true, disclose: never, limits: {sessions: 10, message: 64KiB, rate: 100, burst: 50}}
  "tenant.*": {disclose: always, limits: {subscriptions: 5}}
  realm2: {}
roles:
  anonymous: {limits: {registrations: 1, calls: 2, invocations: 3}}
limits: {rate: 1000, rate_burst: 10, rate_grace: 5s}
`))
	want := []Realm{
		{
			Name:       "realm1",
			Conflict:   ConflictRevoke,
			StrictURI:  true,
			NoPassthru: true,
			Disclose:   DiscloseNever,
			Limits:     SessionLimits{Sessions: 10, MessageBytes: 64 << 10, Rate: 100, Burst: 50},
		},
		{Name: "tenant.*", Conflict: ConflictRevoke, Disclose: DiscloseAlways, Limits: SessionLimits{Subscriptions: 5}},
		{Name: "realm2", Conflict: ConflictRevoke},
	}
	if !reflect.DeepEqual(c.Realms, want) {
		t.Errorf("got  %+v\nwant %+v", c.Realms, want)
	}
	if l := c.Roles[0].Limits; l != (SessionLimits{Registrations: 1, Calls: 2, Invocations: 3}) {
		t.Errorf("the role's limits are %+v, want 1 registration, 2 calls and 3 invocations", l)
	}
	if l := c.Limits; l.Rate != 1000 || l.RateBurst != 10 || l.RateGrace != 5*time.Second {
		t.Errorf("the node's limits are %+v, want rate 1000, burst 10 and a grace of 5s", l)
	}
}

// SCRAM keys are accepted in both Crossbar's format and kleeblatt's.
func TestScramKeys(t *testing.T) {
	const hexSalt, hexKey = "2481f36dfc515ca76451aaadf1399026", "dcfbd9d9e065556f6cd72c06b3987101890dbdcfd69691e6f413930e425b0806"
	const key64 = "3PvZ2eBlVW9s1ywGs5hxAYkNvc/WlpHm9BOTDkJbCAY="
	for text, salt := range map[string]string{
		"{kdf: argon2id-13, iterations: 4096, memory: 512, salt: " + hexSalt + ", stored-key: " + hexKey +
			", server-key: " + hexKey + "}": "\x24\x81\xf3\x6d",
		"{iterations: 4096, salt: c2FsdA==, stored_key: " + key64 + ", server_key: " + key64 +
			"}": "salt",
	} {
		k := fromText(t, "users: [{authid: joe, role: r, scram: "+text+"}]").Users[0].Scram
		if !strings.HasPrefix(string(k.Salt), salt) || len(k.StoredKey) != 32 || k.StoredKey[0] != 0xdc ||
			string(k.ServerKey) != string(k.StoredKey) {
			t.Errorf("parsing %s gave %+v, want the decoded salt and two equal decoded keys of 32 bytes", text, k)
		}
	}
}

func TestMinReadRate(t *testing.T) {
	for text, want := range map[string]int{"8MiB": 8 << 20, "0": ReadRateAny, "never": ReadRateNever} {
		c := mustParse(t, "--limit-min-read-rate", text, "--config",
			testutil.TempFile(t, "k.yaml", "roles: {anonymous: {limits: {min_read_rate: "+text+"}}}"))
		if c.Limits.MinReadRate != want || c.Roles[0].Limits.MinReadRate != want {
			t.Errorf("%s gives %d for the node, and %d for a role",
				text, c.Limits.MinReadRate, c.Roles[0].Limits.MinReadRate)
		}
	}

	for _, text := range []string{"1", "1KiB", "2GiB", "-1", "always"} {
		if rate, err := parseMinReadRate(text); err == nil {
			t.Errorf("%s is accepted as %d", text, rate)
		}
	}
}
