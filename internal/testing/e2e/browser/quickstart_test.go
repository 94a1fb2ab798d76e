//go:build unix

package browser

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

// The quick start's page shows events or an error, whichever of the guide's steps are in effect.
func TestQuickStartPageInBrowser(t *testing.T) {
	c := e2e.StartCluster(t, 3)
	b := startBrowser(t)
	page := strings.NewReplacer("127.0.0.1:8080", c.Nodes[0].Client, "127.0.0.1:8081", c.Nodes[1].Client,
		"127.0.0.1:8082", c.Nodes[2].Client).Replace(e2e.GuideBlocks(t, "start/quick-start.md", "", "html")[0])
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, page)
	}))
	defer site.Close()
	terminal := e2e.Connect(t, client.Config{}, c.Nodes[2].WS())
	repeat(t, func() { terminal.Publish(t.Context(), "com.example.greeting", client.Args("hello"), nil) })

	b.open(site.URL)
	b.awaitText("body", "no_such_procedure")
	b.awaitText("body", "hello")

	e2e.Register(t, terminal, "com.example.add", wamp.Single, "5")
	c.Nodes[1].Kill()
	b.open(site.URL)
	b.awaitText("body", "2 + 3 = 5")
	b.awaitText("body", "hello")

	c.Nodes[0].Kill()
	c.Nodes[2].Kill()
	b.open(site.URL)
	b.awaitText("body", "No node is running.")
}
