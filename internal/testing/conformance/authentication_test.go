package conformance

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/testing/testutil"
)

// proofRealm is the realm of the authentication tests. It admits some configured users, and the
// users known to the procedure t.authenticator, which is registered in ruledRealm.
const proofRealm = "proof.realm"

// privateKey and publicKey are a key pair from the specification's examples.
const (
	privateKey = "4d57d97a68f555696620a6d849c0ce582568518d729eb753dc7c732de2804510"
	publicKey  = "1adfc8bfe1d35616e64dffbd900096f23b066f914c8c2ffbb66f6075b96e116d"
)

const (
	denied   = "wamp.error.authentication_denied"
	failed   = "wamp.error.authentication_failed"
	noMethod = "wamp.error.no_matching_auth_method"
)

// configFile writes text to a temporary file and returns its path.
func configFile(t *testing.T, text string) string {
	return testutil.TempFile(t, "k.yaml", text)
}

func randomBits() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return binary.NativeEndian.Uint64(b[:])
}

// offer sends HELLO with additional details, given as JSON without the braces.
func (p *peer) offer(details string) {
	p.t.Helper()
	p.send(`[1,%q,{"roles":%s,%s}]`, proofRealm, allRoles, details)
}

// prove sends the HELLO for the given credentials and returns its authextra.
func (p *peer) prove(proof *auth.Credentials) (hello auth.Extra) {
	p.t.Helper()
	hello, err := proof.HelloExtra(randomBits)
	if err != nil {
		p.t.Fatal(err)
	}
	extra, _ := json.Marshal(map[string]string{"nonce": hello.Nonce, "pubkey": hello.PubKey})
	details := `"authmethods":["` + proof.Method + `"],"authextra":` + string(extra)
	if proof.AuthID != "" {
		details += `,"authid":"` + proof.AuthID + `"`
	}
	p.offer(details)
	return hello
}

// challenge expects a CHALLENGE for method and returns its parameters.
func (p *peer) challenge(method string) (x auth.Extra) {
	p.t.Helper()
	d := p.expect(`[4,%q,{}]`, method)[2].(map[string]any)
	text := func(key string) string {
		s, _ := d[key].(string)
		return s
	}
	number := func(key string) uint64 {
		if d[key] == nil {
			return 0
		}
		return num(d[key])
	}
	return auth.Extra{
		Nonce: text("nonce"), Salt: text("salt"), KDF: text("kdf"), Challenge: text("challenge"),
		PubKey: text("pubkey"), Signature: text("signature"),
		Iterations: number("iterations"), Memory: number("memory"), KeyLen: number("keylen"),
	}
}

// answer sends AUTHENTICATE and returns the server signature that WELCOME should contain.
func (p *peer) answer(proof *auth.Credentials, hello, challenge auth.Extra) (verifier string) {
	p.t.Helper()
	a, err := proof.Respond(&hello, &challenge)
	if err != nil {
		p.t.Fatal(err)
	}
	extra := "{}"
	if a.Extra.Nonce != "" {
		extra = `{"nonce":"` + a.Extra.Nonce + `"}`
	}
	p.send(`[5,%q,%s]`, a.Signature, extra)
	return a.ExpectedServerSignature
}

// welcomed expects a WELCOME with the given identity and returns its details.
func (p *peer) welcomed(authID, role, method, provider string) map[string]any {
	p.t.Helper()
	m := p.expect(`[2,"*",{"realm":%q,"authid":%q,"authrole":%q,"authmethod":%q,"authprovider":%q}]`,
		proofRealm, authID, role, method, provider)
	return m[2].(map[string]any)
}

// Each method admits a client with valid credentials under its own authid, and rejects a wrong
// secret.
func TestAUT_02_AUT_08_TIK_01_CRA_02_CRA_03_SCR_01_SCR_04_CSG_01_ValidCredentialsAreAdmitted(t *testing.T) {
	here(t, func(p *place) {
		p.rejectUnconfiguredUsers()
		for _, c := range []auth.Credentials{
			{Method: auth.MethodTicket, AuthID: "peter"}, {Method: auth.MethodCRA, AuthID: "peter"},
			{Method: auth.MethodCRA, AuthID: "salty"},
			{Method: auth.MethodScram, AuthID: "peter"}, {Method: auth.MethodScramShort, AuthID: "peter"},
			{Method: auth.MethodScram, AuthID: "argo"}, {Method: auth.MethodScramShort, AuthID: "argo"},
			{Method: auth.MethodCryptosign, AuthID: "peter", Secret: privateKey},
		} {
			if c.Secret == "" {
				c.Secret = "s3cret"
			}
			q := p.connect(c.AuthID + " by " + c.Method)
			hello := q.prove(&c)
			verifier := q.answer(&c, hello, q.challenge(c.Method))
			d := q.welcomed(c.AuthID, "proven", c.Method, "static")
			if extra, _ := d["authextra"].(map[string]any); verifier != "" && extra["verifier"] != verifier &&
				extra["scram_server_signature"] != verifier {
				t.Errorf("%s: authextra is %v, want the server signature %s", q.name, d["authextra"], verifier)
			}
			wrong := c
			wrong.Secret = "00" + c.Secret[2:]
			for _, unknown := range []auth.Credentials{
				wrong, {Method: c.Method, AuthID: "nobody", Secret: wrong.Secret},
			} {
				q := p.connect(unknown.AuthID + " by " + c.Method + " with a wrong secret")
				q.answer(&unknown, q.prove(&unknown), q.challenge(c.Method))
				q.aborted(denied)
			}
		}
	})
}

func TestAUT_01_AUT_03_AUT_07_TIK_02_MethodSelection(t *testing.T) {
	here(t, func(p *place) {
		for details, method := range map[string]string{
			`"authmethods":["foo","anonymous"]`: "anonymous", `"agent":"x"`: "anonymous",
			`"authmethods":["anonymous","ticket"]`: "anonymous", `"authmethods":[]`: "anonymous",
		} {
			q := p.connect(details)
			q.offer(details)
			q.expect(`[2,"*",{"authmethod":%q,"authrole":"anonymous"}]`, method)
		}
		q := p.connect("first of two")
		q.offer(`"authmethods":["wampcra","ticket"],"authid":"peter"`)
		q.expect(`[4,"wampcra",{}]`)
		q = p.connect("no method")
		q.offer(`"authmethods":["foo","tls"],"authid":"peter"`)
		q.aborted(noMethod)
		q = p.connect("no authid")
		q.offer(`"authmethods":["ticket"]`)
		q.aborted(denied)
	})
}

func TestAUT_04_EachFailureHasItsReason(t *testing.T) {
	here(t, func(p *place) {
		p.rejectUnconfiguredUsers()
		for details, reason := range map[string]string{
			`"authmethods":["ticket"],"authid":"peter","authrole":"nobody.has.it"`:      "wamp.error.no_such_role",
			`"authmethods":["cryptosign"],"authid":"peter","authextra":{"pubkey":"00"}`: failed,
			`"authmethods":["cryptosign"],"authextra":{"pubkey":"` + publicKey +
				`","channel_binding":"x"}`: failed,
			`"authmethods":["cryptosign"],"authextra":{"pubkey":"` + publicKey +
				`","challenge":"no challenge"}`: failed,
			`"authmethods":["wamp-scram"],"authid":"peter"`: failed,
		} {
			q := p.connect(details)
			q.offer(details)
			q.aborted(reason)
		}
		q := p.connect("another role") // a role that belongs to another user
		q.offer(`"authmethods":["ticket"],"authid":"peter","authrole":"ruled"`)
		q.expect(`[4,"ticket",{}]`)
		q.send(`[5,"s3cret",{}]`)
		q.aborted(denied)
		q = p.connect("no realm")
		q.send(`[1,"no.realm",{"roles":%s,"authmethods":["ticket"],"authid":"peter"}]`, allRoles)
		q.aborted("wamp.error.no_such_realm")
		q = p.connect("instead of AUTHENTICATE")
		q.offer(`"authmethods":["ticket"],"authid":"peter"`)
		q.expect(`[4,"ticket",{}]`)
		q.send(`[48,1,{},"a.b"]`)
		q.aborted(violation)
	})
	file := configFile(t, "users: [{authid: joe, role: r, ticket: x}]")
	alone(t, func(p *place) {
		for _, details := range []string{`"agent":"x"`, `"authmethods":["anonymous"]`} {
			q := p.connect(details)
			q.send(`[1,%q,{"roles":%s,%s}]`, realm, allRoles, details)
			q.aborted("wamp.error.authentication_required")
		}
	}, "--config", file, "--realm", realm)
}

// The WAMP-CRA challenge contains the identity, a nonce, a timestamp and the session id.
func TestCRA_01_ChallengeContents(t *testing.T) {
	here(t, func(p *place) {
		q := p.connect("A")
		proof := &auth.Credentials{Method: auth.MethodCRA, AuthID: "peter", Secret: "s3cret"}
		hello := q.prove(proof)
		x := q.challenge(auth.MethodCRA)
		var c struct {
			AuthID, AuthRole, AuthMethod, AuthProvider, Nonce, Timestamp string
			Session                                                      uint64
		}
		if err := json.Unmarshal([]byte(x.Challenge), &c); err != nil {
			t.Fatal(err)
		}
		at, err := time.Parse(time.RFC3339, c.Timestamp)
		if c.AuthID != "peter" || c.AuthRole != "proven" || c.AuthMethod != "wampcra" || c.AuthProvider != "static" ||
			c.Nonce == "" || err != nil || time.Since(at).Abs() > time.Hour {
			t.Errorf("unexpected challenge %s: %v", x.Challenge, err)
		}
		q.answer(proof, hello, x)
		if m := q.expect(`[2,"*",{}]`); num(m[1]) != c.Session {
			t.Errorf("the challenge has session id %d, but WELCOME has %v", c.Session, m[1])
		}
		mac := hmac.New(sha256.New, []byte("s3cret")) // CRA-02, computed independently of the router's code
		mac.Write([]byte(x.Challenge))
		if a, _ := proof.Respond(&hello, &x); a.Signature != base64.StdEncoding.EncodeToString(mac.Sum(nil)) {
			t.Error("the signature differs from the HMAC-SHA256 of the challenge")
		}
	})
}

func TestCRA_04_LateResponse(t *testing.T) {
	file := configFile(t, "users: [{authid: joe, role: r, ticket: x}]")
	alone(t, func(p *place) {
		q := p.connect("A")
		q.send(`[1,%q,{"roles":%s,"authmethods":["ticket"],"authid":"joe"}]`, realm, allRoles)
		q.expect(`[4,"ticket",{}]`)
		q.aborted("wamp.error.timeout")
	}, "--config", file, "--realm", realm, "--limit-hello", "2s")
}

// The router rejects a signature unless it covers the current challenge and verifies with the
// user's key.
func TestCSG_02_P30_SignatureOfOtherData(t *testing.T) {
	here(t, func(p *place) {
		p.rejectUnconfiguredUsers()
		proof := &auth.Credentials{Method: auth.MethodCryptosign, AuthID: "peter", Secret: privateKey}
		first := p.connect("first")
		hello := first.prove(proof)
		captured, err := proof.Respond(&hello, &auth.Extra{Challenge: first.challenge(auth.MethodCryptosign).Challenge})
		if err != nil {
			t.Fatal(err)
		}
		first.send(`[5,%q,{}]`, captured.Signature)
		first.welcomed("peter", "proven", "cryptosign", "static")
		for what, forge := range map[string]func(right string) string{
			"replayed":         func(string) string { return captured.Signature },
			"message replaced": func(right string) string { return captured.Signature[:128] + right[128:] },
			"short":            func(right string) string { return right[:128] },
			"no hex":           func(right string) string { return "x" + right[1:] },
			"flipped":          func(right string) string { return strings.Map(flip, right[:2]) + right[2:] },
		} {
			q := p.connect(what)
			hello := q.prove(proof)
			challenge := q.challenge(auth.MethodCryptosign)
			right, err := proof.Respond(&hello, &challenge)
			if err != nil {
				t.Fatal(err)
			}
			q.send(`[5,%q,{}]`, forge(right.Signature))
			q.aborted(denied)
		}
	})
}

func flip(r rune) rune {
	if r == '0' {
		return '1'
	}
	return '0'
}

// The router signs the client's challenge, and uses the same key for every connection.
func TestCSG_05_CSG_06_TheRouterProvesItself(t *testing.T) {
	here(t, func(p *place) {
		challenge := strings.Repeat("5a", 32)
		var known string
		for range 2 {
			q := p.connect("A")
			q.offer(`"authmethods":["cryptosign"],"authextra":{"pubkey":"` + publicKey + `","challenge":"` + challenge +
				`"}`)
			x := q.challenge(auth.MethodCryptosign)
			key, _ := hex.DecodeString(x.PubKey)
			signed, _ := hex.DecodeString(x.Signature)
			if len(key) != 32 || len(signed) != 96 || hex.EncodeToString(signed[64:]) != challenge ||
				!ed25519.Verify(key, signed[64:], signed[:64]) {
				t.Fatalf("the router's challenge is %+v, "+
					"want its public key and a valid signature of the client's challenge", x)
			}
			if known != "" && known != x.PubKey {
				t.Error("the router's public key changed between connections")
			}
			known = x.PubKey
			q.answer(&auth.Credentials{Method: auth.MethodCryptosign, Secret: privateKey}, auth.Extra{}, x)
			q.welcomed("peter", "proven", "cryptosign", "static") // CSG-06: the key identifies the user
		}
	})
}

// joinAuthenticator opens the session that authenticates those users of proofRealm that are not in
// the configuration.
func (p *place) joinAuthenticator() *peer {
	p.Helper()
	z := p.joinWithTicket("authenticator", "zoe", "decider")
	z.register("t.authenticator", `{"invoke":"last"}`) // the previous test's callee may still be registered
	p.settle()
	return z
}

// rejectUnconfiguredUsers starts an authenticator that rejects every user, so only configured users
// can join.
func (p *place) rejectUnconfiguredUsers() {
	p.Helper()
	z := p.joinAuthenticator()
	done := make(chan struct{})
	p.Cleanup(func() {
		z.conn.Close()
		<-done
	})
	go func() {
		defer close(done)
		for {
			m, err := z.next()
			if err != nil {
				return
			}
			if b, err := encode(z.ser, fmt.Sprintf(`[8,68,%d,{},"com.example.no_such_user"]`, num(m[1]))); num(m[0]) ==
				68 && err == nil {
				z.wire.write(b)
			}
		}
	}()
}

// vouches expects the authenticator's next invocation to be for authID, and yields answer.
func (p *peer) vouches(answer, authID, details string) {
	p.t.Helper()
	i := p.expect(`[68,"*","*",{},[%q,%q,%s]]`, proofRealm, authID, details)
	p.send(`[70,%d,{},[%s]]`, num(i[1]), answer)
}

// replyUnknownUser reports an unknown user in reply to the next invocation. It returns an error or,
// if parameters is set, a dict without a role that specifies how known users are challenged.
func (p *peer) replyUnknownUser(parameters string) {
	p.t.Helper()
	i := p.expect(`[68,"*","*",{},["*","*",{}]]`)
	if parameters == "" {
		p.send(`[8,68,%d,{},"com.example.no_such_user"]`, num(i[1]))
	} else {
		p.send(`[70,%d,{},[%s]]`, num(i[1]), parameters)
	}
}

// scramKeys returns the SCRAM keys that an authenticator stores for the password s3cret.
func scramKeys(t *testing.T) string {
	t.Helper()
	k, err := auth.NewScramKey(auth.KDFPBKDF2, "s3cret", []byte("0123456789abcdef"), 100, 0)
	if err != nil {
		t.Fatal(err)
	}
	b64 := base64.StdEncoding.EncodeToString
	return `"salt":"` + b64(k.Salt) + `","iterations":100,"stored-key":"` + hex.EncodeToString(k.StoredKey) +
		`","server_key":"` + b64(k.ServerKey) + `"`
}

func TestAUT_02_AUT_09_DynamicAuthenticator(t *testing.T) {
	everywhere(t, func(p *place) {
		z := p.joinAuthenticator()
		for _, c := range []struct{ method, secret, answer string }{
			{auth.MethodTicket, "s3cret", `"guest"`},
			{auth.MethodTicket, "s3cret", `{"role":"guest","authid":"eve"}`},
			{auth.MethodCRA, "s3cret", `{"role":"guest","secret":"s3cret"}`},
			{
				auth.MethodCRA, "s3cret",
				`{"role":"guest","secret":"` + salted(t) + `","salt":"salt123","iterations":100,"keylen":16}`,
			},
			{auth.MethodScram, "s3cret", `{"role":"guest",` + scramKeys(t) + `}`},
			{auth.MethodScramShort, "s3cret", `{"role":"guest","kdf":"pbkdf2",` + scramKeys(t) + `}`},
			{auth.MethodCryptosign, strings.Repeat("07", 32), `{"role":"guest"}`},
		} {
			proof := &auth.Credentials{Method: c.method, AuthID: "eve", Secret: auth.Secret(c.secret)}
			q := p.connect("eve by " + c.method)
			hello := q.prove(proof)
			if c.method != auth.MethodTicket {
				z.vouches(c.answer, "eve", `{"session":"*"}`)
			}
			q.answer(proof, hello, q.challenge(c.method))
			if c.method == auth.MethodTicket {
				z.vouches(c.answer, "eve", `{"authmethod":"ticket","ticket":"s3cret"}`)
			}
			q.welcomed("eve", "guest", c.method, "dynamic")
			// Other sessions see the identity that the authenticator assigned.
			if c.method == auth.MethodTicket {
				b := p.connect("B")
				b.send(`[1,%q,{"roles":%s}]`, proofRealm, allRoles)
				b.expect(`[2,"*",{}]`)
				topic := p.uri("topic")
				s := b.subscribe(topic, "{}")
				p.settle()
				q.publish(topic, `"disclose_me":true`, "")
				b.expect(`[36,%d,"*",{"publisher_authid":"eve","publisher_authrole":"guest"}]`, s)
			}
		}
	})
}

func salted(t *testing.T) string {
	t.Helper()
	k, err := auth.NewCRAKey("s3cret", "salt123", 100, 16)
	if err != nil {
		t.Fatal(err)
	}
	return string(k.Key)
}

// An unknown user gets a stable challenge that resembles a known user's, and is denied with the
// same text.
func TestAUT_04_CRA_05_SCR_06_UnknownUserLooksLikeKnownUser(t *testing.T) {
	everywhere(t, func(p *place) {
		z := p.joinAuthenticator()
		for _, c := range []struct{ method, answer, nobody string }{
			{auth.MethodTicket, "", ""},
			{auth.MethodCRA, `{"role":"guest","secret":"s3cret"}`, ""},
			{
				auth.MethodCRA,
				`{"role":"guest","secret":"` + salted(t) + `","salt":"salt123","iterations":100,"keylen":16}`,
				`{"salt":"xxxx999","iterations":100,"keylen":16}`,
			},
			{
				auth.MethodScram, `{"role":"guest",` + scramKeys(t) + `}`,
				`{"salt":"MDEyMzQ1Njc4OWFiY2RlZg==","iterations":100}`,
			},
			{auth.MethodCryptosign, `{"role":"guest"}`, ""},
		} {
			secret := auth.Secret("wrong")
			if c.method == auth.MethodCryptosign {
				secret = auth.Secret(strings.Repeat("09", 32))
			}
			home := p.count // nodes without a shared key derive different decoy challenges
			challengeFor := func(name string) auth.Extra {
				proof := &auth.Credentials{Method: c.method, AuthID: name, Secret: secret}
				q := p.connectOn(name+" by "+c.method, home)
				hello := q.prove(proof)
				if c.method != auth.MethodTicket {
					p.asked(z, name, c.answer, c.nobody)
				}
				x := q.challenge(c.method)
				if c.method == auth.MethodCryptosign {
					proof.Secret = auth.Secret(strings.Repeat("0a", 32)) // not the key that HELLO offered
				}
				q.answer(proof, hello, x)
				if c.method == auth.MethodTicket {
					z.replyUnknownUser("")
				}
				m := q.expect(`[3,{"message":"invalid credentials"},%q]`, denied)
				q.ended()
				if keys := m[1].(map[string]any); len(keys) != 1 {
					t.Errorf("ABORT %v reveals more than the generic message", m)
				}
				x.Nonce = ""
				x.Challenge = ""
				return x
			}
			eve := challengeFor("eve")
			alike := false
			for i := 0; !alike && i < 64; i++ { // half of the decoys imitate a configured user instead
				name := fmt.Sprint("nobody", i)
				n := challengeFor(name)
				if again := challengeFor(name); n != again {
					t.Errorf("%s: the same unknown user got the challenge %+v, and then %+v", c.method, n, again)
				}
				alike = len(n.Salt) == len(eve.Salt)
				n.Salt = eve.Salt
				alike = alike && n == eve
			}
			if !alike {
				t.Errorf("%s: no unknown user got a challenge that resembles eve's %+v", c.method, eve)
			}
		}
	})
}

// asked replies to the next invocation of the authenticator, which knows only the user eve.
func (p *place) asked(z *peer, name, answer, nobody string) {
	p.Helper()
	if name == "eve" {
		z.vouches(answer, name, "{}")
	} else {
		z.replyUnknownUser(nobody)
	}
}

// The session is aborted when the authenticator returns an invalid result or disconnects.
func TestAUT_04_UnavailableAuthenticator(t *testing.T) {
	everywhere(t, func(p *place) {
		z := p.joinAuthenticator()
		for answer, reason := range map[string]string{
			`7`: failed, `{"authid":"eve"}`: failed, `{"role":"guest","authid":"joe"}`: failed, `null`: failed,
			`{"role":"no.role.of.the.configuration"}`: "wamp.error.no_such_role",
		} {
			q := p.connect("eve, and " + answer)
			q.offer(`"authmethods":["ticket"],"authid":"eve"`)
			q.expect(`[4,"ticket",{}]`)
			q.send(`[5,"x",{}]`)
			z.vouches(answer, "eve", "{}")
			q.aborted(reason)
		}
		q := p.connect("eve, without an authenticator")
		q.offer(`"authmethods":["ticket"],"authid":"eve"`)
		q.expect(`[4,"ticket",{}]`)
		q.send(`[5,"x",{}]`)
		z.expect(`[68,"*","*",{},["*","eve",{}]]`)
		z.goodbye()
		q.aborted(failed)
	})
}
