package nats

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// waitTime bounds the wait for expected data. Only a failing test reaches it.
const waitTime = 30 * time.Second

// server is the fake server's end of a connection. A test may send a reply
// before the client has sent the request.
type server struct {
	t    *testing.T
	conn net.Conn
}

func (s server) send(text string) {
	s.t.Helper()
	if _, err := io.WriteString(s.conn, text); err != nil {
		s.t.Fatal(err)
	}
}

func (s server) expect(want string) {
	s.t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(s.conn, got); err != nil || string(got) != want {
		s.t.Fatalf("the server got %q, want %q (%v)", got, want, err)
	}
}

// listen starts a server that greets its only client with these lines.
func listen(t *testing.T, greeting string) (url string, client func() server) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	came := make(chan net.Conn, 1)
	go func() {
		defer close(came)
		if c, err := l.Accept(); err == nil {
			c.SetDeadline(time.Now().Add(waitTime))
			io.WriteString(c, greeting)
			came <- c
		}
	}()
	return "nats://" + l.Addr().String(), func() server {
		c := <-came
		t.Cleanup(func() { c.Close() })
		return server{t, c}
	}
}

// A benchmark session writes the expected protocol lines, and converts the
// server's lines to WAMP messages.
func TestSession(t *testing.T) {
	url, client := listen(t, "INFO {}\r\nPONG\r\n")
	c, err := dial(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	s, peer := &session{conn: c, inbox: "_INBOX.a."}, client()
	defer s.Close()
	peer.expect(hello)
	receive := func(kind wamp.MessageType, request uint64, payload string) {
		t.Helper()
		var m codec.Message
		if err := s.Receive(&m); err != nil || m.Type != kind || m.Request != request ||
			string(m.Payload.Raw) != payload {
			t.Fatalf("received %v %d with %d bytes, want %v %d with %d (%v)",
				m.Type, m.Request, len(m.Payload.Raw), kind, request, len(payload), err)
		}
	}
	do := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	peer.send("PONG\r\n")
	do(s.Subscribe("topic"))
	peer.expect("SUB topic 1\r\nPING\r\n")
	peer.send("PONG\r\n")
	do(s.Register("procedure", true))
	peer.expect("SUB procedure callees 2\r\nPING\r\n")

	large := strings.Repeat("x", 2*readBytes)
	peer.send("MSG topic 1 5\r\nhello\r\nPING\r\nMSG topic 1 32768\r\n" + large + "\r\n")
	receive(wamp.Event, 0, "hello")
	receive(wamp.Event, 0, large)
	peer.expect("PONG\r\n")

	hi := s.Encode("hi")
	do(s.Publish("topic", hi, false))
	do(s.Publish("topic", hi, true))
	do(s.Call("procedure", hi))
	do(s.Flush())
	peer.expect(
		"PUB topic 2\r\nhi\r\nPUB topic 2\r\nhi\r\nPING\r\nSUB _INBOX.a.* 3\r\nPUB procedure _INBOX.a.3 2\r\nhi\r\n",
	)
	peer.send("PONG\r\nMSG _INBOX.a.3 3 2\r\nhi\r\n")
	receive(wamp.Published, 2, "")
	receive(wamp.Result, 3, "hi")

	peer.send("MSG procedure 2 _INBOX.b.7 3\r\nyou\r\n")
	receive(wamp.Invocation, 0, "you")
	do(s.Echo(&codec.Message{Payload: codec.Payload{Raw: []byte("you")}}))
	do(s.Flush())
	peer.expect("PUB _INBOX.b.7 3\r\nyou\r\n")

	peer.send("-ERR 'Slow Consumer'\r\n")
	if err := s.Receive(&codec.Message{}); err == nil || !strings.Contains(err.Error(), "Slow Consumer") {
		t.Errorf("Receive after -ERR: %v", err)
	}
}

// A Client's request waits for the server's PONG, and fails when its context or
// connection ends.
func TestClient(t *testing.T) {
	url, client := listen(t, "INFO {}\r\nPONG\r\n")
	c, err := Open(t.Context(), []string{"ws://other", url})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	peer := client()
	peer.expect(hello)
	short, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.Subscribe(short, "late", func([]byte) {}); err == nil {
		t.Error("Subscribe succeeded without the server's confirmation")
	}
	peer.expect("SUB late 1\r\nPING\r\n")

	heard := make(chan string, 1)
	go func() {
		io.ReadFull(peer.conn, make([]byte, len("SUB topic 2\r\nPING\r\n")))
		io.WriteString(peer.conn, "PONG\r\nPONG\r\nMSG topic 2 5\r\nhello\r\n")
	}()
	if _, err := c.Subscribe(t.Context(), "topic", func(payload []byte) { heard <- string(payload) }); err != nil {
		t.Fatal(err)
	}
	if got := <-heard; got != "hello" {
		t.Errorf("received %q", got)
	}
	peer.conn.Close()
	if _, err := c.Subscribe(t.Context(), "topic", func([]byte) {}); err == nil {
		t.Error("Subscribe succeeded on a closed connection")
	}
}

// Dialing fails with a specific error if the peer is not a NATS server, rejects
// the client or sends a malformed message.
func TestRefused(t *testing.T) {
	for greeting, want := range map[string]string{
		"HTTP/1.1 400 Bad Request\r\n":                    "begins with INFO",
		"INFO {}\r\n-ERR 'Authorization Violation'\r\n":   "Authorization Violation",
		"INFO {}\r\nMSG topic 1 99999999999999999999\r\n": "cannot be read",
	} {
		url, _ := listen(t, greeting)
		if _, err := dial(t.Context(), url); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", greeting, err, want)
		}
	}
	if _, err := CheckURL("ws://127.0.0.1:1"); err == nil || !strings.Contains(err.Error(), "nats://HOST:PORT") {
		t.Errorf("a ws:// URL: %v", err)
	}
}
