package partition

import (
	"testing"

	"kleeblatt/internal/testing/e2e"
)

func TestProcessSidecarHidesAShortPartition(t *testing.T) {
	c, network := e2e.StartNetworkCluster(t)
	programs := e2e.StartUnchangedPrograms(c)
	alone := c.Nodes[0]

	network.SetPort(0, "down")
	for _, other := range c.Others(alone) {
		e2e.Eventually(t, "both sides notice the partition", func() bool {
			return alone.State(other) == "hidden" && other.State(alone) == "hidden"
		})
	}
	network.SetPort(0, "up")
	c.AwaitMesh()

	programs.AwaitTraffic()
	programs.ExpectNoLoss()
}
