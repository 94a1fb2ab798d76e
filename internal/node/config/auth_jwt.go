package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/pemfile"
	"kleeblatt/internal/base/textfile"
)

// JWT is an issuer whose JSON Web Tokens authenticate clients.
type JWT struct {
	Keys   []string // files with the issuer's keys, see auth.ParseTokenKeys
	Realms []string // the realms that accept the issuer's tokens; nil for every realm
	Rules  auth.TokenRules

	Secrets []auth.Secret `shared:"omitzero"` // the shared secrets for HS256, HS384 and HS512
	URLs    KeyURLs       `shared:"omitzero"` // where the node fetches the issuer's keys

	// keysSetToOff lists those of issuer, audience and claims.realms that are off. Such a key has
	// the effect of an absent one, and shows that the omission is intended.
	keysSetToOff []string `shared:"-"`
}

// jwtKey is the top-level YAML key under which token issuers are listed. It has no command-line
// flag.
const jwtKey = "jwt"

// realmsClaimKey is the key of an issuer that names the claim with a token's realms.
const realmsClaimKey = "claims.realms"

var (
	jwtKeys = []string{"keys", "issuer", "audience", "role", "roles", "claims", "realms", "lifetime", "secret",
		"default_role", "leeway", "authid_prefix",
		"discovery", "ca", "refresh"}
	claimKeys = []string{"authid", "role", "realms", "audience"}
)

const (
	defaultTokenLifetime = day
	maxTokenLifetime     = 30 * day
	maxTokenClockSkew    = hour
)

// readIssuer reads the settings of one token issuer and appends them to Config.JWT.
func (r *yamlReader) readIssuer(at location, n ast.Node) {
	c := &r.parser.config
	c.JWT = append(c.JWT,
		JWT{Rules: auth.TokenRules{Lifetime: defaultTokenLifetime, AuthIDClaim: "sub", RealmsClaim: "realms"}})
	j := &c.JWT[len(c.JWT)-1]
	r.parser.locationsByKey[jwtKey] = append(r.parser.locationsByKey[jwtKey], at)

	earlierProblemCount := len(r.parser.problems)
	fixedRole := ""
	discovery := ""
	nonEmptyList := func(k string, at location, n ast.Node) []string {
		list := r.readStrings(k, at, n)
		if len(list) == 0 {
			r.parser.addProblem(at, "%s is empty: set at least one value, or remove the key", k)
		}
		return list
	}

	r.forEachKey(n, jwtKey, jwtKeys, func(k string, at location, v ast.Node) {
		switch k {
		case "keys":
			for _, value := range nonEmptyList(k, at, v) {
				r.addTokenKeySource(at, j, value)
			}
		case "discovery":
			discovery = r.readString(k, at, v)
		case "ca":
			r.readKeyServerCA(at, v, &j.URLs)
		case "refresh":
			r.readKeyRefreshInterval(at, v, &j.URLs)
		case "secret":
			j.Secrets = r.readTokenSecrets(at, v)
		case "default_role":
			j.Rules.DefaultRole = r.recordAssignableRole(at, r.readString(k, at, v))
		case "leeway":
			j.Rules.Leeway = r.readClockSkewLeeway(at, v)
		case "issuer":
			if !j.recordOff(k, v) {
				j.Rules.Issuer = r.readString(k, at, v)
			}
		case "authid_prefix":
			j.Rules.AuthIDPrefix = r.readAuthIDPrefix(at, v)
		case "audience":
			if !j.recordOff(k, v) {
				j.Rules.Audience = nonEmptyList(k, at, v)
			}
		case "role":
			fixedRole = r.recordAssignableRole(at, r.readString(k, at, v))
		case "roles":
			for _, name := range nonEmptyList(k, at, v) {
				j.Rules.Roles = append(j.Rules.Roles, r.recordAssignableRole(at, name))
			}
		case "claims":
			r.readClaimNames(v, j)
		case "realms":
			j.Realms = nonEmptyList(k, at, v)
		case "lifetime":
			j.Rules.Lifetime = r.readDuration(k, at, v, maxTokenLifetime)
		}
	})

	if len(r.parser.problems) == earlierProblemCount {
		r.applyKeyURLDefaults(at, j, discovery)
	}
	isComplete := len(r.parser.problems) == earlierProblemCount

	switch {
	case !isComplete:
		// The settings may be incomplete, so they are not checked any further.
	case !j.hasKeys():
		r.parser.addProblem(at,
			"jwt requires keys (a file or URL with the issuer's public keys), secret (for HS256, HS384 and HS512), "+
				"or an issuer URL for OpenID Connect discovery")
	case j.Rules.DefaultRole != "" && j.Rules.Roles == nil:
		r.parser.addProblem(at, "jwt: default_role requires roles. To give all tokens the same role, use role")
	case j.Rules.AudienceClaim != "" && j.Rules.Audience == nil:
		r.parser.addProblem(at, "jwt: claims.audience requires audience, the value that the claim must have")
	case (fixedRole == "") == (j.Rules.Roles == nil):
		r.parser.addProblem(at,
			"jwt requires either role (one role for all tokens) or roles (the roles that a token may claim, "+
				"optionally with default_role)")
	case fixedRole != "" && j.Rules.RoleClaim != "":
		r.parser.addProblem(at,
			"jwt: claims.role requires roles instead of role: list the roles that a token may claim")
	case fixedRole != "":
		j.Rules.Roles = []string{fixedRole}
	case j.Rules.RoleClaim == "":
		j.Rules.RoleClaim = "role"
	}

	if isComplete {
		r.requireIssuerAndAudience(at, j)
	}
}

// recordOff reports whether a key has the value off, and records that. The other offWords stay
// ordinary values here, because they could be an issuer's name.
func (j *JWT) recordOff(key string, n ast.Node) bool {
	if s, _ := scalarText(n); !strings.EqualFold(s, offValue) {
		return false
	}

	j.keysSetToOff = append(j.keysSetToOff, key)
	return true
}

func (j *JWT) isSetToOff(key string) bool { return slices.Contains(j.keysSetToOff, key) }

// requireIssuerAndAudience rejects an issuer with keys that lacks one of the two settings, because
// providers sign the tokens of all their tenants and applications with the same keys.
func (r *yamlReader) requireIssuerAndAudience(at location, j *JWT) {
	if j.Keys == nil && !j.URLs.Any() {
		return
	}

	if j.Rules.Issuer == "" && !j.isSetToOff("issuer") {
		r.parser.addProblem(at, "jwt has no issuer, so the tokens of every tenant that shares the keys could log in: "+
			"add issuer: ISS with the iss claim of your tokens, or issuer: off if they have none")
	}
	if j.Rules.Audience == nil && !j.isSetToOff("audience") {
		r.parser.addProblem(at, "jwt has no audience, so tokens for other applications could log in: "+
			"add audience: AUD with the aud claim of your tokens, or audience: off if they have none")
	}
}

// readTokenSecrets reads a token issuer's HMAC secret. The value may also be a list, so that the
// old and the new secret both work while the secret is being replaced.
func (r *yamlReader) readTokenSecrets(at location, n ast.Node) []auth.Secret {
	return readEach(r, "secret", at, n, func(at location, v ast.Node) []auth.Secret {
		earlierProblemCount := len(r.parser.problems)
		secrets := r.readSecrets("secret", at, v)
		for _, secret := range secrets {
			if _, err := auth.SecretTokenKey(secret); err != nil && len(r.parser.problems) == earlierProblemCount {
				r.parser.addProblem(at, "secret: %v", err)
			}
		}
		return secrets
	})
}

// readClockSkewLeeway reads the tolerated clock skew of a token issuer. It returns nil for the
// default value, so that a node that sets the default explicitly has the same settings checksum as
// a node that omits the key.
func (r *yamlReader) readClockSkewLeeway(at location, n ast.Node) *duration {
	var d duration
	if v := r.readString("leeway", at, n); v != "" {
		if err := durationOption(func(*Config) *duration { return &d }, 0, maxTokenClockSkew)(nil, v); err != nil {
			r.parser.addProblem(at, "leeway: %v", err)
		}
	}

	if d == auth.DefaultLeeway {
		return nil
	}
	return &d
}

// readClaimNames reads the names of the JWT claims that hold a client's authid, role, audience and
// realms. If the configuration names the claim for realms, every token must contain that claim.
func (r *yamlReader) readClaimNames(n ast.Node, j *JWT) {
	t := &j.Rules
	r.forEachKey(n, "claims", claimKeys, func(k string, at location, v ast.Node) {
		name := r.readString(k, at, v)
		switch k {
		case "authid":
			t.AuthIDClaim = name
		case "role":
			t.RoleClaim = name
		case "audience":
			t.AudienceClaim = name
		case "realms":
			if !j.recordOff(realmsClaimKey, v) {
				t.RealmsClaim = name
				t.RealmsNeeded = true
			}
		}
	})
}

// ReadTokenKeys reads the keys of a token issuer from one of the files in JWT.Keys. The warnings
// name the keys that were skipped.
func ReadTokenKeys(path string) (keys []auth.TokenKey, warnings []string, err error) {
	b, err := readFileWithLimit(path, maxFileBytes)
	if err != nil {
		return nil, nil, err
	}

	if !pemfile.IsDER(b) {
		b, err = textfile.Decode(b)
	}
	if err == nil {
		keys, warnings, err = auth.ParseTokenKeys(b)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s %w", path, err)
	}
	return keys, warnings, nil
}

// hasAuthentication reports whether any user, authenticator or token issuer is configured.
func (c *Config) hasAuthentication() bool { return len(c.Users)+len(c.Authenticators)+len(c.JWT) > 0 }

// GivenRoles returns the roles that the authenticators and token issuers list as roles that they
// may assign, and the login roles of the realms.
func (c *Config) GivenRoles() (names []string) {
	for _, a := range c.Authenticators {
		names = append(names, a.Roles...)
	}
	for i := range c.JWT {
		names = append(names, c.JWT[i].Rules.GivenRoles()...)
	}
	for i := range c.Realms {
		names = append(names, c.Realms[i].LoginRoles...)
	}
	return names
}
