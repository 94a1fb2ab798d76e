//go:build !slim

package auth

import (
	"fmt"
	"strings"
	"time"
)

// tokenStampOf returns the id and time of issue of a verified token whose sessions end at
// sessionEnd.
//
// It returns an error if the token's total validity, counted from its iat claim, is much longer
// than r.Lifetime, even if the token expires soon. Revocations are stored only for about
// r.Lifetime, so such a token could otherwise be used after its revocation has expired.
func (r *TokenRules) tokenStampOf(claims jsonValue, sessionEnd time.Time) (s TokenStamp, err error) {
	if id := claimString(claims.member("jti")); id != "" && len(r.AuthIDPrefix)+len(id) <= maxHelloFieldBytes {
		s.ID = r.AuthIDPrefix + strings.Clone(id) // a session must not retain the whole payload
	}

	seconds := claims.member("iat").number()
	if seconds < 1 || seconds > float64(sessionEnd.Unix()) { // iat is missing, or is not in seconds
		return s, nil
	}

	s.Issued = int64(seconds * 1000)
	if validity := sessionEnd.Sub(time.UnixMilli(s.Issued)); validity > r.maxValidity() {
		return s, fmt.Errorf("the token is valid for %v from its iat, which is longer than lifetime allows (%v)",
			validity.Round(time.Second), r.Lifetime)
	}
	return s, nil
}
