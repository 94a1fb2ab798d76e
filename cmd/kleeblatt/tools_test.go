package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kleeblatt/internal/node"
	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/testing/e2e"
)

// startNode runs a single node in this process.
func startNode(t *testing.T, listen string) *node.Node {
	t.Helper()
	n := nodetest.Start(t, "--listen", listen,
		"--admin", "off", "--gossip", "127.0.0.1:0", "--link", "127.0.0.1:0", "--workers", "2")
	return n
}

// tool is a long-running command, such as sub.
type tool struct {
	t        *testing.T
	out, err *bufio.Scanner
	cancel   context.CancelFunc
	status   chan int
}

func startTool(t *testing.T, words ...string) *tool {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), e2e.Patience)
	outR, outW := io.Pipe()
	errR, errW := io.Pipe()
	tl := &tool{t, bufio.NewScanner(outR), bufio.NewScanner(errR), cancel, make(chan int, 1)}
	go func() {
		tl.status <- run(ctx, words, stdio{strings.NewReader(""), outW, errW})
		outW.Close()
		errW.Close()
	}()
	t.Cleanup(func() {
		go io.Copy(io.Discard, outR)
		go io.Copy(io.Discard, errR)
		cancel()
	})
	return tl
}

// expectDiagnostic reads the next line of stderr and checks its prefix.
func (tl *tool) expectDiagnostic(begin string) {
	tl.t.Helper()
	if !tl.err.Scan() || !strings.HasPrefix(tl.err.Text(), begin) {
		tl.t.Fatalf("stderr has %q, want %q", tl.err.Text(), begin)
	}
}

// prints returns the next line of stdout.
func (tl *tool) prints() string {
	tl.t.Helper()
	if !tl.out.Scan() {
		tl.t.Fatal("the tool printed nothing more")
	}
	return tl.out.Text()
}

// ends interrupts the command and returns its exit status.
func (tl *tool) ends() int {
	go func() {
		for tl.err.Scan() {
		}
	}()
	tl.cancel()
	return <-tl.status
}

func TestTools(t *testing.T) {
	urls := startNode(t, "ws://127.0.0.1:0/ws").URLs()
	ws := urls[0]
	rs := strings.TrimSuffix(strings.Replace(ws, "ws://", "rs://", 1), "/ws")

	sub := startTool(t, "sub", "--url", ws, "--match", "prefix", "com.")
	sub.expectDiagnostic("subscribed com. at " + ws)
	status, out, complaints := ask(t.Context(), "pub", "--url", rs, "--ack", "com.x", "1", "two", `k=[null]`)
	var published struct{ Publication uint64 }
	if err := json.Unmarshal([]byte(out), &published); status != exitOK || err != nil || complaints != "" {
		t.Fatalf("pub: %d, %q, %q", status, out, complaints)
	}
	want := fmt.Sprintf(`{"topic":"com.x","args":[1,"two"],"kwargs":{"k":[null]},"publication":%d}`,
		published.Publication)
	if got := sub.prints(); got != want {
		t.Errorf("sub printed %s, want %s", got, want)
	}
	if status, out, _ := ask(t.Context(), "pub", "--url", ws, "com.y"); status != exitOK || out != "" {
		t.Errorf("pub: %d, %q", status, out)
	}
	if got := sub.prints(); !strings.HasPrefix(got, `{"topic":"com.y","args":[],"kwargs":{},`) {
		t.Errorf("sub printed %s", got)
	}
	if status := sub.ends(); status != exitOK {
		t.Errorf("sub ended with %d", status)
	}
}

func TestCallTools(t *testing.T) {
	url := startNode(t, "ws://127.0.0.1:0/ws").URLs()[0]
	startTool(t, "register", "--url", url, "p.echo", "--echo").expectDiagnostic("registered p.echo at " + url)
	startTool(t, "register", "--url", url,
		"--exec",
		`read line; case "$1" in fail) echo broken >&2; exit 3;; wait) exec sleep 60;; *) echo "$line";; esac`,
		"p.exec").
		expectDiagnostic("registered p.exec")
	for _, c := range []struct {
		line   string
		status int
		out    string
		err    string
	}{
		{`p.echo 1 k=2`, 0, `{"args":[1],"kwargs":{"k":2}}`, ""},
		{`p.echo`, 0, `{"args":[],"kwargs":{}}`, ""},
		{`p.exec a 2`, 0, `{"args":[{"procedure":"p.exec","args":["a",2],"kwargs":{}}],"kwargs":{}}`, ""},
		{`p.exec fail`, 1, "", execFailedURI + ": exit status 3"},
		{`p.nobody`, 1, "", "wamp.error.no_such_procedure"},
		{`--timeout 50ms p.exec wait`, 1, "", "wamp.error.timeout"},
	} {
		status, out, complaints := ask(t.Context(),
			append([]string{"call", "--url", url}, strings.Fields(c.line)...)...)
		if status != c.status || strings.TrimSpace(out) != c.out || !strings.Contains(complaints, c.err) {
			t.Errorf("call %s: %d, %q, %q", c.line, status, out, complaints)
		}
	}
	second := startTool(t, "register", "--url", url, "p.echo", "--echo")
	second.expectDiagnostic("kleeblatt register: wamp.error.procedure_already_exists")
	if status := <-second.status; status != exitFailed {
		t.Errorf("a second owner ended with %d", status)
	}
	shared := []string{"register", "--url", url, "--invoke", "roundrobin", "p.shared", "--echo"}
	startTool(t, shared...).expectDiagnostic("registered p.shared")
	startTool(t, shared...).expectDiagnostic("registered p.shared")
}

// TestToolsFailOver checks that sub fails over to the next URL when its node stops, and reports
// that.
func TestToolsFailOver(t *testing.T) {
	first, second := startNode(t, "ws://127.0.0.1:0/ws"), startNode(t, "ws://127.0.0.1:0/ws")
	a, b := first.URLs()[0], second.URLs()[0]
	sub := startTool(t, "sub", "--keep=false", "--url", a, "--url", b, "com.x")
	sub.expectDiagnostic("subscribed com.x at " + a)
	first.Drain()
	first.Close()
	sub.expectDiagnostic("lost connection to " + a)
	sub.expectDiagnostic("subscribed com.x at " + b)
	if status, _, complaints := ask(t.Context(), "pub", "--url", b, "com.x", "1"); status != exitOK {
		t.Fatalf("publishing on the second node exited with %d, want success: %s", status, complaints)
	}
	if got := sub.prints(); !strings.HasPrefix(got, `{"topic":"com.x","args":[1],`) {
		t.Errorf("after the failover, sub printed %s, want the event [1] on com.x", got)
	}
}

// TestToolsKeep checks that sub reports after a failover whether events may be missing.
func TestToolsKeep(t *testing.T) {
	first, second := startNode(t, "ws://127.0.0.1:0/ws"), startNode(t, "ws://127.0.0.1:0/ws")
	a, b := first.URLs()[0], second.URLs()[0]
	sub := startTool(t, "sub", "--url", a, "--url", b, "com.x")
	sub.expectDiagnostic("subscribed com.x at " + a)
	first.Close()
	for !strings.HasPrefix(sub.err.Text(), "reconnected from "+a+" to "+b+": ") {
		if !sub.err.Scan() {
			t.Fatal("sub did not report the reconnect")
		}
	}
	if status, _, complaints := ask(t.Context(), "pub", "--url", b, "com.x", "1"); status != exitOK {
		t.Fatalf("publishing on the second node exited with %d, want success: %s", status, complaints)
	}
	if got := sub.prints(); !strings.HasPrefix(got, `{"topic":"com.x","args":[1],`) {
		t.Errorf("after the reconnect, sub printed %s, want the event [1] on com.x", got)
	}
}

func TestUnreachable(t *testing.T) {
	for _, words := range [][]string{
		{"pub", "--url", "unix:///nonexistent/socket", "t"},
		{"call", "--url", "unix:///nonexistent/socket", "p"},
		{"status", "--admin", "nowhere.invalid:1"},
	} {
		if status, out, complaints := ask(t.Context(), words...); status != exitFailed || out != "" ||
			complaints == "" {
			t.Errorf("%q exited with %d, stdout %q and stderr %q, want a failure that is reported only on stderr",
				words, status, out, complaints)
		}
	}
	url := startNode(t, "ws://127.0.0.1:0/ws").URLs()[0]
	if status, _, complaints := ask(t.Context(), "sub", "--url", url, "--realm", "nowhere", "t"); status !=
		exitFailed || !strings.Contains(complaints, "wamp.error.no_such_realm") {
		t.Errorf("sub in an unknown realm exited with %d and stderr %q, want a failure with no_such_realm",
			status, complaints)
	}
}

func TestStatus(t *testing.T) {
	answer := `{"node":"n1","epoch":5,"ready":true,"members":[{"name":"n2","epoch":6,"state":"reachable","link":"tcp","rtt_us":250}],` +
		`"parts":[{"owner":"n1","epoch":5,"version":9,"hash":"aa","entries":4},{"owner":"n2","epoch":6,"version":0,"hash":"bb","entries":0}],"digest":"cc","sessions":7,` +
		`"release":"0.13","uptime_seconds":5,"summary":"Both nodes are connected."}`
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/cluster" {
			http.NotFound(w, r)
		}
		io.WriteString(w, answer)
	}))
	defer server.Close()
	admin := strings.TrimPrefix(server.URL, "http://")
	_, out, complaints := ask(t.Context(), "status", "--admin", admin)
	want := "node n1: ready, 7 sessions, digest cc\n" +
		"release 0.13, uptime 5 s\n\n" +
		"Both nodes are connected.\n\n" +
		"NODE  STATE      LINK  RTT    ENTRIES  VERSION  EPOCH\n" +
		"n1    self       -     -      4        9        5\n" +
		"n2    reachable  tcp   250µs  0        0        6\n"
	if out != want || complaints != "" {
		t.Errorf("status printed\n%s\nwith stderr %q, want only\n%s", out, complaints, want)
	}
	if _, out, _ := ask(t.Context(), "status", "-o", "json", "--admin", admin); out != answer+"\n" {
		t.Errorf("status -o json printed %q, want the node's response %q on a line", out, answer)
	}
	// A node that is not ready is printed in the same format, but the exit status fails health
	// checks.
	answer = strings.Replace(answer, `"ready":true`, `"ready":false`, 1)
	for format, want := range map[string]string{
		"text": strings.Replace(want, "ready", "not ready", 1),
		"json": answer + "\n",
	} {
		if status, out, complaints := ask(t.Context(), "status", "-o", format, "--admin", admin); status !=
			exitFailed || out != want || complaints != "" {
			t.Errorf("status of an unready node exited with %d, stdout %q and stderr %q, want a failure and %q",
				status, out, complaints, want)
		}
	}
	server.Config.Handler = http.NotFoundHandler()
	if status, _, complaints := ask(t.Context(), "status", "--admin", admin); status != exitFailed ||
		!strings.Contains(complaints, "404") {
		t.Errorf("status without a /cluster route exited with %d and stderr %q, want a failure with 404",
			status, complaints)
	}
}
