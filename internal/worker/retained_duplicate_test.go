package worker_test

import (
	"testing"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// When the table update overtakes a retained event, the subscriber gets the replay, and the live
// copy is dropped (P15).
func TestP15_LiveCopyOfReplayedEventIsDropped(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	b := c.Join("b", 0, 0, wamp.JSON)
	retained := func(id uint64) []byte {
		return wire.AppendFrame(nil, &wire.Frame{
			Kind:       wire.Publish,
			Flags:      wire.FlagRetain,
			Realm:      []byte("r"),
			URI:        []byte("t"),
			ID:         id,
			Serializer: wamp.MsgPack,
		})
	}
	n := c.Nodes[0]
	x := wire.Element{Realm: "r", HybridClock: 7, PublisherNodeName: "far", Frame: string(retained(42))}
	if _, _, err := n.Retention.RemoteAdd(1, string(wire.AppendRetained(nil, &x)), nil); err != nil {
		t.Fatal(err)
	}
	c.SendAndSettle(b, `[32,1,{"get_retained":true},"t"]`)
	if len(b.Received) != 2 {
		t.Fatalf("subscribing gave %q, want SUBSCRIBED and the retained event", b.Received)
	}
	for _, f := range [][]byte{[]byte(x.Frame), retained(43)} {
		n.Feed(0, worker.Input{Kind: worker.InFrame, Node: 1, Bytes: f})
	}
	c.Settle()
	if len(b.Received) != 3 {
		t.Errorf("got %q", b.Received)
	}
}
