package auth

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// maxTokenBytes limits the size of a token. It matches the header size that web servers accept.
const maxTokenBytes = 16 << 10

// Issuers holds a Verifier for each token issuer of a realm or of a node.
type Issuers []*Verifier

// IssuerOf returns the issuer that has to verify a token. The unverified iss claim only selects
// among the configured issuers. The selected one checks the claim again and uses only its own keys,
// so no issuer can sign for another.
func (issuers Issuers) IssuerOf(token string) (*Verifier, error) {
	if len(issuers) == 1 {
		return issuers[0], nil
	}

	iss, readable := claimedIssuer(token)
	if !readable {
		return nil, unverifiedSignatureError{
			errors.New("the token is malformed, encrypted or too long, so its issuer is unknown"),
		}
	}

	if i := slices.IndexFunc(issuers, func(t *Verifier) bool { return t.Rules.matchesIssuer(iss) }); i >= 0 {
		return issuers[i], nil
	}
	return nil, unverifiedSignatureError{
		fmt.Errorf("the token has iss %.100q, which is not an issuer of this realm", iss),
	}
}

// HaveSignedToken reports whether one of the issuers has signed a token, which may be invalid for
// other reasons.
func (issuers Issuers) HaveSignedToken(token string) bool {
	iss, _ := claimedIssuer(token)
	return slices.ContainsFunc(issuers, func(t *Verifier) bool {
		if len(issuers) > 1 && !t.Rules.matchesIssuer(iss) {
			return false
		}
		_, _, err := t.Verify(token)
		return HasValidSignature(err)
	})
}

func (r *TokenRules) matchesIssuer(iss string) bool { return r.Issuer == "" || r.Issuer == iss }

// claimedIssuer returns the iss claim of a token without verifying it.
func claimedIssuer(token string) (iss string, readable bool) {
	if len(token) > maxTokenBytes || strings.Count(token, ".") != 2 {
		return "", false
	}

	payload, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(strings.Split(token, ".")[1], "="))
	claims := parseJSON(payload)
	if err != nil || !claims.isObject() {
		return "", false
	}

	value := claims.member("iss")
	return value.text(), value.isString() || value == "" || value == "null"
}
