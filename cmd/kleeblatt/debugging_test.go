//go:build unix

package main

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/testutil"

	"github.com/golang-jwt/jwt/v5"
)

const (
	debugSecret   = "a secret that has at least 32 bytes"
	debugFull     = "a-token-with-full-access"
	debugReadOnly = "a-token-that-only-reads"
	debugIssuer   = "https://login.example/shop"
)

// debugFlags configure a node with both kinds of admin token, JSON Web Tokens and histories.
func debugFlags(t *testing.T) []string {
	return []string{
		"--admin-token-file", testutil.TempFile(t, "tokens", "anna full "+debugFull+"\nprometheus read-only "+debugReadOnly+"\n"),
		"--history", "realm1,app.,match=prefix", "--history", "realm1,chat.,match=prefix,per_topic=2",
		"--config", testutil.TempFile(t, "node.yaml", fmt.Sprintf("jwt: {secret: %q, issuer: %q, audience: kleeblatt, roles: [app]}\n"+
			"roles: {app: [{uri: \"\", match: prefix, allow: [call, register, publish, subscribe]}]}\n", debugSecret, debugIssuer)),
	}
}

// debugLogin connects a user with a JSON Web Token.
func debugLogin(t *testing.T, url, user string, expires time.Time) *client.Client {
	t.Helper()
	claims := jwt.MapClaims{"sub": user, "role": "app", "iss": debugIssuer, "aud": "kleeblatt", "exp": expires.Unix()}
	token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(debugSecret))
	if err != nil {
		t.Fatal(err)
	}
	return connect(t, client.Config{Credentials: &auth.Credentials{Method: auth.MethodTicket, AuthID: user, Secret: auth.Secret(token)}}, url)
}

// fillTopic makes c a member of a topic, and publishes three retained events.
func fillTopic(t *testing.T, c *client.Client, topic, text string) {
	t.Helper()
	if _, err := c.JoinRoom(t.Context(), topic, client.Payload{}, func([]client.Member, client.Change) {}); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if _, err := c.Publish(t.Context(), topic, client.Args(text), &client.PublishOptions{Acknowledge: true, Retain: true}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDebuggingWithAdminTokens(t *testing.T) {
	sockets(t)
	n := operated(t, "n1", debugFlags(t)...)
	as := func(token string, words ...string) string {
		return does(t, append(words, "--admin", n.AdminAddr(), "--token-file", testutil.TempFile(t, "token", token))...)
	}
	expires := time.Now().Add(10 * time.Minute)
	ann := debugLogin(t, n.URLs()[0], "ann", expires)

	expectPatterns(t, as(debugReadOnly, "sessions", strconv.FormatUint(ann.SessionID(), 10)),
		`issuer +`+regexp.QuoteMeta(debugIssuer), `expires +`+expires.Format(time.DateTime))

	fillTopic(t, ann, "app.other", "other")
	for topic, history := range map[string]string{"app.news": `events: 3, .* in prefix "app."`, "chat.room": `events: 2, .* in exact "chat.room"`} {
		fillTopic(t, ann, topic, "private \u202e")
		eventually(t, "the history has the events", func() bool { return regexp.MustCompile(history).MatchString(as(debugFull, "explain", topic)) })
		expectPatterns(t, as(debugFull, "explain", topic), `a call goes to`, `members +1\n`, `retained +\d+ B, published`, `payload .*private \\+u202e`)
		if out := as(debugReadOnly, "explain", "-o", "json", topic); strings.Contains(out, "private") || !strings.Contains(out, `"topic":{"members":1,`) {
			t.Errorf("a read-only token gets %s", out)
		}
	}
	expectPatterns(t, does(t, "explain", "--admin", "n1", "unused"), `members +0\n +history +none\n +retained +none`)
	declines(t, "choose another with --realm", "explain", "--admin", "n1", "--realm", "unknown", "app.news")
	declines(t, "needs no --url", "explain", "--admin", "n1", "--url", n.URLs()[0], "app.news")
	declines(t, "with --admin NODE", "explain", "--url", n.URLs()[0], "app.news")

	if _, err := ann.Register(t.Context(), "app.charge", nil, func(context.Context, *client.Invocation) (client.Payload, error) {
		return client.Payload{}, &client.Error{URI: "app.declined", Payload: client.Args("private \x1b[2J")}
	}); err != nil {
		t.Fatal(err)
	}
	bob := debugLogin(t, n.URLs()[0], "bob", expires)
	for range 3 {
		if _, err := call(t, bob, "app.charge"); err == nil {
			t.Fatal("the call has succeeded")
		}
	}
	expectPatterns(t, as(debugReadOnly, "explain", "--user", "bob", "app.charge"), `^would call: `)
	for _, out := range []string{as(debugFull, "top"), does(t, "top")} {
		expectPatterns(t, out, `latest error \d+ s ago, called by bob \(session \d+ on n1\): app.declined: private \\u001b\[2J`)
	}
	if out := as(debugReadOnly, "top", "-o", "json"); strings.Contains(out, "private") || strings.Contains(out, "latest_error") || !strings.Contains(out, "app.declined") {
		t.Errorf("a read-only token gets %s", out)
	}
}
