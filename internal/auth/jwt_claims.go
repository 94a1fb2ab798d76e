//go:build !slim

package auth

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// logoutEventURI marks a logout token of OpenID Connect Back-Channel Logout.
const logoutEventURI = "http://schemas.openid.net/event/backchannel-logout"

// nonLoginTokenKind returns the kind of a token that is not meant for logging in, or "". Issuers
// sign such tokens with the same key as access tokens, often with the same subject and audience.
func nonLoginTokenKind(header map[string]any, claims jsonValue) string {
	lower := func(name string) string { return strings.ToLower(claims.member(name).text()) }

	mediaType, _ := header["typ"].(string)
	mediaType = strings.TrimPrefix(strings.ToLower(mediaType), "application/")
	logout := claims.member("events").member(logoutEventURI) != ""
	switch kind := lower("typ"); { // Keycloak puts the token's type in the typ claim
	case logout, mediaType == "logout+jwt", kind == "logout":
		return "logout token"
	case mediaType == "secevent+jwt":
		return "security event token"
	case kind == "refresh", kind == "offline", lower("token_type") == "refresh", lower("type") == "refresh":
		return "refresh token"
	}
	return ""
}

// checkAudience returns an error if the token was issued for another application.
func (r *TokenRules) checkAudience(claims jsonValue) error {
	if r.Audience == nil {
		return checkNoAudience(claims)
	}

	name, value := r.audienceOf(claims)
	if value == "" {
		return fmt.Errorf("the token has no audience: the %s claim is required", name)
	}
	if !slices.ContainsFunc(claimStrings(value), func(s string) bool { return slices.Contains(r.Audience, s) }) {
		return fmt.Errorf("the token has %s %.200v, but jwt.audience is %.200q", name, value.decode(), r.Audience)
	}
	return nil
}

// checkNoAudience returns an error if the token has an aud claim, as RFC 7519 section 4.1.3
// requires of a recipient without an audience. The error contains the line that admits the token.
func checkNoAudience(claims jsonValue) error {
	if !hasAudClaim(claims) {
		return nil
	}

	switch audiences := claimStrings(claims.member("aud")); len(audiences) {
	case 0:
		return errors.New("the token's aud claim is not a string or a list of strings")
	case 1:
		return fmt.Errorf("the token has aud, but jwt has no audience: "+
			"if the token is meant for this router, set audience: %.200q", audiences[0])
	default:
		const maxShown = 8
		return fmt.Errorf("the token has aud %.200q, but jwt has no audience: "+
			"if one of them names this router, set it, as in audience: %.200q",
			audiences[:min(len(audiences), maxShown)], audiences[0])
	}
}

// hasAudClaim reports whether a token has an aud claim that is not empty. Some libraries write an
// empty one if the application sets none.
func hasAudClaim(claims jsonValue) bool {
	aud := claims.member("aud")
	if !aud.isList() {
		return aud != "" && aud != "null" && aud != `""`
	}

	for element := range aud.elements() {
		if element != `""` {
			return true
		}
	}
	return false
}

// audienceOf returns the claim that holds a token's audience.
func (r *TokenRules) audienceOf(claims jsonValue) (name string, value jsonValue) {
	name = cmp.Or(r.AudienceClaim, "aud")
	value = claimOf(claims, name)
	if value != "" || r.AudienceClaim != "" {
		return name, value
	}

	if id := claims.member("client_id"); id != "" { // Cognito's access tokens have no aud
		return "client_id", id
	}
	return name, ""
}

// userFromClaims returns the user that a verified token describes.
func (r *TokenRules) userFromClaims(claims jsonValue) (*User, error) {
	// The copy keeps a session from retaining the whole payload.
	name := strings.Clone(claimString(claimOf(claims, r.AuthIDClaim)))
	u := &User{AuthID: name, Role: r.DefaultRole, authProviderName: ProviderToken}
	maxAuthIDBytes := maxHelloFieldBytes - len(r.AuthIDPrefix)
	if u.AuthID == "" || len(u.AuthID) > maxAuthIDBytes {
		return nil, fmt.Errorf("the token's claim %s is the authid, "+
			"so it must be a string or an integer of 1 to %d bytes", r.AuthIDClaim, maxAuthIDBytes)
	}
	u.AuthID = r.AuthIDPrefix + u.AuthID

	claimedRoles := r.Roles[:1]
	if r.RoleClaim != "" {
		claimedRoles = namesListedInClaim(r.RoleClaim, claimOf(claims, r.RoleClaim))
	}
	if i := slices.IndexFunc(r.Roles, func(role string) bool { return slices.Contains(claimedRoles, role) }); i >= 0 {
		u.Role = r.Roles[i]
	} else if u.Role == "" {
		return nil, fmt.Errorf("the token of %.100q has none of the roles %.200q: its claim %s contains %.200q",
			u.AuthID, r.Roles, r.RoleClaim, claimedRoles)
	}

	if realms := claimOf(claims, r.RealmsClaim); realms != "" || r.RealmsNeeded {
		u.Realms = namesListedInClaim(r.RealmsClaim, realms)
	}
	return u, nil
}
