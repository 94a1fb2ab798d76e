//go:build unix

package clients

import (
	"os/exec"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

// TestClientsGuides runs the JavaScript examples of the guides against a node with the
// configuration that they show.
func TestClientsGuides(t *testing.T) {
	t.Parallel()
	dir, node := javaScript(t)
	for _, e := range []struct{ mode, page, heading string }{
		{"open", "operate/migrating-from-crossbar.md", "Event history"},
		{"history", "build/history.md", "History per topic"},
		{"authentication", "security/authentication.md", "Authenticators"},
		{"authorization", "security/authorization.md", "Authorizers"},
	} {
		c := e2e.StartCluster(t, 1, "--config", e2e.GuideConfig(t, e2e.GuideBlocks(t, e.page, e.heading, "yaml")[0]))
		runClient(t, dir, node, "guides.mjs", e.mode, c.Nodes[0].WS())
	}
}

// TestProcessGoGuide builds the program of the Go guide as its own module, and compares its output
// with the guide's.
func TestProcessGoGuide(t *testing.T) {
	t.Parallel()
	c := e2e.StartCluster(t, 1)
	program := strings.NewReplacer("127.0.0.1:8080", c.Nodes[0].Client,
		"127.0.0.1:8081", c.Nodes[0].Client).Replace(e2e.GuideBlocks(t, "clients/go.md", "", "go")[0])
	out, err := exec.CommandContext(t.Context(),
		buildAsDocumented(t, program, e2e.ReadFile(t, e2e.Path("docs/clients/go.md")))).CombinedOutput()
	if want := e2e.GuideBlocks(t, "clients/go.md", "", "text")[0]; err != nil || string(out) != want {
		t.Errorf("the program ended with %v and printed\n%s\nwant\n%s", err, out, want)
	}
}

// TestProcessGoSnippets compiles the snippets that follow the complete programs in the Go and
// embedding guides.
func TestProcessGoSnippets(t *testing.T) {
	e2e.NeedProcesses(t)
	t.Parallel()
	program := `package main

import ("context"; "errors"; "fmt"; "log"; "os"; "time"; "kleeblatt/gossip/node"; "kleeblatt/transport/client")

func main() {}
`
	for _, name := range []string{"clients/go.md", "clients/embedding.md"} {
		for _, snippet := range e2e.GuideBlocks(t, name, "", "go")[1:] {
			program += "func _(ctx context.Context, c *client.Client, n *node.Node) (err error) {\n{\n" + snippet +
				"}\nreturn err\n}\n"
		}
	}
	buildAsDocumented(t, program, e2e.ReadFile(t, e2e.Path("docs/clients/go.md")))
}
