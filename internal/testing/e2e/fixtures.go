package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/testutil"
)

// DurableRealm is a value of --realm whose retained events never expire.
const DurableRealm = "realm1,durable,retain-for=never"

// MemoryRealm is a value of --realm with which a node stores nothing, although it has a data
// directory.
const MemoryRealm = "realm1,durable=no"

// The settings of the chat example in tests.
const (
	ChatSecret = "a secret for the tests of the chat example"
	// ChatLifetime is also how long a session lasts without renewal, because the example sets no
	// leeway.
	ChatLifetime = 4 * time.Second
)

// The credentials of a node with DebugFlags.
const (
	debugSecret   = "a secret that has at least 32 bytes"
	DebugFull     = "a-token-with-full-access"
	DebugReadOnly = "a-token-that-only-reads"
	DebugIssuer   = "https://login.example/shop"
)

// DebugFlags configure a node with both kinds of admin token, JSON Web Tokens and histories.
func DebugFlags(t *testing.T) []string {
	return []string{
		"--admin-token-file",
		testutil.TempFile(t, "tokens", "anna full "+DebugFull+"\nprometheus read-only "+DebugReadOnly+"\n"),
		"--history", "realm1,app.,match=prefix", "--history", "realm1,chat.,match=prefix,per_topic=2",
		"--config", testutil.TempFile(t,
			"node.yaml", fmt.Sprintf("jwt: {secret: %q, issuer: %q, audience: kleeblatt, roles: [app]}\n"+
				"roles: {app: [{uri: \"\", match: prefix, allow: [call, register, publish, subscribe]}]}\n",
				debugSecret,
				DebugIssuer)),
	}
}

// DebugLogin connects a user with a JSON Web Token.
func DebugLogin(t *testing.T, url, user string, expires time.Time) *client.Client {
	t.Helper()
	claims := jwt.MapClaims{"sub": user, "role": "app", "iss": DebugIssuer, "aud": "kleeblatt", "exp": expires.Unix()}
	token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(debugSecret))
	if err != nil {
		t.Fatal(err)
	}
	return Connect(t, client.Config{
		Credentials: &auth.Credentials{Method: auth.MethodTicket, AuthID: user, Secret: auth.Secret(token)},
	}, url)
}

// FillTopic makes c a member of a topic, and publishes three retained events.
func FillTopic(t *testing.T, c *client.Client, topic, text string) {
	t.Helper()
	if _, err := c.JoinRoom(t.Context(), topic, client.Payload{}, func([]client.Member, client.Change) {}); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if _, err := c.Publish(t.Context(), topic, client.Args(text),
			&client.PublishOptions{Acknowledge: true, Retain: true}); err != nil {
			t.Fatal(err)
		}
	}
}

// The settings of a node with histories, tokens and revocations. ArchiveToken is its admin token.
const (
	ArchiveSecret = "a secret of at least thirty-two bytes"
	ArchiveToken  = "0123456789abcdef0123456789abcdef"
	ArchiveRooms  = 32
	ArchiveConfig = `
jwt: {secret: "` + ArchiveSecret + `", role: app}
anonymous: app
roles:
  app:
    - {uri: com., match: prefix, allow: [publish, subscribe]}
    - {uri: wamp.subscription., match: prefix, allow: call}
    - {uri: kleeblatt.user.revoke, allow: call}
history:
  - realm1,com.log,events=100000,bytes=8MiB
  - realm1,com.room.,match=prefix,per_topic=1000
  - realm1,com.short,per_topic=2
`
)
