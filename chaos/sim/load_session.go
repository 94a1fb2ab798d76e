package sim

import (
	"kleeblatt/internal/client/resume"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A loadSession is one session of a loadClient or of its twin. None of its requests may fail.
type loadSession struct {
	client  *loadClient
	conn    *clientConn
	id      uint64
	parser  codec.Parser
	message codec.Message

	afterWelcome, afterEnd func()
	hasEnded               bool

	lastRequestID    uint64
	responseHandlers map[uint64]func(*codec.Message) // by request id
	eventHandlers    map[uint64]func(*codec.Message) // by subscription id

	// A twin's session does not use these.
	twin                     *loadSession
	resumeState              *resume.Session[string]
	hasRecovered, isDraining bool
}

// openSession connects to the client's node.
func (c *loadClient) openSession() *loadSession {
	x := &loadSession{
		client:           c,
		afterEnd:         func() {},
		responseHandlers: map[uint64]func(*codec.Message){},
		eventHandlers:    map[uint64]func(*codec.Message){},
	}
	x.conn = c.world.openClient(c.node, x)
	x.conn.latency = c.latency
	return x
}

// addRequest returns the id for a request.
func (x *loadSession) addRequest(onResponse func(*codec.Message)) uint64 {
	x.lastRequestID++
	x.responseHandlers[x.lastRequestID] = onResponse
	return x.lastRequestID
}

// subscribe subscribes to a topic. onSubscribed may be nil.
func (x *loadSession) subscribe(
	topic string,
	options *codec.SubscribeOptions,
	onSubscribed func(id uint64),
	onEvent func(*codec.Message),
) {
	id := x.addRequest(func(m *codec.Message) {
		x.eventHandlers[m.ID] = onEvent
		if onSubscribed != nil {
			onSubscribed(m.ID)
		}
	})
	x.conn.send(codec.AppendSubscribeWithOptions(nil, x.conn.serializer, id, options, topic))
}

func (x *loadSession) call(procedure string, p codec.Payload, onResult func(*codec.Message)) {
	x.conn.send(codec.AppendCall(nil, x.conn.serializer, x.addRequest(onResult), nil, procedure, p))
}

func (x *loadSession) disconnect() {
	x.conn.close()
	x.closed()
}

func (x *loadSession) onOpened() {
	roles := wamp.Roles{Publisher: true, Subscriber: true, Caller: true, SubscriberFeatures: wamp.FeaturePositionParts}
	x.conn.send(codec.AppendHello(nil, x.conn.serializer, "realm1", &codec.HelloDetails{Roles: roles}))
}

func (x *loadSession) closed() {
	if !x.hasEnded {
		x.hasEnded = true
		x.afterEnd()
	}
}

func (x *loadSession) onMessage(msg []byte) {
	c := x.client
	m := &x.message
	if err := x.parser.Parse(x.conn.serializer, msg, m); err != nil {
		c.world.reportViolation("%s cannot parse a message: %v", c.name, err)
		return
	}
	if x.resumeState != nil {
		c.receivedBytes += len(msg)
	}

	switch m.Type {
	case wamp.Welcome:
		x.id = m.Request
		x.afterWelcome()
	case wamp.Goodbye, wamp.Abort:
		c.world.logf("%s is closed with %s", c.name, m.URI)
		x.disconnect()
	case wamp.Event:
		x.eventHandlers[m.Request](m)
	case wamp.Error:
		c.world.reportViolation("a %v of %s fails with %s", m.RequestType, c.name, m.URI)
	default:
		x.responseHandlers[m.Request](m)
		delete(x.responseHandlers, m.Request)
	}
	c.runSubscriber()
}
