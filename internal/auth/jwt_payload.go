//go:build !slim

package auth

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// tokenPayload implements jwt.Claims without decoding the claims into maps.
type tokenPayload struct{ claims jsonValue }

// UnmarshalJSON implements json.Unmarshaler, whose input is valid JSON.
func (p *tokenPayload) UnmarshalJSON(text []byte) error {
	p.claims = canonicalize(text)
	if !p.claims.isObject() {
		return errors.New("the claims are not a JSON object")
	}
	return nil
}

func (p *tokenPayload) GetExpirationTime() (*jwt.NumericDate, error) { return p.dateClaim("exp") }
func (p *tokenPayload) GetIssuedAt() (*jwt.NumericDate, error)       { return p.dateClaim("iat") }
func (p *tokenPayload) GetNotBefore() (*jwt.NumericDate, error)      { return p.dateClaim("nbf") }
func (p *tokenPayload) GetIssuer() (string, error)                   { return p.stringClaim("iss") }
func (p *tokenPayload) GetSubject() (string, error)                  { return p.stringClaim("sub") }

func (p *tokenPayload) GetAudience() (jwt.ClaimStrings, error) {
	return claimStrings(p.claims.member("aud")), nil
}

// hasBegun reports whether the nbf claim is missing, or is a time that has been reached.
func (p *tokenPayload) hasBegun(now time.Time) bool {
	start, err := p.GetNotBefore()
	return err == nil && (start == nil || !now.Before(start.Time))
}

// dateClaim returns nil for a missing claim.
func (p *tokenPayload) dateClaim(name string) (*jwt.NumericDate, error) {
	value := p.claims.member(name)
	if value == "" {
		return nil, nil
	}
	if !value.isNumber() {
		return nil, invalidTypeError(name)
	}

	seconds, fraction := math.Modf(value.number())
	return jwt.NewNumericDate(time.Unix(int64(seconds), int64(fraction*1e9))), nil
}

// stringClaim returns "" for a missing claim.
func (p *tokenPayload) stringClaim(name string) (string, error) {
	value := p.claims.member(name)
	if value != "" && !value.isString() {
		return "", invalidTypeError(name)
	}
	return value.text(), nil
}

func invalidTypeError(claim string) error {
	return fmt.Errorf("%w: %s is invalid", jwt.ErrInvalidType, claim)
}
