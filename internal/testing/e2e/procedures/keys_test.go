//go:build unix

package procedures

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
)

// reloadEachNode fails the test if a node asks for a restart.
func (s *site) reloadEachNode() {
	s.T.Helper()
	for _, nd := range s.Nodes {
		if out := s.Shell(nd, "kleeblatt reload 2>&1"); strings.Contains(out, "restart") {
			s.T.Errorf("the reload of %s asks for a restart: %s", nd.Name, out)
		}
	}
}

// expectRefusedKey checks that a node with this cluster key cannot join.
func (s *site) expectRefusedKey(key string) {
	s.T.Helper()
	s.Write("old.key", key)
	outsider := s.ExtraNode("outsider", "--cluster-key-file", filepath.Join(s.Dir, "old.key"), "--alone-after", "2s")
	outsider.Seeds = []string{s.Nodes[0].Gossip}
	outsider.Start()
	outsider.AwaitFailure("--cluster-key-file")
}

// The second rotation starts from the files that the first one leaves.
func TestRotateTheClusterKey(t *testing.T) {
	s := startSite(t)
	for range 2 {
		old := s.secret("cluster.key")
		for _, step := range rotationSteps(t, "Cluster key") {
			s.follow(step)
		}
		s.expectRefusedKey(old)
	}
	s.finish()
}

func TestReloadRefusesAnOverwrittenIdentity(t *testing.T) {
	s := startSite(t)
	identity := s.secret("identity.key")

	s.Write("secrets/identity.key", s.secret("cluster.key"))
	for _, command := range []string{"kleeblatt reload", "kleeblatt reload --all"} {
		out := s.Shell(s.Nodes[0], "if "+command+" 2>&1; then exit 1; fi")
		if !strings.Contains(out, "identity") || !strings.Contains(out, "previous value") {
			t.Errorf("%s does not give the cause and the remedy: %s", command, out)
		}
	}

	s.Write("secrets/identity.key", identity)
	s.reloadEachNode()
	s.finish()
}

func TestRecoverFromALostKey(t *testing.T) {
	s := startSite(t)
	lost := s.secret("cluster.key")

	s.Write("secrets/cluster.key", rand.Text())
	s.reloadEachNode()
	s.AwaitMesh()

	s.expectRefusedKey(lost)
	s.finish()
}

func TestRecoverFromALostKeyWhileAllNodesAreStopped(t *testing.T) {
	s := startSite(t)
	s.StopAll()

	s.Write("secrets/cluster.key", rand.Text())
	s.Start(s.Nodes...)
	s.finish()
}

func TestReplaceTheIdentity(t *testing.T) {
	s := startSite(t)

	s.follow(rotationSteps(t, "Identity")[0])
	restartWithoutStore := func(nd *e2e.Node) {
		s.Shell(nd, "kleeblatt wait")
		nd.Stop()
		s.Shell(nd, fmt.Sprintf("mv data/%s/store.db %[1]s.db", nd.Name))
		s.Start(nd)
	}

	restartWithoutStore(s.Nodes[0])
	s.expectData("while the nodes have different identities")
	events := e2e.Subscribe(t, s.backend(s.Nodes[0]), "app.public.news")
	e2e.Publish(t, s.backend(s.Nodes[1]), "app.public.news")
	e2e.NextEvent(t, events)

	restartWithoutStore(s.Nodes[1])
	restartWithoutStore(s.Nodes[2])
	s.finish()
}

func TestReplaceTheIdentityWhileAllNodesAreStopped(t *testing.T) {
	s := startSite(t)
	s.StopAll()

	s.Write("secrets/identity.key", rand.Text())
	s.Shell(s.Nodes[0], "for node in n1 n2 n3; do mv data/$node/store.db $node.db; done")
	s.Start(s.Nodes...)
	s.restoreBackups()
	s.finish()
}

// The nodes run as in the generated compose.yaml, except for their addresses.
func TestRotateTheClusterKeyOfContainers(t *testing.T) {
	e2e.NeedProcesses(t)
	t.Parallel()
	s := &site{Setup: &e2e.Setup{Cluster: *e2e.NewCluster(t, 3), Dir: t.TempDir()}}
	e2e.Output(t, "init", "--containers", s.Dir)
	variable := func(name string) string {
		return regexp.MustCompile(`(?m)^` + name + `=(.*)`).FindStringSubmatch(s.Read(".env"))[1]
	}
	s.secret = func(name string) string { return variable(strings.ToUpper(strings.ReplaceAll(name, ".", "_"))) }

	for _, nd := range s.Nodes {
		nd.Prefix = []string{"sh", "-ac", `. "$0"/.env; exec "$@"`, s.Dir}
		nd.Flags = []string{
			"--config", filepath.Join(s.Dir, "kleeblatt.yaml"), "--name", nd.Name, "--listen", nd.WS(),
			"--data", filepath.Join(s.Dir, "data", nd.Name), "--admin", nd.Admin, "--gossip", nd.Gossip,
			"--link", ports.Address(t), "--join", nd.Seeds[0], "--join", nd.Seeds[1], "--join", nd.Seeds[2],
		}
	}
	s.open()

	const name = "KLEEBLATT_CLUSTER_KEY"
	old, next := variable(name), rand.Text()
	for _, keys := range []string{old + "," + next, next + "," + old, next} {
		s.Edit(".env", name+"="+variable(name), name+"="+keys)
		s.restartOneAtATime(s.Nodes...)
	}

	s.expectRefusedKey(old)
	s.finish()
}
