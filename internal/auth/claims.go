package auth

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unique"
)

// maxClaimsBytes limits the size of a session's claims, encoded as JSON. The claims of the largest
// accepted token fit.
const maxClaimsBytes = 16 << 10

// tokenOnlyClaims are the JWT claims that differ in every token. Sessions do not store them, so
// renewing a token usually leaves a session's claims unchanged.
var tokenOnlyClaims = []string{"exp", "iat", "nbf", "jti"}

// Claims are the attributes of a user that a token or an authenticator provides. Equal claims
// compare equal and share their memory. The zero value has none.
type Claims struct{ handle unique.Handle[string] }

// newClaims converts a JSON object to Claims.
func newClaims(object jsonValue) (Claims, error) {
	text := make([]byte, 0, len(object))
	separator := byte('{')
	for name, value := range object.members() {
		if !slices.Contains(tokenOnlyClaims, name.text()) {
			text = append(append(text, separator), name...)
			text = append(append(text, ':'), value...)
			separator = ','
		}
	}
	if len(text) == 0 {
		return Claims{}, nil
	}

	text = append(text, '}')
	if len(text) > maxClaimsBytes {
		return Claims{}, fmt.Errorf("the claims take %d bytes as JSON, but the limit is %d", len(text), maxClaimsBytes)
	}
	return Claims{unique.Make(string(text))}, nil
}

// encodeClaims converts the claims of an embedding program.
func encodeClaims(object map[string]any) (Claims, error) {
	text, err := json.Marshal(object)
	if err != nil {
		return Claims{}, err
	}
	return newClaims(canonicalize(text))
}

// ParseResponseClaims returns the field "claims" of an authenticator's response, which is a JSON
// object.
func ParseResponseClaims(response string) (Claims, error) {
	claims := parseJSON([]byte(response)).member("claims")
	if !claims.isObject() && claims != "[]" { // PHP encodes an empty dict as a list
		return Claims{}, errors.New("claims must be a dict")
	}
	return newClaims(claims)
}

// JSON returns the claims as an object, or "" if there are none.
func (c Claims) JSON() string {
	if c == (Claims{}) {
		return ""
	}
	return c.handle.Value()
}

// claimOf finds a claim by its name or by a dotted path such as realm_access.roles, and returns ""
// if there is none. A claim's name may itself contain dots, so claimOf tries each dot as the path
// separator.
func claimOf(claims jsonValue, name string) jsonValue {
	if value := claims.member(name); value != "" || !claims.isObject() {
		return value
	}

	for i, c := range name {
		if c != '.' {
			continue
		}
		if value := claimOf(claims.member(name[:i]), name[i+1:]); value != "" {
			return value
		}
	}
	return ""
}

// namesListedInClaim returns the names, such as roles or realms, that a claim's value lists. The
// result is never nil. A string is split at spaces only if the claim is an OAuth 2 scope, because
// the group "former admin" must not grant the role admin.
func namesListedInClaim(claim string, value jsonValue) []string {
	if last := claim[strings.LastIndexAny(claim, "./")+1:]; value.isString() && (last == "scope" || last == "scp") {
		return strings.Split(value.text(), " ")
	}
	if !value.isObject() {
		return claimStrings(value)
	}

	names := []string{}
	for name, member := range value.members() {
		if isTruthyClaimValue(member) {
			names = append(names, name.text())
		}
	}
	return names
}

// isTruthyClaimValue reports whether a member of a JSON object with this value grants the role or
// realm that its key names. For example, {"admin": false} does not grant admin.
func isTruthyClaimValue(value jsonValue) bool {
	switch {
	case value.isString():
		text := value.text()
		return text != "" && text != "0" && !strings.EqualFold(text, "false")
	case value.isNumber():
		return value.number() != 0
	}
	return value != "false" && value != "null" && value != "[]"
}

// claimStrings returns the strings and integers of a claim that is a single value or a list, never
// nil.
func claimStrings(value jsonValue) []string {
	if s := claimString(value); s != "" {
		return []string{s}
	}

	out := []string{}
	for element := range value.elements() {
		if s := claimString(element); s != "" {
			out = append(out, s)
		}
	}
	return out
}

// claimString returns a claim's value if it is a string, or its digits if it is an integer. It
// returns "" for other values, because a number such as 1e21 may be a rounded id that several users
// share.
func claimString(value jsonValue) string {
	if value.isNumber() && !strings.ContainsAny(string(value), ".eE") {
		return string(value)
	}
	return value.text()
}

// hasUnusableElement reports whether a claim is a list with an element that claimStrings skips.
func hasUnusableElement(value jsonValue) bool {
	for element := range value.elements() {
		if claimString(element) == "" {
			return true
		}
	}
	return false
}
