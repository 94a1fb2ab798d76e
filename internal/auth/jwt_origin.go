//go:build !slim

package auth

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"strings"
	"unique"

	"github.com/golang-jwt/jwt/v5"
)

// Digest returns a hash of the key material, which identifies the key.
func (k *TokenKey) Digest() KeyDigest {
	if secret, ok := k.Key.(Secret); ok {
		return digestOf([]byte(secret))
	}
	return digestOf(k.Key)
}

func digestOf(key any) KeyDigest {
	material, isSecret := key.([]byte)
	if !isSecret {
		var err error
		material, err = x509.MarshalPKIXPublicKey(key)
		if err != nil {
			panic(fmt.Sprintf("auth: a token key of type %T has no digest", key))
		}
	}
	return sha256.Sum256(material)
}

// originOf returns the Origin of a session that logs in with the token t: its signing key, issuer,
// audience and role. One of the candidate keys must have verified t.
func (r *TokenRules) originOf(
	t *jwt.Token,
	claims jsonValue,
	role string,
	candidates jwt.VerificationKeySet,
) Origin {
	// The jwt library does not report which key verified the token, so verify the signature with
	// each candidate again. The last candidate needs no check, because one of them must match.
	signedData := t.Raw[:strings.LastIndexByte(t.Raw, '.')]
	keys := candidates.Keys
	for len(keys) > 1 && t.Method.Verify(signedData, t.Signature, keys[0]) != nil {
		keys = keys[1:]
	}

	o := originDetails{
		signingKeyDigest: digestOf(keys[0]),
		audienceClaim:    r.AudienceClaim,
		hasAudClaim:      hasAudClaim(claims),
		authIDPrefix:     r.AuthIDPrefix,
		role:             role,
	}
	o.issuer = claims.member("iss").text()
	_, audience := r.audienceOf(claims)
	o.audience = strings.Join(claimStrings(audience), "\x00")
	return Origin{handle: unique.Make(o)}
}
