package partition

import (
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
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

	// Each side gets a callee of one procedure, and the later one loses the conflict.
	var rivals []*client.Client
	var loser e2e.Sidecar
	for _, node := range c.Nodes[:2] {
		loser = e2e.StartSidecar(t, node)
		rival := e2e.Connect(t, client.Config{NoReconnect: true}, loser.URL)
		e2e.Register(t, rival, "com.contested", wamp.Single, node.Name)
		rivals = append(rivals, rival)
	}

	network.SetPort(0, "up")
	c.AwaitMesh()

	programs.AwaitTraffic()
	programs.ExpectNoLoss()

	e2e.Eventually(t, "the loser stands by", func() bool {
		return strings.Contains(loser.Log.String(), wamp.ErrProcedureAlreadyExists)
	})
	rivals[0].Close()
	e2e.Eventually(t, "the loser has the procedure again", func() bool {
		got, _ := e2e.Call(t, rivals[1], "com.contested")
		return got == `["n2"]`
	})
}

func TestProcessSidecarReportsTheEventsOfAnIsolatedNodeThatDies(t *testing.T) {
	c, network := e2e.StartNetworkCluster(t)
	alone := c.Nodes[0]
	program := e2e.Connect(t, client.Config{NoReconnect: true}, e2e.StartSidecar(t, c.Nodes[1]).URL)
	e2e.Record(t, program, "com.orders")

	network.SetPort(0, "down")
	for _, other := range c.Others(alone) {
		e2e.Eventually(t, "the others notice the partition", func() bool { return other.State(alone) == "hidden" })
	}
	if err := program.Err(); err != nil {
		t.Fatalf("the session has ended during the partition: %v", err)
	}

	alone.Kill()
	alone.Start()
	network.SetPort(0, "up")

	e2e.Eventually(t, "the session ends", func() bool { return program.Err() != nil })
	if err := program.Err(); !strings.Contains(err.Error(), wamp.CloseEventsLost) {
		t.Errorf("the session has ended with %v, want %s", err, wamp.CloseEventsLost)
	}
}
