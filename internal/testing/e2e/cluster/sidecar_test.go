//go:build unix

package cluster

import (
	"testing"

	"kleeblatt/internal/testing/e2e"
)

// TestProcessSidecarHidesTheLossOfEachNode stops and restarts every node in turn.
func TestProcessSidecarHidesTheLossOfEachNode(t *testing.T) {
	for name, stop := range map[string]func(*e2e.Node){"rolling restart": (*e2e.Node).Stop, "crash": (*e2e.Node).Kill} {
		t.Run(name, func(t *testing.T) {
			c := e2e.StartCluster(t, 3)
			programs := e2e.StartUnchangedPrograms(c)

			for _, node := range c.Nodes {
				node.AwaitSafeToStop(e2e.Patience)
				stop(node)
				programs.AwaitTraffic()

				node.Start()
				c.AwaitMesh()
				programs.AwaitTraffic()
			}

			programs.ExpectNoLoss()
		})
	}
}
