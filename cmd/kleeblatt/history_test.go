//go:build unix

package main

import (
	"fmt"
	"testing"

	"kleeblatt/internal/client"
)

// TestReleaseHistoryPerTopic checks that a node of release 0.2 gets recorded events live, keeps no topic, and makes the past
// count as incomplete.
func TestReleaseHistoryPerTopic(t *testing.T) {
	t.Parallel()
	w := found(t, secondReleaseBinary, build, build)
	for _, p := range w.nodes[1:] {
		p.more = append(p.more, "--history", client.DefaultRealm+",com.news,per_topic=5")
	}
	w.settle()
	for i, p := range w.nodes {
		publish(t, w.at[p], "com.news", i)
		for _, other := range w.others(p) {
			if got := next(t, w.heard[other]); got != fmt.Sprint("[", i, "]") {
				t.Fatalf("%s got %s instead of [%d]", other.name, got, i)
			}
		}
	}
	for _, p := range w.nodes[1:] {
		eventually(t, p.name+" keeps the topic", func() bool { return p.metric("kleeblatt_history_topics", "") == 1 })
	}
	ctx, cancel := contextOf(t)
	defer cancel()
	got := make(chan string, 10)
	options := &client.SubscribeOptions{Last: 5, OnGap: func(g client.Gap) { got <- g.Reason }}
	handler := func(e client.Event) { got <- string(e.Payload.Raw) }
	if _, err := connect(t, client.Config{}, w.nodes[0].ws()).SubscribeWith(ctx, "com.news", options, handler); !client.HasURI(err, "wamp.error.no_such_procedure") {
		t.Errorf("on the old node: %v", err)
	}
	if _, err := connect(t, client.Config{}, w.nodes[1].ws()).SubscribeWith(ctx, "com.news", options, handler); err != nil {
		t.Fatal(err)
	}
	if gap, a, b := next(t, got), next(t, got), next(t, got); gap != "unreachable" || min(a, b) != "[1]" || max(a, b) != "[2]" {
		t.Errorf("got %s %s %s", gap, a, b)
	}
}
