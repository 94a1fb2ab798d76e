package baseline

import (
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/ports"
)

func TestNodeWithoutLeaderEndsAndRefusesSessions(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for several election timeouts")
	}
	t.Parallel()

	l := newLab(t, Config{Tables: "raft-etcd", Voters: 3}, 2)
	l.conf.RequireLeader = true
	l.urls = map[int]string{2: "ws://" + ports.Address(t) + "/ws"}
	l.add()
	l.voters(0, 3)
	c := l.client(2)

	l.nodes[0].Close()
	l.nodes[1].Close()

	select {
	case <-c.Done():
	case <-time.After(testTimeout):
		t.Fatal("the session outlasted the leader")
	}
	if late, err := client.Dial(ctx(t), client.Config{URLs: []string{l.url(2)}}); err == nil {
		late.Close()
		t.Error("the node accepted a session without a leader")
	}
}
