package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// They arrive within a bounded time. Killing an unreachable session fails.
func TestResultsAreIncompleteWhileAPeerIsUnreachable(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	_, id := w.JoinHolder(w.Nodes[1], "t.x")
	c := w.Join(w.Nodes[0], 0)
	call := func(procedure string, args ...any) codec.Message {
		_, p := codec.AppendPayload(nil, simtest.Serializer, args, nil)
		c.Send(codec.AppendCall(nil, simtest.Serializer, 7, nil, procedure, p))
		w.Advance(3 * time.Second)
		return c.LastMessage()
	}
	sub := w.Nodes[0].Realm("realm1").Broker.Match([]byte("t.x"), nil)[0].ID
	w.Isolated["b"] = true
	if m := call("wamp.subscription.count_subscribers", sub); m.Type != wamp.Result ||
		!strings.Contains(string(m.Dict), "complete") {
		t.Errorf("counting subscribers with b isolated returned %v %q, want a RESULT marked incomplete", m.Type, m.Dict)
	}
	if m := call("wamp.session.kill", id); m.Type != wamp.Error || string(m.URI) != wamp.ErrUnavailable {
		t.Errorf("killing a session on the isolated node returned %v %s, want wamp.error.unavailable", m.Type, m.URI)
	}
	w.SetMember(w.Nodes[0], w.Nodes[1], false)
	w.Run()
	for _, procedure := range []string{
		"wamp.session.count", "wamp.session.list", "wamp.registration.list", "wamp.subscription.list",
		"wamp.session.kill_all",
	} {
		if m := call(procedure); m.Type != wamp.Result || !strings.Contains(string(m.Dict), "complete") {
			t.Errorf("with b unreachable, %s returned %v %q, want a RESULT marked incomplete",
				procedure, m.Type, m.Dict)
		}
	}
	w.Isolated["b"] = false
	w.SetMember(w.Nodes[0], w.Nodes[1], true)
	w.Advance(5 * time.Second)
	if m := call("wamp.session.count"); m.Type != wamp.Result || strings.Contains(string(m.Dict), "complete") {
		t.Errorf("counting sessions after b came back returned %v %q, want a complete RESULT", m.Type, m.Dict)
	}
}

// They are incomplete even after the peer's sessions have expired. They are complete again when it
// has returned, has shut down gracefully, or is known to have crashed.
func TestResultsStayIncompleteDuringLongPartition(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	a := w.Nodes[0]
	b := w.Nodes[1]
	c := w.Join(a, 0)
	complete := func() bool {
		t.Helper()
		c.Send(codec.AppendCall(nil, simtest.Serializer, 7, nil, "wamp.session.count", codec.Payload{}))
		w.Advance(3 * time.Second)
		m := c.LastMessage()
		if m.Type != wamp.Result {
			t.Fatalf("counting sessions returned %v %s, want a RESULT", m.Type, m.URI)
		}
		return !strings.Contains(string(m.Dict), "complete")
	}
	w.SetPartitioned(b, true)
	for _, state := range []gossip.PeerState{gossip.Hidden, gossip.Gone, gossip.Purged} {
		for a.Peer("b").State() != state {
			w.Advance(10 * time.Second)
		}
		if complete() {
			t.Errorf("a result claims to be complete while b is %v", state)
		}
	}
	w.SetPartitioned(b, false)
	w.Advance(10 * time.Second)
	if !complete() {
		t.Error("b is back, and results are not complete")
	}
	w.Refusing["b"] = true
	w.SetPartitioned(b, true)
	if complete() {
		t.Error("a result claims to be complete while the sessions of b count")
	}
	w.Advance(time.Minute)
	if !complete() {
		t.Error("b has died, and results are not complete")
	}
	w.Refusing["b"] = false
	w.SetPartitioned(b, false)
	w.Advance(10 * time.Second)
	b.Later(0, b.Cluster().Retire)
	w.Advance(time.Second)
	w.SetPartitioned(b, true)
	if !complete() {
		t.Error("results are incomplete although b left gracefully")
	}
}

// A call on one node ends the partition on all of them, and makes results complete.
func TestForgetLostNode(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b", "c")
	a := w.Nodes[0]
	b := w.Nodes[1]
	lost := w.Nodes[2]
	c := w.Join(a, 0)
	call := func(procedure string, args ...any) codec.Message {
		_, p := codec.AppendPayload(nil, simtest.Serializer, args, nil)
		c.Send(codec.AppendCall(nil, simtest.Serializer, 7, nil, procedure, p))
		w.Advance(3 * time.Second)
		return c.LastMessage()
	}
	recorders := []*simtest.Recorder{w.Record(a), w.Record(b)}
	w.SetPartitioned(lost, true)
	for _, name := range []string{"a", "b", "nobody"} {
		if m := call("kleeblatt.cluster.forget", name); m.Type != wamp.Error ||
			string(m.URI) != wamp.ErrInvalidArgument {
			t.Errorf("%s is forgotten: %v", name, m.Type)
		}
	}
	if m := call("wamp.session.count"); !strings.Contains(string(m.Dict), "complete") {
		t.Error("c is cut off, and results claim to be complete")
	}
	if m := call("kleeblatt.cluster.forget", "c"); m.Type != wamp.Result ||
		strings.Contains(string(m.Dict), "complete") {
		t.Errorf("forgetting the lost node returned %v %s %q, want a complete RESULT", m.Type, m.URI, m.Dict)
	}
	for i, h := range recorders {
		if got := h.Take(); !strings.HasSuffix(got, "on_down[c] on_partition[[c]] on_heal[]") {
			t.Errorf("node %d published %s", i, got)
		}
	}
	if m := call("wamp.session.count"); m.Type != wamp.Result || strings.Contains(string(m.Dict), "complete") {
		t.Errorf("c is forgotten, and results are not complete: %q", m.Dict)
	}
	w.SetPartitioned(lost, false)
	if got := recorders[1].Take(); got != "on_up[c]" {
		t.Errorf("c is back, and b published %s", got)
	}
}

// A node mutes the on_leave events of its peers for kill_all, and is isolated before it kills
// anything. Later leaves are published again.
func TestSMA_13_KillAllMuteExpires(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 2, "a", "b", "c")
	a := w.Nodes[0]
	b := w.Nodes[1]
	survivor := w.Join(b, 0)
	id := survivor.SessionID()
	w.Advance(time.Second)
	w.Isolated["c"] = true // so that a waits for its response
	w.Join(a, 0).Send(codec.AppendCall(nil, simtest.Serializer, 1, nil, "wamp.session.kill_all", codec.Payload{}))
	w.Advance(100 * time.Millisecond)
	w.Isolated["a"] = true
	w.Isolated["c"] = false
	w.Advance(10 * time.Second)
	watcher := w.Record(b)
	survivor.Disconnect()
	if got, want := watcher.Take(), fmt.Sprint("-", id); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
