package config

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/goccy/go-yaml/ast"

	"kleeblatt/internal/auth"
)

// While a secret is rotated, its key takes a list with the new and the old one. The functions in
// this file read such lists, and refuse the forms of them that would lock clients out.

// readEach reads a value, or each value of a list.
func readEach[T any](r *yamlReader, key string, at location, n ast.Node, read func(location, ast.Node) []T) []T {
	list, isList := n.(*ast.SequenceNode)
	if !isList {
		return read(at, n)
	}
	if len(list.Values) == 0 {
		r.parser.addProblem(at, "%s is empty: set at least one value, or remove the key", key)
	}

	var values []T
	for _, v := range list.Values {
		values = append(values, read(at, v)...)
	}
	return values
}

// readSecrets reads a secret, or a list of them.
func (r *yamlReader) readSecrets(key string, at location, n ast.Node) []auth.Secret {
	return readEach(r, key, at, n, func(at location, v ast.Node) []auth.Secret {
		secret := r.readSecret(key, at, v)
		if r.isReference(v) && hasSeveralLines(string(secret)) {
			r.parser.addProblem(at, "%s has several lines, which would count as one secret: put each secret in a "+
				"file of its own, and list them as %s: [{file: NEW}, {file: OLD}]. "+
				`If it is one secret, write it here in double quotes, with \n for each line break`, key, key)
		}
		return []auth.Secret{secret}
	})
}

// hasSeveralLines reports whether a secret is text with a line break. It makes an exception for
// base64 that a tool has wrapped, if its last line is too short to be a generated secret.
func hasSeveralLines(secret string) bool {
	lines := strings.Fields(secret)
	isText := utf8.ValidString(secret) && !strings.ContainsFunc(strings.Join(lines, ""), unicode.IsControl)
	if !isText || !strings.Contains(strings.TrimSpace(secret), "\n") {
		return false
	}

	const opensslWidth, mimeWidth, shortestGeneratedSecret = 64, 76, 32
	full, last := lines[:len(lines)-1], lines[len(lines)-1]
	isRagged := slices.ContainsFunc(full, func(line string) bool {
		return len(line) != opensslWidth && len(line) != mimeWidth
	})
	_, err := base64.StdEncoding.DecodeString(secret)
	isWrapped := err == nil && !isRagged && len(last) < shortestGeneratedSecret && strings.HasSuffix(last, "=")
	return !isWrapped
}

// currentAndOld returns the first and the second secret of a user, or zero for a missing one.
func currentAndOld[T any](r *yamlReader, key string, at location, secrets []T) (current, old T) {
	if len(secrets) > 2 {
		r.parser.addProblem(at, "%s has %d secrets, but takes at most two: list the new one, then the old one",
			key, len(secrets))
	}

	var pair [2]T
	copy(pair[:], secrets)
	return pair[0], pair[1]
}

// requireSameChallenge refuses two secrets that a client would have to derive in different ways.
// The challenge names only one way, because the node cannot know which secret the client has.
func (r *yamlReader) requireSameChallenge(at location, u *User) {
	const remedy = ": copy them from the old one, or generate the new key with kleeblatt user --salt"
	if u.OldCRA != nil && u.CRA.derivation() != u.OldCRA.derivation() {
		r.parser.addProblem(at, "wampcra: both secrets need the same salt, iterations and keylen"+remedy)
	}
	if u.OldScram != nil && u.Scram.derivation() != u.OldScram.derivation() {
		r.parser.addProblem(at, "scram: both passwords need the same salt, kdf, iterations and memory"+remedy)
	}
}

// keyDerivation holds the parameters of a challenge, with defaults in place of missing values.
type keyDerivation struct {
	kdf, salt                  string
	iterations, keyLen, memory int
}

func (c *CRA) derivation() keyDerivation {
	if c.Salt == "" {
		return keyDerivation{}
	}
	return keyDerivation{
		salt:       c.Salt,
		iterations: cmp.Or(c.Iterations, auth.DefaultCRAIterations),
		keyLen:     cmp.Or(c.KeyLen, auth.DefaultCRAKeyLen),
	}
}

func (s *Scram) derivation() keyDerivation {
	d := keyDerivation{kdf: cmp.Or(s.KDF, auth.KDFPBKDF2), salt: string(s.Salt)}
	d.iterations, d.memory, _ = auth.ResolveScramCost(d.kdf, s.Iterations, s.Memory)
	return d
}

// hasKeyAsLine reports whether the cluster key in force is one of several lines of a key in next.
func (c *Config) hasKeyAsLine(next *Config) bool {
	isInForce := func(line []byte) bool { return bytes.Equal(line, c.ClusterKey) }
	return slices.ContainsFunc(slices.Concat([][]byte{next.ClusterKey}, next.AcceptedKeys), func(key []byte) bool {
		lines := bytes.Fields(key)
		return len(lines) > 1 && slices.ContainsFunc(lines, isInForce)
	})
}
