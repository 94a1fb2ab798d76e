//go:build unix

package procedures

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

func TestShrinkToOneNode(t *testing.T) {
	s := startSite(t)

	for _, nd := range []*e2e.Node{s.Nodes[2], s.Nodes[1]} {
		s.Shell(nd, "kleeblatt wait && kleeblatt drain")
		nd.AwaitExit()
		s.Shell(s.Nodes[0], "rm -r data/"+nd.Name)
		s.Edit("kleeblatt.yaml", fmt.Sprintf(", %q]", nd.Gossip), "]")
		s.finish()
	}

	if status := s.Shell(s.Nodes[0], "kleeblatt status"); strings.Contains(status, "seed_unreachable") {
		t.Errorf("the remaining node misses a seed:\n%s", status)
	}
}

// restoreBackups passes the backups of all nodes to the first one.
func (s *site) restoreBackups() {
	s.T.Helper()
	s.Shell(s.Nodes[0], "for file in n?.db; do kleeblatt restore $file; done")
}

func TestRestoreOnNewMachines(t *testing.T) {
	s := startSite(t)
	s.onEachNode("kleeblatt backup $NODE.db")

	for _, nd := range s.Nodes {
		nd.Kill()
	}
	s.Shell(s.Nodes[0], "rm -r data/n*")
	s.Start(s.Nodes...)

	s.restoreBackups()
	s.finish()
}

func TestReturnToTheStateOfABackup(t *testing.T) {
	s := startSite(t)
	s.onEachNode("kleeblatt backup $NODE.db")
	s.Shell(s.Nodes[0], "kleeblatt history clear app.room.1 && kleeblatt retained clear --prefix app.")

	s.StopAll()
	s.Shell(s.Nodes[0], "for node in n1 n2 n3; do mv data/$node/store.db $node.old; done")
	s.Start(s.Nodes...)

	s.restoreBackups()
	s.finish()
}

func TestEraseAUser(t *testing.T) {
	s := startSite(t)
	backend := s.backend(s.Nodes[0])
	s.store(backend, "app.user.420")
	var erased []string
	for _, topic := range []string{"app.user.42", "app.user.42.inbox", "app.user.42.ann's"} {
		erased = append(erased, s.store(backend, topic))
		delete(s.texts, topic)
	}
	filesWithErasedText := func() (names []string) {
		for name, content := range e2e.ReadTree(t, s.Dir) {
			if slices.ContainsFunc(erased, func(text string) bool { return strings.Contains(content, text) }) {
				names = append(names, name)
			}
		}
		return names
	}
	e2e.Eventually(t, "all nodes have stored the user's events", func() bool { return len(filesWithErasedText()) == 3 })

	s.revoke(backend, "42")
	s.Shell(s.Nodes[1], e2e.GuideBlocks(t, "operate/durability.md", "Erase a user's data", "sh")[0])
	for _, nd := range s.Nodes {
		s.Shell(nd, "kleeblatt backup clean.db")
		nd.Stop()
		s.Shell(nd, fmt.Sprintf("mv clean.db data/%s/store.db && rm -f data/%[1]s/store.db.aside-*", nd.Name))
		s.Start(nd)
		s.Shell(nd, "kleeblatt wait")
	}

	s.finish()
	listed := s.Shell(s.Nodes[0], "kleeblatt history list app.user.; kleeblatt retained list app.user.")
	if strings.Contains(strings.ReplaceAll(listed, "app.user.420", ""), "app.user.42") {
		t.Errorf("topics of the user are still listed:\n%s", listed)
	}
	if names := filesWithErasedText(); len(names) > 0 {
		t.Errorf("the user's events are still in %q", names)
	}
}
