//go:build unix

package releases

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

// Beside release 0.9, long polling works on every node with sticky sessions, and between the newer
// nodes without them.
func TestLongPollingBesideNinthRelease(t *testing.T) {
	c := e2e.NewCluster(t, 3, "--longpoll", "on")
	c.Nodes[0].Program = e2e.NinthReleaseBinary
	for _, node := range c.Nodes {
		node.Start()
	}
	c.AwaitMesh()

	for _, route := range []struct{ opensAt, continuesAt int }{{0, 0}, {1, 1}, {1, 2}} {
		var opened struct{ Transport string }
		offer := postLongPoll(t, c.Nodes[route.opensAt], "open", `{"protocols":["wamp.2.json"]}`)
		if err := json.Unmarshal([]byte(offer), &opened); err != nil {
			t.Fatalf("%+v: open returned %q: %v", route, offer, err)
		}

		node := c.Nodes[route.continuesAt]
		for _, step := range []struct{ message, want string }{
			{`[1,"realm1",{"roles":{"caller":{}}}]`, "[2,"},
			{`[48,1,{},"wamp.session.count"]`, "[50,1,"},
		} {
			postLongPoll(t, node, opened.Transport+"/send", step.message)
			if got := postLongPoll(t, node, opened.Transport+"/receive", ""); !strings.HasPrefix(got, step.want) {
				t.Fatalf("%+v: the reply to %s is %q, want %s…", route, step.message, got, step.want)
			}
		}
		postLongPoll(t, node, opened.Transport+"/close", "")
	}
}

func postLongPoll(t *testing.T, node *e2e.Node, path, body string) string {
	t.Helper()
	response, err := http.Post("http://"+node.Client+"/longpoll/"+path, "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
