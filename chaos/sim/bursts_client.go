package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// burstHello announces the features of progressive calls for both sides.
const burstHello = `[1,%q,{"agent":"` + ownAgent + `",` +
	`"roles":{"publisher":{},"subscriber":{},"caller":%[2]s,"callee":%[2]s}}]`

const burstCallFeatures = `{"features":{"progressive_call_invocations":true,"progressive_call_results":true,` +
	`"call_canceling":true}}`

// burstClient is a session of a burstScene. It counts the final responses to its requests.
type burstClient struct {
	scene *burstScene
	name  string
	realm string
	conn  *clientConn

	hasJoined bool
	requests  []*burstRequest // by request id - 1
	onWelcome func()
	onPush    func(m *codec.Message, args []any) // gets EVENT, INVOCATION and INTERRUPT; may be nil
	onLost    func(cause string)                 // may be nil
}

// burstRequest is a request that a burstClient has sent.
type burstRequest struct {
	id         int
	text       string // the start of its first message
	isAwaited  bool   // a final response is due, and has not arrived
	needsPeers bool   // a fault of another node may delay the response for any time
	onResponse func(m *codec.Message, args []any)
}

func (s *burstScene) connect(name, realm string, at *site, onWelcome func()) *burstClient {
	c := &burstClient{scene: s, name: name, realm: realm, onWelcome: onWelcome}
	c.conn = s.world.openClient(at.index, c)
	c.conn.serializer = wamp.JSON
	s.clients = append(s.clients, c)
	return c
}

// encode returns a message in the client's serializer, given its text in JSON.
func (c *burstClient) encode(format string, args ...any) []byte {
	msg := fmt.Appendf(nil, format, args...)
	if c.conn.serializer == wamp.JSON {
		return msg
	}

	msg, err := new(codec.Transcoder).TranscodeValue(nil, wamp.JSON, c.conn.serializer, msg)
	if err != nil {
		panic(err)
	}
	return msg
}

// newRequest records a request, and returns it with its first message.
func (c *burstClient) newRequest(t wamp.MessageType, fields string, args ...any) (*burstRequest, []byte) {
	r := &burstRequest{id: len(c.requests) + 1, onResponse: func(*codec.Message, []any) {}}
	c.requests = append(c.requests, r)

	text := fmt.Sprintf("[%d,%d,%s]", t, r.id, fmt.Sprintf(fields, args...))
	r.text = fmt.Sprintf("%.100s", text)
	r.isAwaited = t != wamp.Publish || strings.Contains(r.text, `"acknowledge":true`)
	if t == wamp.Call {
		// The simulator compares the calls that a node has pending with those of its clients.
		c.conn.trackCall(ignoreResponse)
	}
	return r, c.encode("%s", text)
}

func (c *burstClient) request(t wamp.MessageType, fields string, args ...any) *burstRequest {
	r, msg := c.newRequest(t, fields, args...)
	c.conn.send(msg)
	return r
}

// isBusy reports whether the client lacks its session or a response.
func (c *burstClient) isBusy() bool {
	return !c.hasJoined || slices.ContainsFunc(c.requests, func(r *burstRequest) bool { return r.isAwaited })
}

func (c *burstClient) onOpened() { c.conn.send(c.encode(burstHello, c.realm, burstCallFeatures)) }

func (c *burstClient) closed() { c.lose("the connection has closed") }

func (c *burstClient) lose(cause string) {
	hadJoined := c.hasJoined
	c.hasJoined = false
	c.conn.close()
	if hadJoined && c.onLost != nil {
		c.onLost(cause)
	}
}

func (c *burstClient) onMessage(msg []byte) {
	var parser codec.Parser
	var m codec.Message
	if err := parser.Parse(c.conn.serializer, msg, &m); err != nil {
		c.scene.fail("the %s gets an unreadable message: %v", c.name, err)
		return
	}

	args, _ := codec.ReadPayload(c.conn.serializer, m.Payload)
	switch m.Type {
	case wamp.Welcome:
		c.hasJoined = true
		c.onWelcome()
	case wamp.Goodbye, wamp.Abort:
		c.lose(fmt.Sprintf("%v with %s", m.Type, m.URI))
	case wamp.Event, wamp.Invocation, wamp.Interrupt:
		if c.onPush != nil {
			c.onPush(&m, args)
		}
	default:
		c.onResponse(&m, args)
	}
}

func (c *burstClient) onResponse(m *codec.Message, args []any) {
	r := c.requests[m.Request-1]
	if !r.isAwaited {
		c.scene.fail("exactly one final response: the %s gets another, %v %s, for %s", c.name, m.Type, m.URI, r.text)
		return
	}

	isProgress := m.Type == wamp.Result && m.Options.Has&codec.OptProgress != 0 && m.Options.Progress
	if !isProgress {
		r.isAwaited = false
		c.scene.world.counters.strictness.BurstResponses++
		r.onResponse(m, args)
	}
}

// connectCollector connects the subscriber of all readings. With another serializer than JSON, it
// needs their conversion.
func (s *burstScene) connectCollector(at *site, loop int) {
	s.collector = s.connect("collector", s.realm.name, at, func() {
		s.collector.request(wamp.Subscribe, `{"x_barrier":800},%q`, s.uri("readings"))
	})
	s.collector.conn.serializer = pickRandom(s.world.random, []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR})
	s.collector.conn.preferredLoop = &loop
	s.collector.conn.readBytesPerSecond = collectorReadRate

	s.collector.onPush = func(_ *codec.Message, args []any) {
		s.devices[args[0].(uint64)].onReadingArrived(int(args[1].(uint64)))
	}
	s.collector.onLost = func(cause string) {
		if s.isCollectorOwedAll() {
			s.fail("the collector reads fast enough, but is disconnected: %s", cause)
		}
	}
}

// connectStorage connects the callee of the uploads. Its result is the number of chunks that it has
// got.
func (s *burstScene) connectStorage() {
	c := s.connect("storage", s.realm.name, pickRandom(s.world.random, s.world.sites), func() {
		s.storage.request(wamp.Register, `{},%q`, s.uri("upload"))
		if s.hasPanels {
			s.publishPanels(0)
		}
	})
	s.storage = c

	chunkCounts := map[uint64]uint64{}
	c.onPush = func(m *codec.Message, args []any) {
		if m.Type != wamp.Invocation {
			return
		}
		if args[0] != chunkCounts[m.Request] {
			s.fail("a progressive call has all its chunks: the callee gets chunk %d after %d others",
				args[0], chunkCounts[m.Request])
		}

		chunkCounts[m.Request]++
		if m.Options.Has&codec.OptProgress == 0 || !m.Options.Progress {
			c.conn.send(c.encode(`[70,%d,{},[%d]]`, m.Request, chunkCounts[m.Request]))
		}
	}
}

// publishPanels retains more than half of what may wait behind a response. It awaits each
// acknowledgement, so that the events do not fill a link.
func (s *burstScene) publishPanels(first int) {
	if first*readingBytes > burstOutboxBytes/8 {
		return
	}

	r := s.storage.request(wamp.Publish, `{"acknowledge":true,"retain":true},"open.panel.%d",[%q]`,
		first, padding(readingBytes))
	r.onResponse = func(*codec.Message, []any) { s.publishPanels(first + 1) }
}

// connectAuthorizer connects an authorizer that allows everything, but takes its time.
func (s *burstScene) connectAuthorizer() {
	w := s.world
	maxDelay := pickRandom(w.random, []time.Duration{10 * time.Millisecond, 50 * time.Millisecond})

	var c *burstClient
	c = s.connect("authorizer", burstAuthorizerRealm, s.site, func() {
		r := c.request(wamp.Register, `{"invoke":"last"},%q`, authorizerProcedure)
		r.onResponse = func(m *codec.Message, _ []any) {
			if string(m.URI) == wamp.ErrNotAuthorized {
				s.fail("the authorizer may not register")
			}
		}
	})

	// After one very slow decision, the node reads ahead.
	isNextVerySlow := w.withProbability(0.3)
	c.onPush = func(m *codec.Message, _ []any) {
		if m.Type != wamp.Invocation {
			return
		}

		delay := w.randomDuration(0, maxDelay)
		if isNextVerySlow {
			isNextVerySlow = false
			delay += 2200 * time.Millisecond
		}
		response := c.encode(`[70,%d,{},[true]]`, m.Request)
		w.scheduleAfter(delay, func() { c.conn.send(response) })
	}
}
