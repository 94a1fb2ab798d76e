//go:build !slim

package worker_test

import (
	"crypto/ed25519"
	"encoding/base64"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// rotatingIssuer is the issuer of realm r. The node does not have its key yet.
type rotatingIssuer struct {
	*routertest.Cluster
	config    []route.RealmConfig
	key       ed25519.PrivateKey
	keys      []auth.TokenKey
	state     auth.RefreshState
	refreshes int
}

func newRotatingIssuer(t *testing.T) *rotatingIssuer {
	i := &rotatingIssuer{Cluster: routertest.New(t, 1, 1, 0, session.Limits{}), state: auth.RefreshPending}
	i.key = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	rules := &auth.TokenRules{Issuer: "i", Lifetime: time.Hour, AuthIDClaim: "sub", Roles: []string{"customer"}}
	realm, err := auth.NewRealm(auth.RealmConfig{Name: "r", Anonymous: true, TokenIssuers: auth.Issuers{{
		Verify: auth.NewVerifyFunc(rules, func() []auth.TokenKey { return i.keys }, func() time.Time {
			return time.Unix(1000, 0)
		}),
		Rules: rules, TrustsSigningKey: func(auth.KeyDigest) bool { return true },
		RefreshKeys: func() func() auth.RefreshState {
			i.refreshes++
			return func() auth.RefreshState { return i.state }
		},
	}}})
	if err != nil {
		t.Fatal(err)
	}
	i.config = []route.RealmConfig{{Name: "r", Auth: realm}}
	i.Nodes[0].Reload(i.config)
	return i
}

const newKeyHeader, newKeyClaims = `{"alg":"EdDSA","kid":"new"}`, `{"iss":"i","sub":"zoe","exp":2000}`

func (i *rotatingIssuer) token(header, claims string) string {
	encode := base64.RawURLEncoding.EncodeToString
	text := encode([]byte(header)) + "." + encode([]byte(claims))
	return text + "." + encode(ed25519.Sign(i.key, []byte(text)))
}

func (i *rotatingIssuer) login(header, claims string) *routertest.Client {
	c := i.Connect("zoe", 0, 0, wamp.JSON, 0)
	i.SendAndSettle(c, `[1,"r",{"roles":{"subscriber":{},"caller":{}},"authmethods":["ticket"]}]`)
	c.Received = nil
	i.SendAndSettle(c, `[5,"`+i.token(header, claims)+`",{}]`)
	return c
}

func (i *rotatingIssuer) publishKey() { i.keys = []auth.TokenKey{{ID: "new", Key: i.key.Public()}} }

func (i *rotatingIssuer) advance(d time.Duration) {
	i.Now += int64(d)
	i.FeedAllWorkers(worker.Input{Kind: worker.InTick})
	i.Settle()
}

func TestLoginWaitsForIssuerKeys(t *testing.T) {
	for name, c := range map[string]struct {
		then func(*rotatingIssuer)
		want string
	}{
		"the key arrives":     {(*rotatingIssuer).publishKey, `[33,7,`},
		"the issuer lacks it": {func(i *rotatingIssuer) { i.state = auth.RefreshDone }, wamp.ErrAuthenticationDenied},
		"the fetch fails":     {func(i *rotatingIssuer) { i.state = auth.RefreshFailed }, wamp.ErrUnavailable},
		"the fetch stalls":    {func(i *rotatingIssuer) { i.advance(3 * time.Second) }, wamp.ErrUnavailable},
		"the node reloads": {func(i *rotatingIssuer) {
			i.publishKey()
			i.Nodes[0].Reload(i.config)
		}, wamp.ErrUnavailable},
		"another key has its kid": {func(i *rotatingIssuer) {
			i.keys = []auth.TokenKey{{ID: "new", Key: otherTokenKey}}
			i.state = auth.RefreshDone
		}, wamp.ErrAuthenticationDenied},
	} {
		t.Run(name, func(t *testing.T) {
			i := newRotatingIssuer(t)
			zoe := i.login(newKeyHeader, newKeyClaims)
			gone := i.login(newKeyHeader, newKeyClaims)
			i.SendAndSettle(zoe, `[32,7,{},"a.b"]`) // sent ahead of WELCOME
			i.Disconnect(gone)
			other := i.Join("other", 0, 0, wamp.JSON)
			i.SendAndSettle(other, `[32,1,{},"a.c"]`)
			i.advance(time.Second)
			if !zoe.Paused || len(zoe.Received) != 1 || len(other.Received) != 1 {
				t.Fatalf("during the fetch the login got %q, and another session %q", zoe.Received, other.Received)
			}
			c.then(i)
			i.advance(time.Second)
			if !strings.Contains(strings.Join(zoe.Received, " "), c.want) {
				t.Errorf("got %q, want %s", zoe.Received, c.want)
			}
			i.DisconnectAll()
			i.ExpectNoStateLeft()
		})
	}
}

func TestRenewalWithUnknownKeyCanBeRetried(t *testing.T) {
	i := newRotatingIssuer(t)
	i.keys = []auth.TokenKey{{ID: "old", Key: i.key.Public()}}
	zoe := i.login(`{"alg":"EdDSA","kid":"old"}`, newKeyClaims)
	for _, want := range []string{wamp.ErrUnavailable, "expires_in"} {
		zoe.Received = nil
		i.SendAndSettle(zoe, `[48,1,{},"`+wamp.ProcedureRenew+`",["`+i.token(newKeyHeader, newKeyClaims)+`"]]`)
		if len(zoe.Received) != 1 || !strings.Contains(zoe.Received[0], want) || i.refreshes != 1 {
			t.Fatalf("got %q after %d fetches, want %s", zoe.Received, i.refreshes, want)
		}
		i.publishKey()
	}
}

var otherTokenKey = ed25519.NewKeyFromSeed([]byte(strings.Repeat("o", ed25519.SeedSize))).Public()

func TestInvalidTokensCauseNoFetch(t *testing.T) {
	i := newRotatingIssuer(t)
	for _, c := range [][2]string{
		{`{"alg":"none"}`, newKeyClaims},
		{`{"alg":"HS256","kid":"new"}`, newKeyClaims},
		{`{"alg":"EdDSA","crit":["x"]}`, newKeyClaims},
		{newKeyHeader, `{"iss":"j","sub":"zoe","exp":2000}`},
		{newKeyHeader, `{"iss":"i","sub":"zoe","exp":10}`},
		{newKeyHeader, `{"iss":"i","sub":"zoe"}`},
	} {
		if got := strings.Join(i.login(c[0], c[1]).Received, " "); !strings.Contains(got,
			wamp.ErrAuthenticationDenied) || i.refreshes != 0 {
			t.Errorf("%s: %s after %d fetches", c, got, i.refreshes)
		}
	}
}

func TestLoginsThatWaitForKeysAreLimited(t *testing.T) {
	i := newRotatingIssuer(t)
	for range worker.MaxCallouts / 2 {
		if c := i.login(newKeyHeader, newKeyClaims); !c.Paused {
			t.Fatalf("below the limit: %q", c.Received)
		}
	}
	if got := strings.Join(i.login(newKeyHeader, newKeyClaims).Received, " "); !strings.Contains(got,
		wamp.ErrUnavailable) {
		t.Errorf("above the limit: %q", got)
	}
}
