package sim

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

var clientRoles = wamp.Roles{
	Publisher: true, Subscriber: true, Caller: true, Callee: true,
}

// script is a client that joins a realm, sends one message and records the types of the messages
// that it receives.
type script struct {
	w       *World
	c       *clientConn
	request func(ser wamp.Serializer) []byte
	got     []wamp.MessageType
	hangups int
}

func (s *script) onOpened() {
	s.c.send(codec.AppendHello(nil, s.c.serializer, "realm1", &codec.HelloDetails{Roles: clientRoles}))
}

func (s *script) onMessage(msg []byte) {
	var p codec.Parser
	var m codec.Message
	if err := p.Parse(s.c.serializer, slices.Clone(msg), &m); err != nil {
		s.w.reportViolation("a client cannot parse a message: %v", err)
		return
	}

	s.got = append(s.got, m.Type)
	if m.Type == wamp.Welcome {
		s.c.send(s.request(s.c.serializer))
	}
}

func (s *script) closed() { s.hangups++ }

// A publication on one node reaches a subscriber on another, and a connection to a node that has
// not started is closed.
func TestClientsReachEachOther(t *testing.T) {
	w := NewWorld(Options{Deserted: true, Calm: true, Seed: 7, Nodes: 3, Duration: 30 * time.Second})
	sub := &script{w: w, request: func(ser wamp.Serializer) []byte {
		return codec.AppendSubscribe(nil, ser, 1, "t.x", wamp.Exact)
	}}
	pub := &script{w: w, request: func(ser wamp.Serializer) []byte {
		return codec.AppendPublish(nil, ser, 1, nil, "t.x", codec.Payload{})
	}}
	lost := &script{w: w}

	w.scheduleAfter(time.Microsecond, func() { lost.c = w.openClient(0, lost) })
	w.scheduleAfter(20*time.Second, func() { sub.c = w.openClient(0, sub) })
	w.scheduleAfter(25*time.Second, func() { pub.c = w.openClient(1, pub) })
	result := w.Run()

	if len(result.Violations) > 0 {
		t.Fatalf("the run without faults has the violations %q, want none", result.Violations)
	}

	if want := []wamp.MessageType{wamp.Welcome, wamp.Subscribed, wamp.Event}; !slices.Equal(sub.got, want) {
		t.Errorf("the subscriber got %v, want %v", sub.got, want)
	}
	if lost.hangups != 1 {
		t.Errorf("the connection to a node that has not started was closed %d times, want 1", lost.hangups)
	}
}
