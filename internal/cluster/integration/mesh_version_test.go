package integration

import (
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport/link"
)

// Forwarded frames follow the version that the links negotiate. Control frames have not changed in
// every version.
func TestProtocolVersionsAgree(t *testing.T) {
	t.Parallel()
	if wire.LatestProtocolVersion != link.ProtocolMax || gossip.Protocol > link.ProtocolMax {
		t.Errorf("links speak up to version %d, forward frames %d, control frames %d",
			link.ProtocolMax, wire.LatestProtocolVersion, gossip.Protocol)
	}
}

// A frame of a new version goes only to peers that support it. The others get everything else, and
// withheld frames are counted.
func TestMixedProtocolVersions(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a")
	w.Configure = func(c *simnode.Config) {
		if c.Name == "old" {
			c.Link = func(c *link.Config) { c.VersionMax = 1 }
		}
	}
	w.StartCluster(1, "old", "new")
	w.Advance(time.Second)
	a := w.Nodes[0]
	older := w.Nodes[1]
	newer := w.Nodes[2]
	if versions := [2]uint8{a.Member("old").Link().Protocol(), a.Member("new").Link().Protocol()}; versions !=
		[2]uint8{1, link.ProtocolMax} {
		t.Fatalf("the links have agreed on versions %d", versions)
	}
	frame := []byte{2, 60, 0} // a kind that no version defines yet
	for _, name := range []string{"old", "new"} {
		a.Member(name).Link().Send(1, frame)
	}
	w.Advance(time.Second)
	if n := a.Cluster().Mesh().Stats().Withheld; n != 1 {
		t.Errorf("%d frames count as withheld", n)
	}
	if got := [2]uint64{older.Worker(0).Stats().BadFrames, newer.Worker(0).Stats().BadFrames}; got != [2]uint64{0, 1} {
		t.Errorf("the frame has come to %d old and %d new nodes", got[0], got[1])
	}
	a.Member("new").Link().SetProtocol(99) // as if the negotiation had been skipped
	a.Member("new").Link().Send(1, []byte{wire.LatestProtocolVersion + 1, 1, 0})
	w.Advance(time.Second)
	if n := newer.Cluster().Mesh().Stats().Unreadable; n != 1 {
		t.Errorf("%d frames count as unreadable", n)
	}

	sub := w.Join(older, 0)
	sub.Send(codec.AppendSubscribe(nil, simtest.Serializer, 1, "t.x", wamp.Exact))
	w.Advance(time.Second)
	w.Join(a, 0).Send(codec.AppendPublish(nil, simtest.Serializer, 1, nil, "t.x", simtest.Number(7, 0)))
	w.Advance(time.Second)
	sub.Expect(wamp.Event)
}
