package auth

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

var (
	seed   = sha256.Sum256([]byte("joe's key"))
	joeKey = ed25519.NewKeyFromSeed(seed[:])
)

// joeScramKey is derived once, because nearly every test needs it and the derivation is slow.
var joeScramKey = sync.OnceValues(func() (*ScramKey, error) {
	return NewScramKey(KDFPBKDF2, "pencil", []byte("0123456789abcdef"), 4096, 0)
})

// realm returns a realm with a user of each kind. joe has credentials for every method.
func realm(t *testing.T, change ...func(*RealmConfig)) *Realm {
	t.Helper()
	must := func(k *ScramKey, err error) *ScramKey {
		if err != nil {
			t.Fatal(err)
		}
		return k
	}
	plain, _ := NewCRAKey("secret2", "", 0, 0)
	saltedSecret, err := NewCRAKey("secret3", "salt123", 1000, 32)
	if err != nil {
		t.Fatal(err)
	}
	c := RealmConfig{Name: "realm1", DecoyAndSaltSecret: []byte("cluster"), Users: []User{
		{
			AuthID: "joe", Role: "backend", Ticket: "ticket1", CRA: plain,
			Keys:         []PublicKey{PublicKey(joeKey.Public().(ed25519.PublicKey))},
			Scram:        must(joeScramKey()),
			Certificates: []string{strings.Repeat("ab", 32)},
		},
		{
			AuthID: "ann",
			Role:   "backend",
			CRA:    saltedSecret,
			Scram:  must(NewScramKey(KDFArgon2, "ink", []byte("fedcba9876543210"), 1, 64)),
		},
		{AuthID: "eve", Role: "guest", Ticket: "elsewhere", Realms: []string{"realm2"}},
	}}
	for _, f := range change {
		f(&c)
	}
	r, err := NewRealm(c)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func attempt(authID string, methods ...string) *Attempt {
	return &Attempt{Realm: "realm1", AuthID: authID, Methods: methods, Session: 4711, Millis: 1_500_000_000_123}
}

func seededRand() func() uint64 { return rand.New(rand.NewPCG(1, 2)).Uint64 }

func refused(t *testing.T, o Outcome, uri string) {
	t.Helper()
	if o.Refusal == nil || o.Refusal.URI != uri || o.Principal != nil {
		t.Errorf("%+v, want a refusal by %s", o, uri)
	}
}

func admitted(t *testing.T, o Outcome, authID, role, method string) {
	t.Helper()
	want := Principal{AuthID: authID, AuthRole: role, AuthMethod: method, AuthProvider: ProviderStatic}
	if o.Principal != nil && method == MethodCryptosign {
		want.Origin = o.Principal.Origin // it records the key
	}
	if o.Principal == nil || *o.Principal != want {
		t.Errorf("%+v, want %+v (AUT-08)", o, want)
	}
}

func challenged(t *testing.T, o Outcome, method string) *Exchange {
	t.Helper()
	if o.Exchange == nil || o.Exchange.Method != method {
		t.Fatalf("%+v, want a challenge by %s", o, method)
	}
	return o.Exchange
}

// TestMethods checks that the first usable method of the client is chosen, and the error if there
// is none (AUT-01, AUT-03, AUT-04, AUT-07).
func TestMethods(t *testing.T) {
	r := realm(t)
	open := realm(t, func(c *RealmConfig) {
		c.Anonymous = true
		c.AnonymousRole = "public"
	})
	challenged(t, r.Begin(attempt("joe", "foo", MethodTicket, MethodCRA), seededRand()), MethodTicket)
	challenged(t, r.Begin(attempt("joe", MethodAnonymous, MethodCRA), seededRand()), MethodCRA)
	refused(t, r.Begin(attempt("joe", "foo"), seededRand()), wamp.ErrNoMatchingAuthMethod)
	refused(t, r.Begin(attempt("joe", MethodAnonymous), seededRand()), wamp.ErrAuthenticationRequired)
	refused(t, r.Begin(attempt("joe"), seededRand()), wamp.ErrAuthenticationRequired)
	for _, methods := range [][]string{nil, {"foo", MethodAnonymous}} {
		if o := open.Begin(attempt("joe", methods...), seededRand()); o.Principal == nil ||
			o.Principal.AuthRole != "public" || o.Principal.AuthID == "joe" {
			t.Errorf("offering %q to an open realm gave %+v, want role public without the claimed authid", methods, o)
		}
	}
	for _, m := range []string{MethodTicket, MethodCRA, MethodScram} {
		// a ticket needs a name (TIK-02)
		refused(t, r.Begin(attempt("", m), seededRand()), wamp.ErrAuthenticationDenied)
	}
}

// Oversized HELLO fields are refused, so that an unauthenticated client cannot make the router
// store or echo them. This holds for every method, and for known and unknown users.
func TestLongTextsAreRefused(t *testing.T) {
	long := strings.Repeat("\x01", maxHelloFieldBytes+1)
	for what, lengthen := range map[string]func(a *Attempt){
		"authid": func(a *Attempt) { a.AuthID = long }, "authrole": func(a *Attempt) { a.AuthRole = long },
		"nonce": func(a *Attempt) { a.Extra.Nonce = long }, "challenge": func(a *Attempt) { a.Extra.Challenge = long },
		"pubkey": func(a *Attempt) { a.Extra.PubKey = long }, "channel_binding": func(a *Attempt) {
			a.Extra.ChannelBinding = long
		},
		"cbind_data": func(a *Attempt) { a.Extra.BindingData = long },
	} {
		for _, method := range []string{MethodTicket, MethodCRA, MethodScram, MethodCryptosign} {
			for name, r := range map[string]*Realm{
				"a realm":                       realm(t),
				"a realm with an authenticator": realmWithAuthenticator(t),
			} {
				for _, subject := range []string{"joe", "nobody"} {
					a := attempt(subject, method)
					a.Extra.Nonce, a.Extra.PubKey = "abc", fmt.Sprintf("%x", joeKey.Public())
					lengthen(a)
					if o := r.Begin(a, seededRand()); o.Refusal == nil || *o.Refusal != *fieldTooLong {
						t.Errorf("%s, a long %s for %s by %s: %+v", name, what, subject, method, o)
					}
				}
			}
		}
	}
	longest := strings.Repeat("\x01", maxHelloFieldBytes)
	x := challenged(t, realm(t).Begin(attempt(longest, MethodCRA), seededRand()), MethodCRA)
	if n := len(x.Challenge.Challenge); n > 8*maxHelloFieldBytes {
		t.Errorf("a challenge of %d bytes", n)
	}
	if _, err := NewRealm(RealmConfig{Users: []User{{AuthID: long, Role: "r", Ticket: "t"}}}); err == nil {
		t.Error("a user with an oversized authid was accepted")
	}
}

func TestTicket(t *testing.T) {
	r := realm(t)
	admitted(t, challenged(t, r.Begin(attempt("joe", MethodTicket), seededRand()), MethodTicket).Answer("ticket1",
		&Extra{}), "joe", "backend", MethodTicket)
	for _, subject := range []string{"joe", "nobody", "eve", "ann"} {
		for _, ticket := range []string{"", "ticket2", "elsewhere"} {
			x := challenged(t, r.Begin(attempt(subject, MethodTicket), seededRand()), MethodTicket)
			if x.Challenge != (Extra{}) {
				t.Errorf("TIK-01: %+v", x.Challenge)
			}
			refused(t, x.Answer(ticket, &Extra{}), wamp.ErrAuthenticationDenied)
		}
	}
	a := attempt("joe", MethodTicket)
	a.AuthRole = "admin"
	refused(t, challenged(t, r.Begin(a, seededRand()), MethodTicket).Answer("ticket1", &Extra{}),
		wamp.ErrAuthenticationDenied)
}

func sign(key, challenge string) string {
	h := hmac.New(sha256.New, []byte(key))
	h.Write([]byte(challenge))
	return base64.StdEncoding.EncodeToString(h.Sum(nil))
}

func TestCRA(t *testing.T) {
	r := realm(t)
	x := challenged(t, r.Begin(attempt("joe", MethodCRA), seededRand()), MethodCRA)
	var c map[string]any
	if err := json.Unmarshal([]byte(x.Challenge.Challenge), &c); err != nil {
		t.Fatal(err)
	}
	for k, want := range map[string]any{ // the identity in the challenge (CRA-01)
		"authid": "joe", "authrole": "backend", "authmethod": "wampcra", "authprovider": "static", "session": 4711.0,
		"timestamp": "2017-07-14T02:40:00.123Z",
	} {
		if c[k] != want {
			t.Errorf("%s is %v, want %v", k, c[k], want)
		}
	}
	if nonce, _ := c["nonce"].(string); len(nonce) != 32 {
		t.Errorf("nonce %q", c["nonce"])
	}
	admitted(t, x.Answer(sign("secret2", x.Challenge.Challenge), &Extra{}), "joe", "backend", MethodCRA)
	refused(t, x.Answer(sign("secret3", x.Challenge.Challenge), &Extra{}), wamp.ErrAuthenticationDenied)

	// CRA-03: base64 of PBKDF2-HMAC-SHA256 of the password, with the salt as it is written; the
	// constant is from another implementation.
	x = challenged(t, r.Begin(attempt("ann", MethodCRA), seededRand()), MethodCRA)
	if x.Challenge.Salt != "salt123" || x.Challenge.Iterations != 1000 || x.Challenge.KeyLen != 32 {
		t.Errorf("the salted challenge is %+v, want salt123, 1000 iterations and a key of 32 bytes", x.Challenge)
	}
	admitted(t, x.Answer(sign(saltedKey, x.Challenge.Challenge), &Extra{}), "ann", "backend", MethodCRA)
	refused(t, x.Answer(sign("secret3", x.Challenge.Challenge), &Extra{}), wamp.ErrAuthenticationDenied)
}

// TestCRAQuotes checks that an authid cannot inject fields into the challenge's JSON.
func TestCRAQuotes(t *testing.T) {
	r := realm(t)
	name := "a\",\"authrole\":\"admin\\\n\x01ü"
	x := challenged(t, r.Begin(attempt(name, MethodCRA), seededRand()), MethodCRA)
	var c map[string]any
	if err := json.Unmarshal([]byte(x.Challenge.Challenge), &c); err != nil || c["authid"] != name {
		t.Errorf("the challenge is %s (error %v), want JSON with the authid %q", x.Challenge.Challenge, err, name)
	}
}

// Challenges for unknown users resemble those for real users. They are the same on every attempt
// and node, and differ by name and by realm secret (CRA-05, SCR-06).
func TestUnknownUsersGetDecoyChallenges(t *testing.T) {
	r := realm(t)
	again := realm(t)
	other := realm(t, func(c *RealmConfig) { c.DecoyAndSaltSecret = []byte("another") })
	salts := map[string]bool{}
	forms := map[string]bool{}
	for i := range 50 {
		a := attempt(fmt.Sprint("nobody", i), MethodScramShort)
		a.Extra.Nonce = "abc"
		x := challenged(t, r.Begin(a, seededRand()), MethodScramShort)
		if y := challenged(t, again.Begin(a, seededRand()), MethodScramShort); x.Challenge != y.Challenge {
			t.Errorf("%+v, then %+v", x.Challenge, y.Challenge)
		}
		if y := challenged(t, other.Begin(a, seededRand()), MethodScramShort); x.Challenge.Salt == y.Challenge.Salt {
			t.Error("the made-up salt does not depend on the key")
		}
		salts[x.Challenge.Salt] = true
		forms[x.Challenge.KDF] = true
		if raw, err := base64.StdEncoding.DecodeString(x.Challenge.Salt); err != nil || len(raw) != 16 {
			t.Errorf("salt %q", x.Challenge.Salt)
		}
		c := challenged(t, r.Begin(attempt(a.AuthID, MethodCRA), seededRand()), MethodCRA)
		if s := c.Challenge.Salt; s != "" && (len(s) != len("salt123") ||
			strings.Trim(s[:4], "abcdefghijklmnopqrstuvwxyz") != "" || strings.Trim(s[4:], "0123456789") != "") {
			t.Errorf("a salt like no other: %q", s)
		}
	}
	if len(salts) != 50 || !forms[KDFArgon2Text] || !forms[KDFPBKDF2] {
		t.Errorf("%d salts, %v", len(salts), forms)
	}
}

// Comparing challenges across a reload must not reveal which users exist. Decoys stay the same,
// except for the few that start to imitate a new kind of user. A new user keeps the salt that its
// name had as a decoy.
func TestDecoysAreStableAcrossReloads(t *testing.T) {
	names := testutil.Workload(2000, 500)
	challenge := func(r *Realm, name, method string) (x Extra) {
		a := attempt(name, method)
		a.Extra.Nonce = "abc"
		return challenged(t, r.Begin(a, seededRand()), method).Challenge
	}
	// more returns the realm with n additional users, who have joe's credentials and the given
	// role.
	more := func(n int, role string) *Realm {
		return realm(t, func(c *RealmConfig) {
			joe := c.Users[0]
			for i := range n {
				name := fmt.Sprint("new", i)
				scram, err := NewScramKey(KDFPBKDF2, "pencil", SaltFor(c.DecoyAndSaltSecret, name), 4096, 0)
				if err != nil {
					t.Fatal(err)
				}
				c.Users = append(c.Users, User{AuthID: name, Role: role, Ticket: "t", CRA: joe.CRA, Scram: scram})
			}
		})
	}
	before := realm(t)
	for _, c := range []struct {
		what, method string
		after        *Realm
		most         int // names that may change
	}{
		{"one more of a kind, by scram", MethodScram, more(1, "backend"), 0},
		{"one more of a kind, by wampcra", MethodCRA, more(1, "backend"), 0},
		{"more of a kind", MethodCRA, more(9, "backend"), 0},
		{"one of a new role, of which scram does not tell", MethodScram, more(1, "admin"), 0},
		{"one of a new role", MethodCRA, more(1, "admin"), names * 2 / 5}, // a third: there were two kinds
		{"some of a new role", MethodCRA, more(9, "admin"), names * 2 / 5},
	} {
		changed := 0
		for i := range names {
			name := fmt.Sprint("nobody", i)
			was := challenge(before, name, c.method)
			is := challenge(c.after, name, c.method)
			if was == is {
				continue
			}
			changed++
			if !strings.Contains(is.Challenge, `"authrole":"admin"`) {
				t.Fatalf("%s: %s was challenged by %+v, and is by %+v", c.what, name, was, is)
			}
		}
		if changed > c.most || (c.most > 0 && changed == 0) {
			t.Errorf("%s: %d of %d names changed", c.what, changed, names)
		}
	}
	kept := 0
	after := more(9, "backend")
	for i := range 9 {
		name := fmt.Sprint("new", i)
		if challenge(before, name, MethodScram) == challenge(after, name, MethodScram) {
			kept++
		}
	}
	if kept == 0 {
		t.Error("each new user is challenged in a new way")
	}
}

// All users with random hexadecimal salts count as one kind, so adding more of them changes no
// decoy.
func TestHexadecimalSalts(t *testing.T) {
	with := func(users int) *Realm {
		return realm(t, func(c *RealmConfig) {
			c.Users = nil
			for i := range users {
				salt := sha256.Sum256([]byte{byte(i)})
				c.Users = append(c.Users, User{
					AuthID: fmt.Sprint("user", i),
					Role:   "r",
					CRA:    &CRAKey{Key: []byte("k"), Salt: fmt.Sprintf("%x", salt[:8]), Iterations: 1, KeyLen: 32},
				})
			}
		})
	}
	one := with(1)
	five := with(5)
	for i := range 50 {
		a := attempt(fmt.Sprint("nobody", i), MethodCRA)
		x, y := challenged(t, one.Begin(a, seededRand()), MethodCRA).Challenge,
			challenged(t, five.Begin(a, seededRand()), MethodCRA).Challenge
		if x != y || len(x.Salt) != 16 || strings.Trim(x.Salt, "0123456789abcdef") != "" {
			t.Fatalf("%s is challenged with %q, then with %q", a.AuthID, x.Salt, y.Salt)
		}
	}
}

// TestConfiguration checks that NewRealm rejects incomplete and ambiguous users.
func TestConfiguration(t *testing.T) {
	key := PublicKey{1}
	for what, users := range map[string][]User{
		"no authid":       {{Role: "r", Ticket: "t"}},
		"no role":         {{AuthID: "a", Ticket: "t"}},
		"no credential":   {{AuthID: "a", Role: "r"}},
		"two of one name": {{AuthID: "a", Role: "r", Ticket: "t"}, {AuthID: "a", Role: "r", Ticket: "u"}},
		"two of one key": {
			{AuthID: "a", Role: "r", Keys: []PublicKey{key}}, {AuthID: "b", Role: "r", Keys: []PublicKey{key}},
		},
		"one certificate": {
			{AuthID: "a", Role: "r", Certificates: []string{"c"}},
			{AuthID: "b", Role: "r", Certificates: []string{"c"}},
		},
	} {
		if _, err := NewRealm(RealmConfig{Name: "realm1", Users: users}); err == nil {
			t.Errorf("%s was accepted", what)
		}
	}
	for _, c := range []struct {
		kdf                string
		iterations, memory int
	}{{"md5", 0, 0}, {KDFArgon2, 1, maxArgon2MemoryKiB + 1}, {KDFArgon2, -1, 64}, {KDFPBKDF2, -1, 0}} {
		if _, err := NewScramKey(c.kdf, "p", []byte("salt"), c.iterations, c.memory); err == nil {
			t.Errorf("%+v was accepted", c)
		}
	}
}

func TestSecretsAreNotPrinted(t *testing.T) {
	u := User{AuthID: "a", Ticket: "hush"}
	j, _ := json.Marshal(u)
	for _, s := range []string{
		fmt.Sprint(u), fmt.Sprintf("%+v", u), fmt.Sprintf("%#v", u.Ticket),
		fmt.Sprintf("%s %v %q", u.Ticket, u.Ticket, u.Ticket), string(j),
	} {
		if strings.Contains(s, "hush") {
			t.Errorf("printing a user revealed the ticket: %s", s)
		}
	}
}

const saltedKey = "dBKgPDNMnF0Pwg6sxu7bYUomIXFNfNAgUSOSc/tHnuw="
