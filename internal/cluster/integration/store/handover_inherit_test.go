package integration

import (
	"testing"
	"time"

	"kleeblatt/gossip/swim"
	"kleeblatt/internal/cluster/handover"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

// A joining node meets a peer, loses it, and receives that peer's testament again from a third
// node. The testament is published once.
func TestTestamentOfKnownNodeIsNotInherited(t *testing.T) {
	t.Parallel()
	w, a, handOver := stillJoining(t)
	b := w.Start("b", 1)
	w.SetMember(a, b, true)
	w.SetMember(b, a, true)
	w.Run()

	published := countTestaments(w, a)
	testament := addTestament(w.Join(b, 0), a)
	w.Isolated["b"] = true
	w.Advance(2 * time.Second)
	w.SetMember(a, b, false)
	w.Run()
	handOver(testament)
	w.Advance(10 * time.Minute)
	if *published != 1 {
		t.Errorf("the testament was published %d times", *published)
	}
}

// A joining node receives one of its own testaments from a peer that had lost contact with it. It
// has already published that testament, even if it has taken a higher epoch since.
func TestOwnTestamentIsNotInherited(t *testing.T) {
	t.Parallel()
	for _, restarted := range []bool{false, true} {
		w, a, handOver := stillJoining(t)
		published := countTestaments(w, a)
		client := w.Join(a, 0)
		testament := addTestament(client, w.Nodes[1])
		client.Loop.Reset(client.Conn)
		w.Run()
		if restarted {
			a.OnMembership(swim.Event{Kind: swim.EvGhost, Incarnation: swim.Incarnation{Epoch: 7}})
			w.Advance(2 * time.Second)
		}
		handOver(testament)
		w.Kill(w.Nodes[1])
		w.SetMember(a, w.Nodes[1], false)
		w.Advance(10 * time.Minute)
		if *published != 1 || restarted == (a.Incarnation().Epoch == 1) {
			t.Errorf("the testament was published %d times, at epoch %d", *published, a.Incarnation().Epoch)
		}
	}
}

// countTestaments subscribes to the topic of the testaments, and counts its events.
func countTestaments(w *simtest.World, n *simtest.Node) (published *int) {
	published = new(int)
	s := w.Join(n, 0)
	s.Loop.OnSend = func(_ transport.ConnID, b []byte) {
		var p codec.Parser
		var m codec.Message
		if err := p.Parse(simtest.Serializer, b, &m); err == nil && m.Type == wamp.Event {
			*published++
		}
	}
	s.Send(codec.AppendSubscribe(nil, simtest.Serializer, 1, "t.end", wamp.Exact))
	return published
}

// addTestament adds a testament for the client, and returns it as the holder would hand it over.
func addTestament(client *simtest.Client, holder *simtest.Node) (testament *tables.HandoffItem) {
	w := client.World
	_, p := codec.AppendPayload(nil, simtest.Serializer, []any{"t.end", []any{"gone"}}, nil)
	client.Send(codec.AppendCall(nil, simtest.Serializer, 1, nil, "wamp.session.add_testament", p))
	w.Advance(time.Second)
	owner := holder.Peer(client.Loop.Node.Name()).Info()
	holder.Cluster().Directory().EachTestament(owner.Slot, func(id uint64, element string) {
		testament = &tables.HandoffItem{
			Element: element,
			ID:      id,
			Owner:   handover.IncarnationOf(owner),
			Left:    int64(time.Minute),
		}
	})
	if testament == nil {
		w.T.Fatal("the other node knows no testament")
	}
	return testament
}

// stillJoining returns the node a, whose handover stays incomplete because its peer c does not
// respond. handOver makes c respond with one item, and waits until a has fetched it.
func stillJoining(t *testing.T) (w *simtest.World, a *simtest.Node, handOver func(*tables.HandoffItem)) {
	w = simtest.NewWorld(t, 1)
	a = w.Start("a", 1)
	var item *tables.HandoffItem
	fetched := false
	links := w.Start("c", 1).Cluster().Mesh()
	links.RemoveHandler(wire.RequestCompareHandoff)
	links.Handle(wire.RequestCompareHandoff, func(from string, body []byte, respond func([]byte, bool)) {
		switch {
		case item == nil || from != "a":
		case len(body) == 0:
			var digests tables.HandoffDigests
			digests.Add(item)
			respond(tables.AppendHandoffDigests(nil, &digests), true)
		default:
			fetched = true
			respond(tables.AppendHandoffItem(make([]byte, 8), item), true)
		}
	})
	w.StartCluster(1)
	return w, a, func(b *tables.HandoffItem) {
		t.Helper()
		item = b
		w.Advance(peer.RequestTimeout)
		if !fetched {
			t.Fatal("a has not fetched the item")
		}
	}
}
