package node

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

const refusalConfig = `
jwt: {secret: "` + revocationSecret + `", role: member, authid_prefix: "c:"}
unlisted_roles: allow
users:
  - {authid: member, role: member, ticket: sesame}
  - {authid: asked, role: asked, ticket: sesame}
  - {authid: unlisted, role: unlisted, ticket: sesame}
  - {authid: exact, role: exact, ticket: sesame}
  - {authid: revoke, role: member, ticket: sesame}
  - {authid: victim, role: member, ticket: sesame}
roles:
  member:
    - {uri: kleeblatt., match: prefix, allow: call}
    - {uri: kleeblatt.user., match: prefix, allow: [call, subscribe]}
    - {uri: kleeblatt.user.revoke, match: prefix, allow: call}
    - {uri: kleeblatt..revoke, match: wildcard, allow: call}
    - {template: "kleeblatt.user.{authid}", allow: call}
    - {template: "room.{claim.rooms}", allow: subscribe}
  asked: {authorizer: {procedure: com.example.authorize}}
  exact:
    - {uri: kleeblatt.user.revoke, allow: call}
    - {uri: kleeblatt.token.revoke, allow: call}
    - {template: "kleeblatt.user.{authid}", allow: call}
`

func TestRefusalsNameTheRemedy(t *testing.T) {
	t.Parallel()
	n := runCluster(t, 1, "--config", configFile(t, refusalConfig),
		"--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1")[0]
	expect := func(user, procedure, arg string, status int, text string) {
		t.Helper()
		body := fmt.Sprintf(`{"procedure":%q,"args":[%q]}`, procedure, arg)
		if got, response := postTo(t, n, "/call", body, func(r *http.Request) {
			r.SetBasicAuth(user, "sesame")
		}); got != status || !strings.Contains(response, text) {
			t.Errorf("%s calls %s: got %d %s, want %d %s", user, procedure, got, response, status, text)
		}
	}
	for _, procedure := range []string{"kleeblatt.user.revoke", "kleeblatt.token.revoke"} {
		for _, user := range []string{"member", "revoke", "asked", "unlisted"} {
			expect(user, procedure, "c:joe", http.StatusForbidden, "add the rule {uri: "+procedure+", allow: call}")
		}
		expect("exact", procedure, "c:joe", http.StatusOK, `"confirmed":1`)
		expect("member", "kleeblatt.cluster.explain", procedure, http.StatusOK,
			`"exact","scope":"global","allow":["call"]`)
	}
	expect("member", "kleeblatt.cluster.explain", "kleeblatt.user.revoke", http.StatusOK,
		`"member","scope":"global","allow":["subscribe"],"per_user":[]`)
	expect("member", "kleeblatt.cluster.explain", "kleeblatt.user.revoke", http.StatusOK,
		`"authorizer":["register","publish","subscribe"]`)
	expect("member", "kleeblatt.user.list", "", http.StatusOK, "")
	// a configured user has no prefix
	expect("exact", "kleeblatt.user.revoke", "victim", http.StatusOK, `"confirmed":1`)
	expect("member", "kleeblatt.presence.list", "room.red", http.StatusForbidden,
		`needs the right to subscribe to \"room.red\"`)
	expect("member", "kleeblatt.presence.list", "room.red", http.StatusForbidden, `claim \"rooms\" is missing`)
}
