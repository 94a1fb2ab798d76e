package node

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"kleeblatt/internal/ops/metaapi"
)

const historyClearConfig = `
realms: {realm1: {}, other: {}}
history:
  - realm1,com.log
  - realm1,com.room.,match=prefix,per_topic=5
  - other,com.room.,match=prefix,per_topic=5
unlisted_roles: allow
users:
  - {authid: member, role: member, ticket: sesame}
  - {authid: clear, role: member, ticket: sesame}
  - {authid: asked, role: asked, ticket: sesame}
  - {authid: unlisted, role: unlisted, ticket: sesame}
  - {authid: moderator, role: moderator, ticket: sesame}
roles:
  member:
    - {uri: com., match: prefix, allow: [publish, subscribe]}
    - {uri: kleeblatt., match: prefix, allow: call}
    - {uri: kleeblatt.history.clear, match: prefix, allow: call}
    - {uri: kleeblatt..clear, match: wildcard, allow: call}
    - {template: "kleeblatt.history.{authid}", allow: call}
  asked: {authorizer: {procedure: com.example.authorize}}
  moderator: [{uri: kleeblatt.history.clear, allow: call}]
`

func TestHistoryClearNeedsAnExactRule(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 2, "--config", configFile(t, historyClearConfig),
		"--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1")
	post := func(user, path, body string, status int, text string) {
		t.Helper()
		got, response := postTo(t, nodes[0], path, body, func(r *http.Request) { r.SetBasicAuth(user, "sesame") })
		if got != status || !strings.Contains(response, text) {
			t.Errorf("%s posts %s: got %d %s, want %d %s", user, body, got, response, status, text)
		}
	}
	clearing := func(args string) string {
		return `{"procedure":"kleeblatt.history.clear","args":[` + args + `]}`
	}
	histories := metaapi.HistoryAdmin{
		Realms:      nodes[1].realms,
		ClusterLoop: metaapi.ClusterAdmin{RunOnClusterLoop: nodes[1].runMetaOnClusterLoop},
	}
	expect := func(realm, topic string, events int) {
		t.Helper()
		if h, err := histories.Get(realm, topic); err != nil || !h.Complete || len(h.Events) != events {
			t.Errorf("the history of %s in %s is %+v, %v, want %d events", topic, realm, h, err, events)
		}
	}
	for _, realm := range []string{"realm1", "other"} {
		for _, topic := range []string{"com.room.1", "com.room.2"} {
			post("member", "/publish?realm="+realm, fmt.Sprintf(`{"topic":%q}`, topic), http.StatusOK, "")
		}
	}
	for _, user := range []string{"member", "clear", "asked", "unlisted"} {
		post(user, "/call", clearing(`"com.room.1"`), http.StatusForbidden,
			"add the rule {uri: kleeblatt.history.clear, allow: call}")
	}
	for args, text := range map[string]string{
		``:            "invalid_argument",
		`7`:           "invalid_argument",
		`"com.room."`: "invalid_uri",
	} {
		post("moderator", "/call", clearing(args), http.StatusBadRequest, text)
	}
	for _, args := range []string{`"com.log"`, `"com.other"`} {
		post("moderator", "/call", clearing(args), http.StatusNotFound, "kleeblatt.error.no_history")
	}
	expect("realm1", "com.room.1", 1)

	post("moderator", "/call", clearing(`"com.room.1"`), http.StatusOK, "")
	expect("realm1", "com.room.1", 0)
	expect("realm1", "com.room.2", 1)
	expect("other", "com.room.1", 1)
}
