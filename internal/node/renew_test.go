//go:build !slim

package node

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
)

func runWithTemplates(t *testing.T) *Node {
	keys := filepath.Join(t.TempDir(), "keys.json")
	showKeys(t, keys, 1)
	n, _ := runLogged(t, embedderSettings{}, "--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1", "--history",
		"realm1,room.red", "--config", configFile(t, `
jwt: {keys: `+keys+`, issuer: shop, audience: kleeblatt, role: customer}
roles: {customer: [{template: "room.{claim.room}", allow: [publish, subscribe]}]}
`))
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	return n
}

func roomToken(room string) string {
	text := web64([]byte(`{"alg":"EdDSA","kid":"k1"}`)) + "." + web64(fmt.Appendf(nil,
		`{"iss":"shop","aud":"kleeblatt","sub":"zoe","room":%q,"exp":%d}`, room, time.Now().Add(time.Hour).Unix()))
	return text + "." + web64(ed25519.Sign(signer(1), []byte(text)))
}

// The bridge reuses sessions, but never for another token of the same user.
func TestBridgeAppliesTheClaimsOfEachToken(t *testing.T) {
	t.Parallel()
	n := runWithTemplates(t)
	red := roomToken("red")
	blue := roomToken("blue")
	for _, token := range []string{red, blue, red} {
		status, _ := postToBridge(t, n, "/publish", token, `{"topic":"room.red"}`)
		if want := map[string]int{red: http.StatusOK, blue: http.StatusForbidden}[token]; status != want {
			t.Errorf("got %d, want %d", status, want)
		}
	}
}

func TestHistoryFollowsTheLatestToken(t *testing.T) {
	t.Parallel()
	n := runWithTemplates(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	zoe := joinAs(t, n, "zoe", roomToken("red"))
	var id uint64
	eventually(t, "the history has a subscription", func() bool {
		if e := n.realms.Get("realm1").Cell.Load().Broker.Get(topics.Key{Topic: "room.red"}); e != nil {
			id = e.ID
		}
		return id != 0
	})
	for _, room := range []string{"blue", "red"} {
		if _, err := zoe.Call(ctx, wamp.ProcedureRenew, wampclient.Args(roomToken(room)), nil); err != nil {
			t.Fatal(err)
		}
		_, err := zoe.Call(ctx, wamp.ProcedureGetEvents, wampclient.Args(id), nil)
		if wampclient.HasURI(err, wamp.ErrNotAuthorized) != (room == "blue") {
			t.Errorf("the history of room.red with a token for %s: %v", room, err)
		}
	}
}

func TestRevokedTokenCannotRenew(t *testing.T) {
	t.Parallel()
	n := runCluster(t, 1, "--config", configFile(t, revocationConfig))[0]
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	ann := joinAs(t, n, "ann", issueToken("ann", "first"))
	if _, err := joinAs(t, n, "backend", "sesame").Call(ctx, wamp.ProcedureRevokeToken, wampclient.Args("stolen"),
		nil); err != nil {
		t.Fatal(err)
	}
	if _, err := ann.Call(ctx, wamp.ProcedureRenew, wampclient.Args(issueToken("ann", "stolen")),
		nil); !wampclient.HasURI(err, wamp.ErrRevoked) {
		t.Errorf("a renewal with a revoked token: %v", err)
	}
	if _, err := ann.Call(ctx, wamp.ProcedureRenew, wampclient.Args(issueToken("ann", "second")), nil); err != nil {
		t.Errorf("a renewal with another token: %v", err)
	}
}
