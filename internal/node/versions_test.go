package node

import (
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
	"kleeblatt/transport/link"
)

// Forward frames follow the version that the links agree on. Control frames have not changed in every version.
func TestVersionsAreOne(t *testing.T) {
	t.Parallel()
	if wire.Protocol != link.ProtocolMax || gossip.Protocol > link.ProtocolMax {
		t.Errorf("links speak up to version %d, forward frames %d, control frames %d", link.ProtocolMax, wire.Protocol, gossip.Protocol)
	}
}

// TestVersionsOfNeighbours: what is new goes to neighbours that know it alone; the others get all else, and what they do not get is counted.
func TestVersionsOfNeighbours(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "a")
	for _, name := range []string{"old", "new"} {
		n := w.start(name, 1)
		if name == "old" {
			n.hooks.link = func(c *link.Config) { c.VersionMax = 1 }
		}
	}
	for _, n := range w.nodes {
		for _, other := range w.nodes {
			if n != other {
				w.member(n, other, true)
			}
		}
	}
	w.advance(time.Second)
	a, older, newer := w.nodes[0], w.nodes[1], w.nodes[2]
	o := a.executors[0].cluster
	if speaks := [2]uint8{o.peers["old"].speaks, o.peers["new"].speaks}; speaks != [2]uint8{1, link.ProtocolMax} {
		t.Fatalf("the links have agreed on versions %d", speaks)
	}
	news := []byte{2, 60, 0} // a kind of frame that nobody has yet
	for _, name := range []string{"old", "new"} {
		o.peers[name].send(1, news)
	}
	w.advance(time.Second)
	if n := a.count.withheld.Load(); n != 1 {
		t.Errorf("%d frames count as withheld", n)
	}
	if got := [2]uint64{older.executors[0].worker.Stats().BadFrames, newer.executors[0].worker.Stats().BadFrames}; got != [2]uint64{0, 1} {
		t.Errorf("the frame has come to %d old and %d new nodes", got[0], got[1])
	}
	o.peers["new"].speaks = 99 // as if somebody had forgotten to agree
	o.peers["new"].send(1, []byte{wire.Protocol + 1, 1, 0})
	w.advance(time.Second)
	if n := newer.count.unread.Load(); n != 1 {
		t.Errorf("%d frames count as unreadable", n)
	}

	sub := w.join(older, 0)
	sub.send(codec.AppendSubscribe(nil, ser, 1, "t.x", wamp.Exact))
	w.advance(time.Second)
	w.join(a, 0).send(codec.AppendPublish(nil, ser, 1, nil, "t.x", number(7, 0)))
	w.advance(time.Second)
	sub.expect(wamp.Event)
}
