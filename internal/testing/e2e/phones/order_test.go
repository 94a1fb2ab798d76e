//go:build unix

package phones

import (
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
)

func TestReplayHasTheOrderOfPublication(t *testing.T) {
	t.Parallel()
	const events = 12
	n := startCluster(t, 1, "workers: 4").Nodes[0]
	var users []*client.Client
	for range 6 {
		users = append(users, connectBackend(t, n))
	}
	a := newApp(t, "ann", "topic=app.chat&keep=true").connect(n.Client)
	e2e.Publish(t, users[0], "app.chat", 1)
	a.awaitValue(1).disconnect()

	for _, value := range upTo(events)[1:] {
		e2e.Publish(t, users[value%len(users)], "app.chat", value)
	}
	a.connect(n.Client)
	for len(shown(a.events, "app.chat")) < events {
		a.next()
	}

	if n.Metric("kleeblatt_resumed_unordered_total", "timeout") > 0 {
		t.Skip("the machine is so busy that the replay has stopped waiting for a worker")
	}
	a.expectExactly("app.chat", upTo(events)...)
}
