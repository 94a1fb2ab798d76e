package auth

import (
	"cmp"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/crypto/argon2"
)

// The key derivations of scram (SCR-07).
const (
	KDFPBKDF2 = "pbkdf2"
	KDFArgon2 = "argon2id13"
	// KDFArgon2Text is the variant of argon2id that Autobahn and Crossbar use. They use the base64
	// text of the derived bytes as the salted password.
	KDFArgon2Text = "argon2id-13"
)

const (
	scramSaltBytes  = 16
	scramNonceBytes = 24
	// maxNonceBytes limits the client's nonce, because it is stored and signed.
	maxNonceBytes = 256

	// These defaults apply to keys derived from a plaintext password in the configuration. A high
	// iteration count protects a password only if the derived key is stored instead of it. Here the
	// password itself is stored, so pbkdf2 uses the minimum count of RFC 7677.
	pbkdf2Iterations = 4096
	argon2Iterations = 3
	// noChannelBindingHeader is the GS2 header "n,," in base64, which means that the client uses no
	// channel binding (RFC 5801).
	noChannelBindingHeader = "biws"
	argon2MemoryKiB        = 32 << 10
	// maxArgon2MemoryKiB limits the memory that a configuration can require of clients, and of the
	// node at startup.
	maxArgon2MemoryKiB  = 1 << 20
	maxArgon2Iterations = 1000

	// The parameters with which a configured password is derived for clients that request "scram".
	// They cost a node a few milliseconds per user at startup. For an attacker who has recorded an
	// exchange, each guess costs as much time as pbkdf2 with 4096 iterations, and also requires the
	// memory.
	argon2TextIterations = 3
	argon2TextMemoryKiB  = 1 << 10
)

// ScramKey authenticates a user without the router knowing the password (RFC 5802,
// advanced/authentication_scram). Names and passwords are used as written, without SASLprep (RFC
// 4013), whose tables would add 390 KB to the binary. SASLprep does not change ASCII or precomposed
// accented letters. Other text must be in its prepared form in the configuration.
type ScramKey struct {
	KDF        string // the key derivation function, such as KDFPBKDF2
	Salt       []byte
	Iterations int
	Memory     int    // the memory cost of argon2 in KiB
	StoredKey  []byte // verifies the client's proof
	ServerKey  []byte // signs the router's proof
	// argon2TextKey is the same password derived with KDFArgon2Text, for MethodScramShort. It may
	// be nil.
	argon2TextKey *ScramKey
}

// NewScramKey derives a key from a password. Zero iterations and memory select the defaults of the
// kdf. If kdf is "", each client gets the one that it supports: pbkdf2 for "wamp-scram", and
// argon2id for "scram", which Autobahn clients request.
func NewScramKey(kdf string, password Secret, salt []byte, iterations, memory int) (*ScramKey, error) {
	if kdf == "" {
		k, err := NewScramKey(KDFPBKDF2, password, salt, iterations, 0)
		if err != nil {
			return nil, err
		}
		k.argon2TextKey, err = NewScramKey(KDFArgon2Text, password, salt, argon2TextIterations, argon2TextMemoryKiB)
		return k, err
	}

	iterations, memory, err := ResolveScramCost(kdf, iterations, memory)
	if err != nil {
		return nil, err
	}

	k := &ScramKey{KDF: kdf, Salt: salt, Iterations: iterations, Memory: memory}
	saltedSecret, err := saltedPassword(kdf, password, salt, k.Iterations, k.Memory)
	if err != nil {
		return nil, err
	}
	k.setKeys(saltedSecret)

	if kdf == KDFArgon2 {
		k.argon2TextKey = &ScramKey{KDF: KDFArgon2Text, Salt: salt, Iterations: k.Iterations, Memory: k.Memory}
		k.argon2TextKey.setKeys(encodeBase64(saltedSecret))
	}
	return k, nil
}

// ResolveScramCost validates the cost parameters of a kdf, and returns them with defaults in place
// of zeros. An error states the valid ranges.
func ResolveScramCost(kdf string, iterations, memory int) (rounds, kib int, err error) {
	switch kdf {
	case KDFPBKDF2:
		iterations = cmp.Or(iterations, pbkdf2Iterations)
		if iterations < 1 {
			return 0, 0, fmt.Errorf("auth: scram with %s requires at least one iteration", kdf)
		}
		return iterations, 0, nil
	case KDFArgon2, KDFArgon2Text:
		iterations = cmp.Or(iterations, argon2Iterations)
		memory = cmp.Or(memory, argon2MemoryKiB)
		if memory > maxArgon2MemoryKiB || memory < 8 || iterations < 1 || iterations > maxArgon2Iterations {
			return 0, 0, fmt.Errorf("auth: scram with %s requires 1 to %d iterations and 8 to %d KiB of memory",
				kdf, maxArgon2Iterations, maxArgon2MemoryKiB)
		}
		return iterations, memory, nil
	}
	return 0, 0, fmt.Errorf("auth: the scram kdf must be %s, %s or %s, not %q",
		KDFPBKDF2, KDFArgon2, KDFArgon2Text, kdf)
}

// saltedPassword derives the salted password, on both client and router. The caller must have
// validated the kdf and its cost parameters.
func saltedPassword(kdf string, password Secret, salt []byte, iterations, memory int) ([]byte, error) {
	if kdf == KDFPBKDF2 {
		return pbkdf2.Key(sha256.New, string(password), salt, iterations, sha256.Size)
	}
	saltedSecret := argon2.IDKey([]byte(password), salt, uint32(iterations), uint32(memory), 1, sha256.Size)
	if kdf == KDFArgon2Text {
		saltedSecret = encodeBase64(saltedSecret)
	}
	return saltedSecret, nil
}

// scramAuthMessage returns the AuthMessage that both sides sign (RFC 5802 section 3). c is the
// challenge, and header is the client's channel binding header.
func scramAuthMessage(authID, clientNonce string, c *Extra, header string) string {
	return "n=" + escapeSASLName(authID) + ",r=" + clientNonce +
		",r=" + c.Nonce + ",s=" + c.Salt + ",i=" + strconv.FormatUint(c.Iterations, 10) +
		",c=" + header + ",r=" + c.Nonce
}

// setKeys derives StoredKey and ServerKey from a salted password.
func (k *ScramKey) setKeys(saltedSecret []byte) {
	stored := sha256.Sum256(hmacSHA256(saltedSecret, "Client Key"))
	k.StoredKey = stored[:]
	k.ServerKey = hmacSHA256(saltedSecret, "Server Key")
}

func encodeBase64(b []byte) []byte { return base64.RawStdEncoding.AppendEncode(nil, b) }

// SaltFor returns the salt of a user whose configuration has only a password. It depends only on
// the key and the name, so it is the same on every node.
func SaltFor(key []byte, authID string) []byte {
	return hmacSHA256(key, "kleeblatt scram salt\x00"+authID)[:scramSaltBytes]
}

func hmacSHA256(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

// beginScram creates the challenge, whose nonce is the client's followed by the router's (SCR-02).
// Channel binding is not supported for scram (SCR-05).
func (e *Exchange) beginScram(a *Attempt, random func() uint64) Outcome {
	clientNonce := a.Extra.Nonce
	nonce := clientNonce
	switch {
	case nonce == "" || len(nonce) > maxNonceBytes || strings.ContainsAny(nonce, ",\x00"):
		return Outcome{Refusal: malformedExtra}
	case a.Extra.ChannelBinding != "":
		return Outcome{Refusal: unsupportedBinding}
	}

	var routerNonce [scramNonceBytes]byte
	fillRandom(routerNonce[:], random)
	nonce += base64.StdEncoding.EncodeToString(routerNonce[:])

	stored := currentAndOld(e.user.Scram, e.user.OldScram)
	keys := stored
	usesShortName := e.Method == MethodScramShort
	if usesShortName && keys[0].argon2TextKey != nil && keys[1].argon2TextKey != nil {
		keys = [2]*ScramKey{keys[0].argon2TextKey, keys[1].argon2TextKey}
	}

	k := keys[0]
	salt := base64.StdEncoding.EncodeToString(k.Salt)
	e.Challenge = Extra{
		Nonce:      nonce,
		Salt:       salt,
		KDF:        k.KDF,
		Iterations: uint64(k.Iterations),
		Memory:     uint64(k.Memory),
	}

	e.verifySignature = func(signature string, extra *Extra) (Extra, SecretID) {
		proof, err := base64.StdEncoding.DecodeString(signature)
		nonceMatches := extra.Nonce == nonce || (usesShortName && extra.Nonce == "")
		isUnbound := extra.ChannelBinding == "" && extra.BindingData == ""
		wellFormed := err == nil && len(proof) == sha256.Size && nonceMatches && isUnbound
		if !wellFormed {
			proof = make([]byte, sha256.Size) // fails verification, but takes the same time
		}

		// The signed message should contain the header that means "no channel binding", but some
		// clients omit it, so try both forms.
		for _, header := range []string{noChannelBindingHeader, ""} {
			message := scramAuthMessage(e.user.AuthID, clientNonce, &e.Challenge, header)
			for i, k := range keys {
				if k.verifyProof(proof, message) && wellFormed {
					return Extra{
						Verifier:           base64.StdEncoding.EncodeToString(hmacSHA256(k.ServerKey, message)),
						usesShortScramName: usesShortName,
					}, secretIDOf(stored[i].StoredKey)
				}
			}
		}
		return Extra{}, 0
	}

	return Outcome{Exchange: e}
}

// verifyProof checks that the sender of the proof knows the client key (RFC 5802 section 3).
func (k *ScramKey) verifyProof(proof []byte, message string) bool {
	clientKey := hmacSHA256(k.StoredKey, message)
	subtle.XORBytes(clientKey, clientKey, proof)
	stored := sha256.Sum256(clientKey)
	return subtle.ConstantTimeCompare(stored[:], k.StoredKey) == 1
}

// escapeSASLName escapes a name for the message that is signed.
func escapeSASLName(s string) string {
	return strings.NewReplacer("=", "=3D", ",", "=2C").Replace(s)
}
