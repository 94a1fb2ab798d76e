package lockstep

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/chaos/bench/browser"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

// The clients run inside the measured iterations, so they recognize messages by these bytes instead
// of decoding them.
var (
	eventText = strings.Repeat("Your order has shipped. ", 7)
	eventEnd  = []byte(eventText)
	// positionStart is empty details and a list of two arguments, the position and the gaps.
	positionStart = []byte{0x80, 0x92}
	// incomplete is a false "complete" in the result of a history read.
	incomplete = []byte("complete\xc2")
)

// requests returns the next messages of a client, once the previous ones have been answered.
type requests func() [][]byte

type client struct {
	user int
	connection
	session browser.Session

	script           []requests
	awaited          int
	isBusy           bool
	lastSubscription uint64
	lastWriteRound   int
}

func newClients(firstUser, n int) []client {
	clients := make([]client, n)
	for i := range clients {
		clients[i].user = firstUser + i
		clients[i].session.Secret = fmt.Sprintf("%032d", firstUser+i)
	}
	return clients
}

// begin starts an operation.
func (c *Cluster) begin(cl *client, script ...requests) {
	cl.script = script
	cl.isBusy = true
	c.ready = append(c.ready, cl)
	c.running++
}

// advance sends a client's next requests, or ends its operation.
func (c *Cluster) advance(cl *client) {
	if len(cl.script) == 0 {
		cl.isBusy = false
		c.running--
		return
	}

	messages := cl.script[0]()
	cl.script = cl.script[1:]
	cl.awaited = len(messages)
	cl.loop.Later(func() {
		for _, message := range messages {
			cl.loop.Handler.Received(cl.id, message)
		}
	})
}

// open connects a client, which logs in, keeps the topics, and continues with more requests.
func (c *Cluster) open(cl *client, topics []string, more ...requests) {
	loop := c.loopOf(cl.user)
	cl.connection = connection{loop, loop.Open().ID}
	c.connections[cl.connection] = cl
	info := &transport.Info{Framing: transport.RawSocket, Serializer: wamp.MsgPack, MaxMessage: 1 << 24}
	loop.Later(func() { loop.Handler.Opened(cl.id, info) })

	now := c.world.Now / int64(time.Second)
	token := simnode.Token(fmt.Sprintf(`{"sub":"u%d","realms":["realm1"],"iat":%d,"exp":%d}`, cl.user, now, now+3000))
	script := []requests{
		func() [][]byte { return [][]byte{browser.Hello()} },
		func() [][]byte { return [][]byte{browser.Authenticate(token)} },
		func() [][]byte { return cl.session.Start(topics) },
	}
	c.begin(cl, append(script, more...)...)
}

func (c *Cluster) publish(cl *client, topic string, once bool) {
	c.begin(cl, func() [][]byte { return [][]byte{cl.session.Publish(topic, eventText, once)} })
}

func (cl *client) close() {
	cl.loop.Later(func() {
		cl.loop.Conns[cl.id.Slot()].Closed = true
		cl.loop.Handler.Closed(cl.id, nil)
	})
}

// receive handles a message from a node. A loop writes once to a client for all messages of an
// iteration.
func (c *Cluster) receive(cl *client, message []byte) {
	if cl.lastWriteRound != c.round {
		cl.lastWriteRound = c.round
		c.meter.clientWrites++
	}

	// A field that is not a number reads as 0.
	kind, rest, _ := msgp.ReadUint64Bytes(message[1:])
	request, rest, _ := msgp.ReadUint64Bytes(rest)
	id, rest, _ := msgp.ReadUint64Bytes(rest)

	switch wamp.MessageType(kind) {
	case wamp.Event:
		c.receiveEvent(rest)
		return
	case wamp.Subscribed:
		if strings.HasPrefix(cl.session.Topic(request), roomPrefix) {
			cl.lastSubscription = id
		}
	case wamp.Result:
		if bytes.Contains(message[max(len(message)-80, 0):], incomplete) {
			c.fail("an incomplete history", message)
		}
	case wamp.Abort, wamp.Goodbye, wamp.Error:
		c.fail("a refusal", message)
	}

	cl.awaited--
	if cl.awaited == 0 {
		c.ready = append(c.ready, cl)
	}
}

// receiveEvent handles the details and arguments of an EVENT.
func (c *Cluster) receiveEvent(body []byte) {
	if bytes.HasSuffix(body, eventEnd) {
		c.events++
		return
	}

	args, isPosition := bytes.CutPrefix(body, positionStart)
	if !isPosition {
		return
	}
	_, gaps, _ := msgp.ReadStringZC(args)
	if len(gaps) > 1 { // an empty list has one byte
		c.fail("a gap", gaps)
	}
}

func (c *Cluster) fail(what string, message []byte) {
	c.err = cmp.Or(c.err, fmt.Errorf("a client has received %s: %.300q", what, message))
}
