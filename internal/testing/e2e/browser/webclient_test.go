//go:build unix

package browser

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// showPage serves a page from an origin of its own, and opens it.
func showPage(t *testing.T, text string) *browser {
	t.Helper()
	b := startBrowser(t)
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Write([]byte(text))
	}))
	t.Cleanup(site.Close)
	b.open(site.URL)
	return b
}

// countingPage imports the client from a node, makes a call, and collects events across a failover.
const countingPage = `<!doctype html><title>counter</title><script type="module">
import {connect} from "http://N1/kleeblatt.js";
window.got = [];
window.session = await connect(["ws://N1/ws", "ws://N2/ws", "ws://N3/ws"]);
window.answer = await session.call("com.upper", ["shout"]);
for await (const {args} of session.subscribe("com.count", {keep: true})) got.push(args[0]);
</script>`

// TestClientInBrowser checks that a cross-origin page fails over without missing events when its
// node is killed.
func TestClientInBrowser(t *testing.T) {
	c := e2e.StartCluster(t, 3)
	callee := e2e.Connect(t, client.Config{}, c.Nodes[2].WS())
	e2e.Register(t, callee, "com.upper", wamp.Single, "SHOUT")
	c.AwaitMesh()
	b := showPage(t, strings.NewReplacer("N1", c.Nodes[0].Client, "N2", c.Nodes[1].Client,
		"N3", c.Nodes[2].Client).Replace(countingPage))
	e2e.Eventually(t, "the page has called", func() bool { return strings.Contains(b.eval("window.answer"), "SHOUT") })

	published := 0
	count := func(step string, want func(got int) bool) {
		t.Helper()
		e2e.Eventually(t, step, func() bool {
			e2e.Publish(t, callee, "com.count", published)
			published++
			got, err := strconv.Atoi(b.eval("window.got.length"))
			return err == nil && want(got)
		})
	}
	count("the page counts", func(got int) bool { return got > 10 })
	c.Nodes[0].Kill()
	began := time.Now()
	var before int
	count("the page is at the next node", func(got int) bool {
		before = got
		return b.eval("session.url") == c.Nodes[1].WS()
	})
	count("it counts on", func(got int) bool { return got > before+10 })
	t.Logf("%s; events resumed after %v", b.eval("session.status.text"), time.Since(began).Round(time.Millisecond))
	if b.eval("got.every((x, i) => !i || x === got[i - 1] + 1)") != "true" {
		t.Errorf("the events are not consecutive: %s", b.eval("got"))
	}
}

// TestExamplesInBrowser runs the first script of the README and of the JavaScript guide as printed.
func TestExamplesInBrowser(t *testing.T) {
	c := e2e.StartCluster(t, 2)
	ports := strings.NewReplacer("127.0.0.1:8080", c.Nodes[0].Client, "127.0.0.1:8081", c.Nodes[1].Client,
		"console.log(", "document.body.append(")
	publisher := e2e.Connect(t, client.Config{}, c.Nodes[1].WS())
	for path, e := range map[string]struct{ from, before, behind, shows string }{
		e2e.Path("README.md"):                  {"```js\n", `<script type="module">`, "</script>", "Good morning"},
		e2e.Path("docs/clients/javascript.md"): {"```js\n", `<script type="module">`, "</script>", "HELLO"},
	} {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		_, rest, _ := strings.Cut(string(text), e.from)
		example, _, ok := strings.Cut(rest, "```")
		if !ok {
			t.Fatalf("%s has no example", path)
		}
		b := showPage(t, "<!doctype html><title>example</title><body>"+e.before+ports.Replace(example)+e.behind)
		e2e.Eventually(t, path+" calls and listens", func() bool {
			e2e.Publish(t, publisher, "com.example.greeting", "Good morning")
			shown := b.eval("document.body.innerText")
			return strings.Contains(shown, e.shows) && strings.Contains(shown, "Good morning")
		})
		b.picture("example")
	}
}

// TestRefusedInBrowser checks the errors for a refused connection: a served page is referred to the
// node's log, and a file:// page is advised to use a web server.
func TestRefusedInBrowser(t *testing.T) {
	c := e2e.StartCluster(t, 1)
	const refused = `<!doctype html><title>refused</title><script type="module">
import {connect} from "http://NODE/kleeblatt.js";
connect("ws://NODE/PATH").catch((e) => (window.failure = e.message));
</script>`
	expectText := func(b *browser, want string) {
		t.Helper()
		e2e.Eventually(t, "the page has its error", func() bool { return b.eval("window.failure") != "undefined" })
		if shown := b.eval("window.failure"); !strings.Contains(shown, want) {
			t.Errorf("%q lacks %q", shown, want)
		}
	}
	b := showPage(t, strings.NewReplacer("NODE", c.Nodes[0].Client, "PATH", "typo").Replace(refused))
	expectText(b, "the node's log")
	e2e.Eventually(t, "the node logs the reason", func() bool {
		return strings.Contains(c.Nodes[0].Log.String(), "no WebSocket endpoint at this path")
	})
	b.open("file://" + testutil.TempFile(t,
		"index.html", strings.NewReplacer("NODE", c.Nodes[0].Client, "PATH", "ws").Replace(refused)))
	expectText(b, "serve it")
}
