package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/route"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// user opens a session of somebody who has a name, as a worker tells it.
func (w *testWorld) user(n *Node, name string) (leave func()) {
	w.t.Helper()
	id := w.random() >> 11
	element := string(wire.AppendSession(nil, "realm1", id, &auth.Principal{AuthID: name, AuthRole: "user", AuthMethod: "ticket"}))
	tell := func(kind route.OpKind) {
		n.executors[0].deliver(mail{kind: mailSession, op: route.Op{Kind: kind, Realm: "realm1", Session: id, Element: element}})
		w.run()
	}
	tell(route.OpSessionOpen)
	return func() { tell(route.OpSessionOver) }
}

// users are what was heard of users since the last time.
func (c *chronicle) users() string {
	var of []string
	for _, l := range c.lines {
		if strings.HasPrefix(l, "on_online") || strings.HasPrefix(l, "on_offline") {
			of = append(of, l)
		}
	}
	c.lines = nil
	return strings.Join(of, " ")
}

// TestUserGoesOnAtAnotherNode: neither a drain nor the death of his node makes a user flicker, on whatever node somebody watches. One who does not come
// back is offline once his sessions are over and he has been away for as long as a client may take.
func TestUserGoesOnAtAnotherNode(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "a", "b", "c")
	a, b, c := w.nodes[0], w.nodes[1], w.nodes[2]
	watchers := []*chronicle{w.chronicle(a), w.chronicle(c)}
	hear := func(want string) {
		t.Helper()
		for i, x := range watchers {
			if got := x.users(); got != want {
				t.Errorf("watcher %d heard %q, want %q", i, got, want)
			}
		}
	}
	leave := w.user(b, "joe")
	w.user(b, "ann")
	hear("on_online[joe] on_online[ann]")
	leave()
	w.advance(10 * time.Second)
	w.user(b, "joe")
	w.advance(time.Minute)
	hear("")

	w.kill(b)
	for _, n := range []*Node{a, c} {
		w.member(n, b, false)
	}
	w.advance(5 * time.Second)
	leave = w.user(c, "joe")
	w.advance(50 * time.Second)
	hear("") // ann's session was over after 30 s
	w.advance(15 * time.Second)
	hear("on_offline[ann]")
	leave()
	w.advance(29 * time.Second)
	hear("")
	w.advance(2 * time.Second)
	hear("on_offline[joe]")
}

// TestStartedNodeKnowsWhoIsThere: to those who listen at a node that has just started nobody is new who was there before.
func TestStartedNodeKnowsWhoIsThere(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "a", "b")
	for i := range 5 {
		w.user(w.nodes[i%2], fmt.Sprint("u", i))
	}
	c := w.start("c", 1)
	for _, n := range w.nodes[:2] {
		w.member(n, c, true)
		w.member(c, n, true)
	}
	w.advance(time.Second)
	x := w.chronicle(c)
	w.user(w.nodes[0], "u1") // who was at the other node
	w.user(w.nodes[1], "zoe")
	w.advance(time.Minute)
	if got := x.users(); got != "on_online[zoe]" {
		t.Errorf("heard %s", got)
	}
}

// TestUsersOfACluster: a client that listens and then asks knows who is online, on whatever node they are.
func TestUsersOfACluster(t *testing.T) {
	t.Parallel()
	file := configFile(t, "anonymous: guest\nusers: [{authid: ann, role: r, ticket: t1}, {authid: joe, role: r, ticket: t2}, {authid: zoe, role: r, ticket: t3}]\n")
	a := run(t, hooks{}, "--config", file, "--name", "a")
	b := run(t, hooks{}, "--config", file, "--name", "b", "--join", a.GossipAddr())
	settle(t, a, b)
	joinAs(t, a, "ann", "t1")
	joinAs(t, b, "joe", "t2")
	join(t, a)
	settle(t, a, b)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	watcher := joinAs(t, b, "joe", "t2")
	came := make(chan string, 4)
	if _, err := watcher.Subscribe(ctx, tables.TopicOnline, wamp.Exact, func(e wampclient.Event) { came <- e.Payload.String() }); err != nil {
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
			t.Errorf("%s has come", text)
		}
	case <-ctx.Done():
		t.Error("nobody is told that zoe has come")
	}
}
