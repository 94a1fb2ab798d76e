//go:build unix

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

// Setup is a directory that kleeblatt init has written, and the three nodes that run from it.
type Setup struct {
	Cluster
	Dir string
}

// NewSetup runs init with additional flags, and makes the test parallel. It starts no node.
func NewSetup(t *testing.T, flags ...string) *Setup {
	t.Helper()
	d := NewDemo(t)
	// Without a domain, the nodes have the names of their files.
	dir, _ := InitForDemo(d, append([]string{"--domain", "localhost"}, flags...)...)

	s := &Setup{Cluster: Cluster{T: t}, Dir: dir}
	for i := range DemoNodes {
		name := fmt.Sprint("n", i+1)
		s.Nodes = append(s.Nodes, &Node{
			T:      t,
			Name:   name,
			Client: d.Address(i + 1),
			Admin:  "127.0.0.1:" + strconv.Itoa(d.Port+3+i),
			Gossip: "127.0.0.1:" + strconv.Itoa(d.Port+6+10*i),
			Data:   filepath.Join(dir, "data", name),
			Temp:   t.TempDir(),
			Flags:  []string{"--config", filepath.Join(dir, name+".yaml")},
		})
	}
	return s
}

// Read returns the text of a file in the directory.
func (s *Setup) Read(name string) string {
	s.T.Helper()
	return ReadFile(s.T, filepath.Join(s.Dir, name))
}

// Write replaces or creates a file in the directory.
func (s *Setup) Write(name, text string) {
	s.T.Helper()
	testutil.WriteFile(s.T, filepath.Join(s.Dir, name), text)
}

// Edit replaces a text that a file must contain.
func (s *Setup) Edit(name, old, replacement string) {
	s.T.Helper()
	text := s.Read(name)
	if !strings.Contains(text, old) {
		s.T.Fatalf("%s lacks %q:\n%s", name, old, text)
	}
	s.Write(name, strings.Replace(text, old, replacement, 1))
}

// Start starts the nodes, and waits until all running nodes are connected.
func (s *Setup) Start(nodes ...*Node) {
	s.T.Helper()
	for _, nd := range nodes {
		nd.Run(slices.Concat(nd.Prefix, []string{Built(s.T, Build), "serve"}, nd.Flags))
	}
	s.AwaitMesh()
}

// Shell runs a script in the directory as if on a node's machine, where the kleeblatt command finds
// only that node. It returns the standard output.
func (s *Setup) Shell(nd *Node, script string) string {
	s.T.Helper()
	path := filepath.Dir(Built(s.T, Build)) + string(os.PathListSeparator) + os.Getenv("PATH")
	return Shell(s.T, s.Dir, script, "PATH="+path, "TMPDIR="+nd.Temp, "XDG_RUNTIME_DIR="+nd.Temp)
}
