package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

var principal = auth.Principal{AuthID: "somebody", AuthRole: "anonymous", AuthMethod: auth.MethodAnonymous}

// localSession lists all sessions, and returns the one on the recorder's node.
func localSession(w *simtest.World, c *simtest.Recorder) (id uint64) {
	c.Send(codec.AppendCall(nil, simtest.Serializer, 9, nil, "wamp.session.list", codec.Payload{}))
	w.Run()
	var p codec.Parser
	var m codec.Message
	if err := p.Parse(simtest.Serializer, c.Loop.Last, &m); err != nil || m.Type != wamp.Result {
		w.T.Fatal("no RESULT: ", m.Type, err)
	}
	args, _ := codec.ReadPayload(simtest.Serializer, m.Payload)
	for _, v := range args[0].([]any) {
		if _, at, ok := c.Loop.Node.Cluster().Directory().Who("realm1", v.(uint64)); ok && at == 0 {
			id = v.(uint64)
		}
	}
	return id
}

// Sessions behind the partition stay. The changes there are published after the heal, leaves before
// joins.
func TestDirectoryPartitionShorterThanGrace(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 2, "a", "b", "c")
	a := w.Nodes[0]
	b := w.Nodes[1]
	c := w.Record(a)
	s1 := w.Join(b, 1)
	id1 := s1.SessionID()
	s2 := w.Join(b, 0)
	id2 := s2.SessionID()
	if got, want := c.Take(), fmt.Sprintf("+%d +%d", id1, id2); got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
	w.SetPartitioned(b, true)
	if got := c.Take(); got != "on_down[b] on_partition[[b]]" {
		t.Errorf("got %s", got)
	}
	w.Advance(20 * time.Second)
	w.SetPartitioned(b, false)
	if got := c.Take(); got != "on_up[b] on_heal[]" {
		t.Errorf("got %s", got)
	}
	w.SetPartitioned(b, true)
	s1.Disconnect()
	id3 := w.Join(b, 1).SessionID()
	brief := w.Join(b, 1)
	brief.Disconnect() // it ends before the heal, so a never learns of it
	w.Advance(10 * time.Second)
	w.SetPartitioned(b, false)
	if got, want := c.Take(),
		fmt.Sprintf("on_down[b] on_partition[[b]] on_up[b] -%d +%d on_heal[]", id1, id3); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// Each side publishes one leave for the other side's sessions, and a join after the heal.
func TestDirectoryPartitionLongerThanGrace(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	a := w.Nodes[0]
	b := w.Nodes[1]
	ca := w.Record(a)
	ida := localSession(w, ca)
	cb := w.Record(b)
	idb := localSession(w, cb)
	ca.Take()
	cb.Take()
	w.Isolated["b"] = true
	w.Advance(2 * time.Second)
	w.SetMember(a, b, false)
	w.SetMember(b, a, false)
	w.Advance(40 * time.Second)
	lost := func(node string, id uint64) string {
		return fmt.Sprintf("on_down[%s] on_partition[[%s]] -%d", node, node, id)
	}
	if got := ca.Take(); got != lost("b", idb) {
		t.Errorf("a got %s", got)
	}
	if got := cb.Take(); got != lost("a", ida) {
		t.Errorf("b got %s", got)
	}
	w.Advance(time.Minute)
	w.Isolated["b"] = false
	w.SetMember(a, b, true)
	w.SetMember(b, a, true)
	w.Advance(5 * time.Second)
	if got, want := ca.Take(), fmt.Sprintf("on_up[b] +%d on_heal[]", idb); got != want {
		t.Errorf("a got %s, want %s", got, want)
	}
	if got, want := cb.Take(), fmt.Sprintf("on_up[a] +%d on_heal[]", ida); got != want {
		t.Errorf("b got %s, want %s", got, want)
	}
}

// Dropping a peer's table does not end the partition, and a later heal is still published.
func TestDirectoryPartitionLongerThanRetain(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	a := w.Nodes[0]
	b := w.Nodes[1]
	c := w.Record(a)
	id := w.Join(b, 0).SessionID()
	c.Take()
	w.SetPartitioned(b, true)
	w.SetMember(b, a, false)
	w.Advance(15 * time.Minute)
	if s := a.Peer("b").State(); s != gossip.Purged {
		t.Fatalf("b is %v", s)
	}
	if got, want := c.Take(), fmt.Sprintf("on_down[b] on_partition[[b]] -%d", id); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	w.SetPartitioned(b, false)
	w.SetMember(b, a, true)
	w.Advance(10 * time.Second)
	if got, want := c.Take(), fmt.Sprintf("on_up[b] +%d on_heal[]", id); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A graceful shutdown is not a partition, and the node's sessions end at once.
func TestDirectoryGracefulShutdown(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	a := w.Nodes[0]
	b := w.Nodes[1]
	c := w.Record(a)
	id := w.Join(b, 0).SessionID()
	c.Take()
	b.Later(0, b.Cluster().Retire)
	w.Advance(time.Second)
	if got, want := c.Take(), fmt.Sprintf("on_down[b] -%d", id); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A node that continues with a higher epoch keeps its sessions.
func TestDirectoryNewIncarnation(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	a := w.Nodes[0]
	b := w.Nodes[1]
	c := w.Record(a)
	id := w.Join(b, 0).SessionID()
	c.Take()
	b.OnMembership(swim.Event{Kind: swim.EvGhost, Incarnation: swim.Incarnation{Epoch: 7, Nonce: 1}})
	w.Run()
	w.SetMember(a, b, true)
	w.Advance(5 * time.Second)
	heard := c.Take()
	if strings.Count(heard, fmt.Sprint("-", id)) != strings.Count(heard, fmt.Sprint("+", id)) {
		t.Errorf("got %s", heard)
	}
	if got := a.Cluster().Directory().Len(); got != 2 {
		t.Errorf("%d sessions are known", got)
	}
}

// The events span several loop iterations, and are complete and in order.
func TestDirectoryPublishesManyLeavesInBatches(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 2, "a")
	a := w.Nodes[0]
	c := w.Record(a)
	c.Take()
	const many = 4*cluster.MaxMetaEvents + 1
	o := a.Cluster()
	a.Later(0, func() {
		for i := range uint64(many) {
			if err := o.Directory().RemoteAdd(1, string(wire.AppendSession(nil, "realm1", i+1, &principal))); err !=
				nil {
				t.Error(err)
			}
		}
		o.Directory().Gone(1)
	})
	w.Run()
	if n := len(c.Lines); n != 2*many {
		t.Fatalf("%d events of %d", n, 2*many)
	}
	for i := range many {
		if c.Lines[i] != fmt.Sprint("+", i+1) || c.Lines[many+i] != fmt.Sprint("-", i+1) {
			t.Fatalf("event %d is %s, and %s", i, c.Lines[i], c.Lines[many+i])
		}
	}
}

func TestConflictIsPublishedOnTheLosersNode(t *testing.T) {
	t.Parallel()
	x := newCallees(t, wamp.FeatureRegistrationRevocation)
	atA := x.w.Record(x.w.Nodes[0])
	atB := x.w.Record(x.w.Nodes[1])
	x.partition()
	x.register(x.b, "t.p", nil)
	x.w.Advance(time.Second)
	x.register(x.a, "t.p", nil)
	x.heal()
	x.w.Advance(3 * time.Second)
	if got := atA.Take(); strings.Count(got, "on_conflict[[") != 1 || !strings.Contains(got, "{procedure t.p}") ||
		!strings.Contains(got, "{outcome revoked}") || !strings.Contains(got, "{node b}") {
		t.Errorf("a got %s", got)
	}
	if got := atB.Take(); strings.Contains(got, "on_conflict") {
		t.Errorf("b got %s", got)
	}
}
