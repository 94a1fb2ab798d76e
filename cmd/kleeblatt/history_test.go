//go:build unix

package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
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
				t.Fatalf("%s got %s, want [%d]", other.name, got, i)
			}
		}
	}
	for _, p := range w.nodes[1:] {
		eventually(t, p.name+" keeps the topic", func() bool { return p.metric("kleeblatt_history_topics", "") == 1 })
	}
	ctx, cancel := contextOf(t)
	defer cancel()
	got := make(chan string, 10)
	options := &client.SubscribeOptions{MaxHistoryEvents: 5, OnGap: func(g client.Gap) { got <- g.Reason }}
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

func TestHistoryCommand(t *testing.T) {
	sockets(t)
	n := operated(t, "n1", "--realm", "realm1", "--realm", "tenant.*", "--history", "realm1,com.,match=prefix",
		"--history", "realm1,com.room.,match=prefix,per_topic=2", "--history", "tenant.*,com.room.,match=prefix,per_topic=50,bytes=8MiB")
	c := connect(t, client.Config{Serializer: wamp.MsgPack}, n.URLs()[0])
	for _, topic := range []string{"com.room.1", "com.log"} {
		for i := range 3 {
			publish(t, c, topic, i, "\u009b2J")
		}
	}
	retainFor(t, c, "com.room.2", 0)
	expect := func(words, want, notice string) {
		t.Helper()
		status, out, notices := ask(t.Context(), strings.Fields("history "+words)...)
		var got []string
		for line := range strings.Lines(out) {
			var e admin.HistoryEvent
			if err := json.Unmarshal([]byte(line), &e); err != nil || e.Publication == 0 {
				t.Fatalf("%s prints %q: %v", words, line, err)
			}
			got = append(got, string(e.Args[1:2]))
		}
		if status != exitOK || strings.Join(got, "") != want || !strings.Contains(notices, notice) || notice == "" && notices != "" {
			t.Errorf("%s: status %d, events %q, %q", words, status, got, notices)
		}
	}
	expect("get com.room.1", "12", "older events")
	expect("get com.log", "012", "")
	expect("get com.", "012012]", "")
	if out := does(t, "history", "get", "com.room.1", "-o", "text"); !strings.HasSuffix(out, `[2,"\u009b2J"]`+"\n") {
		t.Errorf("get prints %q", out)
	}
	declines(t, "get or clear", "history", "list")
	declines(t, "one TOPIC", "history", "clear")
	declines(t, "one TOPIC", "history", "clear", "com.room.1", "com.room.2")
	declines(t, "invalid URI", "history", "clear", "com.room.")
	declines(t, "has no history in realm", "history", "get", "org.other")
	declines(t, "does not serve realm", "history", "--realm", "other", "get", "com.room.1")
	declines(t, "has no per_topic", "history", "clear", "com.log")
	if out := does(t, "history", "clear", "com.room.2"); !strings.Contains(out, `the history "com."`) || !strings.Contains(out, "retained event") {
		t.Errorf("clear prints %q", out)
	}
	expect("get com.room.2", "", "is empty")
	if out := does(t, "history", "clear", "com.room.*"); !strings.Contains(out, "was already empty") {
		t.Errorf("clear prints %q", out)
	}

	// The history of a templated realm outlives its sessions, and is larger than other responses.
	tenant := connect(t, client.Config{Realm: "tenant.a"}, n.URLs()[0])
	const events, size = 24, 200 << 10
	for range events {
		publish(t, tenant, "com.room.1", 7, strings.Repeat("x", size))
	}
	tenant.Close()
	expect("--realm tenant.a get com.room.1", strings.Repeat("7", events), "")
	expect("--realm tenant.b get com.room.1", "", "is empty")
	does(t, "history", "--realm", "tenant.a", "clear", "com.room.1")
	expect("--realm tenant.a get com.room.1", "", "is empty")
	expect("get com.room.1", "12", "older events")
}

func TestHistoryCommandReportsEviction(t *testing.T) {
	sockets(t)
	n := operated(t, "n1", "--history", "realm1,com.room,per_topic=50,bytes=8MiB", "--config", testutil.TempFile(t, "node.yaml", "limits: {history_bytes: 1MiB}"))
	c := connect(t, client.Config{}, n.URLs()[0])
	for range 6 {
		publish(t, c, "com.room", strings.Repeat("x", 200<<10))
	}
	if status, out, warning := ask(t.Context(), "history", "get", "com.room"); status != exitOK || out == "" || !strings.Contains(warning, "evicted") {
		t.Errorf("status %d, %d bytes, %q", status, len(out), warning)
	}
}

// A cluster stops entirely, and one node returns alone.
func TestProcessForgetsANodeThatIsNoMember(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2, "--realm", durableRealm, "--history", "realm1,com.room,per_topic=5", "--admin-token-file", testutil.TempFile(t, "token", archiveToken))
	n1, n2 := c.nodes[0], c.nodes[1]
	publish(t, connect(t, client.Config{NoReconnect: true}, n1.ws()), "com.room", "hello")
	n1.stop()
	n2.kill()
	n1.gossip, n1.seeds, n1.more = "off", nil, n1.more[2:] // without --link
	n1.start()
	c.awaitMesh()
	command := func(words string, want int, texts ...string) {
		t.Helper()
		status, out, messages := ask(t.Context(), append(strings.Fields(words), "--admin", n1.admin, "--token-file", testutil.TempFile(t, "token", archiveToken))...)
		if status != want || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out+messages, text) }) {
			t.Errorf("%s: status %d, %q, %q", words, status, out, messages)
		}
	}
	eventually(t, "n1 misses n2", func() bool { return n1.tells("/cluster", "n2 is absent") })
	t.Run("page", func(t *testing.T) {
		b := startBrowser(t)
		b.open("http://" + n1.admin + "/#nodes")
		b.awaitText("#actions", "Forget n2")
		b.picture("absent")
	})
	command("status", exitOK, "\nn2    absent")
	command("history get com.room", exitFailed, "hello", "absent (n2)")
	command("history clear com.room", exitFailed, `"n2"`, "kleeblatt forget")
	command("forget n2", exitOK)
	command("history get com.room", exitOK, "hello")
	command("history clear com.room", exitOK)
	command("forget n2", exitFailed, "no unreachable node")
}
