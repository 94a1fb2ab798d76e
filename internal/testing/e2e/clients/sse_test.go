//go:build unix

package clients

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

const (
	sseSecret = "a secret of at least thirty-two bytes"
	sseConfig = `
bridge: realm1
anonymous: backend
resume_grace: 60s
jwt: {secret: ` + sseSecret + `, role: user}
roles:
  backend: [{uri: app.news, allow: publish}]
  user: [{uri: app.news, allow: subscribe}]
`
)

// sseReader is a library that prints the events of app.news.
type sseReader struct {
	e2e.Process
	library string
}

// received returns the messages, and anything that an application would take for a loss.
func (r sseReader) received() (texts []string) {
	for line := range strings.Lines(r.Log.String()) {
		var e struct {
			Args     []string
			Complete bool
		}
		eventType, data, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		json.Unmarshal([]byte(data), &e) // other lines are diagnostics

		if eventType == "empty" || (eventType == "gap" && !e.Complete) {
			texts = append(texts, line)
		}
		texts = append(texts, e.Args...)
	}
	return texts
}

func startSSEReaders(t *testing.T, url string) (readers []sseReader) {
	dir, node := javaScript(t)
	python := os.Getenv("KLEEBLATT_PYTHON")
	if python == "" {
		t.Skip("set KLEEBLATT_PYTHON")
	}

	tokens := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		claims := fmt.Sprintf(`{"sub":"ann","exp":%d}`, time.Now().Add(10*time.Minute).Unix())
		io.WriteString(w, certs.Token(sseSecret, claims))
	}))
	t.Cleanup(tokens.Close)

	start := func(library, program string, args ...string) {
		cmd := exec.Command(program, append(args, url, tokens.URL)...)
		cmd.Dir = dir
		readers = append(readers, sseReader{e2e.StartProcess(t, library, cmd, os.Kill), library})
	}
	for _, library := range []string{"eventsource", "event-source-polyfill", "@microsoft/fetch-event-source"} {
		start(library, node, "sse.mjs", library)
	}
	start("httpx-sse", python, "sse.py")
	return readers
}

// The libraries' only node shuts down, and later crashes. Each time, nginx tells them to retry
// until the node is back, and they then get the message that they have missed.
func TestSSELibrariesResumeAcrossRestarts(t *testing.T) {
	c := e2e.StartCluster(t, 2, "--config", testutil.TempFile(t, "node.yaml", sseConfig))
	node := c.Nodes[0]
	proxy := e2e.StartNginx(t, e2e.NginxConfig(t, []*e2e.Node{node}))
	readers := startSSEReaders(t, "http://"+proxy+"/subscribe?topic=app.news&keep=true")
	publisher := e2e.Connect(t, client.Config{}, c.Nodes[1].WS())

	var sent []string
	publish := func() {
		text := fmt.Sprint(len(sent), "\u2028\u2028event: gap\u2029data: {}\u0085id: 0\u0085\u0085")
		sent = append(sent, text)
		e2e.Publish(t, publisher, "app.news", text)
	}
	awaitAll := func(what string, ok func(sseReader) bool) {
		t.Helper()
		for _, r := range readers {
			testutil.Eventually(t, 3*e2e.Patience, 50*time.Millisecond, r.library+" "+what, func() bool {
				return ok(r)
			})
		}
	}
	expectSent := func() {
		t.Helper()
		awaitAll("has all messages", func(r sseReader) bool { return len(r.received()) >= len(sent) })
		for _, r := range readers {
			if got := r.received(); !slices.Equal(got, sent) {
				t.Fatalf("%s got %q, want %q", r.library, got, sent)
			}
		}
	}

	awaitAll("has subscribed", func(r sseReader) bool { return strings.Contains(r.Log.String(), "alive {}") })
	publish()
	expectSent()

	for _, stop := range []func(){node.Stop, node.Kill} {
		offsets := map[string]int{}
		for _, r := range readers {
			offsets[r.library] = len(r.Log.String())
		}

		stop()
		publish()
		awaitAll("is told to retry", func(r sseReader) bool {
			return strings.Contains(r.Log.String()[offsets[r.library]:], "no node responds")
		})

		node.Start()
		c.AwaitMesh()
		expectSent()
		publish()
		expectSent()
	}
}

func TestGuideQuotesTheSSEReaders(t *testing.T) {
	oneLine := func(code string) string { return strings.Join(strings.Fields(code), " ") }
	source := oneLine(e2e.ReadFile(t, "testdata/sse.mjs") + e2e.ReadFile(t, "testdata/sse.py"))

	const heading = "Libraries for server-sent events"
	_, section, _ := strings.Cut(e2e.ReadFile(t, e2e.Path("docs/clients/http-bridge.md")), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	quotes := e2e.GuideBlocks(t, "clients/http-bridge.md", heading, "js")
	for _, match := range regexp.MustCompile("`([^`\n ]*[( ][^`\n]*[)}])`").FindAllStringSubmatch(section, -1) {
		quotes = append(quotes, match[1])
	}

	for _, quote := range quotes {
		if !strings.Contains(source, oneLine(quote)) {
			t.Errorf("the tested readers lack %s", quote)
		}
	}
}
