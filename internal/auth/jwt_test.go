//go:build !slim

package auth

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"strings"
	"sync"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// signers returns the issuer's private keys, by algorithm.
var signers = sync.OnceValue(func() map[string]crypto.Signer {
	r, err := rsa.GenerateKey(rand.Reader, minRSABits)
	if err != nil {
		panic(err)
	}
	all := map[string]crypto.Signer{
		"RS256": r, "RS384": r, "RS512": r, "PS256": r, "PS384": r, "PS512": r, "EdDSA": joeKey, "Ed25519": joeKey,
	}
	for alg, curve := range map[string]elliptic.Curve{
		"ES256": elliptic.P256(),
		"ES384": elliptic.P384(),
		"ES512": elliptic.P521(),
	} {
		all[alg], err = ecdsa.GenerateKey(curve, rand.Reader)
		if err != nil {
			panic(err)
		}
	}
	return all
})

func base64URL(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

// tokenOf builds a token with only the standard library. A []byte key is a shared secret, and a nil
// key leaves the token unsigned.
func tokenOf(t *testing.T, alg, kid string, key any, claims map[string]any) string {
	t.Helper()
	part := func(v any) string {
		b, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return base64URL(b)
	}
	text := part(map[string]any{"alg": alg, "kid": kid, "typ": "JWT"}) + "." + part(claims)
	return signed(t, alg, key, text)
}

// signed appends the signature to a token's header and claims.
func signed(t *testing.T, alg string, key any, text string) string {
	t.Helper()
	hash := cmp.Or(map[string]crypto.Hash{"384": crypto.SHA384, "512": crypto.SHA512}[alg[2:]], crypto.SHA256)
	h := hash.New()
	h.Write([]byte(text))
	var signature []byte
	var err error
	switch key := key.(type) {
	case *rsa.PrivateKey:
		if strings.HasPrefix(alg, "PS") {
			signature, err = rsa.SignPSS(rand.Reader, key, hash, h.Sum(nil), &rsa.PSSOptions{SaltLength: hash.Size()})
		} else {
			signature, err = rsa.SignPKCS1v15(nil, key, hash, h.Sum(nil))
		}
	case *ecdsa.PrivateKey:
		var r, s *big.Int
		r, s, err = ecdsa.Sign(rand.Reader, key, h.Sum(nil))
		size := (key.Params().BitSize + 7) / 8
		signature = append(r.FillBytes(make([]byte, size)), s.FillBytes(make([]byte, size))...)
	case ed25519.PrivateKey:
		signature = ed25519.Sign(key, []byte(text))
	case []byte:
		h := hmac.New(hash.New, key)
		h.Write([]byte(text))
		signature = h.Sum(nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	return text + "." + base64URL(signature)
}

// claimsOfZoe returns the default claims with changes applied. A nil value removes a claim.
func claimsOfZoe(changes map[string]any) map[string]any {
	c := map[string]any{
		"iss": "https://login.example/", "aud": []string{"shop", "kleeblatt"}, "sub": "zoe", "role": "customer",
		"exp": noon.Add(time.Hour).Unix(),
	}
	for k, v := range changes {
		c[k] = v
		if v == nil {
			delete(c, k)
		}
	}
	return c
}

// defaultTokenRules returns the rules of a minimal configuration.
func defaultTokenRules() TokenRules {
	return TokenRules{
		Issuer: "https://login.example/", Audience: []string{"kleeblatt"}, Lifetime: 24 * time.Hour,
		AuthIDClaim: "sub", RoleClaim: "role", Roles: []string{"operator", "customer"}, RealmsClaim: "realms",
	}
}

// tokenFixture is a realm that accepts tokens. It records the cause of the last rejection.
type tokenFixture struct {
	*Realm
	keys []TokenKey
	ends time.Time
	err  string
}

func newTokenFixture(t *testing.T, rules TokenRules, keys ...TokenKey) *tokenFixture {
	d := &tokenFixture{keys: keys}
	d.Realm = realm(t, func(c *RealmConfig) {
		c.TokenIssuers = Issuers{{
			Rules:  &rules,
			Verify: NewVerifyFunc(&rules, func() []TokenKey { return d.keys }, func() time.Time { return noon }),
		}}
	})
	return d
}

func (tf *tokenFixture) show(t *testing.T, token string, change ...func(*Attempt)) Outcome {
	t.Helper()
	a := attempt("", MethodTicket)
	for _, f := range change {
		f(a)
	}
	o := challenged(t, tf.Begin(a, seededRand()), MethodTicket).Answer(token, &Extra{})
	tf.err = o.Cause
	if o.Principal != nil {
		tf.ends = noon.Add(o.Principal.ValidFor)
	}
	return o
}

// keysOf parses the keys in a file.
func keysOf(t *testing.T, text string) []TokenKey {
	t.Helper()
	keys, _, err := ParseTokenKeys([]byte(text))
	if err != nil {
		t.Fatalf("cannot parse the token keys: %v\n%s", err, text)
	}
	return keys
}

func pemOf(t *testing.T, key crypto.PublicKey) string {
	t.Helper()
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}

// jwkOf returns a key in JWK format.
func jwkOf(t *testing.T, kid string, key crypto.PublicKey) string {
	t.Helper()
	switch key := key.(type) {
	case *rsa.PublicKey:
		return fmt.Sprintf(`{"kty":"RSA","use":"sig","kid":%q,"n":%q,"e":"AQAB"}`, kid, base64URL(key.N.Bytes()))
	case *ecdsa.PublicKey:
		b, err := key.Bytes()
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprintf(`{"kty":"EC","crv":%q,"kid":%q,"x":%q,"y":%q}`,
			key.Params().Name, kid, base64URL(b[1:1+len(b)/2]), base64URL(b[1+len(b)/2:]))
	}
	return fmt.Sprintf(`{"kty":"OKP","crv":"Ed25519","kid":%q,"x":%q}`, kid, base64URL(key.(ed25519.PublicKey)))
}

// A valid token authenticates until it expires, with every algorithm and key format.
func TestValidTokenAuthenticates(t *testing.T) {
	for alg, key := range signers() {
		for _, text := range keyForms(t, alg, key) {
			d := newTokenFixture(t, defaultTokenRules(), keysOf(t, text)...)
			o := d.show(t, tokenOf(t, alg, "k1", key, claimsOfZoe(nil)))
			want := Principal{
				AuthID:       "zoe",
				AuthRole:     "customer",
				AuthMethod:   MethodTicket,
				AuthProvider: ProviderToken,
			}
			if o.Principal != nil {
				want.Origin = o.Principal.Origin
				want.Claims = o.Principal.Claims
				want.ValidFor = o.Principal.ValidFor
			}
			if o.Principal == nil || *o.Principal != want {
				t.Errorf("%s: %+v (%v) with\n%s", alg, o, d.err, text)
			}
			if late := d.ends.Sub(noon.Add(time.Hour)); late < 0 || late > time.Minute {
				t.Errorf("the session ends %v after its token", late)
			}
		}
	}
}

// The authid and role are read from claims in the formats that issuers use.
func TestClaims(t *testing.T) {
	key := signers()["EdDSA"]
	for _, c := range []struct {
		what   string
		rules  func(*TokenRules)
		claims map[string]any
		want   string // authid and role
	}{
		{"several roles", nil, map[string]any{"role": []string{"customer", "guest", "operator"}}, "zoe operator"},
		{"a role for all", func(r *TokenRules) {
			r.RoleClaim = ""
			r.Roles = []string{"device"}
		}, map[string]any{"role": "operator"}, "zoe device"},
		{"a nested claim", func(r *TokenRules) { r.RoleClaim = "realm_access.roles" },
			map[string]any{"realm_access": map[string]any{"roles": []string{"offline_access", "customer"}}},
			"zoe customer"},
		{"a name with dots", func(r *TokenRules) {
			r.RoleClaim = "https://app.example/role"
		}, map[string]any{"https://app.example/role": "operator"}, "zoe operator"},
		{"another name", func(r *TokenRules) {
			r.AuthIDClaim = "email"
		}, map[string]any{"email": "zoe@app.example"}, "zoe@app.example customer"},
		{"this realm", nil, map[string]any{"realms": []string{"realm2", "realm1"}}, "zoe customer"},
		{"one realm", func(r *TokenRules) {
			r.RealmsClaim = "tenant"
			r.RealmsNeeded = true
		}, map[string]any{"tenant": "realm1"}, "zoe customer"},
		{"a numeric subject", nil, map[string]any{"sub": 42}, "42 customer"},
		{
			"a subject beyond 64 bits", nil, map[string]any{"sub": json.Number("109876543210987654321")},
			"109876543210987654321 customer",
		},
		{"numeric groups", func(r *TokenRules) {
			r.Roles = []string{"7"}
		}, map[string]any{"role": []int{3, 7}}, "zoe 7"},
		{"scope", func(r *TokenRules) {
			r.RoleClaim = "scope"
		}, map[string]any{"scope": "openid customer profile"}, "zoe customer"},
		{"scp", func(r *TokenRules) {
			r.RoleClaim = "scp"
		}, map[string]any{"scp": "customer operator"}, "zoe operator"},
		{"scp as a list", func(r *TokenRules) {
			r.RoleClaim = "scp"
		}, map[string]any{"scp": []string{"openid", "customer"}}, "zoe customer"},
		{
			"roles as keys", nil, map[string]any{
				"role": map[string]any{"operator": false, "customer": map[string]any{"17": "shop.example"}},
			}, "zoe customer",
		},
		{"a name with dots beside its prefix", func(r *TokenRules) { r.RoleClaim = "access.shop.web.roles" },
			map[string]any{
				"access": map[string]any{
					"shop":     map[string]any{"roles": "operator"},
					"shop.web": map[string]any{"roles": "customer"},
				},
			}, "zoe customer"},
		{"no role but the default", func(r *TokenRules) {
			r.DefaultRole = "guest"
		}, map[string]any{"role": nil}, "zoe guest"},
		{"an unlisted role and the default", func(r *TokenRules) {
			r.DefaultRole = "guest"
		}, map[string]any{"role": "root"}, "zoe guest"},
		{"a role and the default", func(r *TokenRules) { r.DefaultRole = "guest" }, nil, "zoe customer"},
		{"the audience in client_id", nil, map[string]any{"aud": nil, "client_id": "kleeblatt"}, "zoe customer"},
		{"the audience in azp", func(r *TokenRules) {
			r.AudienceClaim = "azp"
		}, map[string]any{"aud": "account", "azp": "kleeblatt"}, "zoe customer"},
		{"one audience", nil, map[string]any{"aud": "kleeblatt"}, "zoe customer"},
		{"a clock that is a bit ahead", nil, map[string]any{"nbf": noon.Add(20 * time.Second).Unix()}, "zoe customer"},
		{
			"a clock that is a bit behind", nil, map[string]any{"exp": noon.Add(-20 * time.Second).Unix()},
			"zoe customer",
		},
	} {
		rules := defaultTokenRules()
		if c.rules != nil {
			c.rules(&rules)
		}
		d := newTokenFixture(t, rules, keysOf(t, pemOf(t, key.Public()))...)
		o := d.show(t, tokenOf(t, "EdDSA", "", key, claimsOfZoe(c.claims)))
		if o.Principal == nil || o.Principal.AuthID+" "+o.Principal.AuthRole != c.want {
			t.Errorf("%s: %+v (%v), want %s", c.what, o.Principal, d.err, c.want)
		}
	}
}

// Every invalid token gets the same refusal, and only the operator learns the cause.
func TestInvalidTokensAreRejected(t *testing.T) {
	key, public := signers()["RS256"], pemOf(t, signers()["RS256"].Public())
	_, unknownKey, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	good := tokenOf(t, "RS256", "", key, claimsOfZoe(nil))
	with := func(claim string, value any) string {
		return tokenOf(t, "RS256", "", key, claimsOfZoe(map[string]any{claim: value}))
	}
	head, rest, _ := strings.Cut(good, ".")
	body, signature, _ := strings.Cut(rest, ".")
	claims, _ := json.Marshal(claimsOfZoe(map[string]any{"role": "operator"}))
	for _, c := range []struct {
		what, token string
		change      func(*Attempt)
		cause       string
	}{
		{"expired", with("exp", noon.Add(-time.Minute).Unix()), nil, "expired"},
		{"without an end", with("exp", nil), nil, "exp claim is required"},
		{"with no number as its end", with("exp", "tomorrow"), nil, "exp"},
		{"valid for too long", with("exp", noon.Add(25*time.Hour).Unix()), nil, "longer than lifetime allows"},
		{"valid later", with("nbf", noon.Add(time.Minute).Unix()), nil, "not valid yet"},
		{"of another issuer", with("iss", "https://evil.example/"), nil, "iss https://evil.example/"},
		{"of no issuer", with("iss", nil), nil, "iss claim is required"},
		{"for another program", with("aud", "shop"), nil, "aud shop"},
		{"for no program", with("aud", nil), nil, "aud claim is required"},
		{"signed by nobody", tokenOf(t, "none", "", nil, claimsOfZoe(nil)), nil, "none"},
		{
			"signed with the public key as a secret", tokenOf(t, "HS256", "", []byte(public), claimsOfZoe(nil)), nil,
			"HS256",
		},
		{
			"signed by a stranger", tokenOf(t, "EdDSA", "", unknownKey, claimsOfZoe(nil)), nil,
			"no key matches the token's alg EdDSA",
		},
		{
			"of one algorithm, signed by another", tokenOf(t, "RS256", "", unknownKey, claimsOfZoe(nil)), nil,
			"signature is invalid",
		},
		{"without its signature", head + "." + body + ".", nil, "signature is invalid"},
		{"with other claims", head + "." + base64URL(claims) + "." + signature, nil, "signature is invalid"},
		{"encrypted", good + ".a.b", nil, "segments"},
		{"huge", good + strings.Repeat("A", maxTokenBytes), nil, "longer than"},
		{"nobody's", with("sub", nil), nil, "claim sub"},
		{"of a fraction", with("sub", 47.11), nil, "claim sub"},
		{"of a rounded number", with("sub", 1e21), nil, "claim sub"},
		{"of a boolean", with("sub", true), nil, "claim sub"},
		{"with the role among words", with("role", "former operator"), nil, "none of the roles"},
		{
			"with roles that are switched off", with("role", map[string]any{"operator": false, "customer": 0}), nil,
			"none of the roles",
		},
		{
			"with roles that are empty", with("role", map[string]any{"operator": nil, "customer": []string{}}), nil,
			"none of the roles",
		},
		{"for logging out", with("events", map[string]any{logoutEventURI: map[string]any{}}), nil, "logout token"},
		{
			"for logging out, by its header", signed(t, "RS256", key,
				base64URL([]byte(`{"alg":"RS256","typ":"application/Logout+JWT"}`))+"."+body), nil, "logout token",
		},
		{
			"for a security event", signed(t, "RS256", key,
				base64URL([]byte(`{"alg":"RS256","typ":"secevent+jwt"}`))+"."+body), nil, "security event",
		},
		{"for refreshing", with("token_type", "refresh"), nil, "refresh token"},
		{"for refreshing, by Keycloak", with("typ", "Offline"), nil, "refresh token"},
		{
			"of another client", tokenOf(t, "RS256", "", key,
				claimsOfZoe(map[string]any{"aud": nil, "client_id": "shop"})), nil, "client_id shop",
		},
		{
			"of our client, for another program", tokenOf(t, "RS256", "", key,
				claimsOfZoe(map[string]any{"aud": "shop", "client_id": "kleeblatt"})), nil, "aud shop",
		},
		{"with a Bearer prefix", "Bearer " + good, nil, "starts with Bearer"},
		{"in quotes", `"` + good + `"`, nil, "whitespace or a quote"},
		{"inside the issuer's response", `{"access_token":"` + good + `"}`, nil, "only its access_token"},
		{"that is opaque", "gho_16C7e42F292c6912", nil, "opaque"},
		{"that is empty", "", nil, "it is empty"},
		{"of a long name", with("sub", strings.Repeat("a", maxHelloFieldBytes+1)), nil, "claim sub"},
		{"without a role", with("role", nil), nil, "none of the roles"},
		{"with a role that it may not give", with("role", "backend"), nil, `"backend"`},
		{"for another realm", with("realms", "realm2"), nil, "not for \"realm1\""},
		{"for no realm", with("realms", []string{}), nil, "not for \"realm1\""},
		{"for something else than realms", with("realms", 7), nil, "not for \"realm1\""},
		{"under another name", good, func(a *Attempt) { a.AuthID = "ann" }, `sent the authid "ann"`},
		{"in another role", good, func(a *Attempt) { a.AuthRole = "backend" }, `requested "backend"`},
		{"of a user of the file", with("sub", "joe"), nil, `user "joe" is defined in the configuration`},
	} {
		d := newTokenFixture(t, defaultTokenRules(), keysOf(t, public)...)
		var change []func(*Attempt)
		if c.change != nil {
			change = append(change, c.change)
		}
		if o := d.show(t, c.token, change...); o.Refusal != InvalidTokenRefusal || o.Principal != nil {
			t.Errorf("a token %s: %+v", c.what, o)
		}
		if d.err == "" || !strings.Contains(d.err, c.cause) {
			t.Errorf("a token %s: the logged cause is %v, want %s", c.what, d.err, c.cause)
		}
	}
	d := newTokenFixture(t, defaultTokenRules(), keysOf(t, public)...)
	if o := d.show(t, good); o.Principal == nil {
		t.Errorf("the token that these were made of: %v", d.err)
	}
	refused(t, d.show(t, "ticket2"), wamp.ErrAuthenticationDenied)
	rules := defaultTokenRules()
	rules.RealmsClaim = "tenant"
	rules.RealmsNeeded = true
	if o := newTokenFixture(t, rules, keysOf(t, public)...).show(t, good); o.Refusal != InvalidTokenRefusal {
		t.Errorf("without the required realm claim: %+v", o)
	}
}

// During a key rotation, both keys are valid. Tokens of the old key are rejected once it leaves the
// set.
func TestKeysRotate(t *testing.T) {
	old, now := signers()["ES256"], signers()["RS256"]
	second, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	first := tokenOf(t, "ES256", "k1", old, claimsOfZoe(nil))
	next := tokenOf(t, "ES256", "k2", second, claimsOfZoe(nil))
	one := jwkOf(t, "k1", old.Public())
	two := jwkOf(t, "k2", second.Public())
	d := newTokenFixture(t, defaultTokenRules())
	for set, want := range map[string][2]bool{
		one: {true, false}, one + "," + two: {true, true}, two + "," + one: {true, true}, two: {false, true},
		jwkOf(t, "k1", now.Public()): {false, false},
	} {
		d.keys = keysOf(t, `{"keys":[`+set+`]}`)
		for i, token := range []string{first, next} {
			if in := d.show(t, token).Principal != nil; in != want[i] {
				t.Errorf("key k%d with the set %s: admitted is %v (%v)", i+1, set, in, d.err)
			}
		}
	}
}

// With tokens enabled, configured users still log in, and the authenticator receives only tickets
// that are not tokens.
func TestTokensCoexistWithUsersAndAuthenticator(t *testing.T) {
	key := signers()["EdDSA"]
	rules := defaultTokenRules()
	r := realm(t, func(c *RealmConfig) {
		c.TokenIssuers = Issuers{{
			Rules: &rules,
			Verify: NewVerifyFunc(&rules, func() []TokenKey { return keysOf(t, pemOf(t, key.Public())) },
				func() time.Time { return noon }),
		}}
		c.Authenticators = []*Authenticator{{Procedure: "com.who", Methods: []string{MethodTicket}}}
	})
	show := func(authID, ticket string) Outcome {
		return challenged(t, r.Begin(attempt(authID, MethodTicket), seededRand()), MethodTicket).Answer(ticket,
			&Extra{})
	}
	admitted(t, show("joe", "ticket1"), "joe", "backend", MethodTicket)
	if o := show("zoe", "sesame"); o.Callout == nil || o.Callout.Ticket != "sesame" {
		t.Errorf("a ticket that is not a token: %+v", o)
	}
	if o := show("zoe", tokenOf(t, "none", "", nil, claimsOfZoe(nil))); o.Refusal != InvalidTokenRefusal {
		t.Errorf("a bad token: %+v", o)
	}
	refused(t, show("", "sesame"), wamp.ErrAuthenticationDenied)
	refused(t, realm(t).Begin(attempt("", MethodTicket), seededRand()), wamp.ErrAuthenticationDenied)
}

// The leeway applies to exp, to nbf and to the end of the session.
func TestLeeway(t *testing.T) {
	for _, leeway := range []time.Duration{0, 5 * time.Minute} {
		rules := defaultTokenRules()
		rules.Leeway = &leeway
		d := newTokenFixture(t, rules, keysOf(t, pemOf(t, joeKey.Public()))...)
		accepted := func(claim string, offset time.Duration) bool {
			return d.show(t, tokenOf(t, "EdDSA", "", joeKey,
				claimsOfZoe(map[string]any{claim: noon.Add(offset).Unix()}))).Principal != nil
		}
		if accepted("exp", -leeway-time.Second) || accepted("nbf", leeway+time.Second) || !accepted("nbf", leeway) {
			t.Errorf("a leeway of %v is not applied", leeway)
		}
		if !accepted("exp", time.Second-leeway) || !d.ends.Equal(noon.Add(time.Second)) {
			t.Errorf("with a leeway of %v the session ends at %v: %s", leeway, d.ends, d.err)
		}
	}
}

// Some issuers indent their JSON, and some pad their base64.
func TestTokenEncodings(t *testing.T) {
	claims, _ := json.Marshal(claimsOfZoe(nil))
	d := newTokenFixture(t, defaultTokenRules(), keysOf(t, pemOf(t, joeKey.Public()))...)
	for _, header := range []string{
		base64URL([]byte("{\n  \"alg\": \"EdDSA\"\n}")), base64.URLEncoding.EncodeToString([]byte(`{"alg": "EdDSA"}`)),
	} {
		if d.show(t, signed(t, "EdDSA", joeKey, header+"."+base64URL(claims))).Principal == nil {
			t.Errorf("header %s: %s", header, d.err)
		}
	}
}

// With claims.audience, neither aud nor client_id replaces the named claim.
func TestAudienceClaimIsExclusive(t *testing.T) {
	for claim, aud := range map[string]any{"aud": nil, "azp": "kleeblatt"} {
		rules := defaultTokenRules()
		rules.AudienceClaim = claim
		d := newTokenFixture(t, rules, keysOf(t, pemOf(t, joeKey.Public()))...)
		if o := d.show(t, tokenOf(t, "EdDSA", "", joeKey,
			claimsOfZoe(map[string]any{"aud": aud, "client_id": "kleeblatt"}))); o.Refusal != InvalidTokenRefusal {
			t.Errorf("a token without %s: %+v", claim, o)
		}
	}
}

// The reason for a ticket that is not a token reveals neither the ticket to the log nor the users
// to the client.
func TestNotATokenWithAuthID(t *testing.T) {
	d := newTokenFixture(t, defaultTokenRules())
	known := d.show(t, "sesame", func(a *Attempt) { a.AuthID = "joe" })
	unknown := d.show(t, "sesame", func(a *Attempt) { a.AuthID = "zoe" })
	if known.Refusal == nil || known.Refusal != unknown.Refusal || known.Cause != "" {
		t.Errorf("a known user gets %+v, but an unknown one %+v", known, unknown)
	}
	if !strings.Contains(unknown.Cause, "not a JSON Web Token") || strings.Contains(unknown.Cause, "sesame") {
		t.Errorf("the log gets %q", unknown.Cause)
	}
}

func TestTokenWithAudNeedsAnAudience(t *testing.T) {
	for _, c := range []struct {
		name   string
		claims map[string]any
		cause  string // "" if the token logs in
	}{
		{"no aud", map[string]any{"aud": nil}, ""},
		{"empty string", map[string]any{"aud": ""}, ""},
		{"empty list", map[string]any{"aud": []string{}}, ""},
		{"only client_id", map[string]any{"aud": nil, "client_id": "shop"}, ""},
		{"one value", map[string]any{"aud": "password-reset"}, `set audience: "password-reset"`},
		{"several values", map[string]any{"aud": []string{"a", "b"}}, `aud ["a" "b"], but jwt has no audience`},
		{"control characters", map[string]any{"aud": "a\"\nrole: \x1b"}, `set audience: "a\"\nrole: \x1b"`},
		{"object", map[string]any{"aud": map[string]any{"a": true}}, "not a string"},
		{"list of objects", map[string]any{"aud": []any{map[string]any{}}}, "not a string"},
	} {
		t.Run(c.name, func(t *testing.T) {
			rules := defaultTokenRules()
			rules.Audience = nil
			d := newTokenFixture(t, rules, keysOf(t, pemOf(t, joeKey.Public()))...)

			o := d.show(t, tokenOf(t, "EdDSA", "", joeKey, claimsOfZoe(c.claims)))

			if isAdmitted := o.Principal != nil; isAdmitted != (c.cause == "") {
				t.Errorf("the token logs in: %t, want %t", isAdmitted, c.cause == "")
			}
			if !strings.Contains(d.err, c.cause) {
				t.Errorf("the logged cause is %q, want %q", d.err, c.cause)
			}
		})
	}
}

// A reload to audience: off ends exactly the sessions whose tokens could not log in again.
func TestSessionWithAudEndsWithoutAnAudience(t *testing.T) {
	d := newTokenFixture(t, defaultTokenRules(), keysOf(t, pemOf(t, joeKey.Public()))...)
	reloaded := defaultTokenRules()
	reloaded.Audience = nil

	for claim, wantOpen := range map[string]bool{"aud": false, "client_id": true} {
		claims := claimsOfZoe(map[string]any{"aud": nil})
		claims[claim] = "kleeblatt"
		origin := d.show(t, tokenOf(t, "EdDSA", "", joeKey, claims)).Principal.Origin.handle.Value()

		if isOpen := reloaded.acceptsOrigin(&origin); isOpen != wantOpen {
			t.Errorf("a session with the audience in %s stays open: %t, want %t", claim, isOpen, wantOpen)
		}
	}
}
