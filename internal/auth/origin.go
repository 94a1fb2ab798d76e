package auth

import (
	"crypto/sha256"
	"slices"
	"strings"
	"unique"
)

// Origin records how a session authenticated, so that a new configuration can be checked against
// it. Sessions with the same origin share most of its memory. The zero Origin means an anonymous
// client, or a configured user with a password or ticket.
type Origin struct {
	handle unique.Handle[originDetails]
	Token  TokenStamp // the token's id and time of issue; zero if the session used no token
}

type originDetails struct {
	authenticatorMethod string // the method for which an authenticator was called; "" for a token
	authenticatorExtra  string // see Origin.AuthExtra

	userKey string // a configured user's cryptosign key, or the fingerprint of the user's certificate
	// certificateRoots is set if the login depended on a client certificate, or if an authenticator
	// has seen one.
	certificateRoots CertificateRoots

	signingKeyDigest KeyDigest
	issuer           string
	audience         string // the token's audiences, separated by NUL
	hasAudClaim      bool   // false if the audience, if any, is from another claim
	// audienceClaim is the setting TokenRules.AudienceClaim at the time of the login. If a reload
	// changes that setting, the token's audience under the new setting is unknown, so the session
	// is not closed because of its audience.
	audienceClaim      string
	authIDPrefix, role string // the authid prefix and the role that the issuer's rules assigned
}

// KeyDigest identifies a token key by its key material, regardless of its kid and file format.
type KeyDigest [sha256.Size]byte

func authenticatorOrigin(method, extra string) Origin {
	return Origin{
		handle: unique.Make(originDetails{authenticatorMethod: canonicalMethod(method), authenticatorExtra: extra}),
	}
}

func cryptosignOrigin(key PublicKey) Origin {
	return Origin{handle: unique.Make(originDetails{userKey: string(key[:])})}
}

// RecordCertificate adds the certificate of the client's connection to the Origin, if the login may
// have depended on it.
func (p *Principal) RecordCertificate(c *Channel) {
	var v originDetails
	switch {
	case c.Certificate == "":
		return
	case p.AuthProvider == ProviderDynamic:
		v = p.Origin.handle.Value()
	case p.AuthMethod == MethodCertificate:
		v.userKey = c.Certificate
	default:
		return
	}

	v.certificateRoots = c.CertificateRoots
	p.Origin.handle = unique.Make(v)
}

// AcceptsCertificate reports whether the realm still trusts the CA of the client certificate in o,
// if there is one.
func (r *Realm) AcceptsCertificate(o Origin) bool {
	return o == Origin{} || o.handle.Value().certificateRoots == "" ||
		r.clientCAs.containsAny(o.handle.Value().certificateRoots)
}

// HasRemovedCredential reports whether a configured user no longer has the method, key or
// certificate with which a session logged in. A changed password or ticket does not count.
func (r *Realm) HasRemovedCredential(authID, method string, o Origin) bool {
	u := r.user(authID)
	switch {
	case u == nil:
		return false
	case o == Origin{}:
		return !u.hasMethod(method)
	case method == MethodCertificate:
		return !slices.Contains(u.Certificates, o.handle.Value().userKey)
	}
	return !slices.ContainsFunc(u.Keys, func(k PublicKey) bool { return string(k[:]) == o.handle.Value().userKey })
}

// AuthExtra returns the extra that the session's authenticator returned, as a MessagePack dict, or
// "" if there is none.
func (o Origin) AuthExtra() string {
	if o == (Origin{}) {
		return ""
	}
	return o.handle.Value().authenticatorExtra
}

// Accepts reports whether the realm would still accept a session that authenticated as o describes.
// For an authenticator's user, the realm must still have an authenticator for the method. For a
// token, one of its issuers must still accept the same key, iss, audience and role under the same
// authid prefix.
func (r *Realm) Accepts(o Origin) bool {
	if o == (Origin{}) {
		return true
	}

	v := o.handle.Value()
	if v.userKey != "" { // see HasRemovedCredential
		return true
	}
	if v.authenticatorMethod != "" {
		return r.hasAuthenticatorFor(v.authenticatorMethod)
	}
	return slices.ContainsFunc(r.issuers, func(t *Verifier) bool {
		return t.TrustsSigningKey(v.signingKeyDigest) && t.Rules.acceptsOrigin(&v)
	})
}

func (r *TokenRules) acceptsOrigin(o *originDetails) bool {
	if !r.matchesIssuer(o.issuer) || r.AuthIDPrefix != o.authIDPrefix || !slices.Contains(r.GivenRoles(), o.role) {
		return false
	}
	if r.Audience == nil {
		return !o.hasAudClaim
	}

	for audience := range strings.SplitSeq(o.audience, "\x00") {
		if slices.Contains(r.Audience, audience) {
			return true
		}
	}
	return r.AudienceClaim != o.audienceClaim
}
