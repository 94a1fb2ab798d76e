package scenario

import (
	"context"
	"os"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/wamp"
)

// waitTime bounds the wait for expected events. Only a failing test reaches it.
const waitTime = 30 * time.Second

// alone starts a standalone node and returns its URL.
func alone(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "kb")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	url := "unix://" + dir + "/n"
	nodetest.Start(t, "--workers", "1", "--listen", url, "--admin", "off", "--gossip", "off")
	return url
}

func labOf(urls ...string) *lab {
	return &lab{
		cell:    Cell{Parameters: Parameters{Nodes: len(urls)}},
		system:  &systems.System{Realm: "realm1"},
		cluster: &systems.Cluster{URLs: urls},
	}
}

// apart detects a split brain, even though each cluster serves its own clients.
func TestApart(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), waitTime)
	defer cancel()
	here := alone(t)
	there := alone(t)
	if n := labOf(here, here, here).apart(ctx); n != 0 {
		t.Errorf("%d pairs of one node are apart", n)
	}
	// End the wait once the second node has delivered three probes locally that
	// never reached the first.
	s, err := client.Dial(ctx, client.Config{URLs: []string{there}, Realm: "realm1"})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	seen := 0
	if _, err := s.Subscribe(ctx, "scenario.apart.0.1", wamp.Exact, func(client.Event) {
		seen++
		if seen == 3 {
			cancel()
		}
	}); err != nil {
		t.Fatal(err)
	}
	if n := labOf(here, there).apart(ctx); n != 2 {
		t.Errorf("%d pairs of two clusters are apart, want 2", n)
	}
}
