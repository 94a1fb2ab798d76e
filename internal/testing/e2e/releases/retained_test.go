//go:build unix

package releases

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

// TestReleaseExpiry checks what docs/reference/upgrading-older.md states about 0.2 nodes.
func TestReleaseExpiry(t *testing.T) {
	t.Parallel()
	w := found(t, e2e.SecondReleaseBinary, e2e.Build)
	old := w.Nodes[0]
	current := w.Nodes[1]
	old.Flags = append(old.Flags, "--realm", client.DefaultRealm, "--realm", "brief")
	current.Flags = append(current.Flags, "--realm", client.DefaultRealm, "--realm", "brief,retain-for=1s")
	for _, p := range w.Nodes {
		p.Start()
	}
	w.AwaitMesh()
	join := func(p *e2e.Node, realm string) *client.Client {
		return e2e.Connect(t, client.Config{Realm: realm}, p.WS())
	}
	// expect waits until a subscriber gets these topics. A live event marks the end of the retained
	// ones.
	expect := func(p *e2e.Node, realm, want string) {
		t.Helper()
		c := join(p, realm)
		e2e.Eventually(t, fmt.Sprintf("%s serves %q", p.Name, want), func() bool {
			topics := make(chan string, 16)
			sub, err := c.SubscribeWith(t.Context(), "com.", &client.SubscribeOptions{
				Match:       wamp.Prefix,
				GetRetained: true,
			}, func(e client.Event) { topics <- e.Topic })
			if err != nil {
				t.Fatal(err)
			}
			defer sub.Unsubscribe(t.Context())
			if _, err := c.Publish(t.Context(), "com.end", client.Args(),
				&client.PublishOptions{IncludeMe: true}); err != nil {
				t.Fatal(err)
			}
			var got []string
			for topic := e2e.NextEvent(t, topics); topic != "com.end"; topic = e2e.NextEvent(t, topics) {
				got = append(got, strings.TrimPrefix(topic, "com."))
			}
			return strings.Join(got, " ") == want
		})
	}
	atOld := join(old, client.DefaultRealm)
	atCurrent := join(current, client.DefaultRealm)
	e2e.RetainFor(t, join(old, "brief"), "com.aged", 0)
	e2e.RetainFor(t, atOld, "com.cleared", 0)
	e2e.RetainFor(t, atOld, "com.expired", 0)
	e2e.RetainFor(t, atOld, "com.ignored", time.Millisecond)
	expect(current, client.DefaultRealm, "cleared expired ignored")
	e2e.RetainFor(t, atCurrent, "com.expired", time.Millisecond)
	e2e.RetainFor(t, atCurrent, "com.lasting", time.Hour)
	if _, err := e2e.Call(t, atCurrent, wamp.ProcedureRetainedClear, "com.cleared"); err != nil {
		t.Fatal(err)
	}
	if _, err := e2e.Call(t, atOld, wamp.ProcedureRetainedClear, "com.lasting"); err == nil {
		t.Error("0.2 has kleeblatt.retained.clear")
	}
	expect(old, client.DefaultRealm, "ignored lasting")
	expect(current, "brief", "")
	expect(old, "brief", "aged")

	// The old node hands the lifetime and the tombstones back unchanged.
	current.Stop()
	current.Start()
	w.AwaitMesh()
	expect(current, client.DefaultRealm, "ignored lasting")
	if list, err := e2e.Call(t, join(current, client.DefaultRealm), wamp.ProcedureRetainedList, "com.lasting"); err !=
		nil || !strings.Contains(list, `"expires":"`) {
		t.Errorf("got %s, %v", list, err)
	}
	e2e.Eventually(t, "both tombstones are back", func() bool {
		return current.Metric("kleeblatt_retained_tombstones", "") == 2
	})
}

// A frame carries its version in a list of the filter, which an older node must ignore.
func TestReleaseExchangesRetainedValues(t *testing.T) {
	e2e.EachReleaseSince(t, "0.2", exchangesRetainedValues)
}

func exchangesRetainedValues(t *testing.T, r e2e.Release) {
	w := found(t, r.Program, e2e.Build)
	for _, p := range w.Nodes {
		p.Start()
	}
	w.AwaitMesh()

	follow := func(p *e2e.Node) chan string {
		values := make(chan string, 16)
		c := e2e.Connect(t, client.Config{SubscribeBarrierTimeout: e2e.Patience}, p.WS())
		_, err := c.SubscribeWith(t.Context(), "com.price", &client.SubscribeOptions{GetRetained: true},
			func(e client.Event) {
				args, _, _ := e.Payload.JSON()
				values <- string(args)
			})
		if err != nil {
			t.Fatal(err)
		}
		return values
	}
	followers := []chan string{follow(w.Nodes[0]), follow(w.Nodes[1])}

	value := 0
	for _, excluded := range [][]string{nil, {"other"}, nil} {
		for _, p := range w.Nodes {
			value++
			options := &client.PublishOptions{Acknowledge: true, Retain: true}
			options.Exclude.AuthRoles = excluded
			publisher := e2e.Connect(t, client.Config{}, p.WS())
			if _, err := publisher.Publish(t.Context(), "com.price", client.Args(value), options); err != nil {
				t.Fatal(err)
			}

			want := fmt.Sprintf("[%d]", value)
			for i, node := range w.Nodes {
				if got := e2e.NextEvent(t, followers[i]); got != want {
					t.Fatalf("the follower on %s gets %s from %s, want %s", node.Name, got, p.Name, want)
				}
				if value == 1 { // a node may not have any value for a new subscriber yet
					continue
				}
				e2e.Eventually(t, node.Name+" retains "+want, func() bool {
					return e2e.NextEvent(t, follow(node)) == want
				})
			}
		}
	}
}
