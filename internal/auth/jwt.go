package auth

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/wamp"
)

// ProviderToken is the authprovider of principals that a JSON Web Token identifies.
const ProviderToken = "jwt"

// TokenRules specify which JSON Web Tokens are accepted, and which identity they grant. Claim names
// may be dotted paths; see claimOf.
type TokenRules struct {
	Issuer   string        // the required value of the iss claim; "" accepts any issuer
	Audience []string      // a token must have one of these audiences; if nil, it must have no aud
	Lifetime time.Duration // the longest validity that a token may have

	AuthIDClaim string // the name of the claim whose value becomes the user's authid
	// RoleClaim names the claim that holds the user's roles. The user gets the first entry of Roles
	// that the claim contains. If RoleClaim is empty, every token gets Roles[0].
	RoleClaim string
	Roles     []string
	// RealmsClaim names the claim that lists the realms that the token's user may join. A token
	// without that claim is valid for all realms, unless RealmsNeeded is set.
	RealmsClaim  string
	RealmsNeeded bool

	// the role for tokens that name none of Roles; if "", they are refused
	DefaultRole string `shared:"omitzero"`
	// the claim that holds the audience; "" means aud, or client_id in a token without aud
	AudienceClaim string         `shared:"omitzero"`
	Leeway        *time.Duration `shared:"omitzero"` // the tolerated clock skew; nil means DefaultLeeway
	AuthIDPrefix  string         `shared:"omitzero"` // the text that precedes the value of AuthIDClaim in the authid
}

// HasTenantPlaceholder reports whether an issuer URL contains the placeholder {tenantid}, as in the
// multi-tenant discovery documents of Microsoft Entra ID. Real tokens have a tenant's id in that
// place, so no token would match such an issuer.
func HasTenantPlaceholder(issuer string) bool {
	return strings.Contains(strings.ToLower(issuer), "{tenantid}")
}

// DefaultLeeway is the tolerated clock skew between an issuer and this node.
const DefaultLeeway = 30 * time.Second

// GivenRoles returns all roles that a token can grant.
func (r *TokenRules) GivenRoles() []string {
	if r.DefaultRole == "" || slices.Contains(r.Roles, r.DefaultRole) {
		return r.Roles
	}
	return append(slices.Clip(r.Roles), r.DefaultRole)
}

// TokenKey verifies the signatures of tokens.
type TokenKey struct {
	ID        string // the key id (kid) that a token must name to use this key; "" matches any
	Algorithm string // the only algorithm that the key verifies; "" allows all algorithms of its type
	Key       any    // a public key, or a Secret
}

// Verifier verifies the JSON Web Tokens of one issuer. Clients send them as tickets.
type Verifier struct {
	// Verify checks a token, and returns its user and the time at which its sessions end.
	Verify func(token string) (*User, time.Time, error)
	// These two fields decide whether a session that logged in with a token may stay open after the
	// configuration is reloaded or the issuer's keys change. See Realm.Accepts.
	Rules            *TokenRules
	TrustsSigningKey func(signer KeyDigest) bool
	// RefreshKeys requests the issuer's current keys without waiting for them, and returns a
	// function that reports the state of the request. It is nil if the issuer has no key URL.
	RefreshKeys func() func() RefreshState
}

// InvalidTokenRefusal is the refusal for any invalid token. The cause is logged but not sent to the
// client.
var InvalidTokenRefusal = &Refusal{wamp.ErrAuthenticationDenied,
	"the token was rejected; get a new one, or ask the operator to look up the cause in the router's log"}

// unverifiedSignatureError is returned by Verifier.Verify for a token whose signature no key has
// verified.
type unverifiedSignatureError struct{ error }

// HasValidSignature reports whether err, a result of Verifier.Verify that may be nil, shows that
// the issuer did sign the token. Presenting such a token does not count as guessing credentials,
// even if it has expired.
func HasValidSignature(err error) bool { return !errors.As(err, new(unverifiedSignatureError)) }

// LoggedAuthID returns an authid in a form that is safe to log. Clients sometimes send their token
// as the authid.
func LoggedAuthID(authID string) string {
	if len(authID) >= minTokenBytes && containsToken(authID) {
		return "(a token)"
	}
	return authID
}

// minTokenBytes is the length from which LoggedAuthID treats an authid as a possible token. Every
// signed token is longer, and a name that merely resembles a token, such as eyal.b.cohen, is
// shorter.
const minTokenBytes = 64

// isToken reports whether a ticket looks like a JSON Web Token. The prefixes are the base64 of "{"
// followed by a quote or by white space.
func isToken(ticket string) bool {
	return strings.Count(ticket, ".") >= 2 &&
		slices.ContainsFunc([]string{"ey", "ewo", "ew0", "ewk"}, func(p string) bool {
			return strings.HasPrefix(ticket, p)
		})
}

// containsToken is like isToken, but also recognizes a token that a client has wrapped by mistake,
// for example in quotes or after the word Bearer.
func containsToken(ticket string) bool {
	start := strings.Index(ticket, "eyJ") // the base64 of a brace, a quote and a letter
	return isToken(ticket) || (start >= 0 && isToken(ticket[start:]))
}

// explainNonToken explains to the operator why a ticket is not a token. It never quotes the ticket,
// which may be a password.
func explainNonToken(ticket string) string {
	const no = "the ticket is not a JSON Web Token: "
	switch trimmed := strings.Trim(ticket, " \t\r\n\"'"); {
	case trimmed == "":
		return no + "it is empty"
	case strings.HasPrefix(strings.ToLower(trimmed), "bearer "):
		return no + "it starts with Bearer; send only the token"
	case isToken(trimmed):
		return no + "it starts with whitespace or a quote; send only the token"
	case strings.HasPrefix(trimmed, "{"):
		return no + "it is a JSON object; send only its access_token"
	}
	return no + "it is not three base64url segments with a JSON header. Some issuers return opaque tokens " +
		"unless the client requests an audience"
}

// authenticateToken authenticates the bearer of a token. Like an authenticator, a token cannot
// admit a client under the name of a configured user.
func (r *Realm) authenticateToken(token string, a *Attempt) Outcome {
	issuer, err := r.issuers.IssuerOf(token)
	if err != nil {
		return Outcome{Refusal: InvalidTokenRefusal, Cause: err.Error()}
	}

	u, _, err := issuer.Verify(token)
	if wait := issuer.startKeyWait(err, token, func() Outcome { return r.authenticateToken(token, a) }); wait != nil {
		return Outcome{KeyWait: wait}
	}

	switch {
	case err != nil:
		// The token is invalid, and is refused below.
	case u.Realms != nil && !slices.Contains(u.Realms, a.Realm):
		err = fmt.Errorf("the token of %.100q is valid for the realms %.200q, not for %.100q",
			u.AuthID, u.Realms, a.Realm)
	case a.AuthID != "" && a.AuthID != u.AuthID && issuer.Rules.AuthIDPrefix+a.AuthID != u.AuthID:
		err = fmt.Errorf("the token belongs to %.100q, but the client sent the authid %.100q",
			u.AuthID, LoggedAuthID(a.AuthID))
	case !u.matchesRole(a.AuthRole):
		err = fmt.Errorf("the token of %.100q grants the role %.100q, but the client requested %.100q",
			u.AuthID, u.Role, a.AuthRole)
	case !r.AdmitsRole(u.Role):
		err = fmt.Errorf("the token of %.100q grants the role %.100q, which is not in the realm's login_roles",
			u.AuthID, u.Role)
	case r.reservedUsers.hasAuthID(u.AuthID):
		err = fmt.Errorf("user %.100q is defined in the configuration "+
			"and must log in with the configured credentials, not with a token", u.AuthID)
	}
	if err != nil {
		return Outcome{Refusal: InvalidTokenRefusal, Cause: err.Error(), exemptFromThrottle: HasValidSignature(err)}
	}
	return Outcome{Principal: u.toPrincipal(MethodTicket)}
}
