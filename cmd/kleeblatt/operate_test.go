//go:build unix

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/node"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/node/reload"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
)

// operated starts a node with an admin socket in the directory that sockets has set. That setting
// is global, so these tests cannot run in parallel.
func operated(t *testing.T, name string, words ...string) *node.Node {
	t.Helper()
	return nodetest.Start(t, append([]string{
		"--name", name, "--listen", "ws://127.0.0.1:0/ws", "--gossip", "127.0.0.1:0", "--link", "127.0.0.1:0",
		"--workers", "2", "--admin", "127.0.0.1:0",
	}, words...)...)
}

// sockets gives the test a private socket directory, so that its commands cannot reach other nodes
// on this machine.
func sockets(t *testing.T) (folder string) {
	t.Helper()
	place := platform.SocketDir(t)
	t.Setenv("XDG_RUNTIME_DIR", place)
	folder = filepath.Join(place, "kleeblatt")
	usual := socketFolders
	socketFolders = func() []string { return []string{folder} }
	t.Cleanup(func() { socketFolders = usual })
	return folder
}

// does runs a command that must succeed, and returns its output.
func does(t *testing.T, words ...string) string {
	t.Helper()
	status, out, complaints := ask(t.Context(), words...)
	if status != exitOK {
		t.Errorf("%q: status %d: %s", words, status, complaints)
	}
	return out
}

// declines runs a command that must fail with an error that contains why.
func declines(t *testing.T, why string, words ...string) {
	t.Helper()
	status, out, complaints := ask(t.Context(), words...)
	if status == exitOK || out != "" || !strings.Contains(complaints, why) {
		t.Errorf("%q: status %d, %q, %q lacks %q", words, status, out, complaints, why)
	}
}

// On the node's machine, the user that runs the node needs neither an address nor a token.
func TestOperateBySocket(t *testing.T) {
	folder := sockets(t)
	n := operated(t, "n1")
	socket := filepath.Join(folder, "kleeblatt-n1.sock")
	if info, err := os.Stat(socket); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("the socket is %v, %v", info, err)
	}
	c := e2e.Connect(t, client.Config{NoReconnect: true}, n.URLs()[0])
	id := strconv.FormatUint(c.SessionID(), 10)
	for _, words := range [][]string{
		{"sessions"}, {"sessions", "n1", "websocket"}, {"sessions", "--admin", "n1", id, "n1"},
		{"sessions", "--admin", socket},
	} {
		if out := does(t, words...); !strings.Contains(out, id+"  ") || strings.Count(out, "\n") != 2 {
			t.Errorf("%q prints\n%s", words, out)
		}
	}
	if out := does(t, "sessions", "-o", "json", "nobody"); out != `{"sessions":[],"more":false}`+"\n" {
		t.Errorf("an empty result is printed as %s", out)
	}
	does(t, "end", "--reason", "too loud", id)
	e2e.Eventually(t, "the session ends", func() bool { return c.SessionID() == 0 })
	declines(t, "session "+id+" does not exist", "end", id)

	n.OnReload(func() (admin.Reloaded, error) { return admin.Reloaded{}, errors.New("k.yaml:3: unknown key lisen") })
	declines(t, "k.yaml:3: unknown key lisen", "reload")
	n.OnReload(func() (admin.Reloaded, error) { return admin.Reloaded{}, nil })
	if out := does(t, "reload"); !strings.Contains(out, "The node reloaded") {
		t.Errorf("reload prints %q", out)
	}
	const gossip = "--gossip=127.0.0.1:0" // the node's own, or the first rules would need a restart
	started, err := config.Parse([]string{gossip})
	if err != nil {
		t.Fatal(err)
	}
	reload.New(reload.Config{Node: n, StartupConfig: &started, Log: slog.New(slog.DiscardHandler),
		ReadConfig: func() (config.Config, error) {
			return config.Parse([]string{gossip, "--history", "realm1,room", "--unlisted-roles", "refuse"})
		}})
	if out := does(t, "reload"); !strings.Contains(out, "realms, history") || !strings.Contains(out, "\nwarning: ") {
		t.Errorf("a reload with a warning prints %q", out)
	}
	declines(t, "no unreachable node has that name", "forget", "n7")
	declines(t, "no local node named n7 (local nodes: n1)", "drain", "--admin", "n7")

	operated(t, "n2")
	declines(t, "--admin n1, or n2", "drain")
	n.Close()
	if _, err := os.Stat(socket); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the socket is left behind: %v", err)
	}
	if out := does(t, "sessions"); !strings.HasPrefix(out, "SESSION") {
		t.Errorf("with one node left, sessions prints %q", out)
	}
}

// A node replaces the stale socket that a killed node of the same name has left.
func TestOperateAfterAKill(t *testing.T) {
	folder := sockets(t)
	if err := os.Mkdir(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	left, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(folder, "kleeblatt-n1.sock"), Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	left.SetUnlinkOnClose(false)
	left.Close()
	operated(t, "n1")
	does(t, "sessions")
}

// The admin port accepts operator commands only with a valid token.
func TestOperateByToken(t *testing.T) {
	sockets(t)
	const second = "the second token of this node\n"
	file := testutil.TempFile(t, "token", "the first token of this node\n")
	other := testutil.TempFile(t, "token", second)
	port := ports.Address(t)
	operated(t, "n1", "--admin", port, "--admin-token-file", file)
	does(t, "sessions", "--admin", port, "--token-file", file)
	declines(t, "requires a token", "sessions", "--admin", port)
	declines(t, "rejected the token", "drain", "--admin", port, "--token-file", other)
	testutil.WriteFile(t, file, second)
	does(t, "sessions", "--admin", port, "--token-file", other)
	testutil.WriteFile(t, file, "short\n")
	declines(t, "rejected the token", "sessions", "--admin", port, "--token-file", other)
	declines(t, "needs at least 16", "sessions", "--admin", port, "--token-file", file)
	if err := (&adminClient{url: "http://192.0.2.1:9090"}).loadToken(other); err == nil ||
		!strings.Contains(err.Error(), "use https://192.0.2.1:9090") {
		t.Errorf("the token would be sent to a remote host without TLS: %v", err)
	}
	if got := statusOf(t, http.DefaultClient, "http://"+port+"/cluster"); got != http.StatusOK {
		t.Errorf("/cluster on loopback needs no token, but returned %d", got)
	}
}

// A non-loopback admin port uses HTTPS, and serves only health checks without the token. Health
// checks also have a separate port.
func TestOperateOverTLS(t *testing.T) {
	sockets(t)
	dir := platform.SocketDir(t)
	c := certs.Loopback()
	cert, key, err := c.Write(dir, "node")
	if err != nil {
		t.Fatal(err)
	}
	token := testutil.TempFile(t, "token", "a token of thirty bytes or more")
	_, number, _ := net.SplitHostPort(ports.Address(t))
	health := ports.Address(t)
	operated(t, "n1", "--admin", "0.0.0.0:"+number, "--admin-token-file", token, "--cert", cert, "--key", key,
		"--health", health)
	address := "https://127.0.0.1:" + number
	does(t, "status", "--admin", address, "--ca", cert, "--token-file", token)
	does(t, "sessions", "--admin", address, "--ca", cert, "--token-file", token)
	declines(t, "requires a token", "status", "--admin", address, "--ca", cert)

	web := &http.Client{
		Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: c.Pool()}},
	}
	for url, want := range map[string]int{
		address + "/livez": 200, address + "/readyz": 200, address + "/metrics": 401, address + "/cluster": 401,
		address + "/sessions":         401,
		"http://" + health + "/livez": 200, "http://" + health + "/readyz": 200, "http://" + health + "/metrics": 404,
		"http://" + health + "/": 404,
	} {
		if got := statusOf(t, web, url); got != want {
			t.Errorf("%s: %d, want %d", url, got, want)
		}
	}
}

func statusOf(t *testing.T, web *http.Client, url string) int {
	t.Helper()
	answer, err := web.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
	return answer.StatusCode
}

// A drain lets calls finish and disconnects the clients, and then the node exits.
func TestOperateDrain(t *testing.T) {
	sockets(t)
	n := operated(t, "n1", "--drain-timeout", e2e.Patience.String())
	ended := make(chan error, 1)
	go func() { ended <- n.Serve(t.Context()) }()
	callee := e2e.Connect(t, client.Config{NoReconnect: true}, n.URLs()[0])
	caller := e2e.Connect(t, client.Config{NoReconnect: true}, n.URLs()[0])
	began := make(chan struct{})
	finish := make(chan struct{})
	ctx, cancel := e2e.Context(t)
	defer cancel()
	_, err := callee.Register(ctx, "com.slow", nil, func(context.Context, *client.Invocation) (client.Payload, error) {
		close(began)
		<-finish
		return client.Args("done"), nil
	})
	if err != nil {
		t.Fatal(err)
	}
	result := make(chan string, 1)
	go func() {
		got, err := e2e.Call(t, caller, "com.slow")
		if err != nil {
			got = err.Error()
		}
		result <- got
	}()
	<-began
	if out := does(t, "drain"); !strings.Contains(out, "draining") {
		t.Errorf("drain prints %q", out)
	}
	e2e.Eventually(t, "the node is not ready", func() bool { return !n.Status().Ready })
	close(finish)
	if got := <-result; !strings.Contains(got, "done") {
		t.Errorf("the call in flight ended with %s", got)
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
	e2e.Eventually(t, "both clients are disconnected", func() bool {
		return caller.SessionID() == 0 && callee.SessionID() == 0
	})
}

func TestOperateUsageErrors(t *testing.T) {
	for _, line := range []string{
		"reload now", "drain now", "forget", "forget a b", "end", "end joe", "end -- -1", "sessions -o xml",
	} {
		status, out, complaints := ask(t.Context(), strings.Fields(line)...)
		if status != exitUsage || out != "" || complaints == "" {
			t.Errorf("%q: status %d, out %q, complaints %q", line, status, out, complaints)
		}
	}
}

// The status command falls back to the node's socket if the default address does not respond, but
// not if an address was given.
func TestStatusBySocket(t *testing.T) {
	sockets(t)
	operated(t, "n1")
	for given, found := range map[bool]bool{false: true, true: false} {
		answer, err := fetchStatus(t.Context(), adminAPIFlags{address: ports.Address(t)}, given)
		if (err == nil) != found || (found && !strings.Contains(string(answer), `"node":"n1"`)) {
			t.Errorf("given %v: %s, %v", given, answer, err)
		}
	}
}

// Client-supplied text is escaped before it is written to a terminal.
func TestVisible(t *testing.T) {
	for text, want := range map[string]string{
		"joe": "joe", "jörg 1": "jörg 1", "a\x1b[2Jb": `"a\x1b[2Jb"`, "a\tb": `"a\tb"`, "a\u202eb": `"a\u202eb"`,
		"a\nb": `"a\nb"`, "": "",
	} {
		if got := escapeNonGraphic(text); got != want || regexp.MustCompile(`[\x00-\x1f]`).MatchString(got) {
			t.Errorf("%q is shown as %s", text, got)
		}
	}
}

// Production and staging share a machine, and both have a node n1.
func TestCommandsRefuseAnAmbiguousName(t *testing.T) {
	folder := sockets(t)
	production := filepath.Join(folder, "kleeblatt-n1.sock")
	staging := filepath.Join(folder, "kleeblatt-n1@2.sock")
	first := operated(t, "n1", "--realm", "production")
	second := operated(t, "n1", "--realm", "staging")

	for _, command := range []string{
		"drain", "reload", "wait", "sessions", "tail", "top", "forget n2", "end 1", "retained list",
		"history list app.", "backup " + filepath.Join(t.TempDir(), "backup.db"),
	} {
		for _, words := range [][]string{strings.Fields(command), append(strings.Fields(command), "--admin", "n1")} {
			declines(t, production, words...)
			declines(t, staging, words...)
		}
	}
	declines(t, staging, "status", "--admin", "n1")
	declines(t, staging, "explain", "--admin", "n1", "app.news")
	does(t, "explain", "--admin", staging, "--realm", "staging", "app.news")

	second.Close()
	does(t, "explain", "--admin", "n1", "--realm", "production", "app.news")

	// The file of this node is n1.yaml too.
	operated(t, "n1.staging.example")
	declines(t, production+", or n1.staging.example", "drain", "--admin", "n1")
	first.Close()
	declines(t, "no local node named n1 (local nodes: n1.staging.example)", "drain", "--admin", "n1")
}
