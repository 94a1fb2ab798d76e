package config

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/goccy/go-yaml/ast"

	"kleeblatt/internal/auth"
)

// User is an account with its credentials. An empty credential field disables the corresponding
// authentication method for the user.
type User struct {
	AuthID, Role string
	Realms       []string // the realms that the user may join; nil for every realm
	// the names of the listeners on which the user may log in; nil for every listener
	Listeners    []string `shared:"omitzero"`
	Ticket       auth.Secret
	CRA          *CRA
	Scram        *Scram
	Cryptosign   []auth.PublicKey
	Certificates []string // the SHA-256 hashes of the user's client certificates, in hex

	// The second entries of the lists, which are accepted until a rotation ends.
	OldTicket auth.Secret `shared:"omitzero"`
	OldCRA    *CRA        `shared:"omitzero"`
	OldScram  *Scram      `shared:"omitzero"`
}

// CRA is a WAMP-CRA credential: a secret, a password with a salt, or a key derived from a password.
type CRA struct {
	Secret             auth.Secret
	Key                auth.Secret // the derived key in base64, with which the client signs; an alternative to Secret
	Salt               string
	Iterations, KeyLen int // the parameters of the key derivation; 0 selects the defaults of package auth
}

// Scram is a WAMP-SCRAM credential: a password, or the keys derived from it.
type Scram struct {
	Password             auth.Secret
	StoredKey, ServerKey []byte // the keys derived from the password; an alternative to Password
	// The key derivation function. If it is "", the function depends on the client when Password is
	// set, and is pbkdf2 when the derived keys are set.
	KDF  string
	Salt []byte // the salt; if nil, the node derives one from the cluster's secret and the authid
	// Iterations and Memory are the cost parameters of the key derivation function.
	Iterations, Memory int
}

// usersKey is the top-level YAML key under which users are listed. It has no command-line flag.
const usersKey = "users"

// The valid keys of a user, of its credentials, and of a reference to a secret.
var (
	userKeys = []string{
		"authid", "role", "realms", "listeners", "ticket", "wampcra", "scram", "cryptosign", "certificate",
	}
	craKeys = []string{"secret", "key", "salt", "iterations", "keylen"}
	// The keys stored-key and server-key are Crossbar's spellings.
	scramKeys = []string{
		"password", "stored_key", "server_key", "kdf", "salt", "iterations", "memory", "stored-key", "server-key",
	}
	secretSourceKeys = []string{variableKey, "file"}
)

// maxSecretBytes limits the size of a file with a secret.
const maxSecretBytes = 4096

// readUsers reads the list of users.
func (r *yamlReader) readUsers(at location, n ast.Node) {
	r.parser.config.Guarded = true
	r.parser.usersKeyLocation = at

	seq, ok := n.(*ast.SequenceNode)
	if !ok {
		r.parser.hasInvalidUsers = true
		r.parser.addProblem(at, "users takes a list: - {authid: NAME, role: ROLE, ticket: SECRET}; use [] for none")
		return
	}

	for _, v := range seq.Values {
		if u, ok := r.readUser(v); ok {
			r.parser.config.Users = append(r.parser.config.Users, u)
			r.parser.userLocations = append(r.parser.userLocations, r.locationOf(v))
		} else {
			r.parser.hasInvalidUsers = true
		}
	}
}

func (r *yamlReader) readUser(n ast.Node) (u User, ok bool) {
	earlierProblemCount := len(r.parser.problems)
	r.forEachKey(n, "a user", userKeys, func(k string, at location, v ast.Node) {
		switch k {
		case "authid":
			u.AuthID = r.readString(k, at, v)
		case "role":
			u.Role = trimInvisibleSpace(r.readString(k, at, v))
			r.parser.roleAssignments = append(r.parser.roleAssignments, roleAssignment{name: u.Role, location: at})
		case "realms":
			u.Realms = r.readStrings(k, at, v)
		case "listeners":
			u.Listeners = r.readStrings(k, at, v)
		case "ticket":
			u.Ticket, u.OldTicket = currentAndOld(r, k, at, r.readSecrets(k, at, v))
		case "wampcra":
			u.CRA, u.OldCRA = currentAndOld(r, k, at, readEach(r, k, at, v, r.readCRACredentials))
		case "scram":
			u.Scram, u.OldScram = currentAndOld(r, k, at, readEach(r, k, at, v, r.readScramCredentials))
		case "certificate":
			for _, s := range r.readStrings(k, at, v) {
				u.Certificates = append(u.Certificates, r.normalizeFingerprint(at, s))
			}
		case "cryptosign":
			for _, s := range r.readStrings(k, at, v) {
				key, err := auth.ParsePublicKey(s)
				if err != nil {
					// The error omits the value, which may be a private key.
					r.parser.addProblem(at, "cryptosign: invalid public key: expected 64 hexadecimal digits")
				}
				u.Cryptosign = append(u.Cryptosign, key)
			}
		}
	})

	if len(r.parser.problems) == earlierProblemCount && (u.AuthID == "" || u.Role == "") {
		r.parser.addProblem(r.locationOf(n), "a user requires an authid and a role")
	}
	if len(r.parser.problems) == earlierProblemCount {
		r.requireSameChallenge(r.locationOf(n), &u)
	}
	return u, len(r.parser.problems) == earlierProblemCount
}

// normalizeFingerprint normalizes the SHA-256 fingerprint of a certificate, which tools print in
// hex, with or without colons.
func (r *yamlReader) normalizeFingerprint(at location, s string) string {
	_, plain, labelled := strings.Cut(s, "=") // removes the label of openssl's output, "sha256 Fingerprint=AB:CD…"
	if !labelled {
		plain = s
	}
	plain = strings.ToLower(strings.NewReplacer(":", "", " ", "").Replace(plain))

	if b, err := hex.DecodeString(plain); err != nil || len(b) != sha256.Size {
		// The error omits the value, which may be a private key.
		r.parser.addProblem(at,
			"certificate: invalid fingerprint: expected the SHA-256 of the certificate as 64 hexadecimal digits")
	}
	return plain
}

// readCRACredentials returns a credential for each secret or key that n lists.
func (r *yamlReader) readCRACredentials(at location, n ast.Node) (credentials []*CRA) {
	const key = "wampcra"
	if !isCredentialMapping(n) {
		for _, secret := range r.readSecrets(key, at, n) {
			credentials = append(credentials, &CRA{Secret: secret})
		}
		return credentials
	}

	var c CRA
	var secrets, keys []auth.Secret
	r.forEachKey(n, key, craKeys, func(k string, at location, v ast.Node) {
		switch k {
		case "secret":
			secrets = r.readSecrets(k, at, v)
		case "key":
			keys = r.readSecrets(k, at, v)
		case "salt":
			c.Salt = r.readString(k, at, v)
		case "iterations":
			c.Iterations = r.readPositiveInt(k, at, v)
		case "keylen":
			c.KeyLen = r.readPositiveInt(k, at, v)
		}
	})

	switch {
	case (secrets == nil) == (keys == nil):
		r.parser.addProblem(at, "wampcra takes either a secret or a derived key")
	case keys != nil && (c.Salt == "" || c.Iterations == 0):
		r.parser.addProblem(at, "wampcra: a derived key requires the salt and iterations used to derive it")
	}

	for _, c.Secret = range secrets {
		credentials = append(credentials, new(c))
	}
	for _, c.Key = range keys {
		credentials = append(credentials, new(c))
	}
	return credentials
}

// readScramCredentials returns a credential for each password that n lists, or for its derived keys.
func (r *yamlReader) readScramCredentials(at location, n ast.Node) (credentials []*Scram) {
	const key = "scram"
	if !isCredentialMapping(n) {
		for _, password := range r.readSecrets(key, at, n) {
			credentials = append(credentials, &Scram{Password: password})
		}
		return credentials
	}

	var c Scram
	var passwords []auth.Secret
	earlierProblemCount := len(r.parser.problems)
	var salt, stored, server string
	r.forEachKey(n, key, scramKeys, func(k string, at location, v ast.Node) {
		switch k {
		case "password":
			passwords = r.readSecrets(k, at, v)
		case "stored_key", "stored-key":
			stored = r.readString(k, at, v)
			r.parser.secretYAMLNodes[v] = true
		case "server_key", "server-key":
			server = r.readString(k, at, v)
			r.parser.secretYAMLNodes[v] = true
		case "kdf":
			c.KDF = r.readString(k, at, v)
		case "salt":
			salt = r.readString(k, at, v)
		case "iterations":
			c.Iterations = r.readPositiveInt(k, at, v)
		case "memory":
			c.Memory = r.readPositiveInt(k, at, v)
		}
	})

	hasDerivedKeys := stored != "" || server != ""
	if salt != "" {
		c.Salt = auth.DecodeSalt(c.KDF, salt)
	}
	c.StoredKey = auth.DecodeDerivedKey(stored)
	c.ServerKey = auth.DecodeDerivedKey(server)
	lacksDerivedPart := c.StoredKey == nil || c.ServerKey == nil || c.Salt == nil || c.Iterations == 0

	switch {
	case salt != "" && c.Salt == nil && c.KDF == auth.KDFArgon2Text:
		r.parser.addProblem(at, "scram: the salt for %s must be hexadecimal", c.KDF)
	case salt != "" && c.Salt == nil:
		r.parser.addProblem(at, "scram: the salt must be base64")
	case (passwords == nil) == !hasDerivedKeys:
		r.parser.addProblem(at, "scram takes either a password, or a derived stored_key and server_key")
	case hasDerivedKeys && lacksDerivedPart:
		r.parser.addProblem(at,
			"scram: stored_key and server_key must be 32 bytes each, and require the salt and iterations used "+
				"to derive them")
	case c.KDF != "" && c.KDF != auth.KDFPBKDF2 && c.KDF != auth.KDFArgon2 && c.KDF != auth.KDFArgon2Text:
		r.parser.addProblem(at, "scram: kdf must be %s, %s or %s, not %s",
			auth.KDFPBKDF2, auth.KDFArgon2, auth.KDFArgon2Text, quoteForError(c.KDF))
	case !hasDerivedKeys && len(r.parser.problems) == earlierProblemCount:
		if _, _, err := auth.ResolveScramCost(cmp.Or(c.KDF, auth.KDFPBKDF2), c.Iterations, c.Memory); err != nil {
			r.parser.addProblem(at, "%s", strings.TrimPrefix(err.Error(), "auth: "))
		}
	}

	if hasDerivedKeys {
		return []*Scram{&c}
	}
	for _, c.Password = range passwords {
		credentials = append(credentials, new(c))
	}
	return credentials
}

// isCredentialMapping reports whether n is a mapping of a credential's parameters, as opposed to a
// secret or a reference such as {env: NAME}.
func isCredentialMapping(n ast.Node) bool {
	m, ok := n.(ast.MapNode)
	if !ok {
		return false
	}
	for it := m.MapRange(); it.Next(); {
		if s, ok := scalarText(it.KeyValue().Key); ok && slices.Contains(secretSourceKeys, s) {
			return false
		}
	}
	return true
}

// forEachKey calls the given callback for each entry of a YAML mapping. It records a problem for
// duplicate keys and for keys that are not among the given names. The subject parameter describes
// the mapping in error messages, for example "a user".
func (r *yamlReader) forEachKey(
	n ast.Node,
	subject string,
	names []string,
	each func(k string, at location, v ast.Node),
) {
	m, ok := n.(ast.MapNode)
	if !ok {
		r.parser.addProblem(r.locationOf(n), "%s takes a mapping with these keys: %s",
			subject, strings.Join(names, ", "))
		return
	}

	seen := map[string]bool{}
	for it := m.MapRange(); it.Next(); {
		switch k, at := r.readKey(it.KeyValue()); {
		case k == "":
			continue
		case !slices.Contains(names, k):
			r.parser.addProblem(at, "%s has an unknown key %s%s",
				subject, displayUnknownKey(k, it.Value(), names), unknownNameAdvice(k, names))
		case seen[k]:
			r.parser.addProblem(at, "%s is specified twice: remove one of them", k)
		default:
			seen[k] = true
			each(k, at, it.Value())
		}
	}
}

func (r *yamlReader) readString(key string, at location, n ast.Node) string {
	s, ok := scalarText(n)
	_, list := n.(*ast.SequenceNode)
	_, keys := n.(ast.MapNode)
	switch {
	case list || keys:
		r.parser.addProblem(at, "%s takes one value, not a list or a mapping", key)
	case !ok || s == "":
		r.parser.addProblem(at, "%s is empty: set a value, or remove the key", key)
	}
	return s
}

func (r *yamlReader) readStrings(key string, at location, n ast.Node) []string {
	seq, ok := n.(*ast.SequenceNode)
	if !ok {
		return []string{r.readString(key, at, n)}
	}

	out := []string{}
	for _, v := range seq.Values {
		out = append(out, r.readString(key, r.locationOf(v), v))
	}
	return out
}

func (r *yamlReader) readPositiveInt(key string, at location, n ast.Node) int {
	s := r.readString(key, at, n)
	v, err := strconv.Atoi(s)
	if err != nil || v < 1 {
		r.parser.addProblem(at, "%s: %s is not a positive number", key, quoteForError(s))
	}
	return v
}

// readSecret is readRawSecret for a secret whose surrounding spaces are a part of it. It warns
// about those in a file or variable, where they are invisible, and where echo on Windows leaves
// one.
func (r *yamlReader) readSecret(key string, at location, n ast.Node) auth.Secret {
	secret := r.readRawSecret(key, at, n)

	if r.isReference(n) && hasSurroundingSpace(string(secret)) {
		r.parser.addWarning(at, "%s begins or ends with white space, which counts as a part of the secret: "+
			"remove it from the file or variable, unless the other side uses it too", key)
	}
	return secret
}

// isReference reports whether a secret comes from a file or a variable.
func (r *yamlReader) isReference(n ast.Node) bool {
	_, isMapping := n.(ast.MapNode)
	_, isVariable := r.parser.variableReferences[n]
	return isMapping || isVariable
}

// hasSurroundingSpace reports whether a secret is text that begins or ends with white space. In a
// binary secret, such a byte is as likely as any other.
func hasSurroundingSpace(secret string) bool {
	trimmed := strings.TrimSpace(secret)
	return trimmed != secret && utf8.ValidString(trimmed) && !strings.ContainsFunc(trimmed, unicode.IsControl)
}

// readRawSecret reads a literal secret, or a reference to one: {env: NAME} or {file: PATH}.
func (r *yamlReader) readRawSecret(key string, at location, n ast.Node) (s auth.Secret) {
	if _, ok := n.(ast.MapNode); !ok {
		r.parser.secretYAMLNodes[n] = true
		text := r.readString(key, at, n)
		if ref, ok := r.parser.variableReferences[n]; ok {
			return auth.Secret(ref.value) // unlike other values, a secret keeps its surrounding spaces
		}
		if text == redactedSecret {
			r.parser.addProblem(at,
				"%s: this value was redacted by kleeblatt check: replace the dots with the secret, or use {file: PATH}",
				key)
		}
		return auth.Secret(text)
	}

	r.forEachKey(n, key, secretSourceKeys, func(k string, at location, v ast.Node) {
		name := r.readString(k, at, v)
		if k == variableKey {
			r.parser.referencedEnvVars[name] = true
		} else {
			name = r.resolvePath(name)
		}

		value, err := resolveSecret(k, name)
		if err != nil {
			r.parser.addProblem(at, "%s: %v", key, err)
		}
		s = auth.Secret(value)
	})
	return s
}

// resolveSecret returns the secret in the named environment variable if source is "env", and
// otherwise in the named file.
func resolveSecret(source, name string) (string, error) {
	if source == variableKey {
		return readVariable(name)
	}
	return ReadSecret(name)
}

// validateUsers reports users who could never join, because they have no credential, or share an
// authid, key or certificate with another user of the same realm and listener.
func (p *parser) validateUsers() {
	users := p.config.Users
	userIndexesByIdentifier := map[string][]int{} // the indexes of the users with each authid, key or certificate
	for i := range users {
		u := &users[i]
		if u.Realms != nil && len(u.Realms) == 0 {
			continue // the user may join no realm
		}
		if u.Ticket == "" && u.CRA == nil && u.Scram == nil && len(u.Cryptosign)+len(u.Certificates) == 0 {
			p.addProblem(p.userLocations[i],
				"user %s has no credentials, so it could never join: generate an entry with kleeblatt user %s",
				escapeForError(u.AuthID), escapeForError(u.AuthID))
		}

		identifiers := []string{"authid " + u.AuthID}
		for _, k := range u.Cryptosign {
			identifiers = append(identifiers, "cryptosign key "+hex.EncodeToString(k[:]))
		}
		for _, c := range u.Certificates {
			identifiers = append(identifiers, "certificate "+c)
		}

		for _, identifier := range identifiers {
			overlaps := func(j int) bool { return u.overlaps(&users[j]) }
			if j := slices.IndexFunc(userIndexesByIdentifier[identifier], overlaps); j >= 0 {
				displayedIdentifier := escapeForError(identifier)
				// The value is not shown, because it may be a private key.
				if strings.HasPrefix(identifier, "cryptosign") {
					displayedIdentifier = "cryptosign key"
				}
				p.addProblem(p.userLocations[i], "the user on line %d has the same %s: it must be unique",
					p.userLocations[userIndexesByIdentifier[identifier][j]].line, displayedIdentifier)
			}
			userIndexesByIdentifier[identifier] = append(userIndexesByIdentifier[identifier], i)
		}
	}
}

// overlaps reports whether two users have a realm and a listener in common.
func (u *User) overlaps(other *User) bool {
	return namesOverlap(u.Realms, other.Realms) && namesOverlap(u.Listeners, other.Listeners)
}

// namesOverlap reports whether two lists of realms or listeners have a name in common. nil means
// every name.
func namesOverlap(a, b []string) bool {
	return a == nil || b == nil || slices.ContainsFunc(a, func(r string) bool { return slices.Contains(b, r) })
}
