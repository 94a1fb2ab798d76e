//go:build unix

package clients

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

// TestClientsFromSocketIO runs the chat and each row of the guide on the output of init, with the
// rules that the guide adds.
func TestClientsFromSocketIO(t *testing.T) {
	const guide = "start/from-socket-io.md"
	dir, node := javaScript(t)
	s := e2e.NewSetup(t)
	if err := os.Symlink(filepath.Join(s.Dir, "secrets"), filepath.Join(dir, "secrets")); err != nil {
		t.Fatal(err)
	}

	backendRules := strings.ReplaceAll(e2e.GuideBlocks(t, guide, "A chat", "yaml")[0], "- {", "    - {")
	tabRule := regexp.MustCompile("`({template: .*?)`").FindStringSubmatch(e2e.ReadFile(t, e2e.Path("docs/"+guide)))[1]
	s.Edit("kleeblatt.yaml", "  backend:\n", "  backend:\n"+backendRules)
	s.Edit("kleeblatt.yaml", "    rules:\n", "    rules:\n      - "+tabRule+"\n")
	s.Write("kleeblatt.yaml", s.Read("kleeblatt.yaml")+
		"resume_grace: 2s\nhistory: [\"realm1,app.room.logged,per_topic=50\"]\n")
	s.Start(s.Nodes...)

	run := func(mode string) {
		runClient(t, dir, node, "migration.mjs", mode, s.Nodes[0].WS(), s.Nodes[1].WS(), s.Nodes[2].WS())
	}
	run("tokens")

	// These are the changes for an authorizer that start/production.md describes.
	withoutRooms := regexp.MustCompile(`.*{claim\.rooms}.*\n`).ReplaceAllString(s.Read("kleeblatt.yaml"), "")
	s.Write("kleeblatt.yaml", withoutRooms)
	s.Edit("kleeblatt.yaml", "    rules:\n", "    authorizer: {procedure: app.authorize}\n    rules:\n")
	s.Shell(s.Nodes[0], "kleeblatt reload --all")
	run("authorizer")
}
