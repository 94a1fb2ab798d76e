package auth

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/wamp"
)

// ProviderToken is the provider of principals whom a JSON Web Token names.
const ProviderToken = "jwt"

// TokenRules say which JSON Web Tokens let their bearers in, and as whom. Claims are named as claimOf finds
// them.
type TokenRules struct {
	Issuer   string        // claim iss has to be this; "": any
	Audience []string      // AudienceClaim has to name one of these; nil: any
	Lifetime time.Duration // a token that is valid for longer lets nobody in

	AuthIDClaim string
	// RoleClaim has to name one of Roles. If it names several, the first of Roles counts. Without a
	// RoleClaim each bearer gets the first.
	RoleClaim string
	Roles     []string
	// RealmsClaim lists the realms that the bearer may join. A token without it lets its bearer join all of
	// them, unless RealmsNeeded.
	RealmsClaim  string
	RealmsNeeded bool

	DefaultRole   string         `shared:"omitzero"` // for tokens that name none of Roles; "": they are refused
	AudienceClaim string         `shared:"omitzero"` // "": aud, or client_id in a token without aud
	Leeway        *time.Duration `shared:"omitzero"` // nil: DefaultLeeway
	AuthIDPrefix  string         `shared:"omitzero"` // precedes the value of AuthIDClaim in the authid
}

// HasTenantPlaceholder reports whether an issuer is the template in the multi-tenant discovery documents of Entra ID.
// Each token has its tenant's id in that place, so none matches the template.
func HasTenantPlaceholder(issuer string) bool {
	return strings.Contains(strings.ToLower(issuer), "{tenantid}")
}

// DefaultLeeway is the tolerated clock skew between an issuer and this node.
const DefaultLeeway = 30 * time.Second

// GivenRoles returns all roles that a token can give.
func (r *TokenRules) GivenRoles() []string {
	if r.DefaultRole == "" || slices.Contains(r.Roles, r.DefaultRole) {
		return r.Roles
	}
	return append(slices.Clip(r.Roles), r.DefaultRole)
}

// TokenKey verifies the signatures of tokens.
type TokenKey struct {
	ID        string // the kid of its tokens; "": any
	Algorithm string // the only algorithm that it verifies; "": all algorithms of its type
	Key       any    // a public key, or a Secret
}

// Tokens verifies the JSON Web Tokens of one issuer. Clients send them as tickets.
type Tokens struct {
	// Judge says whose a token is, and until when a session may last by it.
	Judge func(token string) (*User, time.Time, error)
	// Rules and Trusts decide whether a session that was opened with a token may stay, see Realm.Accepts.
	Rules  *TokenRules
	Trusts func(signer KeyDigest) bool
	// Refresh requests the issuer's current keys without waiting for them, and returns a function that reports the state
	// of the request. It is nil if the issuer has no key URL.
	Refresh func() func() RefreshState
}

// BadToken is for whatever is wrong with a token. The client does not learn the cause, and the log does.
var BadToken = &Refusal{wamp.ErrAuthenticationDenied,
	"the token was rejected; get a new one, or ask the operator to look up the cause in the router's log"}

// unverifiedError is returned by a Tokens.Judge for a token whose signature no key has verified.
type unverifiedError struct{ error }

// Genuine reports whether the error of a Tokens.Judge, which may be nil, is about a token that the issuer has signed.
// Such a token is no guess, even if it has expired.
func Genuine(err error) bool { return !errors.As(err, new(unverifiedError)) }

// LoggedAuthID returns an authid as a log may show it. Clients sometimes send their token in its place.
func LoggedAuthID(authID string) string {
	if len(authID) >= minTokenBytes && isToken(authID) {
		return "(a token)"
	}
	return authID
}

// minTokenBytes is less than any signed token has, and more than a name such as eyal.b.cohen.
const minTokenBytes = 64

// isToken reports whether a ticket looks like a JSON Web Token. The prefixes are the base64 of "{" followed by a
// quote or by white space.
func isToken(ticket string) bool {
	return strings.Count(ticket, ".") >= 2 &&
		slices.ContainsFunc([]string{"ey", "ewo", "ew0", "ewk"}, func(p string) bool { return strings.HasPrefix(ticket, p) })
}

// whyNoToken explains to the operator why a ticket is not a token. It never quotes the ticket, which may be a password.
func whyNoToken(ticket string) string {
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

// byToken lets the bearer of a token in. As for authenticators, the configuration alone decides about the
// users that it names.
func (r *Realm) byToken(token string, a *Attempt) Outcome {
	issuer, err := r.tokens.Of(token)
	if err != nil {
		return Outcome{Refusal: BadToken, Cause: err.Error()}
	}
	u, _, err := issuer.Judge(token)
	if wait := issuer.awaitKey(err, token, func() Outcome { return r.byToken(token, a) }); wait != nil {
		return Outcome{KeyWait: wait}
	}
	switch {
	case err != nil:
	case u.Realms != nil && !slices.Contains(u.Realms, a.Realm):
		err = fmt.Errorf("the token of %.100q is valid for the realms %.200q, not for %.100q",
			u.AuthID, u.Realms, a.Realm)
	case a.AuthID != "" && a.AuthID != u.AuthID && issuer.Rules.AuthIDPrefix+a.AuthID != u.AuthID:
		err = fmt.Errorf("the token belongs to %.100q, but the client sent the authid %.100q", u.AuthID, LoggedAuthID(a.AuthID))
	case !u.mayBe(a.AuthRole):
		err = fmt.Errorf("the token of %.100q grants the role %.100q, but the client requested %.100q",
			u.AuthID, u.Role, a.AuthRole)
	case r.user(u.AuthID) != nil:
		err = fmt.Errorf("user %.100q is defined in the configuration and must log in with the configured credentials, not with a "+
			"token", u.AuthID)
	}
	if err != nil {
		return Outcome{Refusal: BadToken, Cause: err.Error(), noGuess: Genuine(err)}
	}
	return Outcome{Principal: u.principal(MethodTicket)}
}
