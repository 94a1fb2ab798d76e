//go:build !slim

package auth

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// encryptedTokenDots is the number of dots in an encrypted token (RFC 7516).
const encryptedTokenDots = 4

func init() {
	if jwt.GetSigningMethod(algEd25519) == nil {
		jwt.RegisterSigningMethod(algEd25519, func() jwt.SigningMethod { return jwt.SigningMethodEdDSA })
	}
}

// NewVerifyFunc returns a function for Verifier.Verify. The function calls keys and now for each
// token.
func NewVerifyFunc(
	rules *TokenRules,
	keys func() []TokenKey,
	now func() time.Time,
) func(string) (*User, time.Time, error) {
	leeway := DefaultLeeway
	if rules.Leeway != nil {
		leeway = *rules.Leeway
	}

	// The parser needs no list of algorithms, because candidateKeysFor restricts them. Base64
	// padding is allowed because AWS load balancers pad their tokens.
	parser := jwt.NewParser(jwt.WithPaddingAllowed(), jwt.WithoutClaimsValidation())
	validator := jwt.NewValidator(jwt.WithExpirationRequired(), jwt.WithTimeFunc(now), jwt.WithLeeway(leeway),
		jwt.WithIssuer(rules.Issuer))

	return func(token string) (u *User, sessionEnd time.Time, err error) {
		switch {
		case len(token) > maxTokenBytes:
			err = fmt.Errorf("the token is longer than %d bytes", maxTokenBytes)
			return nil, sessionEnd, unverifiedSignatureError{err}
		case strings.Count(token, ".") == encryptedTokenDots:
			err = errors.New("the token has five segments, so it is encrypted (JWE): " +
				"configure the issuer to only sign it")
			return nil, sessionEnd, unverifiedSignatureError{err}
		}

		var payload tokenPayload
		var noKey error
		var candidates any
		triedKeys := keys()
		parsed, err := parser.ParseWithClaims(token, &payload, func(t *jwt.Token) (any, error) {
			candidates, noKey = candidateKeysFor(t, triedKeys)
			return candidates, noKey
		})

		claims := payload.claims
		expires, _ := payload.GetExpirationTime()
		switch {
		case noKey != nil, errors.Is(err, jwt.ErrTokenSignatureInvalid):
			// A bad signature may also mean a new key, because issuers reuse or omit the kid.
			err = unverifiedSignatureError{cmp.Or(noKey, err)}
			if rules.mayHaveNewKey(parsed, expires, now().Add(-leeway)) {
				err = unknownKeyError{err, newKeyArrivalCheck(parsed, triedKeys, keys)}
			}
			return nil, sessionEnd, err
		case err != nil:
			return nil, sessionEnd, unverifiedSignatureError{err}
		}

		// The validator formats an error message even for a valid token, so plain cases skip it.
		isPlainlyValid := expires != nil && now().Before(expires.Time) && payload.hasBegun(now()) &&
			rules.matchesIssuer(claims.member("iss").text())
		if !isPlainlyValid {
			err = validator.Validate(&payload)
		}
		if err != nil { // the signature is valid, so the claims may be logged
			return nil, sessionEnd, fmt.Errorf("%w: %w: sub %.100v, iss %.100v, aud %.200v, exp %v",
				jwt.ErrTokenInvalidClaims, err, claims.member("sub").decode(), claims.member("iss").decode(),
				claims.member("aud").decode(), expires)
		}

		if kind := nonLoginTokenKind(parsed.Header, claims); kind != "" {
			return nil, sessionEnd, fmt.Errorf("the token is a %s: send an access token", kind)
		}
		if expires.Sub(now()) > rules.Lifetime+leeway {
			return nil, sessionEnd, fmt.Errorf("the token is valid until %v, which is longer than lifetime allows (%v)",
				expires, rules.Lifetime)
		}
		if err := rules.checkAudience(claims); err != nil {
			return nil, sessionEnd, err
		}

		u, err = rules.userFromClaims(claims)
		if err == nil {
			u.origin = rules.originOf(parsed, claims, u.Role, candidates.(jwt.VerificationKeySet))
			u.validFor = max(expires.Add(leeway).Sub(now()), 1)
			u.origin.Token, err = rules.tokenStampOf(claims, expires.Add(leeway))
			if err == nil {
				u.claims, err = newClaims(claims)
			}
		}
		return u, expires.Add(leeway), err
	}
}

// CheckTokenSupport returns an error if this build cannot verify tokens.
func CheckTokenSupport() error { return nil }

// mayHaveNewKey reports whether fetching the issuer's public keys again could make a token valid
// that no known key has verified.
func (r *TokenRules) mayHaveNewKey(t *jwt.Token, expires *jwt.NumericDate, minExpiry time.Time) bool {
	alg := t.Method.Alg()
	_, crit := t.Header["crit"]
	iss, _ := t.Claims.GetIssuer()

	usesPublicKey := alg != "none" && !slices.Contains(secretAlgorithms, alg)
	isUnexpired := expires != nil && expires.After(minExpiry)
	return !crit && usesPublicKey && r.matchesIssuer(iss) && isUnexpired
}

// newKeyArrivalCheck returns a function that reports whether a newly fetched key verifies the token
// t, which none of the keys already tried did. To stay cheap, that function checks the signature
// only when the keys callback returns a different slice.
func newKeyArrivalCheck(t *jwt.Token, triedKeys []TokenKey, keys func() []TokenKey) func() bool {
	return func() bool {
		current := keys()
		if len(current) == 0 || (len(current) == len(triedKeys) && &current[0] == &triedKeys[0]) {
			return false
		}

		triedKeys = current
		candidates, err := candidateKeysFor(t, current)
		signedData := t.Raw[:strings.LastIndexByte(t.Raw, '.')]
		return err == nil &&
			slices.ContainsFunc(candidates.(jwt.VerificationKeySet).Keys, func(key jwt.VerificationKey) bool {
				return t.Method.Verify(signedData, t.Signature, key) == nil
			})
	}
}

// candidateKeysFor returns the keys that may have signed a token.
func candidateKeysFor(t *jwt.Token, keys []TokenKey) (any, error) {
	if _, present := t.Header["crit"]; present {
		return nil, errors.New("the token requires an extension (crit) that the node does not support")
	}

	alg := t.Method.Alg()
	if alg == algEd25519 { // a program that embeds the node may have registered this algorithm name itself
		alg = algEdDSA
	}

	id, _ := t.Header["kid"].(string)
	var candidates jwt.VerificationKeySet
	for _, k := range keys {
		if (id != "" && k.ID != "" && k.ID != id) || !k.supportsAlgorithm(alg) {
			continue
		}
		if secret, ok := k.Key.(Secret); ok {
			candidates.Keys = append(candidates.Keys, []byte(secret))
		} else {
			candidates.Keys = append(candidates.Keys, k.Key)
		}
	}

	if len(candidates.Keys) == 0 {
		return nil, fmt.Errorf("no key matches the token's alg %s and kid %.100q", alg, id)
	}
	if len(candidates.Keys) > maxCandidateKeys {
		return nil, fmt.Errorf("%d keys match the token's alg %s and kid %.100q, but the limit is %d: "+
			"give each key and token a kid, or remove old keys", len(candidates.Keys), alg, id, maxCandidateKeys)
	}
	return candidates, nil
}
