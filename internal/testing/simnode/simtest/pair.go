package simtest

import (
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// NewLinkedPair returns the nodes a and b, a client on a, and the loop of a client on b that has
// subscribed to t.x and registered t.proc. configure may be nil.
func NewLinkedPair(t testing.TB, configure func(*simnode.Config)) (w *World, a, b *Node, pub *Client, sub *Loop) {
	w = NewWorld(t, 1)
	w.Configure = configure
	w.StartCluster(1, "a", "b")
	a = w.Nodes[0]
	b = w.Nodes[1]
	pub = w.Join(a, 0)
	s := w.Join(b, 0)
	s.Send(codec.AppendSubscribe(nil, Serializer, 1, "t.x", wamp.Exact))
	s.Send(codec.AppendRegister(nil, Serializer, 2, nil, "t.proc"))
	w.Advance(time.Second)
	return w, a, b, pub, s.Loop
}

// PublishOne publishes one event to t.x.
func (c *Client) PublishOne() {
	c.Send(codec.AppendPublish(nil, Serializer, 1, nil, "t.x", Number(1, 0)))
}
