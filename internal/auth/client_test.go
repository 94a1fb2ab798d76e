package auth

import (
	"encoding/hex"
	"testing"

	"kleeblatt/internal/wamp"
)

// TestClientCredentials checks that the client side of each method logs in with the right secret,
// and fails with a wrong one.
func TestClientCredentials(t *testing.T) {
	r := realm(t)
	for _, c := range []struct{ method, authID, secret string }{
		{MethodTicket, "joe", "ticket1"},
		{MethodCRA, "joe", "secret2"},
		{MethodCRA, "ann", "secret3"},
		{MethodScram, "joe", "pencil"},
		{MethodScramShort, "ann", "ink"},
		{MethodCryptosign, "joe", hex.EncodeToString(seed[:])},
		{MethodCryptosign, "", hex.EncodeToString(seed[:])},
	} {
		for _, bindingMatches := range []bool{true, false} {
			p := Credentials{Method: c.method, AuthID: c.authID, Secret: Secret(c.secret)}
			if !bindingMatches {
				p.Secret = Secret("00" + c.secret[2:])
			}
			hello, err := p.HelloExtra(seededRand())
			if err != nil {
				t.Fatal(err)
			}
			a := attempt(c.authID, c.method)
			a.Extra = hello
			x := challenged(t, r.Begin(a, seededRand()), c.method)
			answer, err := p.Respond(&hello, &x.Challenge)
			if err != nil {
				t.Fatal(err)
			}
			o := x.Answer(answer.Signature, &answer.Extra)
			if !bindingMatches {
				refused(t, o, wamp.ErrAuthenticationDenied)
				continue
			}
			if o.Principal == nil || o.Welcome.Verifier != answer.ExpectedServerSignature {
				t.Errorf("the login %+v ended with %+v, want it admitted with the server signature that %+v expects",
					c, o, answer)
			}
		}
	}
}

// TestClientRejectsUnsafeChallenges checks that a client rejects excessive work factors, invalid
// parameters and a nonce that does not extend its own.
func TestClientRejectsUnsafeChallenges(t *testing.T) {
	p := Credentials{Method: MethodScram, AuthID: "joe", Secret: "x"}
	hello := Extra{Nonce: "abc"}
	for _, c := range []Extra{
		{Nonce: "abcd", Salt: "c2FsdA==", KDF: KDFPBKDF2, Iterations: maxClientIterations + 1},
		{Nonce: "abcd", Salt: "c2FsdA==", KDF: KDFArgon2, Iterations: maxArgon2Iterations + 1, Memory: 64},
		{Nonce: "abcd", Salt: "c2FsdA==", KDF: KDFArgon2, Iterations: 1, Memory: maxArgon2MemoryKiB + 1},
		{Nonce: "abc", Salt: "c2FsdA==", KDF: KDFPBKDF2, Iterations: 10},
		{Nonce: "xbcd", Salt: "c2FsdA==", KDF: KDFPBKDF2, Iterations: 10},
		{Nonce: "abcd", Salt: "?", KDF: KDFPBKDF2, Iterations: 10},
		{Nonce: "abcd", Salt: "c2FsdA==", KDF: "md5", Iterations: 10},
		{},
	} {
		if _, err := p.Respond(&hello, &c); err == nil {
			t.Errorf("the client responded to %+v", c)
		}
	}
	p.Method = MethodCRA
	if _, err := p.Respond(&hello, &Extra{Salt: "s", Iterations: maxClientIterations + 1, KeyLen: 32}); err == nil {
		t.Error("ten million iterations were done")
	}
	if _, err := (&Credentials{Method: "foo"}).HelloExtra(seededRand()); err == nil {
		t.Error("an unknown method was accepted")
	}
	if _, err := (&Credentials{Method: MethodCryptosign, Secret: "short"}).HelloExtra(seededRand()); err == nil {
		t.Error("a short key was accepted")
	}
}
