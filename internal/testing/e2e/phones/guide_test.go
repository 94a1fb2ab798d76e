//go:build unix

package phones

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/testing/child"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

var furtherClients = flag.String("clients",
	"", "the commands of further clients for TestGuideClients, separated by commas")

const guide = "clients/http-bridge.md"

var examples = e2e.Path("docs/examples/phones")

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	cmd := exec.Command(e2e.NeedProgram(t, program), args...)
	cmd.Dir = e2e.Path("")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("running %s failed: %v\n%s", program, err, out)
	}
	return strings.TrimSpace(string(out))
}

// lintAndBuildClients returns the commands of the guide's clients.
func lintAndBuildClients(t *testing.T) [][]string {
	const quickStart = "-XX:TieredStopAtLevel=1"
	for _, program := range []string{"mvn", "curl", "jq"} {
		e2e.NeedProgram(t, program)
	}
	libraries, classes := run(t, "bash", "-c", ". .ci/tools && java_libraries")+"/*", t.TempDir()
	run(t, "javac", "-J"+quickStart, "-Xlint:all", "-Werror", "-cp", libraries, "-d", classes, examples+"/Room.java")
	run(t, "shellcheck", examples+"/room.sh")
	commands := [][]string{
		{"java", quickStart, "-cp", libraries + ":" + classes, "Room"}, {"bash", examples + "/room.sh"},
	}
	for command := range strings.FieldsFuncSeq(*furtherClients, func(r rune) bool { return r == ',' }) {
		commands = append(commands, strings.Fields(command))
	}
	return commands
}

// guideClient is a running client of the guide.
type guideClient struct {
	e2e.Process
	name  string
	input io.Writer
}

func startClient(t *testing.T, command []string, url, tokenURL string) *guideClient {
	cmd := exec.Command(command[0], slices.Concat(command[1:], []string{url, tokenURL, room})...)
	child.OwnGroup(cmd)
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	c := &guideClient{e2e.StartProcess(t, command[0], cmd, os.Kill), command[0], input}
	t.Cleanup(func() {
		if c.Running() {
			child.KillGroup(c.PID())
		}
	})
	return c
}

func (c *guideClient) awaitOutput(t *testing.T, text string) {
	t.Helper()
	e2e.Eventually(t, c.name+" prints "+text, func() bool { return strings.Contains(c.Log.String(), text) })
}

// messages returns the list that the printed events result in.
func (c *guideClient) messages() (texts []string) {
	for line := range strings.Lines(c.Log.String()) {
		var e struct {
			Args     []string
			Complete bool
			Events   []struct{ Args []string }
		}
		kind, data, _ := strings.Cut(line, " ")
		json.Unmarshal([]byte(data), &e) // other lines are diagnostics
		if kind == "history" && e.Complete {
			texts = nil
		}
		texts = append(texts, e.Args...)
		for _, past := range e.Events {
			if e.Complete || !slices.Contains(texts, past.Args[0]) {
				texts = append(texts, past.Args[0])
			}
		}
	}
	return texts
}

func TestGuideClients(t *testing.T) {
	e2e.NeedProcesses(t)
	t.Parallel()
	commands := lintAndBuildClients(t)
	t.Run("chat", func(t *testing.T) { testChat(t, commands) })
	t.Run("refusals", func(t *testing.T) { testRefusals(t, commands) })
}

// testChat lets the clients talk behind nginx, while their tokens expire and nodes are killed and
// drained.
func testChat(t *testing.T, commands [][]string) {
	settings := e2e.GuideBlocks(t, guide, "Set up the nodes", "yaml")[0]
	settings = strings.Replace(settings, "secret: {file: /etc/kleeblatt/token.key}",
		"secret: "+secret+"\n  leeway: 1s", 1)
	c := e2e.StartCluster(t, 3, "--config", e2e.GuideConfig(t, settings))
	url := "http://" + e2e.StartNginx(t, e2e.NginxConfig(t, c.Nodes))
	tokens := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, tokenOf(r.URL.Path[1:], 5*time.Second))
	}))
	t.Cleanup(tokens.Close)
	var clients []*guideClient
	for i, command := range commands {
		clients = append(clients, startClient(t, command, url, fmt.Sprint(tokens.URL, "/user", i)))
	}
	awaitAll := func(text string) {
		for _, client := range clients {
			client.awaitOutput(t, text)
		}
	}
	awaitAll("presence {")
	var sent []string
	awaitExpiry := func() { awaitAll("the token has expired") }
	for _, fault := range []func(){c.Nodes[0].Kill, awaitExpiry, c.Nodes[1].Stop} {
		for range 2 {
			for i, client := range clients {
				sent = append(sent, fmt.Sprintf(`%d: "message" %03d`, i, len(sent)))
				fmt.Fprintln(client.input, sent[len(sent)-1])
			}
		}
		fault()
	}
	slices.Sort(sent)
	for _, client := range clients {
		e2e.Eventually(t, client.name+" has all messages", func() bool { return len(client.messages()) >= len(sent) })
		got := client.messages()
		slices.SortStableFunc(got, func(a, b string) int { return int(a[0]) - int(b[0]) })
		if !slices.Equal(got, sent) {
			t.Errorf("%s has %q", client.name, got)
		}
	}
}

// testRefusals gives the clients a series of statuses and end reasons, of which only the last must
// stop them.
func testRefusals(t *testing.T, commands [][]string) {
	var checks []func()
	for _, script := range [][]any{
		{http.StatusUnauthorized, wamp.CloseNormal, http.StatusUnauthorized, http.StatusUnauthorized},
		{http.StatusServiceUnavailable, http.StatusTooManyRequests, wamp.ErrNotAuthorized},
		{wamp.ErrNetworkFailure, wamp.ErrRevoked},
	} {
		for _, command := range commands {
			var requests atomic.Int32
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/token" {
					io.WriteString(w, "always-the-same")
					return
				}
				switch step := script[min(int(requests.Add(1)), len(script))-1].(type) {
				case int:
					w.WriteHeader(step)
				case string:
					w.Header().Set("Content-Type", "text/event-stream")
					fmt.Fprintf(w, "event: end\ndata: {\"reason\":%q}\n\n", step)
				}
			}))
			t.Cleanup(node.Close)
			client := startClient(t, command, node.URL, node.URL+"/token")
			checks = append(checks, func() {
				if !client.ExitsWithin(3*e2e.Patience) || int(requests.Load()) != len(script) ||
					!strings.Contains(client.Log.String(), "refused: ") {
					t.Errorf("%s has made %d requests for %v", client.name, requests.Load(), script)
				}
			})
		}
	}
	for _, check := range checks {
		check()
	}
}
