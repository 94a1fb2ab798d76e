package config

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kleeblatt/gossip/swim"
	"kleeblatt/internal/base/spelling"
)

// AdminToken is one access token for the admin port, from the setting admin_token or
// admin_token_file.
type AdminToken struct {
	Name     string // the token's name; "" if the file holds only one unnamed token
	Secret   []byte
	ReadOnly bool
}

const (
	readOnlyAccess, fullAccess = "read-only", "full"
	adminTokenSyntaxHint       = "NAME " + readOnlyAccess + " TOKEN or NAME " + fullAccess + " TOKEN on each line"
	// maxAdminTokenFileBytes limits the size of the admin token file, because the node reads that
	// file for each request. The limit allows several hundred tokens.
	maxAdminTokenFileBytes = 64 << 10
)

// ReadAdminTokens returns the tokens in an admin token file, of which there is at least one. Either
// the file has one named token per line, or its whole content is a single token with full access.
// Errors give a line number but never quote the line, which is secret.
func ReadAdminTokens(file string) ([]AdminToken, error) {
	fileContent, err := readSecretFile(file, maxAdminTokenFileBytes)
	if err != nil {
		return nil, err
	}

	lines := strings.Split(string(fileContent), "\n")
	if !slices.ContainsFunc(lines, looksLikeNamedToken) {
		secret, err := readKeyOrTokenFile("token", file)
		if err != nil {
			return nil, err
		}
		return []AdminToken{{Secret: secret}}, nil
	}

	return parseNamedAdminTokens(file, lines)
}

// HasAdminTokens reports whether the configuration has tokens for the admin port.
func (c *Config) HasAdminTokens() bool { return c.AdminTokenFile != "" || c.adminTokens != nil }

// AdminTokens returns the current tokens for the admin port. If they are in a file, it reads the
// file again.
func (c *Config) AdminTokens() ([]AdminToken, error) {
	if c.AdminTokenFile != "" {
		return ReadAdminTokens(c.AdminTokenFile)
	}
	return c.adminTokens, nil
}

// parseAdminTokenSetting parses the value of admin_token, which has the format of an admin token
// file.
func parseAdminTokenSetting(value string) ([]AdminToken, error) {
	lines := strings.Split(strings.TrimSpace(value), "\n")
	if len(lines) > 1 || looksLikeNamedToken(lines[0]) {
		return parseNamedAdminTokens("the value", lines)
	}

	secret, err := parseKeyOrToken("token", value)
	if err != nil {
		return nil, err
	}
	return []AdminToken{{Secret: secret}}, nil
}

// parseNamedAdminTokens parses one token per line. The source parameter names the text in errors.
func parseNamedAdminTokens(source string, lines []string) ([]AdminToken, error) {
	var tokens []AdminToken
	for i, line := range lines {
		words := strings.Fields(line)
		if comment := slices.IndexFunc(words, func(w string) bool { return w[0] == '#' }); comment >= 0 {
			words = words[:comment]
		}
		if len(words) == 0 {
			continue
		}

		t, err := parseAdminToken(words, tokens)
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", source, i+1, err)
		}
		tokens = append(tokens, t)
	}

	if len(tokens) == 0 {
		return nil, fmt.Errorf("%s contains only comments: write %s", source, adminTokenSyntaxHint)
	}
	return tokens, nil
}

// looksLikeNamedToken reports whether a line of the admin token file appears to have the form NAME
// ACCESS TOKEN. It also returns true for lines that are misspelled or commented out, because a file
// with only such lines must not be read as one unnamed token with full access.
func looksLikeNamedToken(line string) bool {
	words := strings.Fields(strings.ToLower(line))
	return len(words) > 1 && slices.ContainsFunc(words[:min(len(words), 3)], func(w string) bool {
		return w == fullAccess || spelling.Distance(w, readOnlyAccess) <= 2
	})
}

func parseAdminToken(words []string, earlierTokens []AdminToken) (AdminToken, error) {
	if len(words) != 3 || (words[1] != readOnlyAccess && words[1] != fullAccess) {
		return AdminToken{}, fmt.Errorf("not a named token: write %s", adminTokenSyntaxHint)
	}

	t := AdminToken{Name: words[0], ReadOnly: words[1] == readOnlyAccess, Secret: []byte(words[2])}
	switch {
	case !swim.ValidName(t.Name):
		return t, fmt.Errorf("invalid name: use 1 to %d characters from A-Z a-z 0-9 . _ -", swim.NameMax)
	case len(t.Secret) < minClusterKeyBytes:
		return t, fmt.Errorf(
			"the token has %d bytes, but needs at least %d. Generate one with: head -c 32 /dev/urandom | base64",
			len(t.Secret), minClusterKeyBytes)
	case slices.ContainsFunc(earlierTokens, func(b AdminToken) bool { return bytes.Equal(b.Secret, t.Secret) }):
		return t, errors.New(
			"an earlier line has the same token. Generate another with: head -c 32 /dev/urandom | base64")
	}
	return t, nil
}

// ReadPreferredAdminToken returns the token that a command-line tool should send to the admin port:
// the file's first token with full access or, if there is none, its first token.
func ReadPreferredAdminToken(file string) ([]byte, error) {
	tokens, err := ReadAdminTokens(file)
	if err != nil {
		return nil, err
	}

	firstFull := slices.IndexFunc(tokens, func(t AdminToken) bool { return !t.ReadOnly })
	return tokens[max(0, firstFull)].Secret, nil
}
