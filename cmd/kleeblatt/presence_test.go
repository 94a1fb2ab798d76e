//go:build unix

package main

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

// TestClientsPresence runs session.presence of kleeblatt.js against real nodes. The grace is longer than the script waits
// for anything, so a leave that is not prompt fails.
func TestClientsPresence(t *testing.T) {
	t.Parallel()
	dir, node := javaScript(t)
	file := filepath.Join(dir, "presence.yaml")
	const config = `resume_grace: 1m
users:
  - {authid: ann, role: member, ticket: pencil}
  - {authid: bob, role: member, ticket: pencil}
  - {authid: cy, role: member, ticket: pencil}
roles:
  member:
    - {uri: room., match: prefix, allow: [subscribe, publish]}
`
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, 3, "--config", file)
	c.awaitMesh()
	runClient(t, dir, node, "kleeblatt_presence.mjs", c.nodes[0].ws(), c.nodes[1].ws(), c.nodes[2].ws(),
		strconv.Itoa(c.nodes[0].cmd.Process.Pid), strconv.Itoa(c.nodes[1].cmd.Process.Pid))
}
