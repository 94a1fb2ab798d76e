package auth

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"strconv"
	"time"
)

// verifyTicket compares a ticket with the user's in constant time (TIK-01).
func (u *User) verifyTicket(signature string, _ *Extra) (Extra, SecretID) {
	given := sha256.Sum256([]byte(signature))
	for _, ticket := range currentAndOld(u.Ticket, u.OldTicket) {
		want := sha256.Sum256([]byte(ticket))
		if subtle.ConstantTimeCompare(given[:], want[:]) == 1 {
			return Extra{}, secretIDOf([]byte(ticket))
		}
	}
	return Extra{}, 0
}

// CRAKey is a user's key for challenge-response authentication (advanced/authentication_cra). With
// a salt, the client derives the key from the password. Without one, the key is the secret itself.
type CRAKey struct {
	Key []byte // the signing key: the secret, or the derived bytes in base64
	// Salt is the salt of the key derivation, or "" for none. It is sent to the client and used as
	// text, without decoding.
	Salt       string
	Iterations int // the iteration count of the key derivation
	KeyLen     int // the length of the derived key in bytes
}

// The default parameters of a salted wampcra key, for users whose configuration has only a
// password. The comment on pbkdf2Iterations explains why the iteration count is low.
const (
	DefaultCRAIterations = 4096
	DefaultCRAKeyLen     = 32
	maxDerivedKeyBytes   = 1024 // the maximum length of a derived key in bytes
)

// NewCRAKey returns the key for a plain secret or, if there is a salt, for a password. Zero
// iterations and keyLen select the defaults.
func NewCRAKey(secret Secret, salt string, iterations, keyLen int) (*CRAKey, error) {
	if salt == "" {
		return &CRAKey{Key: []byte(secret)}, nil
	}

	if iterations == 0 {
		iterations = DefaultCRAIterations
	}
	if keyLen == 0 {
		keyLen = DefaultCRAKeyLen
	}
	if iterations < 1 || keyLen < 1 || keyLen > maxDerivedKeyBytes {
		return nil, errors.New("auth: a salted key requires at least one iteration and a length of 1 to 1024 bytes")
	}

	k, err := pbkdf2.Key(sha256.New, string(secret), []byte(salt), iterations, keyLen)
	if err != nil {
		return nil, err
	}
	encoded := base64.StdEncoding.AppendEncode(nil, k)
	return &CRAKey{Key: encoded, Salt: salt, Iterations: iterations, KeyLen: keyLen}, nil
}

// beginCRA creates the challenge, a JSON object with the session's identity, a nonce and the time
// (CRA-01).
func (e *Exchange) beginCRA(a *Attempt, random func() uint64) {
	var nonce [16]byte
	fillRandom(nonce[:], random)

	b := append([]byte(`{"authid":`), quoteJSON(e.user.AuthID)...)
	b = append(append(b, `,"authrole":`...), quoteJSON(e.user.Role)...)
	b = append(append(b, `,"authmethod":"wampcra","authprovider":`...), quoteJSON(e.user.authProvider())...)
	b = append(append(b, `,"session":`...), strconv.FormatUint(a.Session, 10)...)
	b = append(append(b, `,"nonce":"`...), hex.EncodeToString(nonce[:])...)
	b = time.UnixMilli(a.Millis).UTC().AppendFormat(append(b, `","timestamp":"`...), "2006-01-02T15:04:05.000Z")
	challenge := string(append(b, `"}`...))

	k := e.user.CRA
	e.Challenge = Extra{Challenge: challenge}
	if k.Salt != "" {
		e.Challenge.Salt = k.Salt
		e.Challenge.Iterations = uint64(k.Iterations)
		e.Challenge.KeyLen = uint64(k.KeyLen)
	}

	e.verifySignature = func(signature string, _ *Extra) (Extra, SecretID) {
		for _, k := range currentAndOld(k, e.user.OldCRA) {
			want := base64.StdEncoding.EncodeToString(hmacSHA256(k.Key, challenge))
			if hmac.Equal([]byte(signature), []byte(want)) {
				return Extra{}, secretIDOf(k.Key)
			}
		}
		return Extra{}, 0
	}
}

// fillRandom fills b with random bytes.
func fillRandom(b []byte, random func() uint64) {
	for i := range b {
		if i%8 == 0 {
			for j, v := i, random(); j < min(i+8, len(b)); j++ {
				b[j] = byte(v)
				v >>= 8
			}
		}
	}
}

// quoteJSON returns s as a JSON string.
func quoteJSON(s string) []byte {
	const digits = "0123456789abcdef"
	b := []byte{'"'}
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b = append(b, '\\', byte(r))
		case r < ' ':
			b = append(b, '\\', 'u', '0', '0', digits[r>>4], digits[r&15])
		default:
			b = append(b, string(r)...)
		}
	}
	return append(b, '"')
}
