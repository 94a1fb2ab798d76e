package auth

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"strconv"
	"testing"

	"golang.org/x/crypto/argon2"

	"kleeblatt/internal/wamp"
)

// TestSCR_08_TheExampleOfRFC7677 is the example of RFC 7677 section 3 (SCR-08).
func TestSCR_08_TheExampleOfRFC7677(t *testing.T) {
	salt, _ := base64.StdEncoding.DecodeString("W22ZaJ0SNY7soEsUEjb6gQ==")
	k, err := NewScramKey(KDFPBKDF2, "pencil", salt, 4096, 0)
	if err != nil {
		t.Fatal(err)
	}
	const nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
	const message = "n=user,r=rOprNGfwEbeRWgbNEkqO,r=" + nonce + ",s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096,c=biws,r=" + nonce
	proof, _ := base64.StdEncoding.DecodeString("dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=")
	if !k.verifyProof(proof, message) {
		t.Error("the proof does not count")
	}
	if v := base64.StdEncoding.EncodeToString(hmacSHA256(k.ServerKey, message)); v !=
		"6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=" {
		t.Errorf("verifier %s", v)
	}
	proof[0] ^= 1
	if k.verifyProof(proof, message) {
		t.Error("a wrong proof was accepted")
	}
}

// scramClient computes a client's proof and the expected verifier. header is the client's encoding
// of "no channel binding".
func scramClient(authID, password, nonce, header string, c *Extra) (proof, verifier string) {
	salt, _ := base64.StdEncoding.DecodeString(c.Salt)
	var saltedSecret []byte
	if c.KDF != KDFPBKDF2 {
		saltedSecret = argon2.IDKey([]byte(password), salt, uint32(c.Iterations), uint32(c.Memory), 1, 32)
		if c.KDF == KDFArgon2Text {
			saltedSecret = encodeBase64(saltedSecret)
		}
	} else {
		saltedSecret, _ = pbkdf2.Key(sha256.New, password, salt, int(c.Iterations), 32)
	}
	message := "n=" + authID + ",r=" + nonce + ",r=" + c.Nonce + ",s=" + c.Salt + ",i=" +
		strconv.FormatUint(c.Iterations, 10) + ",c=" + header + ",r=" + c.Nonce
	key := hmacSHA256(saltedSecret, "Client Key")
	stored := sha256.Sum256(key)
	sig := hmacSHA256(stored[:], message)
	subtle.XORBytes(sig, sig, key)
	return base64.StdEncoding.EncodeToString(sig),
		base64.StdEncoding.EncodeToString(hmacSHA256(hmacSHA256(saltedSecret, "Server Key"), message))
}

// SCRAM works with both key derivations, both names of the method, and both encodings of "no
// channel binding" (SCR-01 to SCR-07, A-48).
func TestSCR_01to04_SCR_07_BothDerivations(t *testing.T) {
	r := realm(t)
	for _, method := range []string{MethodScram, MethodScramShort} {
		for _, header := range []string{"biws", ""} {
			for _, u := range []struct{ name, password string }{{"joe", "pencil"}, {"ann", "ink"}} {
				a := attempt(u.name, method)
				a.Extra.Nonce = "egVDf3DMJh0="
				x := challenged(t, r.Begin(a, seededRand()), method)
				if c := x.Challenge; c.Nonce[:len(a.Extra.Nonce)] != a.Extra.Nonce ||
					len(c.Nonce) < len(a.Extra.Nonce)+24 {
					t.Errorf("SCR-02: nonce %q", c.Nonce)
				}
				proof, verifier := scramClient(u.name, u.password, a.Extra.Nonce, header, &x.Challenge)
				o := x.Answer(proof, &Extra{Nonce: x.Challenge.Nonce})
				admitted(t, o, u.name, "backend", method)
				if o.Welcome.Verifier != verifier {
					t.Errorf("SCR-04: verifier %q, want %q", o.Welcome.Verifier, verifier)
				}
				for what, extra := range map[string]*Extra{ // the response must repeat the negotiated values (SCR-03)
					"another nonce":   {Nonce: x.Challenge.Nonce + "x"},
					"a binding":       {Nonce: x.Challenge.Nonce, ChannelBinding: "tls-unique"},
					"data of binding": {Nonce: x.Challenge.Nonce, BindingData: "xyz"},
				} {
					if o := x.Answer(proof, extra); o.Refusal == nil {
						t.Errorf("%s was accepted", what)
					}
				}
				// Clients that use the short method name omit the nonce, which their signature
				// already covers.
				if o := x.Answer(proof, &Extra{}); (o.Principal != nil) != (method == MethodScramShort) {
					t.Errorf("%s without a nonce: %+v", method, o)
				}
				onFailure, _ := scramClient(u.name, u.password+"x", a.Extra.Nonce, header, &x.Challenge)
				refused(t, x.Answer(onFailure, &Extra{Nonce: x.Challenge.Nonce}), wamp.ErrAuthenticationDenied)
				refused(t, x.Answer("?", &Extra{Nonce: x.Challenge.Nonce}), wamp.ErrAuthenticationDenied)
			}
		}
	}
}

func TestSCR_03_SCR_05_Refusals(t *testing.T) {
	r := realm(t)
	for _, nonce := range []string{"", "a,b", string(make([]byte, maxNonceBytes+1))} {
		a := attempt("joe", MethodScram)
		a.Extra.Nonce = nonce
		refused(t, r.Begin(a, seededRand()), wamp.ErrAuthenticationFailed)
	}
	a := attempt("joe", MethodScram)
	a.Extra = Extra{Nonce: "abc", ChannelBinding: "tls-unique"}
	refused(t, r.Begin(a, seededRand()), wamp.ErrAuthenticationFailed) // there is no channel binding (SCR-05)
}

func TestSaslName(t *testing.T) {
	if got := escapeSASLName("a=b,c"); got != "a=3Db=2Cc" {
		t.Errorf(`escaping a=b,c gave %q, want "a=3Db=2Cc"`, got)
	}
}

// If a password has no kdf, each client gets a derivation that it supports. autobahn-python
// requests "scram", and its pbkdf2 is broken.
func TestEachClientGetsItsDerivation(t *testing.T) {
	r := realm(t, func(c *RealmConfig) {
		k, err := NewScramKey("", "pencil", []byte("0123456789abcdef"), 0, 0)
		if err != nil {
			t.Fatal(err)
		}
		c.Users = []User{{AuthID: "joe", Role: "backend", Scram: k}}
	})
	for method, want := range map[string]Extra{
		MethodScram:      {KDF: "pbkdf2", Iterations: 4096},
		MethodScramShort: {KDF: "argon2id-13", Iterations: 3, Memory: 1024},
	} {
		for _, name := range []string{"joe", "nobody"} { // the challenge must not reveal whether the user exists
			a := attempt(name, method)
			a.Extra.Nonce = "egVDf3DMJh0="
			x := challenged(t, r.Begin(a, seededRand()), method)
			if c := x.Challenge; c.KDF != want.KDF || c.Iterations != want.Iterations || c.Memory != want.Memory {
				t.Errorf("%s by %s is challenged by %s with %d iterations and %d KiB",
					name, method, c.KDF, c.Iterations, c.Memory)
			}
			proof, _ := scramClient(name, "pencil", a.Extra.Nonce, "", &x.Challenge)
			o := x.Answer(proof, &Extra{Nonce: x.Challenge.Nonce})
			if name == "joe" {
				admitted(t, o, "joe", "backend", method)
			} else {
				refused(t, o, wamp.ErrAuthenticationDenied)
			}
		}
	}
}

// The keys are those that autobahn.wamp.auth.derive_scram_credential derives for Crossbar from
// joe@example.com and "pencil", but with 2 iterations.
func TestKeysOfCrossbar(t *testing.T) {
	k := &ScramKey{
		KDF: KDFArgon2Text, Iterations: 2, Memory: 512,
		Salt:      DecodeSalt(KDFArgon2Text, "2481f36dfc515ca76451aaadf1399026"),
		StoredKey: DecodeDerivedKey("768255f5464d5204ad0c03fe0dc058974b8b4eed995f11387f3527f8e98faa79"),
		ServerKey: DecodeDerivedKey("ee085e7bdf15673fece3cece8c880fe6ee97b4184c27df0a77e0b8fb8de26e50"),
	}
	r := realm(t, func(c *RealmConfig) { c.Users = []User{{AuthID: "joe", Role: "backend", Scram: k}} })
	a := attempt("joe", MethodScramShort)
	a.Extra.Nonce = "egVDf3DMJh0="
	x := challenged(t, r.Begin(a, seededRand()), MethodScramShort)
	proof, _ := scramClient("joe", "pencil", a.Extra.Nonce, "", &x.Challenge)
	admitted(t, x.Answer(proof, &Extra{}), "joe", "backend", MethodScramShort)
}
