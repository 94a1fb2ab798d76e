package integration

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode/simtest"
)

// receiveOnly gives a worker messages, without running it or the cluster loop afterwards.
func receiveOnly(c *simtest.Tenant, messages ...string) {
	for _, m := range messages {
		c.Loop.Handler.Received(c.Conn, []byte(m))
	}
	c.Loop.Due = true
}

func retainRequest(request int, topic string, bytes int) string {
	return fmt.Sprintf(`[16,%d,%s,%q,[%q]]`, request, mustRetain, topic, strings.Repeat("x", bytes))
}

func TestReplacedValueDoesNotWaitForTheClusterLoop(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, nil, "a")
	feed := w.Join(0, "realm1")
	feed.Must("[17,", "%s", retainRequest(1, "price", 1))
	before := w.Nodes[0].Realms().HybridClock().Latest()

	// A publication gets its version when the worker handles it, which a suspended session delays.
	receiveOnly(feed, retainRequest(2, "price", 2000))
	first := w.Nodes[0].Realms().HybridClock().Latest()
	receiveOnly(feed, retainRequest(3, "price", 1))
	second := w.Nodes[0].Realms().HybridClock().Latest()

	if first == before || second == first {
		t.Error("the second value waits for the first one")
	}
}

// All values arrive before the cluster loop has stored the first one.
func TestGrowingValuesFailAtTheLimit(t *testing.T) {
	t.Parallel()
	const topics, size = 10, 10 << 10
	w := simtest.NewTenantWorld(t, func(_ string, l *config.Limits) { l.RetainedBytes = 64 << 10 }, "a")
	feed := w.Join(0, "realm1")
	for i := range topics {
		feed.Must("[17,", "%s", retainRequest(1, fmt.Sprint("t.", i), 1))
	}
	feed.Take()

	for i := range topics {
		receiveOnly(feed, retainRequest(2+i, fmt.Sprint("t.", i), size))
	}
	w.Run()

	acknowledged := strings.Count(feed.Take(), "[17,")
	events, bytes := w.Nodes[0].Realms().Get("realm1").Retained().Live()
	if events != topics {
		t.Errorf("%d topics have a value, want %d", events, topics)
	}
	if stored := bytes / size; acknowledged != stored || stored == topics {
		t.Errorf("%d of %d large values are acknowledged, and %d are stored", acknowledged, topics, stored)
	}
}
