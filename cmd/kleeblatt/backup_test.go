//go:build unix

package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

func TestBackupAndRestore(t *testing.T) {
	sockets(t)
	data := t.TempDir()
	file := filepath.Join(t.TempDir(), "backup.db")
	n := operated(t, "n1", "--data", data, "--realm", e2e.DurableRealm)
	c := e2e.Connect(t, client.Config{NoReconnect: true}, n.URLs()[0])
	const many = restoreBatchRecords + 10
	for i := range many {
		if _, err := c.Publish(t.Context(), fmt.Sprint("com.t", i), client.Args("tea"),
			&client.PublishOptions{Retain: true}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := e2e.Call(t, c, wamp.ProcedureRetainedList); err != nil { // waits until the publications are processed
		t.Fatal(err)
	}
	expect := func(want int) {
		t.Helper()
		if got := strings.Count(does(t, "retained", "list", "-o", "json"), "\n"); got != want {
			t.Errorf("the node has %d retained events, want %d", got, want)
		}
	}
	if out := does(t, "backup", file); !strings.HasPrefix(out, fmt.Sprintf("Wrote %d records", many)) {
		t.Errorf("backup prints %q", out)
	}
	declines(t, "cannot write the backup", "backup", filepath.Join(file, "below"))
	does(t, "retained", "clear", "com.t0")
	n.Close()

	n = operated(t, "n1", "--data", data, "--realm", e2e.DurableRealm)
	if out := does(t, "restore", file); !strings.Contains(out, "Dropped 1 that were replaced or cleared") {
		t.Errorf("restore prints %q", out)
	}
	expect(many - 1)
	n.Close()

	n = operated(t, "n2", "--data", t.TempDir(), "--realm", e2e.DurableRealm)
	content, _ := os.ReadFile(file)
	damaged := testutil.TempFile(t,
		"damaged.db", string(bytes.ReplaceAll(content, []byte("com.t77 "), []byte("com.t78 "))))
	declines(t, "use --salvage", "restore", damaged)
	declines(t, "neither a backup nor a store", "restore", testutil.TempFile(t, "text.db", "text"))
	truncated := testutil.TempFile(t, "truncated.db", string(content[:len(bytes.TrimRight(content, "\x00"))/2]))
	declines(t, "may be old versions", "restore", truncated)
	expect(0)
	if _, out, warning := ask(t.Context(),
		"restore", "--salvage", truncated); !regexp.MustCompile(`^Merged \d{3} `).MatchString(out) ||
		!strings.Contains(warning, "can bring back") {
		t.Errorf("restore prints %q and %q", out, warning)
	}
	does(t, "restore", "--salvage", damaged)
	does(t, "restore", file)
	expect(many)
	n.Close()

	operated(t, "n3")
	declines(t, "no durable realm", "backup", file)
	declines(t, "no durable realm", "restore", file)
	declines(t, "needs a data directory", "check", "--realm", "tenant.*,durable,retain-for=1d")
}

// Either of two nodes holds all histories, but none of three does.
func TestBackupNamesNodesWithFurtherHistories(t *testing.T) {
	sockets(t)
	options := []string{"--realm", e2e.DurableRealm, "--history", "realm1,room.,match=prefix,per_topic=10"}
	for i, want := range []string{"", "", "n1, n2\n"} {
		name := fmt.Sprint("n", i+1)
		n := operated(t, name, append(options, "--data", t.TempDir())...)
		options = append(options, "--join", n.GossipAddr())
		if status, _, messages := ask(t.Context(), "wait", "--admin", name, "--timeout", "2m"); status != exitOK {
			t.Fatalf("waiting for node %s exited with %d, want success: %s", name, status, messages)
		}
		status, _, messages := ask(t.Context(), "backup", "--admin", name, filepath.Join(t.TempDir(), "backup.db"))
		if _, others, _ := strings.Cut(messages, "back up each node: also "); status != exitOK || others != want {
			t.Errorf("%s: status %d, %q", name, status, messages)
		}
	}
}

func TestBackupThroughPipes(t *testing.T) {
	sockets(t)
	n := operated(t, "n1", "--data", t.TempDir(), "--realm", e2e.DurableRealm)
	retainAll(t, n.URLs()[0], "com.a", "com.b")
	if platform.HasLinuxCode { // like a container with a read-only file system
		t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	}
	status, backup, messages := ask(t.Context(), "backup", "-")
	if status != exitOK || messages != "Wrote 2 records to standard output.\n" {
		t.Fatalf("status %d, %q", status, messages)
	}
	reader, closed := io.Pipe()
	reader.Close()
	if run(t.Context(), []string{"backup", "-"}, stdio{nil, closed, io.Discard}) != exitFailed {
		t.Error("a backup to a closed pipe succeeds")
	}
	n.Close()

	operated(t, "n2", "--data", t.TempDir(), "--realm", e2e.DurableRealm)
	for _, c := range []struct {
		input, want    string
		status, events int
	}{
		{"", "it is empty", exitFailed, 0},
		{messages, "neither a backup nor a store", exitFailed, 0},
		{backup[:len(backup)-1], "truncated", exitFailed, 0},
		{backup, "Merged 2 records", exitOK, 2},
	} {
		var out strings.Builder
		status := run(t.Context(), []string{"restore", "-"}, stdio{strings.NewReader(c.input), &out, &out})
		events := strings.Count(does(t, "retained", "list", "-o", "json"), "\n")
		if status != c.status || !strings.Contains(out.String(), c.want) || events != c.events {
			t.Errorf("%d bytes: status %d, %d events, %q", len(c.input), status, events, &out)
		}
	}
}

func TestBackupReplacesOnlyBackups(t *testing.T) {
	sockets(t)
	data := t.TempDir()
	file := testutil.TempFile(t, "backup.db", "")
	n := operated(t, "n1", "--data", data, "--realm", e2e.DurableRealm)
	if status, _, warning := ask(t.Context(), "backup", file); status != exitOK ||
		!strings.Contains(warning, "the backup is empty") {
		t.Errorf("status %d, %q", status, warning)
	}
	retainAll(t, n.URLs()[0], "com.a")
	does(t, "backup", file)
	does(t, "backup", file)
	declines(t, "reserved for the store", "backup", filepath.Join(data, "store.db"))
	n.Close()

	operated(t, "n2", "--data", t.TempDir(), "--realm", e2e.DurableRealm)
	store, _ := os.ReadFile(filepath.Join(data, "store.db"))
	for path, why := range map[string]string{
		file: "the node has no records", testutil.TempFile(t, "node.yaml", "name: n1"): "not a backup",
		t.TempDir(): "not a backup",
		testutil.TempFile(t, "moved.db", string(store)): "the store of a node",
	} {
		before, _ := os.ReadFile(path)
		declines(t, why, "backup", path)
		if after, _ := os.ReadFile(path); !bytes.Equal(before, after) {
			t.Errorf("%s has changed", path)
		}
	}
}

func retainAll(t *testing.T, url string, topics ...string) {
	t.Helper()
	c := e2e.Connect(t, client.Config{NoReconnect: true}, url)
	for _, topic := range topics {
		if _, err := c.Publish(t.Context(), topic, client.Args("tea"), &client.PublishOptions{Retain: true}); err !=
			nil {
			t.Fatal(err)
		}
	}
	if _, err := e2e.Call(t, c, wamp.ProcedureRetainedList); err != nil { // waits until the publications are processed
		t.Fatal(err)
	}
	c.Close()
}

func TestLoweredLimitKeepsACopy(t *testing.T) {
	sockets(t)
	data := t.TempDir()
	aside := filepath.Join(data, "store.db.aside-1")
	n := operated(t, "n1", "--data", data, "--realm", e2e.DurableRealm)
	retainAll(t, n.URLs()[0], "com.a", "com.b", "com.c")
	n.Close()
	low := []string{
		"--data", data, "--realm", e2e.DurableRealm, "--config",
		testutil.TempFile(t, "low.yaml", "limits: {retained_events: 1}"),
	}
	operated(t, "n1", low...).Close()
	n = operated(t, "n1", low...)
	if out := does(t, "restore", aside); !strings.HasPrefix(out, "Merged 1 records.\nDropped 2 over a limit") {
		t.Errorf("restore prints %q", out)
	}
	n.Close()
	operated(t, "n1", "--data", data, "--realm", e2e.DurableRealm)
	if out := does(t, "restore", aside); out != "Merged 3 records.\n" {
		t.Errorf("restore prints %q", out)
	}
}

func TestFailedLastCommitIsAnError(t *testing.T) {
	sockets(t)
	data := t.TempDir()
	if err := os.MkdirAll(filepath.Join(data, "store.db.new", "obstacle"), 0o700); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := operated(t, "n1", "--data", data, "--realm", e2e.DurableRealm).Serve(ctx); err == nil ||
		!strings.Contains(err.Error(), "were not stored") {
		t.Errorf("Serve returns %v", err)
	}
}

// testdata/store-1.db was written by the first commit with format 1, and must stay readable.
func TestStoreOfFormat1(t *testing.T) {
	sockets(t)
	data := t.TempDir()
	content, err := os.ReadFile("testdata/store-1.db")
	if err != nil || os.WriteFile(filepath.Join(data, "store.db"), content, 0o600) != nil {
		t.Fatal(err)
	}
	n := operated(t, "n1", "--data", data, "--realm", e2e.DurableRealm,
		"--history", "realm1,com.log", "--history", "realm1,com.room.,match=prefix,per_topic=5")
	if out := does(t, "retained", "get", "com.kept"); !strings.Contains(out, `"args":["tea"]`) {
		t.Errorf("the retained event is %s", out)
	}
	c := e2e.Connect(t, client.Config{NoReconnect: true}, n.URLs()[0])
	for _, topic := range []string{"com.log", "com.room.1"} {
		e2e.Subscribe(t, c, topic)
		found, _ := e2e.Call(t, c, "wamp.subscription.lookup", topic)
		id, _ := strconv.ParseUint(strings.Trim(found, "[]"), 10, 64)
		got, err := e2e.Call(t, c, wamp.ProcedureGetEvents, id)
		if _, rest, _ := strings.Cut(got, `["first"]`); err != nil || !strings.Contains(rest, `["second"]`) {
			t.Errorf("the history of %s is %s, %v", topic, got, err)
		}
	}
	tombstones := scrape.Sum(n.Metrics(), "kleeblatt_retained_tombstones")
	revocations := scrape.Sum(n.Metrics(), "kleeblatt_revocations")
	if tombstones != 1 || revocations != 1 {
		t.Errorf("%d tombstones and %d revocations", tombstones, revocations)
	}
}

func TestRestoreNamesNodesThatHaveNotConfirmedItsBans(t *testing.T) {
	sockets(t)
	file := filepath.Join(t.TempDir(), "backup.db")
	config := testutil.TempFile(t, "node.yaml", `
realms: {realm1: {durable: yes, retain_for: never}}
jwt: {secret: "a secret that has at least 32 bytes", issuer: app, audience: kleeblatt, role: anonymous}
anonymous: yes
roles: {anonymous: [{uri: kleeblatt.user.revoke, allow: call}]}
`)
	n := operated(t, "n1", "--data", t.TempDir(), "--config", config)
	c := e2e.Connect(t, client.Config{NoReconnect: true}, n.URLs()[0])
	if _, err := e2e.Call(t, c, "kleeblatt.user.revoke", "joe"); err != nil {
		t.Fatalf("cannot ban a user: %v", err)
	}
	does(t, "backup", file)
	n.Close()

	n = operated(t, "n2", "--data", t.TempDir(), "--config", config)
	lost := operated(t, "n3", "--data", t.TempDir(), "--config", config, "--join", n.GossipAddr())
	does(t, "wait", "--admin", "n3", "--timeout", "2m")
	lost.Close()

	status, _, messages := ask(t.Context(), "restore", "--admin", "n2", file)

	if status != exitOK {
		t.Errorf("restore exited with %d, want success: %s", status, messages)
	}
	if !strings.Contains(messages, "not confirmed the restored revocations: n3.") {
		t.Errorf("restore prints %q, want a warning about n3", messages)
	}
}
