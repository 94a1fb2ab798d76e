//go:build !slim

package auth

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kleeblatt/internal/base/pemfile"
)

const (
	// RFC 7518 requires RSA keys of at least 2048 bits. Verifying with a key above maxRSABits would
	// stall the event loop.
	minRSABits, maxRSABits = 2048, 8192
	// minSecretBytes is the minimum length of a shared secret, as RFC 7518 requires for HS256. A
	// shorter one is unsafe, because anyone who has a token can test guesses of the secret offline.
	minSecretBytes = 32
	// maxCandidateKeys limits the keys with which one token is verified. A token and a key that
	// both have a kid are tried only if the two are equal.
	maxCandidateKeys = 32
	// maxKeyWarnings limits the skipped keys of a file that are reported one by one.
	maxKeyWarnings = 8
)

// The signature algorithms by key type. The lists are disjoint, so a public key is never used as an
// HMAC secret.
var (
	rsaAlgorithms    = []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"}
	curveAlgorithms  = map[string][]string{"P-256": {"ES256"}, "P-384": {"ES384"}, "P-521": {"ES512"}}
	edAlgorithms     = []string{algEdDSA}
	secretAlgorithms = []string{"HS256", "HS384", "HS512"}
)

// RFC 9864 renames EdDSA to Ed25519. Both names are accepted in tokens and in keys.
const algEdDSA, algEd25519 = "EdDSA", "Ed25519"

// supportedAlgorithms returns the signature algorithms of the key's type.
func (k *TokenKey) supportedAlgorithms() []string {
	switch key := k.Key.(type) {
	case *rsa.PublicKey:
		return rsaAlgorithms
	case *ecdsa.PublicKey:
		return curveAlgorithms[key.Params().Name]
	case ed25519.PublicKey:
		return edAlgorithms
	case Secret:
		return secretAlgorithms
	}
	return nil
}

// supportsAlgorithm reports whether the key may verify a signature made with the algorithm.
func (k *TokenKey) supportsAlgorithm(alg string) bool {
	return (k.Algorithm == "" || k.Algorithm == alg) && slices.Contains(k.supportedAlgorithms(), alg)
}

// validate returns the reason why the key cannot be used, or nil.
func (k *TokenKey) validate() error {
	switch key := k.Key.(type) {
	case *rsa.PublicKey:
		if n := key.N.BitLen(); n < minRSABits || n > maxRSABits {
			return fmt.Errorf("an RSA key must have %d to %d bits, not %d", minRSABits, maxRSABits, n)
		}
		if key.E < 3 || key.E%2 == 0 || key.N.Bit(0) == 0 {
			return errors.New("its RSA modulus or exponent is invalid")
		}
	case Secret:
		if isPublicKey(string(key)) {
			return errors.New(
				"it is a public key, so anyone could sign tokens with it as a secret: list its file in keys instead",
			)
		}
		if len(key) < minSecretBytes {
			return fmt.Errorf("a shared secret must have at least %d bytes: generate one with openssl rand -hex 32",
				minSecretBytes)
		}
	}

	switch supported := k.supportedAlgorithms(); {
	case supported == nil:
		return errors.New("its type is not RSA, P-256, P-384, P-521 or Ed25519")
	case k.Algorithm != "" && !k.supportsAlgorithm(k.Algorithm):
		return fmt.Errorf("its alg is %.40q, but a key of its type supports only %s",
			k.Algorithm, strings.Join(supported, ", "))
	}
	return nil
}

// isPublicKey reports whether text is a key or certificate in PEM, JWK, OpenSSH or DER form.
func isPublicKey(text string) bool {
	for _, marker := range []string{"-----BEGIN ", `"kty"`, "ssh-rsa ", "ssh-ed25519 ", "ecdsa-sha2-"} {
		if strings.Contains(text, marker) {
			return true
		}
	}

	der, err := base64.StdEncoding.DecodeString(text) // Keycloak shows its key as PEM without the first and last line
	if err != nil {
		der = []byte(text)
	}
	_, err = parseUnlabeledPublicKey(der)
	return err == nil
}

// SecretTokenKey returns the key for tokens that are signed with a shared secret.
func SecretTokenKey(secret Secret) (TokenKey, error) {
	k := TokenKey{Key: secret}
	return k, k.validate()
}

// keyFile collects the usable keys of a file, and a warning for each unusable one.
type keyFile struct {
	keys               []TokenKey
	skippedKeyWarnings []string
	// isWellFormedJWKSet is true if the file is a JWK set of public keys without a malformed entry.
	// Its keys may still be unusable.
	isWellFormedJWKSet bool
}

// recordParsedKey records the result of parsing the file's nth key.
func (f *keyFile) recordParsedKey(n int, k TokenKey, err error) {
	if err == nil {
		err = k.validate()
	}
	switch {
	case err == nil:
		f.keys = append(f.keys, k)
	case k.ID != "":
		f.skippedKeyWarnings = append(f.skippedKeyWarnings, fmt.Sprintf("key %.100q is skipped: %v", k.ID, err))
	default:
		f.skippedKeyWarnings = append(f.skippedKeyWarnings, fmt.Sprintf("key %d is skipped: %v", n, err))
	}
}

// ParseTokenKeys parses a key file: PEM, DER, a JWK set, a single JWK, or a JSON object that maps
// key ids to PEM. It skips unusable keys (RFC 7517, section 5) and returns warnings for them. A
// file without a usable key is an error, whose text continues a sentence that starts with the
// file's name.
func ParseTokenKeys(text []byte) (keys []TokenKey, warnings []string, err error) {
	keys, warnings, err = new(keyFile).parse(text)

	unnamed := 0
	for _, k := range keys {
		if k.ID == "" {
			unnamed++
		}
	}
	if unnamed > maxCandidateKeys {
		return nil, nil, fmt.Errorf("has %d keys without a kid, but the limit is %d: remove old ones",
			unnamed, maxCandidateKeys)
	}
	return keys, warnings, err
}

// ParsePublishedKeys is like ParseTokenKeys, for a document that an issuer serves. A well-formed
// JWK set without a usable signing key is not an error there, because that is how an issuer
// withdraws its last key.
func ParsePublishedKeys(text []byte) (keys []TokenKey, warnings []string, err error) {
	var f keyFile
	keys, warnings, err = f.parse(text)
	if f.isWellFormedJWKSet && len(f.keys) == 0 {
		return nil, f.skippedKeyWarnings, nil
	}
	return keys, warnings, err
}

func (f *keyFile) parse(text []byte) (keys []TokenKey, warnings []string, err error) {
	switch {
	case pemfile.IsDER(text):
		key, err := parseUnlabeledPublicKey(text)
		f.recordParsedKey(1, TokenKey{Key: key}, err)
	case bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")):
		err = f.parseJSON(bytes.TrimSpace(text))
	default:
		err = f.parsePEM("", text)
	}

	if more := len(f.skippedKeyWarnings) - maxKeyWarnings; more > 0 {
		f.skippedKeyWarnings = append(f.skippedKeyWarnings[:maxKeyWarnings],
			fmt.Sprintf("%d more keys are skipped", more))
	}

	switch {
	case err != nil:
		return nil, nil, err
	case len(f.keys) == 0 && len(f.skippedKeyWarnings) > 0:
		return nil, nil, errors.New("has no usable key: " + strings.Join(f.skippedKeyWarnings, "; "))
	case len(f.keys) == 0:
		return nil, nil, errors.New("has no public key: add the issuer's signing keys, as PEM or as a JSON Web Key Set")
	}
	return f.keys, f.skippedKeyWarnings, nil
}

// parsePEM adds all PEM blocks of text under one key id.
func (f *keyFile) parsePEM(id string, text []byte) error {
	blocks, err := pemfile.Blocks(text)
	for i, block := range blocks {
		key, err := parseDERPublicKey(block.Type, block.Bytes)
		f.recordParsedKey(i+1, TokenKey{ID: id, Key: key}, err)
	}
	return err
}

// parseUnlabeledPublicKey parses a public key or a certificate in DER format.
func parseUnlabeledPublicKey(der []byte) (any, error) {
	for _, kind := range []string{"PUBLIC KEY", "RSA PUBLIC KEY", "CERTIFICATE"} {
		if key, err := parseDERPublicKey(kind, der); err == nil {
			return key, nil
		}
	}
	return nil, errors.New("it is DER, but neither a public key nor a certificate: " +
		"extract the public key with openssl pkey -pubout")
}

// parseDERPublicKey parses the contents of a PEM block.
func parseDERPublicKey(kind string, der []byte) (any, error) {
	switch kind {
	case "PUBLIC KEY":
		return x509.ParsePKIXPublicKey(der)
	case "RSA PUBLIC KEY":
		return x509.ParsePKCS1PublicKey(der)
	case "CERTIFICATE":
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		return c.PublicKey, nil
	}
	return nil, fmt.Errorf("it is a %.40q, not a public key: extract the public key with openssl pkey -pubout", kind)
}
