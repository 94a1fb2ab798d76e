package node_test

import (
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Each iteration of the cluster loop reads the wall clock, and an UNSUBSCRIBE does not.
func TestClusterLoopRestsUntilItHasInput(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 0)
	clockReads := 0
	w.Configure = func(c *simnode.Config) {
		wall := c.Wall
		c.Wall = func() int64 {
			clockReads++
			return wall()
		}
	}
	w.StartCluster(1, "a", "b")
	w.Advance(time.Second)
	listeners := w.Listeners()
	idle := w.Join(w.Nodes[0], 0)

	clockReads = 0
	for request := range uint64(100) {
		idle.Send(codec.AppendUnsubscribe(nil, simtest.Serializer, request+1, 1))
		idle.Expect(wamp.Error)
	}
	if clockReads > 1 {
		t.Errorf("the cluster loop had %d turns for 100 pings, want at most one", clockReads)
	}

	// No time passes, so only the inputs can end the rests of both nodes.
	listeners[0].Subscribe("app.topic")
	listeners[1].Publish("app.topic", 7)
	if got := listeners[0].Take(); len(got) != 1 || got[0] != 7 {
		t.Errorf("the subscriber got %v, want [7]", got)
	}
}
