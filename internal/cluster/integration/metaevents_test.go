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

// metaRecorder is a session that records registration and subscription meta events, each with its
// session id.
type metaRecorder struct {
	*simtest.Client
	lines []string
}

func recordMetaEvents(w *simtest.World, n *simtest.Node) *metaRecorder {
	a := &metaRecorder{Client: w.Join(n, 0)}
	a.OnEvent(func(m *codec.Message) {
		args, _ := codec.ReadPayload(simtest.Serializer, m.Payload)
		topic := string(m.Options.Topic)
		a.lines = append(a.lines, topic[strings.LastIndexByte(topic, '.')+1:]+" "+fmt.Sprint(args[0]))
	})
	a.Send(codec.AppendSubscribe(nil, simtest.Serializer, 1, "wamp.registration.", wamp.Prefix))
	a.Send(codec.AppendSubscribe(nil, simtest.Serializer, 2, "wamp.subscription.", wamp.Prefix))
	w.Advance(time.Second)
	return a
}

// expectEvents checks the events since the last call.
func (r *metaRecorder) expectEvents(t *testing.T, want ...string) {
	t.Helper()
	if got := strings.Join(r.lines, ", "); got != strings.Join(want, ", ") {
		t.Fatalf("got %s; want %s", got, strings.Join(want, ", "))
	}
	r.lines = nil
}

// Every other node publishes the end of its subscriptions and registrations once, and only after
// the leave grace.
func TestMetaEventsOfDeadNode(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b", "c")
	a := recordMetaEvents(w, w.Nodes[0])
	b := recordMetaEvents(w, w.Nodes[1])
	_, id := w.JoinHolder(w.Nodes[2], "t.x")
	who := fmt.Sprint(" ", id)
	for _, x := range []*metaRecorder{a, b} {
		x.expectEvents(t, "on_create"+who, "on_subscribe"+who, "on_create"+who, "on_register"+who)
	}
	w.Isolated["c"] = true
	w.Advance(2 * time.Second)
	w.SetMember(w.Nodes[0], w.Nodes[2], false)
	w.SetMember(w.Nodes[1], w.Nodes[2], false)
	w.Advance(5 * time.Second)
	a.expectEvents(t)
	w.Advance(40 * time.Second)
	for _, x := range []*metaRecorder{a, b} {
		x.expectEvents(t, "on_unsubscribe"+who, "on_unregister"+who, "on_delete"+who, "on_delete"+who)
	}
	w.Advance(15 * time.Minute) // until the node is forgotten
	a.expectEvents(t)
}

// Only what has changed during the partition is published.
func TestMetaEventsAfterPartition(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	a := recordMetaEvents(w, w.Nodes[0])
	w.JoinHolder(w.Nodes[1], "t.keeps")
	left, leaves := w.JoinHolder(w.Nodes[1], "t.leaves")
	a.lines = nil
	w.Isolated["b"] = true
	w.Advance(simtest.IdleDetection)
	w.SetMember(w.Nodes[0], w.Nodes[1], false)
	w.Run()
	if p := w.Nodes[0].Peer("b"); p.State() != gossip.Hidden {
		t.Fatalf("b is %v", p.State())
	}
	left.Loop.Reset(left.Conn)
	_, comes := w.JoinHolder(w.Nodes[1], "t.comes")
	w.Advance(time.Second)
	a.expectEvents(t)
	w.Isolated["b"] = false
	w.SetMember(w.Nodes[0], w.Nodes[1], true)
	w.Advance(5 * time.Second)
	gone := fmt.Sprint(" ", leaves)
	here := fmt.Sprint(" ", comes)
	a.expectEvents(t, "on_unsubscribe"+gone, "on_delete"+gone, "on_unregister"+gone, "on_delete"+gone, "on_create"+here,
		"on_register"+here)
}

func TestMetaEventsAreNotReplicatedWithoutSubscribers(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	a := recordMetaEvents(w, w.Nodes[0])
	w.JoinHolder(w.Nodes[1], "t.x")
	v := w.Nodes[1].Cluster().Gossip().Self().Version
	a.Loop.Reset(a.Conn)
	w.Advance(time.Second)
	for i := range 5 {
		w.JoinHolder(w.Nodes[1], fmt.Sprint("t.", i))
	}
	s := w.Nodes[1].Realm("realm1")
	if s.Watched {
		t.Error("the topics are still watched")
	}
	// A session, its subscription and its registration (claimed, confirmed, claim withdrawn) are
	// five changes. Meta events add none.
	if got := w.Nodes[1].Cluster().Gossip().Self().Version - v; got != 5*5 {
		t.Errorf("%d changes", got)
	}
}
