package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/simnode/simtest"
)

// openUserSession reports a session of an authenticated user to the cluster loop, as a worker does.
func openUserSession(w *simtest.World, n *simtest.Node, name string) (leave func()) {
	w.T.Helper()
	id := w.Random() >> 11
	element := string(wire.AppendSession(nil, "realm1", id,
		&auth.Principal{AuthID: name, AuthRole: "user", AuthMethod: "ticket"}))
	notify := func(kind route.OpKind) {
		n.Later(0, func() { n.Cluster().Notify(route.Op{Kind: kind, Realm: "realm1", Session: id, Element: element}) })
		w.Run()
	}
	notify(route.OpSessionOpen)
	return func() { notify(route.OpSessionClose) }
}

// takePresence returns the presence events since the last call.
func takePresence(c *simtest.Recorder) string {
	var expected []string
	for _, l := range c.Lines {
		if strings.HasPrefix(l, "on_online") || strings.HasPrefix(l, "on_offline") {
			expected = append(expected, l)
		}
	}
	c.Lines = nil
	return strings.Join(expected, " ")
}

// A user who reconnects after a drain or a crash stays online on every node. One who does not goes
// offline when the sessions have ended and the resume grace has passed.
func TestPresenceSurvivesFailover(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b", "c")
	a := w.Nodes[0]
	b := w.Nodes[1]
	c := w.Nodes[2]
	watchers := []*simtest.Recorder{w.Record(a), w.Record(c)}
	expect := func(want string) {
		t.Helper()
		for i, x := range watchers {
			if got := takePresence(x); got != want {
				t.Errorf("watcher %d heard %q, want %q", i, got, want)
			}
		}
	}
	leave := openUserSession(w, b, "joe")
	openUserSession(w, b, "ann")
	expect("on_online[joe] on_online[ann]")
	leave()
	w.Advance(10 * time.Second)
	openUserSession(w, b, "joe")
	w.Advance(time.Minute)
	expect("")

	w.Kill(b)
	for _, n := range []*simtest.Node{a, c} {
		w.SetMember(n, b, false)
	}
	w.Advance(5 * time.Second)
	leave = openUserSession(w, c, "joe")
	w.Advance(50 * time.Second)
	expect("") // ann's session ended after 30 s
	w.Advance(15 * time.Second)
	expect("on_offline[ann]")
	leave()
	w.Advance(29 * time.Second)
	expect("")
	w.Advance(2 * time.Second)
	expect("on_offline[joe]")
}

func TestJoiningNodeDoesNotAnnounceExistingUsers(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	for i := range 5 {
		openUserSession(w, w.Nodes[i%2], fmt.Sprint("u", i))
	}
	c := w.Start("c", 1)
	for _, n := range w.Nodes[:2] {
		w.SetMember(n, c, true)
		w.SetMember(c, n, true)
	}
	w.Advance(time.Second)
	x := w.Record(c)
	openUserSession(w, w.Nodes[0], "u1") // already online on the other node
	openUserSession(w, w.Nodes[1], "zoe")
	w.Advance(time.Minute)
	if got := takePresence(x); got != "on_online[zoe]" {
		t.Errorf("got %s", got)
	}
}
