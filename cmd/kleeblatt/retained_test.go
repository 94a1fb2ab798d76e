//go:build unix

package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

func retainFor(t *testing.T, c *client.Client, topic string, d time.Duration, args ...any) {
	t.Helper()
	if _, err := c.Publish(t.Context(), topic, client.Args(args...), &client.PublishOptions{Acknowledge: true, Retain: true, RetainFor: d}); err != nil {
		t.Fatal(err)
	}
}

func TestRetainedCommand(t *testing.T) {
	sockets(t)
	n := operated(t, "n1", "--realm", "realm1,retain-for=30d")
	c := connect(t, client.Config{Serializer: wamp.MsgPack}, n.URLs()[0])
	const many = 600 // more than one page, and more than one batch
	for i := range many {
		retainFor(t, c, fmt.Sprint("com.many.", i), 0)
	}
	retainFor(t, c, "com.one", 0, "tea", 2)
	retainFor(t, c, "com.two", 0)
	if _, err := call(t, c, wamp.ProcedureRetainedList); err != nil { // waits until the publications are processed
		t.Fatal(err)
	}
	if out := does(t, "retained", "list"); strings.Count(out, "\n") != many+3 || !strings.HasPrefix(out, "TOPIC") {
		t.Errorf("list prints %.200q", out)
	}
	var event struct {
		Timestamp, Expires time.Time
		Args, Kwargs       json.RawMessage
	}
	out := does(t, "retained", "get", "com.one")
	if json.Unmarshal([]byte(out), &event) != nil || string(event.Args)+string(event.Kwargs) != `["tea",2]{}` || event.Expires.Sub(event.Timestamp) != 30*24*time.Hour {
		t.Errorf("get prints %s", out)
	}
	declines(t, "exactly one of", "retained", "clear")
	declines(t, "exactly one of", "retained", "clear", "--prefix", "")
	declines(t, "exactly one of", "retained", "clear", "com.one", "--all")
	declines(t, "specify a prefix", "retained", "clear", "com.")
	declines(t, "list, get or clear", "retained")
	declines(t, "does not serve realm", "retained", "--realm", "other", "clear", "--all")
	for _, step := range []struct {
		words, want string
		left        int
	}{{"com.one", "of 1 topic.", many + 1}, {"--prefix com.many.", "of 600 topics.", 1}, {"--all", "of 1 topic.", 0}} {
		out := does(t, strings.Fields("retained clear "+step.words)...)
		if left := strings.Count(does(t, "retained", "list", "-o", "json", "com."), "\n"); !strings.HasSuffix(out, step.want+"\n") || left != step.left {
			t.Errorf("clear %s prints %q and leaves %d", step.words, out, left)
		}
	}
	declines(t, "has no retained event", "retained", "get", "com.one")
}

// TestReleaseExpiry checks what docs/build/retained-events.md states about 0.2 nodes.
func TestReleaseExpiry(t *testing.T) {
	t.Parallel()
	w := found(t, secondReleaseBinary, build)
	old, current := w.nodes[0], w.nodes[1]
	old.more = append(old.more, "--realm", client.DefaultRealm, "--realm", "brief")
	current.more = append(current.more, "--realm", client.DefaultRealm, "--realm", "brief,retain-for=1s")
	for _, p := range w.nodes {
		p.start()
	}
	w.awaitMesh()
	join := func(p *proc, realm string) *client.Client { return connect(t, client.Config{Realm: realm}, p.ws()) }
	// expect waits until a subscriber gets these topics. A live event marks the end of the retained ones.
	expect := func(p *proc, realm, want string) {
		t.Helper()
		c := join(p, realm)
		eventually(t, fmt.Sprintf("%s serves %q", p.name, want), func() bool {
			topics := make(chan string, 16)
			sub, err := c.SubscribeWith(t.Context(), "com.", &client.SubscribeOptions{Match: wamp.Prefix, GetRetained: true}, func(e client.Event) { topics <- e.Topic })
			if err != nil {
				t.Fatal(err)
			}
			defer sub.Unsubscribe(t.Context())
			if _, err := c.Publish(t.Context(), "com.end", client.Args(), &client.PublishOptions{IncludeMe: true}); err != nil {
				t.Fatal(err)
			}
			var got []string
			for topic := next(t, topics); topic != "com.end"; topic = next(t, topics) {
				got = append(got, strings.TrimPrefix(topic, "com."))
			}
			return strings.Join(got, " ") == want
		})
	}
	atOld, atCurrent := join(old, client.DefaultRealm), join(current, client.DefaultRealm)
	retainFor(t, join(old, "brief"), "com.aged", 0)
	retainFor(t, atOld, "com.cleared", 0)
	retainFor(t, atOld, "com.expired", 0)
	retainFor(t, atOld, "com.ignored", time.Millisecond)
	expect(current, client.DefaultRealm, "cleared expired ignored")
	retainFor(t, atCurrent, "com.expired", time.Millisecond)
	retainFor(t, atCurrent, "com.lasting", time.Hour)
	if _, err := call(t, atCurrent, wamp.ProcedureRetainedClear, "com.cleared"); err != nil {
		t.Fatal(err)
	}
	if _, err := call(t, atOld, wamp.ProcedureRetainedClear, "com.lasting"); err == nil {
		t.Error("0.2 has kleeblatt.retained.clear")
	}
	expect(old, client.DefaultRealm, "ignored lasting")
	expect(current, "brief", "")
	expect(old, "brief", "aged")

	// The old node hands the lifetime and the tombstones back unchanged.
	current.stop()
	current.start()
	w.awaitMesh()
	expect(current, client.DefaultRealm, "ignored lasting")
	if list, err := call(t, join(current, client.DefaultRealm), wamp.ProcedureRetainedList, "com.lasting"); err != nil || !strings.Contains(list, `"expires":"`) {
		t.Errorf("got %s, %v", list, err)
	}
	eventually(t, "both tombstones are back", func() bool { return current.metric("kleeblatt_retained_tombstones", "") == 2 })
}
