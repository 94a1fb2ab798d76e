package transport

import (
	"bytes"
	"testing"
)

// A heartbeat must not disturb the compression context of the messages around it.
func TestHeartbeatBetweenCompressedMessages(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	s := serveCompressing(t, Limits{}, CompressContext, &hooks{})
	c := s.join("wamp.2.json", browserOffer, CompressContext)
	message := bytes.Repeat([]byte("compressible "), 100)

	s.do(func(l Loop) {
		l.Send(c.id, message, false)
		SetHeartbeats(l, c.id, true)
	})
	if c.expect(message) == 0 {
		t.Fatal("the message is not compressed")
	}
	c.expect(nil)

	s.do(func(l Loop) {
		SetHeartbeats(l, c.id, false)
		l.Send(c.id, message, false)
	})
	got, _ := c.message()
	for len(got) == 0 { // a slow test gets more than one heartbeat
		got, _ = c.message()
	}
	if !bytes.Equal(got, message) {
		t.Errorf("got %.60q after a heartbeat, want the message that was sent", got)
	}
}
