package nats

import (
	"strings"
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

func dialFakeJetStream(t *testing.T) (*jetStreamSession, server) {
	url, client := listen(t, "INFO {}\r\nPONG\r\n")
	c, err := dial(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}

	s := newJetStreamSession(&session{conn: c, inbox: "_INBOX.a."})
	t.Cleanup(s.Close)
	peer := client()
	peer.expect(hello)
	return s, peer
}

func TestJetStreamPublicationHasAnIDAndIsAcknowledged(t *testing.T) {
	s, peer := dialFakeJetStream(t)

	s.Publish("a.b", s.Encode("hi"), true)
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	peer.expect("SUB _INBOX.a.* 3\r\nHPUB a.b _INBOX.a.1 37 39\r\nNATS/1.0\r\nNats-Msg-Id: _INBOX.a.1\r\n\r\nhi\r\n")

	var m codec.Message
	peer.send("MSG _INBOX.a.1 3 9\r\n{\"seq\":1}\r\n")
	if err := s.Receive(&m); err != nil || m.Type != wamp.Published || m.Request != 1 {
		t.Errorf("the acknowledgement is %v %d (error %v), want PUBLISHED 1", m.Type, m.Request, err)
	}
}

func TestJetStreamEventHasNoHeaders(t *testing.T) {
	s, peer := dialFakeJetStream(t)
	peer.send("MSG _INBOX.a.0 3 2\r\n{}\r\nMSG _INBOX.a.0 3 2\r\n{}\r\n")
	if err := s.Subscribe("a.b"); err != nil {
		t.Fatalf("subscribe: %v", err)
	}

	var m codec.Message
	peer.send("HMSG a.b 1 $JS.ACK.x 12 14\r\nNATS/1.0\r\n\r\nhi\r\n")
	if err := s.Receive(&m); err != nil || m.Type != wamp.Event || string(m.Payload.Raw) != "hi" {
		t.Errorf("received %v %q (error %v), want the event hi", m.Type, m.Payload.Raw, err)
	}
}

func TestJetStreamRefusalIsAnError(t *testing.T) {
	s, peer := dialFakeJetStream(t)
	peer.send("MSG _INBOX.a.0 3 16\r\n{\"error\":\"full\"}\r\n")

	if err := s.Subscribe("a.b"); err == nil || !strings.Contains(err.Error(), "full") {
		t.Errorf("Subscribe returned %v, want the server's refusal", err)
	}
}
