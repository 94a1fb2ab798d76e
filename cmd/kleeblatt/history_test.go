//go:build unix

package main

import (
	"encoding/json"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

func TestHistoryCommand(t *testing.T) {
	sockets(t)
	n := operated(t, "n1", "--realm", "realm1", "--realm", "tenant.*", "--history", "realm1,com.,match=prefix",
		"--history", "realm1,com.room.,match=prefix,per_topic=2", "--history",
		"tenant.*,com.room.,match=prefix,per_topic=50,bytes=8MiB")
	c := e2e.Connect(t, client.Config{Serializer: wamp.MsgPack}, n.URLs()[0])
	for _, topic := range []string{"com.room.1", "com.log"} {
		for i := range 3 {
			e2e.Publish(t, c, topic, i, "\u009b2J")
		}
	}
	e2e.RetainFor(t, c, "com.room.2", 0)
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
		if status != exitOK || strings.Join(got, "") != want || !strings.Contains(notices, notice) ||
			(notice == "" && notices != "") {
			t.Errorf("%s: status %d, events %q, %q", words, status, got, notices)
		}
	}
	expect("get com.room.1", "12", "older events")
	expect("get com.log", "012", "")
	expect("get com.", "012012]", "")
	if out := does(t, "history", "get", "com.room.1", "-o", "text"); !strings.HasSuffix(out, `[2,"\u009b2J"]`+"\n") {
		t.Errorf("get prints %q", out)
	}
	declines(t, "get or clear", "history", "show")
	declines(t, "one TOPIC", "history", "clear")
	declines(t, "one TOPIC", "history", "clear", "com.room.1", "com.room.2")
	declines(t, "invalid URI", "history", "clear", "com.room.")
	declines(t, "has no history in realm", "history", "get", "org.other")
	declines(t, "does not serve realm", "history", "--realm", "other", "get", "com.room.1")
	declines(t, "has no per_topic", "history", "clear", "com.log")
	if out := does(t, "history", "clear", "com.room.2"); !strings.Contains(out, `the history "com."`) ||
		!strings.Contains(out, "retained event") {
		t.Errorf("clear prints %q", out)
	}
	expect("get com.room.2", "", "is empty")
	if out := does(t, "history", "clear", "com.room.*"); !strings.Contains(out, "was already empty") {
		t.Errorf("clear prints %q", out)
	}

	// The history of a templated realm outlives its sessions, and is larger than other responses.
	tenant := e2e.Connect(t, client.Config{Realm: "tenant.a"}, n.URLs()[0])
	const events, size = 24, 200 << 10
	for range events {
		e2e.Publish(t, tenant, "com.room.1", 7, strings.Repeat("x", size))
	}
	tenant.Close()
	expect("--realm tenant.a get com.room.1", strings.Repeat("7", events), "")
	if out := does(t, "history", "--realm", "tenant.a", "list"); out != "com.room.1\n" {
		t.Errorf("list prints %q, want the one topic of tenant.a", out)
	}
	if _, out, _ := ask(t.Context(), "history", "--realm", "tenant.b", "list"); out != "" {
		t.Errorf("list prints %q for a realm without events", out)
	}
	expect("--realm tenant.b get com.room.1", "", "is empty")
	does(t, "history", "--realm", "tenant.a", "clear", "com.room.1")
	expect("--realm tenant.a get com.room.1", "", "is empty")
	expect("get com.room.1", "12", "older events")
}

func TestHistoryCommandReportsEviction(t *testing.T) {
	sockets(t)
	n := operated(t, "n1", "--history", "realm1,com.room,per_topic=50,bytes=8MiB", "--config",
		testutil.TempFile(t, "node.yaml", "limits: {history_bytes: 1MiB}"))
	c := e2e.Connect(t, client.Config{}, n.URLs()[0])
	for range 6 {
		e2e.Publish(t, c, "com.room", strings.Repeat("x", 200<<10))
	}
	if status, out, warning := ask(t.Context(), "history", "get", "com.room"); status != exitOK || out == "" ||
		!strings.Contains(warning, "evicted") {
		t.Errorf("status %d, %d bytes, %q", status, len(out), warning)
	}
}
