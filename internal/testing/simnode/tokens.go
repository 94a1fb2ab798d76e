package simnode

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// tokenSecret signs the tokens of all simulated nodes.
const tokenSecret = "the secret of the simulated issuer"

// Token returns a JSON Web Token with these claims, a JSON object, for the realms in
// Config.TokenLifetimes.
func Token(claims string) string {
	encode := base64.RawURLEncoding.EncodeToString
	signed := encode([]byte(`{"alg":"HS256"}`)) + "." + encode([]byte(claims))
	mac := hmac.New(sha256.New, []byte(tokenSecret))
	mac.Write([]byte(signed))
	return signed + "." + encode(mac.Sum(nil))
}

// acceptTokens makes a realm accept tokens, and lets its anonymous sessions revoke them. The node
// verifies a token by its simulated clock.
func acceptTokens(r *route.RealmConfig, lifetime time.Duration, bearers *auth.Rules, wall func() int64) error {
	rules := &auth.TokenRules{Lifetime: lifetime, AuthIDClaim: "sub", RealmsClaim: "realms", Roles: []string{"user"}}
	keys := []auth.TokenKey{{Key: auth.Secret(tokenSecret)}}
	tokens := &auth.Verifier{
		Verify: auth.NewVerifyFunc(rules, func() []auth.TokenKey { return keys }, func() time.Time {
			return time.UnixMilli(wall())
		}),
		Rules: rules, TrustsSigningKey: func(auth.KeyDigest) bool { return true },
	}
	call := auth.ActionsOf(auth.Call)
	revoke, err := auth.NewRules([]auth.Rule{
		{URI: wamp.ProcedureRevokeUser, Allow: call}, {URI: wamp.ProcedureRevokeToken, Allow: call},
	})
	if err != nil {
		return err
	}
	r.Roles = map[string]*route.RoleConfig{auth.RoleAnonymous: {Rules: revoke}, "user": {Rules: bearers}}
	r.Auth, err = auth.NewRealm(auth.RealmConfig{Name: r.Name, Anonymous: true, TokenIssuers: auth.Issuers{tokens}})
	return err
}
