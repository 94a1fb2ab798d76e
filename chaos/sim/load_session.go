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
func (s *loadSession) addRequest(onResponse func(*codec.Message)) uint64 {
	s.lastRequestID++
	s.responseHandlers[s.lastRequestID] = onResponse
	return s.lastRequestID
}

// subscribe subscribes to a topic. onSubscribed may be nil.
func (s *loadSession) subscribe(
	topic string,
	options *codec.SubscribeOptions,
	onSubscribed func(id uint64),
	onEvent func(*codec.Message),
) {
	id := s.addRequest(func(m *codec.Message) {
		s.eventHandlers[m.ID] = onEvent
		if onSubscribed != nil {
			onSubscribed(m.ID)
		}
	})
	s.conn.send(codec.AppendSubscribeWithOptions(nil, s.conn.serializer, id, options, topic))
}

func (s *loadSession) call(procedure string, p codec.Payload, onResult func(*codec.Message)) {
	s.conn.send(codec.AppendCall(nil, s.conn.serializer, s.addRequest(onResult), nil, procedure, p))
}

func (s *loadSession) disconnect() {
	s.conn.close()
	s.closed()
}

func (s *loadSession) onOpened() {
	roles := wamp.Roles{Publisher: true, Subscriber: true, Caller: true, SubscriberFeatures: wamp.FeaturePositionParts}
	s.conn.send(codec.AppendHello(nil, s.conn.serializer, "realm1", &codec.HelloDetails{Roles: roles}))
}

func (s *loadSession) closed() {
	if !s.hasEnded {
		s.hasEnded = true
		s.afterEnd()
	}
}

func (s *loadSession) onMessage(msg []byte) {
	c := s.client
	m := &s.message
	if err := s.parser.Parse(s.conn.serializer, msg, m); err != nil {
		c.world.reportViolation("%s cannot parse a message: %v", c.name, err)
		return
	}
	if s.resumeState != nil {
		c.receivedBytes += len(msg)
	}

	switch m.Type {
	case wamp.Welcome:
		s.id = m.Request
		s.afterWelcome()
	case wamp.Goodbye, wamp.Abort:
		c.world.logf("%s is closed with %s", c.name, m.URI)
		s.disconnect()
	case wamp.Event:
		s.eventHandlers[m.Request](m)
	case wamp.Error:
		c.world.reportViolation("a %v of %s fails with %s", m.RequestType, c.name, m.URI)
	default:
		s.responseHandlers[m.Request](m)
		delete(s.responseHandlers, m.Request)
	}
	c.runSubscriber()
}
