package node

import (
	"context"
	"slices"
	"strings"
	"testing"

	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/wamp"
)

// TestPresenceAcrossNodes checks that a client that subscribes and then lists the online users
// learns of the users on all nodes.
func TestPresenceAcrossNodes(t *testing.T) {
	t.Parallel()
	file := configFile(
		t,
		"unlisted_roles: allow\nanonymous: guest\nusers: [{authid: ann, role: r, ticket: t1}, {authid: joe, role: r, ticket: t2}, {authid: zoe, role: r, ticket: t3}]\n",
	)
	a := run(t, embedderSettings{}, "--config", file, "--name", "a")
	b := run(t, embedderSettings{}, "--config", file, "--name", "b", "--join", a.GossipAddr())
	settle(t, a, b)
	joinAs(t, a, "ann", "t1")
	joinAs(t, b, "joe", "t2")
	join(t, a)
	settle(t, a, b)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	watcher := joinAs(t, b, "joe", "t2")
	came := make(chan string, 4)
	if _, err := watcher.Subscribe(ctx, tables.TopicOnline, wamp.Exact, func(e wampclient.Event) {
		came <- e.Payload.String()
	}); err != nil {
		t.Fatal(err)
	}
	list, err := watcher.Call(ctx, "kleeblatt.user.list", wampclient.Payload{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	var who []string
	if err := list.Payload.Decode(&who); err != nil || !slices.Equal(who, []string{"ann", "joe"}) {
		t.Errorf("%v are online, %v", who, err)
	}
	joinAs(t, b, "ann", "t1")
	joinAs(t, a, "zoe", "t3")
	select {
	case text := <-came:
		if !strings.Contains(text, "zoe") {
			t.Errorf("got an online event for %s, want zoe", text)
		}
	case <-ctx.Done():
		t.Error("no online event arrived for zoe")
	}
}
