package node

import (
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

// TestTestamentHeardOfTwice: a joining node has met another one, loses it, and hears from a third what that one left behind. When the lost node
// is given up, its testament is published once.
func TestTestamentHeardOfTwice(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "a", "c")
	a := w.nodes[0]
	o := a.executors[0].cluster
	o.estate = newEstate()
	o.estate.asking = true // c has not answered yet, so a is still joining
	b := w.start("b", 1)
	w.member(a, b, true)
	w.member(b, a, true)
	w.run()

	heard := w.hearEnds(a)
	left := w.bequeath(w.join(b, 0), o.peers["b"])
	w.dead["b"] = true
	w.advance(2 * time.Second)
	w.member(a, b, false)
	w.run()
	a.executors[0].deliver(mail{kind: mailDo, do: func() { o.inherit(o.peers["c"], left) }})
	w.advance(10 * time.Minute)
	if *heard != 1 {
		t.Errorf("the testament came %d times", *heard)
	}
}

// TestOwnTestamentIsNotInherited: a node that is still asking hears of a testament of its own from one that has lost it. It has
// published that when the session ended, also if it has taken a higher epoch since.
func TestOwnTestamentIsNotInherited(t *testing.T) {
	t.Parallel()
	for _, reborn := range []bool{false, true} {
		w := newWorld(t, 1, "a", "c")
		a := w.nodes[0]
		o := a.executors[0].cluster
		o.estate = newEstate()
		o.estate.asking = true
		heard, client := w.hearEnds(a), w.join(a, 0)
		left := w.bequeath(client, w.nodes[1].executors[0].cluster.peers["a"])
		client.l.Reset(client.c)
		if w.run(); reborn {
			o.feedGossip(gossip.Input{Kind: gossip.InMember, Name: "a", Life: gossip.Life{Epoch: 7}})
			w.advance(2 * time.Second)
		}
		o.inherit(o.peers["c"], left)
		w.kill(w.nodes[1])
		w.member(a, w.nodes[1], false)
		w.advance(10 * time.Minute)
		if *heard != 1 || reborn == (a.life.Load().Epoch == 1) {
			t.Errorf("the testament came %d times, at epoch %d", *heard, a.life.Load().Epoch)
		}
	}
}

// hearEnds subscribes to the topic of testaments at a node, and counts them.
func (w *testWorld) hearEnds(n *Node) (heard *int) {
	heard = new(int)
	s := w.join(n, 0)
	s.l.got = func(_ transport.ConnID, b []byte) {
		var p codec.Parser
		var m codec.Message
		if err := p.Parse(ser, b, &m); err == nil && m.Type == wamp.Event {
			*heard++
		}
	}
	s.send(codec.AppendSubscribe(nil, ser, 1, "t.end", wamp.Exact))
	return heard
}

// bequeath lets a client leave a testament, and returns it as the node would pass it on that knows the client's node as of.
func (w *testWorld) bequeath(client *fakeClient, of *peer) (left *tables.Bequest) {
	_, p := codec.AppendPayload(nil, ser, []any{"t.end", []any{"gone"}}, nil)
	client.send(codec.AppendCall(nil, ser, 1, nil, "wamp.session.add_testament", p))
	w.advance(time.Second)
	of.o.directory.EachTestament(of.slot, func(id uint64, element string) {
		left = &tables.Bequest{Element: element, ID: id, Owner: of.owner(), Left: int64(time.Minute)}
	})
	if left == nil {
		w.t.Fatal("the other node knows no testament")
	}
	return left
}
