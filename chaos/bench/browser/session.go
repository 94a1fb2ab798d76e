package browser

import (
	"fmt"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/internal/wamp"
)

type (
	list = []any
	dict = map[string]any
)

// PositionTopic has the session's positions. The second argument of its events lists the gaps.
const PositionTopic = "kleeblatt.session.on_position"

// The subscriptions that a ping ends. They do not exist, and their id tells the node whether to
// send heartbeats.
const plainPing, heartbeatPing = 1, 2

// Session numbers the requests of one connection.
type Session struct {
	Secret string // identifies the client in x_once and x_member

	topics          map[uint64]string // by the id of their SUBSCRIBE
	lastRequest     uint64
	lastPublication uint64
}

func encode(kind wamp.MessageType, fields ...any) []byte {
	message, err := msgp.AppendIntf(nil, append(list{uint64(kind)}, fields...))
	if err != nil {
		panic(err) // the fields are strings, numbers, lists and dictionaries
	}
	return message
}

// Decode returns the type and the other fields of a message.
func Decode(message []byte) (wamp.MessageType, []any, error) {
	value, _, err := msgp.ReadIntfBytes(message)
	fields, _ := value.(list)
	if err != nil || len(fields) < 2 {
		return 0, nil, fmt.Errorf("a malformed message: %.300q", message)
	}
	return wamp.MessageType(Number(fields[0])), fields[1:], nil
}

// Number returns a decoded integer, or 0 for another value.
func Number(field any) uint64 {
	if signed, ok := field.(int64); ok {
		return uint64(signed)
	}
	unsigned, _ := field.(uint64)
	return unsigned
}

// Lookup returns a value in nested dictionaries, or nil.
func Lookup(field any, keys ...string) any {
	for _, key := range keys {
		d, _ := field.(dict)
		field = d[key]
	}
	return field
}

// Hello begins a login with a token.
func Hello() []byte {
	role := dict{"features": dict{
		"call_canceling": true, "progressive_call_results": true,
		"registration_revocation": true, "subscription_revocation": true,
	}}
	return encode(wamp.Hello, "realm1", dict{
		"authmethods": list{"ticket"},
		"agent":       "kleeblatt.js",
		"roles":       dict{"caller": role, "callee": role, "publisher": role, "subscriber": role},
	})
}

// Authenticate responds to the challenge.
func Authenticate(token string) []byte { return encode(wamp.Authenticate, token, dict{}) }

func (s *Session) request(kind wamp.MessageType, fields ...any) []byte {
	s.lastRequest++
	return encode(kind, append(list{s.lastRequest}, fields...)...)
}

func (s *Session) subscribe(topic string, options dict) []byte {
	message := s.request(wamp.Subscribe, options, topic)
	s.topics[s.lastRequest] = topic
	return message
}

// Start returns the requests that follow WELCOME on a page that keeps the topics.
func (s *Session) Start(topics []string) [][]byte {
	s.topics = map[uint64]string{}
	keep := dict{"x_keep": true}
	requests := [][]byte{
		s.subscribe("kleeblatt.session.on_large", dict{}),
		s.subscribe("kleeblatt.node.on_drain", dict{}),
		s.subscribe(PositionTopic, keep),
		s.request(wamp.Call, dict{}, "kleeblatt.session.resume", list{nil, list{}, list{}}, dict{"was": list{}}),
	}

	for _, topic := range topics {
		requests = append(requests, s.subscribe(topic, keep))
	}
	return requests
}

// Topic returns the topic of a SUBSCRIBE.
func (s *Session) Topic(request uint64) string { return s.topics[request] }

// JoinRoom returns the requests that read the last events of a kept topic, and join its presence.
func (s *Session) JoinRoom(topic string, subscription uint64, last int, state map[string]any) [][]byte {
	return [][]byte{
		s.request(wamp.Call, dict{}, "kleeblatt.session.last", list{subscription, last}),
		s.subscribe(topic, dict{"x_presence": state, "x_member": list{s.Secret, 1}, "x_order": 0, "x_complete": true}),
	}
}

// Publish returns an acknowledged publication that includes its sender.
func (s *Session) Publish(topic, text string, once bool) []byte {
	options := dict{"acknowledge": true, "exclude_me": false}
	if once {
		s.lastPublication++
		options["x_once"] = list{s.Secret, s.lastPublication}
	}
	return s.request(wamp.Publish, options, topic, list{text})
}

// Ping returns a ping. Browsers cannot send WebSocket pings, so it is an UNSUBSCRIBE.
func (s *Session) Ping(wantsHeartbeats bool) []byte {
	if wantsHeartbeats {
		return s.request(wamp.Unsubscribe, heartbeatPing)
	}
	return s.request(wamp.Unsubscribe, plainPing)
}
