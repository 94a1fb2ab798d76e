package simtest

import (
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

// Serializer is the serializer of the clients that Join returns.
const Serializer = wamp.MsgPack

// Agent makes a node treat a client like kleeblatt's own, which it does not close after lost events.
// The clients from Join use it.
const Agent = "kleeblatt-test"

// Roles are the roles that the clients from Join announce.
var Roles = wamp.Roles{
	Publisher: true, Subscriber: true, Caller: true, Callee: true,
	CallerFeatures: wamp.FeatureCallCanceling | wamp.FeatureProgressiveCallResults,
	CalleeFeatures: wamp.FeatureCallCanceling | wamp.FeatureProgressiveCallResults | wamp.FeatureSharedRegistration,
}

// Client is a client's connection to one loop.
type Client struct {
	World *World
	Loop  *Loop
	Conn  transport.ConnID
}

// Connect opens a RawSocket connection to a loop, without a session.
func (l *Loop) Connect(s wamp.Serializer, maxMessage int) *Client {
	c := &Client{World: l.world, Loop: l, Conn: l.Open().ID}
	l.Handler.Opened(c.Conn, &transport.Info{Framing: transport.RawSocket, Serializer: s, MaxMessage: maxMessage})
	return c
}

// Join opens a session in realm1 on one of a node's workers.
func (w *World) Join(n *Node, worker int) *Client { return join(n.Loops[worker], Roles) }

// JoinCallee is Join on the first worker, for a callee with additional features.
func (w *World) JoinCallee(n *Node, features wamp.Feature) *Client {
	roles := Roles
	roles.CalleeFeatures |= features
	return join(n.Loops[0], roles)
}

func join(l *Loop, roles wamp.Roles) *Client {
	c := l.Connect(Serializer, 1<<24)
	c.Send(codec.AppendHello(nil, Serializer, "realm1", &codec.HelloDetails{Agent: Agent, Roles: roles}))
	c.Expect(wamp.Welcome)
	return c
}

// JoinHolder opens a session that subscribes to a URI and registers it, and waits until the other
// nodes know both.
func (w *World) JoinHolder(n *Node, uri string) (c *Client, session uint64) {
	c = w.Join(n, 0)
	session = c.SessionID()
	c.Send(codec.AppendSubscribe(nil, Serializer, 1, uri, wamp.Exact))
	c.Send(codec.AppendRegister(nil, Serializer, 2, nil, uri))
	w.Advance(time.Second)
	return c, session
}

// Send passes a message to the node and runs the world.
func (c *Client) Send(m []byte) {
	c.Loop.Handler.Received(c.Conn, m)
	c.Loop.Due = true
	c.World.Run()
}

// Disconnect closes the connection without a GOODBYE and runs the world.
func (c *Client) Disconnect() {
	c.Loop.Handler.Closed(c.Conn, nil)
	c.Loop.Conns[c.Conn.Slot()].Closed = true
	c.Loop.Due = true
	c.World.Run()
}

// LastMessage returns the last message that any client of the loop has received.
func (c *Client) LastMessage() (m codec.Message) {
	c.World.T.Helper()
	var p codec.Parser
	if err := p.Parse(Serializer, slices.Clone(c.Loop.Last), &m); err != nil {
		c.World.T.Fatal(err)
	}
	return m
}

// LastType returns the type of LastMessage.
func (c *Client) LastType() wamp.MessageType { return c.LastMessage().Type }

// Expect fails the test unless LastMessage has this type.
func (c *Client) Expect(want wamp.MessageType) {
	c.World.T.Helper()
	if got := c.LastType(); got != want {
		c.World.T.Fatalf("got %v, want %v", got, want)
	}
}

// SessionID returns the id in LastMessage, which must still be the client's WELCOME.
func (c *Client) SessionID() uint64 {
	c.World.T.Helper()
	c.Expect(wamp.Welcome)
	return c.LastMessage().Request
}

// Number returns the payload [n], or [n, padding] with that many bytes of padding.
func Number(n uint64, padding int) codec.Payload {
	b := msgp.AppendUint64(msgp.AppendArrayHeader(make([]byte, 0, 16+padding), 1), n)
	if padding > 0 {
		b[0] = 0x92
		b = msgp.AppendBytes(b, make([]byte, padding))
	}
	return codec.Payload{N: 1, Raw: b}
}

// NumberOf returns the n of a message whose payload is from Number, or 0.
func NumberOf(m *codec.Message) uint64 {
	_, b, err := msgp.ReadArrayHeaderBytes(m.Payload.Raw)
	if err != nil {
		return 0
	}
	n, _, _ := msgp.ReadUint64Bytes(b)
	return n
}
