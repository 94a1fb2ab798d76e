//go:build !slim

package auth

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"math/big"
	"strings"
	"testing"
)

func setOf(keys ...string) string { return `{"keys":[` + strings.Join(keys, ",") + `]}` }

// keyForms returns the files in which issuers publish a key with the id k1.
func keyForms(t *testing.T, alg string, key crypto.Signer) []string {
	t.Helper()
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	cert := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	single := jwkOf(t, "k1", key.Public())
	kty, _, _ := strings.Cut(single, ",")
	return []string{
		pemOf(t, key.Public()), cert, single, setOf(single), setOf(`{"alg":"` + alg + `",` + single[1:]),
		fmt.Sprintf(`{"k1":%q}`, cert),
		setOf(fmt.Sprintf(`%s,"kid":"k1","x5c":[%q]}`, kty, base64.StdEncoding.EncodeToString(der))),
	}
}

func TestKeyWithAlgVerifiesOnlyThatOne(t *testing.T) {
	key := signers()["RS256"]
	d := newTokenFixture(t, defaultTokenRules(), keysOf(t, `{"alg":"PS256",`+jwkOf(t, "k1", key.Public())[1:])...)
	for _, alg := range rsaAlgorithms {
		if o := d.show(t, tokenOf(t, alg, "k1", key, claimsOfZoe(nil))); (o.Principal != nil) != (alg == "PS256") {
			t.Errorf("a token signed with %s ended with %+v, want only PS256 admitted", alg, o)
		}
	}
}

func TestSharedSecret(t *testing.T) {
	secret := bytes.Repeat([]byte("s"), minSecretBytes)
	configured, err := SecretTokenKey(Secret(secret))
	if err != nil {
		t.Fatal(err)
	}
	public := pemOf(t, signers()["RS256"].Public())
	for _, key := range []TokenKey{configured, keysOf(t, `{"kty":"oct","k":"`+base64URL(secret)+`"}`)[0]} {
		d := newTokenFixture(t, defaultTokenRules(), append(keysOf(t, public), key)...)
		for _, alg := range secretAlgorithms {
			if d.show(t, tokenOf(t, alg, "", secret, claimsOfZoe(nil))).Principal == nil {
				t.Errorf("a token signed with %s and the shared secret was refused: %s", alg, d.err)
			}
			for _, onFailure := range [][]byte{[]byte(public), {}, secret[1:]} {
				if o := d.show(t, tokenOf(t, alg, "", onFailure, claimsOfZoe(nil))); o.Refusal != InvalidTokenRefusal {
					t.Errorf("%s signed with %q: %+v", alg, onFailure, o)
				}
			}
		}
	}
	block, _ := pem.Decode([]byte(public))
	for _, text := range append(keyForms(t, "EdDSA", joeKey), string(block.Bytes),
		base64.StdEncoding.EncodeToString(block.Bytes)) {
		if _, err := SecretTokenKey(Secret(text)); err == nil {
			t.Errorf("accepted as a secret: %q", text)
		}
	}
}

// Issuers that encode coordinates as integers drop leading zero bytes, or add one for the sign.
func TestCoordinatesOfOtherLengths(t *testing.T) {
	for n := int64(1); ; n++ {
		key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), big.NewInt(n).FillBytes(make([]byte, 32)))
		if err != nil {
			t.Fatal(err)
		}
		point, _ := key.PublicKey.Bytes()
		if point[1] != 0 {
			continue
		}
		text := fmt.Sprintf(`{"kty":"EC","crv":"P-256","x":%q,"y":%q}`,
			base64URL(point[2:33]), base64.StdEncoding.EncodeToString(append([]byte{0}, point[33:]...)))
		d := newTokenFixture(t, defaultTokenRules(), keysOf(t, text)...)
		if d.show(t, tokenOf(t, "ES256", "", key, claimsOfZoe(nil))).Principal == nil {
			t.Error(d.err)
		}
		return
	}
}

// An unusable key is a warning beside a usable one, and an error alone.
func TestUnusableKeys(t *testing.T) {
	private, err := x509.MarshalPKCS8PrivateKey(joeKey)
	if err != nil {
		t.Fatal(err)
	}
	narrow, err := ecdsa.GenerateKey(elliptic.P224(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	short := &rsa.PublicKey{N: new(big.Int).Lsh(big.NewInt(1), 1023), E: 65537}
	good := jwkOf(t, "k1", joeKey.Public())
	strong := jwkOf(t, "k2", signers()["RS256"].Public())
	for _, c := range [][2]string{
		{string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})), `it is a "PRIVATE KEY"`},
		{pemOf(t, short), "must have 2048 to 8192 bits, not 1024"},
		{pemOf(t, narrow.Public()), "its type is not"},
		{jwkOf(t, "old", short), `key "old" is skipped: an RSA key must have`},
		{strings.Replace(good, `"x"`, `"d":"AAAA","x"`, 1), "it is a private key"},
		{strings.Replace(strong, "AQAB", "AQ", 1), "exponent is invalid"},
		{strings.Replace(strong, "AQAB", "AQABAQAB", 1), "exponent has more than"},
		{`{"alg":"HS256",` + strong[1:], `its alg is "HS256"`},
		{`{"kty":"oct","k":"c2VjcmV0"}`, "shared secret"},
		{`{"kty":"EC","crv":"P-256","x":"AAAA","y":"AAAA"}`, "not a point on P-256"},
		{`{"kty":"EC","crv":"secp256k1"}`, `"EC secp256k1" is not supported`},
		{`{"kty":"OKP","crv":"Ed25519","x":"AAAA"}`, "has 3 bytes"},
		{`{"kty":"RSA","n":"?"}`, "its n is missing or not base64url"},
		{`{"kty":"RSA","e":65537}`, "wrong type"},
		{`7`, "not a JSON Web Key"},
	} {
		alone := setOf(c[0])
		both := setOf(c[0], good)
		if strings.HasPrefix(c[0], "-----") {
			alone, both = c[0], c[0]+pemOf(t, joeKey.Public())
		}
		if _, _, err := ParseTokenKeys([]byte(alone)); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%.100s: %v, want: %s", alone, err, c[1])
		}
		if keys, warnings, err := ParseTokenKeys([]byte(both)); len(keys) != 1 || len(warnings) != 1 ||
			!strings.Contains(warnings[0], c[1]) {
			t.Errorf("%.100s: %d keys, %q, %v, want: %s", both, len(keys), warnings, err, c[1])
		}
	}
	for text, want := range map[string]int{
		setOf(`{"kty":"RSA","use":"enc"}`, `{"kty":"RSA","key_ops":["wrapKey"]}`, good): 0,
		setOf(`{"kty":"oct","k":"`+base64URL(make([]byte, minSecretBytes))+`"}`, good):  1,
		setOf(strings.Repeat("{},", 100) + good):                                        maxKeyWarnings + 1,
		fmt.Sprintf(`{"k0":"-----BEGIN ","k1":%q}`, pemOf(t, joeKey.Public())):          1,
	} {
		if keys, warnings, err := ParseTokenKeys([]byte(text)); len(keys) != 1 || keys[0].ID != "k1" ||
			len(warnings) != want {
			t.Errorf("%.100s: %d keys, %q, %v", text, len(keys), warnings, err)
		}
	}
}

func TestKeyFiles(t *testing.T) {
	key := pemOf(t, joeKey.Public())
	for text, want := range map[string]string{
		"": "has no public key", "hello": "has no public key", setOf(): "has no public key",
		`{"error":"try later"}`: "has no public key",
		`{`:                     "not valid JSON", `{"keys":1}`: "keys is not a list",
		`{"jwks_uri":""}`:                       "download its jwks_uri",
		key + key[:60]:                          "is truncated",
		strings.Repeat(key, maxCandidateKeys+1): "has 33 keys without a kid, but the limit is 32",
		key[:60] + "\n" + key:                   "PEM block 1 has no END line",
	} {
		if keys, _, err := ParseTokenKeys([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200s: %d keys, %v, want: %s", text, len(keys), err, want)
		}
	}
	if both := keysOf(t, "the old one\n"+key+"the new one\n"+pemOf(t, signers()["ES256"].Public())); len(both) != 2 {
		t.Errorf("a file with two PEM blocks gave the keys %+v, want both", both)
	}
}

func TestKeyFileForms(t *testing.T) {
	text := pemOf(t, joeKey.Public())
	block, _ := pem.Decode([]byte(text))
	for form, saved := range map[string]string{
		"DER":      string(block.Bytes),
		"indented": "  " + strings.ReplaceAll(text, "\n", "\n  "),
		"escaped":  strings.ReplaceAll(text, "\n", `\n`),
	} {
		if keys, _, err := ParseTokenKeys([]byte(saved)); len(keys) != 1 {
			t.Errorf("%s: got %d keys and the error %v, want one key", form, len(keys), err)
		}
	}
}

func TestIssuerWithManyKeys(t *testing.T) {
	var entries []string
	for i := range 10 * maxCandidateKeys {
		entries = append(entries, jwkOf(t, fmt.Sprint("k", i), joeKey.Public()))
	}
	keys, _, err := ParsePublishedKeys([]byte(setOf(entries...)))
	if err != nil {
		t.Fatal(err)
	}
	d := newTokenFixture(t, defaultTokenRules(), keys...)

	if o := d.show(t, tokenOf(t, "EdDSA", "k300", joeKey, claimsOfZoe(nil))); o.Principal == nil {
		t.Errorf("a token with a kid was refused: %v", o.Cause)
	}
	if o := d.show(t, tokenOf(t, "EdDSA", "", joeKey, claimsOfZoe(nil))); !strings.Contains(fmt.Sprint(o.Cause),
		"limit") {
		t.Errorf("a token without a kid gave %v, want a refusal that names the limit", o.Cause)
	}
}
