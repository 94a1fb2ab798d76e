package config

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"kleeblatt/internal/auth"
)

// NewUserMethods are the authentication methods that GenerateUserEntry supports, the most secure
// first.
var NewUserMethods = []string{auth.MethodScramShort, auth.MethodCryptosign, auth.MethodCRA, auth.MethodTicket}

// Parameters of the keys that GenerateUserEntry derives. The iterations slow down password guessing
// if a key is stolen.
const (
	keyDerivationIterations = 100_000
	generatedSaltBytes      = 16
)

// GenerateUserEntry returns the YAML text of an entry under users, for one authentication method.
// If the method allows it, the entry has keys derived from the password instead of the password.
// For cryptosign, GenerateUserEntry generates a key pair and also returns the private key, which
// only the client needs. private is "" for the other methods. salt is written as in an entry, or is
// "" for a random one.
func GenerateUserEntry(authID, role, method, salt string, password auth.Secret) (entry, private string, err error) {
	random := make([]byte, generatedSaltBytes)
	rand.Read(random)

	credentialYAML := ""
	switch method {
	case auth.MethodTicket:
		credentialYAML = strconv.Quote(string(password))
	case auth.MethodCRA:
		k, err := auth.NewCRAKey(password, cmp.Or(salt, hex.EncodeToString(random)), keyDerivationIterations, 0)
		if err != nil {
			return "", "", err
		}
		credentialYAML = fmt.Sprintf("{key: %q, salt: %q, iterations: %d, keylen: %d}",
			k.Key, k.Salt, k.Iterations, k.KeyLen)
	case auth.MethodScramShort:
		decoded := auth.DecodeSalt(auth.KDFPBKDF2, cmp.Or(salt, base64.StdEncoding.EncodeToString(random)))
		if decoded == nil {
			return "", "", errors.New("the salt of scram must be base64: copy it from the user's entry")
		}

		k, err := auth.NewScramKey(auth.KDFPBKDF2, password, decoded, keyDerivationIterations, 0)
		if err != nil {
			return "", "", err
		}
		credentialYAML = fmt.Sprintf("{kdf: %s, salt: %q, iterations: %d, stored_key: \"%x\", server_key: \"%x\"}",
			k.KDF, base64.StdEncoding.EncodeToString(k.Salt), k.Iterations, k.StoredKey, k.ServerKey)
	case auth.MethodCryptosign:
		public, key, err := ed25519.GenerateKey(rand.Reader)
		if err != nil {
			return "", "", err
		}
		credentialYAML = fmt.Sprintf("%q", hex.EncodeToString(public))
		private = hex.EncodeToString(key.Seed())
	default:
		return "", "", fmt.Errorf("%s is not one of %s", quoteForError(method), strings.Join(NewUserMethods, ", "))
	}

	entry = fmt.Sprintf("  - authid: %s\n    role: %s\n    %s: %s\n",
		yamlScalar(authID), yamlScalar(role), method, credentialYAML)
	return entry, private, nil
}
