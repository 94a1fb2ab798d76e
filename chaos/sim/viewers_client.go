package sim

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// eventNumberMark surrounds an event's number in its text, which looks the same in all
	// serializers.
	eventNumberMark = "#number#"
	// maxUnansweredPings stands for the buffers of the backend's socket, because a ping follows
	// each event.
	maxUnansweredPings = 16
)

// viewerClient is the backend or a viewer of a viewerScene. Like the JavaScript client, the backend
// subscribes to kleeblatt.session.on_large, and pings by unsubscribing from nothing.
type viewerClient struct {
	scene *viewerScene
	name  string
	topic string
	conn  *clientConn

	isReady         bool // the client has subscribed
	lastRequestID   uint64
	lastEventNumber int
	lastMessageAt   int64
	unansweredPings int
	pingingSince    int64 // when unansweredPings last rose from 0
}

// connect opens a session on a random node. A client without a topic is the backend.
func (s *viewerScene) connect(name, topic string) *viewerClient {
	w := s.workload.world
	c := &viewerClient{scene: s, name: name, topic: topic, lastMessageAt: w.now + int64(sceneSetupTime)}
	if topic == "" {
		c.topic = wamp.TopicLarge
	}

	c.conn = w.openClient(w.random.IntN(w.params.nodeCount), c)
	w.logf("the %s of scene %d connects to node %d", name, s.kind, c.conn.site.index)
	return c
}

func (c *viewerClient) onOpened() {
	details := &codec.HelloDetails{Agent: ownAgent, Roles: wamp.Roles{Publisher: true, Subscriber: true}}
	c.conn.send(codec.AppendHello(nil, c.conn.serializer, viewerRealm, details))
}

func (c *viewerClient) onMessage(msg []byte) {
	var parser codec.Parser
	var m codec.Message
	if err := parser.Parse(c.conn.serializer, msg, &m); err != nil {
		c.scene.fail("the %s gets an unreadable message: %v", c.name, err)
		return
	}

	w := c.conn.world
	c.lastMessageAt = max(c.lastMessageAt, w.now)
	switch {
	case m.Type == wamp.Welcome:
		c.conn.send(codec.AppendSubscribe(nil, c.conn.serializer, c.nextRequestID(), c.topic, wamp.Exact))
	case m.Type == wamp.Subscribed:
		c.isReady = true
	case m.Type == wamp.Unsubscribed, m.Type == wamp.Error && m.RequestType == wamp.Unsubscribe:
		c.unansweredPings--
	case m.Type == wamp.Event && c == c.scene.backend:
		w.counters.PausedSignsOfLife++
	case m.Type == wamp.Event:
		number, _ := strconv.Atoi(string(bytes.Split(msg, []byte(eventNumberMark))[1]))
		c.scene.onEvent(c, number, c.lastEventNumber)
		c.lastEventNumber = number
	case m.Type == wamp.Goodbye: // the node is shutting down
		c.scene.end()
	}
}

func (c *viewerClient) closed() {
	if c.isReady && !c.scene.hasEnded {
		c.scene.onClosed(c)
	}
}

func (c *viewerClient) nextRequestID() uint64 {
	c.lastRequestID++
	return c.lastRequestID
}

func (c *viewerClient) publish(topic string, number, paddingBytes int) {
	text := fmt.Sprint(eventNumberMark, number, eventNumberMark, strings.Repeat("x", paddingBytes))
	_, payload := codec.AppendPayload(nil, c.conn.serializer, []any{text}, nil)
	c.conn.send(codec.AppendPublish(nil, c.conn.serializer, c.nextRequestID(), &codec.PublishOptions{}, topic, payload))
}

func (c *viewerClient) ping() {
	if c.unansweredPings == 0 {
		c.pingingSince = c.conn.world.now
	}

	c.unansweredPings++
	c.conn.send(codec.AppendUnsubscribe(nil, c.conn.serializer, c.nextRequestID(), 1))
}

func (c *viewerClient) isSocketFull() bool { return c.unansweredPings >= maxUnansweredPings }

// isWaitingLongForNode reports whether a real client would soon take the node for dead.
func (c *viewerClient) isWaitingLongForNode() bool {
	return c.unansweredPings > 0 && c.conn.world.now-max(c.lastMessageAt, c.pingingSince) > maxViewerSilence
}
