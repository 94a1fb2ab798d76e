//go:build unix

package proxies

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// crossbarWithTwoPorts has a port with a login, and one on which anonymous clients may do
// everything.
const crossbarWithTwoPorts = `{"version": 2, "workers": [{"type": "router",
  "realms": [{"name": "shop", "roles": [
    {"name": "clerk", "permissions": [{"uri": "shop.*", "allow": {"call": true}}]},
    {"name": "anonymous", "permissions": [
      {"uri": "*", "allow": {"call": true, "register": true, "publish": true, "subscribe": true}}]}]}],
  "transports": [
    {"type": "web", "endpoint": {"type": "tcp", "interface": "127.0.0.1", "port": %d}, "paths": {
      "wamp": {"type": "websocket",
        "auth": {"wampcra": {"type": "static", "users": {"joe": {"secret": "pencil", "role": "clerk"}}}}}}},
    {"type": "web", "endpoint": {"type": "tcp", "interface": "127.0.0.1", "port": %d}, "paths": {
      "ws": {"type": "websocket"},
      "call": {"type": "caller", "realm": "shop", "role": "anonymous"}}}]}]}`

// TestNginxAndNodesFromCrossbar runs the commands that init --crossbar prints, with its nginx.conf
// in front. Clients keep Crossbar's URLs and logins, also after a node has crashed.
func TestNginxAndNodesFromCrossbar(t *testing.T) {
	d := e2e.NewDemo(t)
	public, internal := ports.New(t), ports.New(t)
	original := testutil.TempFile(t, "config.json", fmt.Sprintf(crossbarWithTwoPorts, public, internal))
	publicURL := fmt.Sprintf("ws://127.0.0.1:%d/wamp/", public) // Crossbar and the nodes ignore a final slash
	internalURL := fmt.Sprintf("ws://127.0.0.1:%d/ws", internal)

	// The six listeners get the first six of the demo's ports that gossip leaves free.
	dir := t.TempDir()
	out, _ := e2e.Output(t, "init", dir, "--crossbar", original, "--admin-port", strconv.Itoa(d.Port+3),
		"--gossip-port", strconv.Itoa(d.Port+6), "--port", strconv.Itoa(d.Port))

	c := &e2e.Cluster{T: t}
	for i, args := range e2e.PrintedCommands(out, "serve") {
		p := &e2e.Node{T: t, Name: args[2], Admin: "127.0.0.1:" + strconv.Itoa(d.Port+3+i), Temp: t.TempDir()}
		p.Run(append([]string{"sh", "-c", `cd "$0" && exec "$@"`, dir, e2e.Built(t, e2e.Build)}, args...))
		c.Nodes = append(c.Nodes, p)
	}
	c.AwaitMesh()
	e2e.StartNginx(t, e2e.ReadFile(t, dir+"/nginx.conf")+"server { listen 80; }\n")

	if session, err := client.Dial(t.Context(), client.Config{Realm: "shop", URLs: []string{publicURL}}); err == nil {
		session.Close()
		t.Error("an anonymous client has joined on the port that needs a login")
	}

	joe := &auth.Credentials{Method: auth.MethodCRA, AuthID: "joe", Secret: auth.Secret("pencil")}
	expectCalls := func(procedure string) {
		e2e.Register(t, e2e.Connect(t, client.Config{Realm: "shop"}, internalURL), procedure, wamp.Single, "open")

		got, err := e2e.Call(t, e2e.Connect(t, client.Config{Realm: "shop", Credentials: joe}, publicURL), procedure)
		if err != nil || got != `["open"]` {
			t.Errorf("calling %s over WebSocket: got %s and the error %v", procedure, got, err)
		}

		response, err := http.Post(fmt.Sprintf("http://127.0.0.1:%d/call/", internal), "application/json",
			strings.NewReader(fmt.Sprintf(`{"procedure":%q}`, procedure)))
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if body, _ := io.ReadAll(response.Body); !strings.Contains(string(body), `["open"]`) {
			t.Errorf("calling %s over HTTP: got %s", procedure, body)
		}
	}

	expectCalls("shop.before")
	c.Nodes[0].Kill()
	expectCalls("shop.after")
}
