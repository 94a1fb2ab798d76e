//go:build unix

package browser

import (
	"context"
	"fmt"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// An operator on n1 finds the topics and procedures of an idle client on n2.
func TestPageQuietURIsInBrowser(t *testing.T) {
	const token = "a token of sixteen"
	c := e2e.StartCluster(t, 2, "--admin-token-file", testutil.TempFile(t, "token", token+"\n"))
	b := startBrowser(t)

	idle := e2e.Connect(t, client.Config{}, c.Nodes[1].WS())
	for i := range 210 {
		e2e.Subscribe(t, idle, fmt.Sprintf("com.room.%03d", i))
	}
	respond := func(context.Context, *client.Invocation) (client.Payload, error) { return client.Payload{}, nil }
	if _, err := idle.Register(t.Context(), "com.export", nil, respond); err != nil {
		t.Fatal(err)
	}

	b.open("http://" + c.Nodes[0].Admin + "/#procedures")
	b.see(1360, 900, "light")
	b.awaitText("#release", "Release")
	b.awaitText("#uptime", "Uptime")
	b.awaitText("#login", "Enter a token")
	b.login(token)
	b.awaitText("#procedures-table tbody", "com.export")
	b.picture("quiet-procedures")

	b.eval(`location.hash = "#topics"`)
	b.awaitText("#topics-table", "Only the first 200")
	b.await(`document.querySelectorAll("#topics-table tbody tr").length === 200`)

	b.eval(`location.hash = "#topics?q=ROOM.20"`)
	b.awaitText("#topics-table tbody", "com.room.209")
	b.awaitText("#topics-table tbody td:last-child", "1")
	b.picture("quiet-topics")
}
