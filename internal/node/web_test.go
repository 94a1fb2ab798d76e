//go:build !slim

package node

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/wamp"
)

func postToBridge(t *testing.T, n *Node, path, token, body string) (status int, text string) {
	t.Helper()
	response, text := sendPost(t, "ws://"+n.server.Addrs()[1].String(), path, body, func(r *http.Request) {
		r.Header.Set("Authorization", "Bearer "+token)
	})
	return response.StatusCode, text
}

// A call must not change the session that later requests with the same token share.
func TestBridgeRefusesToChangeItsSession(t *testing.T) {
	t.Parallel()
	n := runWithTemplates(t)
	red := roomToken("red")
	for _, procedure := range []string{
		wamp.ProcedureRenew, wamp.ProcedureResume, wamp.ProcedureAddTestament, wamp.ProcedureFlushTestaments,
	} {
		status, text := postToBridge(t, n, "/call", red,
			fmt.Sprintf(`{"procedure":%q,"args":[%q]}`, procedure, roomToken("blue")))
		if status != http.StatusNotImplemented || !strings.Contains(text, procedure) {
			t.Errorf("calling %s over the bridge returned %d %q, want 501 with the procedure's name",
				procedure, status, text)
		}
		if strings.Contains(text, "Authorization") != (procedure == wamp.ProcedureRenew) {
			t.Errorf("%s has the wrong remedy: %s", procedure, text)
		}
	}
	if status, text := postToBridge(t, n, "/publish", red, `{"topic":"room.blue"}`); status != http.StatusForbidden {
		t.Errorf("the old token has the claims of the new one: %d %s", status, text)
	}
}

func TestBridgeRefusalsReachTheAlarm(t *testing.T) {
	t.Parallel()
	n := runWithTemplates(t)
	places := n.webHandlers.bridge.Pools()[0]
	held, err := places.Take(reserve.Owner{Realm: "realm1", User: "zoe"}, places.Size())
	if err != nil {
		t.Fatal(err)
	}
	defer held.Release()
	if status, text := postToBridge(t, n, "/publish", roomToken("red"), `{"topic":"room.red"}`); status !=
		http.StatusServiceUnavailable {
		t.Errorf("got %d %s", status, text)
	}
	if counts := n.collectTelemetry().HTTPRefusalsByLimit; !slices.Contains(counts,
		alarm.Count{Label: "bridge_requests", Value: 1}) {
		t.Errorf("the refusals are %v", counts)
	}
}

func TestBridgeRefusesAnEventThatCannotBeRetained(t *testing.T) {
	t.Parallel()
	n, _ := runWithBackend(t, backendUsers)
	large := `{"topic":"a","args":["` + strings.Repeat("x", 30<<10) + `"],"options":`
	list := `{"procedure":"kleeblatt.retained.list","args":["a"]}`

	for i, c := range []struct{ path, body, want string }{
		{"/publish", `{"topic":"a","options":{"retain":true}}`, `{"id":`},
		{"/publish", large + `{"retain":true}}`, "payload_size_exceeded"},
		{"/publish", "[" + large + `{"x_retain_for":60000}}]`, "payload_size_exceeded"},
		{"/publish", large + `{"retain":false,"x_retain_for":0}}`, `{"id":`},
		{"/call", list, `"topic":"a"`},
		{"/publish", large + `{"retain":true,"x_retain_required":false}}`, `{"id":`},
	} {
		if _, got := postTo(t, n, c.path, c.body, asBackend); !strings.Contains(got, c.want) {
			t.Errorf("request %d: got %s, want %s", i, got, c.want)
		}
	}
}

func TestBridgeNamesIgnoredKeysAndRefusesIgnoredFilters(t *testing.T) {
	t.Parallel()
	n, _ := runWithBackend(t, backendUsers)
	for _, c := range []struct{ path, body, want string }{
		{"/publish", `{"topic":"a","da\"ta":1,"options":{"ttl":1}}`, `,"ignored":["da\"ta","options.ttl"]}`},
		{"/call", `{"procedure":"wamp.session.count","data":1}`, `"kwargs":{},"ignored":["data"]}`},
		{"/publish", `{"topic":"a","options":{"eligibleAuthid":["ann"]}}`, "nothing was published"},
		{"/publish?eligible_authid=ann", `{"topic":"a"}`, "nothing was published"},
	} {
		if _, got := postTo(t, n, c.path, c.body, asBackend); !strings.Contains(got, c.want) {
			t.Errorf("%s %s: got %s, want %s", c.path, c.body, got, c.want)
		}
	}
}
