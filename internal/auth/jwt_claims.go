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
func nonLoginTokenKind(header, claims map[string]any) string {
	lower := func(value any) string {
		s, _ := value.(string)
		return strings.ToLower(s)
	}

	mediaType := strings.TrimPrefix(lower(header["typ"]), "application/")
	events, _ := claims["events"].(map[string]any)
	_, logout := events[logoutEventURI]
	switch kind := lower(claims["typ"]); { // Keycloak puts the token's type in the typ claim
	case logout, mediaType == "logout+jwt", kind == "logout":
		return "logout token"
	case mediaType == "secevent+jwt":
		return "security event token"
	case kind == "refresh", kind == "offline", lower(claims["token_type"]) == "refresh",
		lower(claims["type"]) == "refresh":
		return "refresh token"
	}
	return ""
}

// checkAudience returns an error if the token was issued for another application.
func (r *TokenRules) checkAudience(claims map[string]any) error {
	if r.Audience == nil {
		return checkNoAudience(claims)
	}

	name, value, found := r.audienceOf(claims)
	if !found {
		return fmt.Errorf("the token has no audience: the %s claim is required", name)
	}
	if !slices.ContainsFunc(claimStrings(value), func(s string) bool { return slices.Contains(r.Audience, s) }) {
		return fmt.Errorf("the token has %s %.200v, but jwt.audience is %.200q", name, value, r.Audience)
	}
	return nil
}

// checkNoAudience returns an error if the token has an aud claim, as RFC 7519 section 4.1.3
// requires of a recipient without an audience. The error contains the line that admits the token.
func checkNoAudience(claims map[string]any) error {
	if !hasAudClaim(claims) {
		return nil
	}

	switch audiences := claimStrings(claims["aud"]); len(audiences) {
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
func hasAudClaim(claims map[string]any) bool {
	switch aud := claims["aud"].(type) {
	case nil:
		return false
	case string:
		return aud != ""
	case []any:
		return slices.ContainsFunc(aud, func(entry any) bool { return entry != "" })
	}
	return true
}

// audienceOf returns the claim that holds a token's audience.
func (r *TokenRules) audienceOf(claims map[string]any) (name string, value any, found bool) {
	name = cmp.Or(r.AudienceClaim, "aud")
	value, found = claimOf(claims, name)
	if id, ok := claims["client_id"]; ok && !found && r.AudienceClaim == "" { // Cognito's access tokens have no aud
		return "client_id", id, true
	}
	return name, value, found
}

// userFromClaims returns the user that a verified token describes.
func (r *TokenRules) userFromClaims(claims map[string]any) (*User, error) {
	name, _ := claimOf(claims, r.AuthIDClaim)
	u := &User{AuthID: claimString(name), Role: r.DefaultRole, authProviderName: ProviderToken}
	maxAuthIDBytes := maxHelloFieldBytes - len(r.AuthIDPrefix)
	if u.AuthID == "" || len(u.AuthID) > maxAuthIDBytes {
		return nil, fmt.Errorf("the token's claim %s is the authid, "+
			"so it must be a string or an integer of 1 to %d bytes", r.AuthIDClaim, maxAuthIDBytes)
	}
	u.AuthID = r.AuthIDPrefix + u.AuthID

	claimedRoles := r.Roles[:1]
	if r.RoleClaim != "" {
		claimValue, _ := claimOf(claims, r.RoleClaim)
		claimedRoles = namesListedInClaim(r.RoleClaim, claimValue)
	}
	if i := slices.IndexFunc(r.Roles, func(role string) bool { return slices.Contains(claimedRoles, role) }); i >= 0 {
		u.Role = r.Roles[i]
	} else if u.Role == "" {
		return nil, fmt.Errorf("the token of %.100q has none of the roles %.200q: its claim %s contains %.200q",
			u.AuthID, r.Roles, r.RoleClaim, claimedRoles)
	}

	if realms, claimValue := claimOf(claims, r.RealmsClaim); claimValue || r.RealmsNeeded {
		u.Realms = namesListedInClaim(r.RealmsClaim, realms)
	}
	return u, nil
}
