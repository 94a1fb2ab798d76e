package client

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

// testPatience limits every wait. Only a failing test reaches it.
const testPatience = 10 * time.Second

// peer is the router's end of a connection, scripted by the test.
type peer struct {
	t *testing.T
	net.Conn
	in *bufio.Reader
}

func newPipe(t *testing.T) (net.Conn, *peer) {
	ours, theirs := net.Pipe()
	t.Cleanup(func() {
		ours.Close()
		theirs.Close()
	})
	theirs.SetDeadline(time.Now().Add(testPatience))
	return ours, &peer{t, theirs, bufio.NewReader(theirs)}
}

// upgraded returns a client's WebSocket and its other end.
func upgraded(t *testing.T, s wamp.Serializer) (*websocketWire, *peer) {
	conn, p := newPipe(t)
	go p.answerUpgrade(func(key string) string {
		return "HTTP/1.1 101 Switching Protocols\r\nupgrade: WebSocket\r\nConnection: keep-alive, Upgrade\r\nSec-WebSocket-Accept: " +
			websocketAcceptKey(
				key,
			) + "\r\nSec-WebSocket-Protocol: " + subprotocols[s] + "\r\n\r\n"
	})
	w, err := upgradeToWebSocket(conn, endpoint{path: "/ws", host: "example"}, s, CompressOff)
	if err != nil {
		t.Fatal(err)
	}
	return w, p
}

// answerUpgrade reads a request head and responds to it.
func (p *peer) answerUpgrade(answer func(key string) string) {
	var key string
	for {
		line, err := p.in.ReadString('\n')
		if err != nil {
			return
		}
		if k, ok := strings.CutPrefix(line, "Sec-WebSocket-Key: "); ok {
			key = strings.TrimSpace(k)
		}
		if line == "\r\n" {
			break
		}
	}
	io.WriteString(p, answer(key))
}

// frame appends an unmasked frame, as a server sends it.
func frame(first byte, body []byte) []byte {
	b := []byte{first}
	switch {
	case len(body) < 126:
		b = append(b, byte(len(body)))
	case len(body) < 1<<16:
		b = binary.BigEndian.AppendUint16(append(b, 126), uint16(len(body)))
	default:
		b = binary.BigEndian.AppendUint64(append(b, 127), uint64(len(body)))
	}
	return append(b, body...)
}

// next reads one masked frame and unmasks it byte by byte, as a reference for mask.
func (p *peer) next() (first byte, body []byte) {
	p.t.Helper()
	read := func(n uint64) []byte {
		b := make([]byte, n)
		if _, err := io.ReadFull(p.in, b); err != nil {
			p.t.Errorf("reading the client's frame: %v", err)
		}
		return b
	}
	h := read(2)
	if h[1]&0x80 == 0 {
		p.t.Error("the client's frame is not masked")
	}
	n := uint64(h[1] & 0x7F)
	switch n {
	case 126:
		n = uint64(binary.BigEndian.Uint16(read(2)))
	case 127:
		n = binary.BigEndian.Uint64(read(8))
	}
	key := read(4)
	body = read(n)
	for i := range body {
		body[i] ^= key[i%4]
	}
	return h[0], body
}

func TestAcceptKeyOfRFC(t *testing.T) {
	if got := websocketAcceptKey("dGhlIHNhbXBsZSBub25jZQ=="); got != "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=" { // RFC 6455, 1.3
		t.Errorf("the accept key for the RFC's sample nonce is %s, want s3pPLMBiTxaQ9kYGzzhZRbK+xOo=", got)
	}
}

func TestUpgradeRefused(t *testing.T) {
	good := func(key string) string {
		return "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: " + websocketAcceptKey(
			key,
		) +
			"\r\nSec-WebSocket-Protocol: wamp.2.json\r\n\r\n"
	}
	for name, change := range map[string]func(string) string{
		"status": func(a string) string {
			return strings.Replace(a, "101 Switching Protocols", "400 Bad Request", 1)
		},
		"http 1.0":   func(a string) string { return strings.Replace(a, "HTTP/1.1", "HTTP/1.0", 1) },
		"accept":     func(a string) string { return strings.Replace(a, "Accept: ", "Accept: x", 1) },
		"no upgrade": func(a string) string { return strings.Replace(a, "Upgrade: websocket\r\n", "", 1) },
		"connection": func(a string) string {
			return strings.Replace(a, "Connection: Upgrade", "Connection: close", 1)
		},
		"subprotocol": func(a string) string { return strings.Replace(a, "wamp.2.json", "wamp.2.cbor", 1) },
		"extension": func(a string) string {
			return strings.TrimSuffix(a, "\r\n") + "Sec-WebSocket-Extensions: x\r\n\r\n"
		},
		"endless head": func(a string) string { return a[:20] + strings.Repeat("x", 2*maxHTTPHeaderBytes) },
		"endless list": func(a string) string { return a[:len(a)-2] + strings.Repeat("a: b\r\n", maxHTTPHeaderBytes) },
		"cut off":      func(a string) string { return a[:30] },
	} {
		t.Run(name, func(t *testing.T) {
			conn, p := newPipe(t)
			go func() {
				p.answerUpgrade(func(key string) string { return change(good(key)) })
				p.Close()
			}()
			if _, err := upgradeToWebSocket(conn, endpoint{path: "/", host: "h"}, wamp.JSON, CompressOff); err == nil {
				t.Error("the upgrade was taken")
			}
		})
	}
}

// TestUpgradeRefusedWithReason checks that the error includes the server's reason for the refusal,
// as far as that is text.
func TestUpgradeRefusedWithReason(t *testing.T) {
	const head = "HTTP/1.1 404 Not Found\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: "
	for answer, want := range map[string]string{
		head + "30\r\n\r\nthe WebSocket is at /ws\x1b\nmore.": `"HTTP/1.1 404 Not Found": the WebSocket is at /ws`,
		head + "-5\r\n\r\nthe":                                `"HTTP/1.1 404 Not Found"`,
		head + "9\r\n\r\nthe":                                 `"HTTP/1.1 404 Not Found"`,
		"HTTP/1.1 404 Not Found\r\nContent-Type: text/html\r\nContent-Length: 3\r\n\r\n<p>": `"HTTP/1.1 404 Not Found"`,
	} {
		conn, p := newPipe(t)
		go func() {
			p.answerUpgrade(func(string) string { return answer })
			p.Close()
		}()
		if _, err := upgradeToWebSocket(conn, endpoint{path: "/", host: "h"}, wamp.JSON, CompressOff); err == nil ||
			err.Error() != "websocket upgrade: unexpected status "+want {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

func TestWebSocketSizes(t *testing.T) {
	w, p := upgraded(t, wamp.CBOR)
	for _, n := range []int{0, 1, 7, 8, 125, 126, 65535, 65536, 1 << 20} {
		want := bytes.Repeat([]byte("kleeblatt"), n/9+1)[:n]
		go w.write(want)
		if first, got := p.next(); first != 0x82 || !bytes.Equal(got, want) {
			t.Errorf("%d bytes: first octet %x, %d bytes", n, first, len(got))
		}
		go p.Write(frame(0x82, want))
		if got, err := w.read(); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%d bytes back: %d, %v", n, len(got), err)
		}
	}
}

func TestWebSocketText(t *testing.T) {
	w, p := upgraded(t, wamp.JSON)
	go w.write([]byte("[]"))
	if first, got := p.next(); first != 0x81 || string(got) != "[]" {
		t.Errorf(`writing JSON sent a frame %#x with %q, want a text frame (0x81) with "[]"`, first, got)
	}
}

func TestWebSocketFragmentsAroundPing(t *testing.T) {
	w, p := upgraded(t, wamp.JSON)
	go func() {
		p.Write(frame(0x01, []byte("[1,")))
		p.Write(frame(0x89, []byte("are you there"))) // a ping inside a message
		if first, body := p.next(); first != 0x8A || string(body) != "are you there" {
			t.Errorf("pong: %x %q", first, body)
		}
		p.Write(frame(0x00, nil))
		p.Write(frame(0x8A, []byte("an unsolicited pong")))
		p.Write(frame(0x80, []byte("2]")))
	}()
	if got, err := w.read(); err != nil || string(got) != "[1,2]" {
		t.Errorf(`reading fragments around a ping gave %q (error %v), want "[1,2]"`, got, err)
	}
}

func TestWebSocketClose(t *testing.T) {
	for name, c := range map[string]struct {
		body []byte
		code uint16 // the close code that the client reports
		echo uint16
	}{
		"with status":    {[]byte("\x03\xE9bye"), 1001, 1001},
		"without status": {nil, closeNoStatus, closeNormal},
	} {
		t.Run(name, func(t *testing.T) {
			w, p := upgraded(t, wamp.JSON)
			echoed := make(chan uint16)
			go func() {
				p.Write(frame(0x88, c.body))
				_, body := p.next()
				echoed <- binary.BigEndian.Uint16(body)
			}()
			_, err := w.read()
			var closed *CloseError
			if !errors.As(err, &closed) || closed.Code != c.code {
				t.Errorf("error %v", err)
			}
			if got := <-echoed; got != c.echo {
				t.Errorf("answered with %d", got)
			}
		})
	}
}

func TestWebSocketViolations(t *testing.T) {
	for name, c := range map[string]struct {
		frames []byte
		code   uint16
	}{
		"reserved bit":             {frame(0xC1, nil), closeProtocolError},
		"masked":                   {[]byte{0x81, 0x80, 1, 2, 3, 4}, closeProtocolError},
		"unknown opcode":           {frame(0x83, nil), closeProtocolError},
		"unknown control":          {frame(0x8B, nil), closeProtocolError},
		"fragmented ping":          {frame(0x09, nil), closeProtocolError},
		"long ping":                {frame(0x89, make([]byte, 126))[:4], closeProtocolError},
		"continuation of nothing":  {frame(0x80, nil), closeProtocolError},
		"message inside a message": {append(frame(0x01, nil), frame(0x81, nil)...), closeProtocolError},
		"close of one byte":        {frame(0x88, []byte{3}), closeProtocolError},
		"length above 2^63":        {[]byte{0x81, 127, 0x80, 0, 0, 0, 0, 0, 0, 0}, closeProtocolError},
		"too big":                  {[]byte{0x81, 127, 0, 0, 1, 0, 0, 0, 0, 0}, closeTooBig},
	} {
		t.Run(name, func(t *testing.T) {
			w, p := upgraded(t, wamp.JSON)
			closeCode := make(chan uint16)
			go func() {
				p.Write(c.frames)
				_, body := p.next()
				closeCode <- binary.BigEndian.Uint16(body)
			}()
			if _, err := w.read(); err == nil {
				t.Error("the frame was accepted")
			}
			if got := <-closeCode; got != c.code {
				t.Errorf("close code %d, want %d", got, c.code)
			}
		})
	}
}

// TestControlFrameDoesNotWaitForBlockedWrite checks that a router that does not read cannot block
// the client's reader, which responds to pings.
func TestControlFrameDoesNotWaitForBlockedWrite(t *testing.T) {
	w, p := upgraded(t, wamp.CBOR)
	wrote := make(chan error)
	go func() { wrote <- w.write(make([]byte, 1<<20)) }()
	if first, err := p.in.Peek(1); err != nil || first[0] != 0x82 {
		t.Fatalf("the large write begins with %x (error %v), want a binary frame (82)", first, err)
	}
	for range 3 * maxQueuedControlFrames {
		w.ping(1) // returns although the write hangs
	}
	p.next()
	pings := 0
	for range maxQueuedControlFrames {
		if first, _ := p.next(); first == 0x89 {
			pings++
		}
	}
	if err := <-wrote; err != nil || pings != maxQueuedControlFrames {
		t.Errorf("%d pings behind the message, %v", pings, err)
	}
}

func TestMaskAlloc(t *testing.T) {
	b := make([]byte, 1000)
	masked := make([]byte, 0, len(b))
	if n := testing.AllocsPerRun(100, func() { appendMasked(masked, b, 0x04030201) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// stream is a connection that is only read from.
type stream struct {
	io.Reader
	net.Conn
}

func (s stream) Read(b []byte) (int, error)       { return s.Reader.Read(b) }
func (s stream) Write(b []byte) (int, error)      { return len(b), nil }
func (s stream) SetWriteDeadline(time.Time) error { return nil }

// FuzzWebSocket: no bytes from a router make the client panic or keep more memory than arrived.
func FuzzWebSocket(f *testing.F) {
	f.Add(frame(0x81, []byte("[]")))
	f.Add(append(frame(0x01, []byte("a")), frame(0x80, []byte("b"))...))
	f.Add(frame(0x88, []byte("\x03\xE8bye")))
	f.Add([]byte{0x82, 127, 0, 0, 0, 0, 0, 0xFF, 0xFF, 0xFF, 1, 2})
	f.Fuzz(func(t *testing.T, b []byte) {
		w := &websocketWire{conn: sharedConn{conn: stream{}}, reader: bufio.NewReader(bytes.NewReader(b))}
		total := 0
		for {
			msg, err := w.read()
			if err != nil {
				break
			}
			total += len(msg)
		}
		if total > len(b) || cap(w.messageBuffer) > len(b)+128<<10 {
			t.Errorf("%d bytes of messages and %d of memory out of %d", total, cap(w.messageBuffer), len(b))
		}
	})
}

func FuzzUpgradeAnswer(f *testing.F) {
	f.Add([]byte("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n"))
	f.Add([]byte("HTTP/1.1 400\r\n\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		head, err := readHTTPHeaders(bufio.NewReaderSize(bytes.NewReader(b), 16))
		if len(head) > maxHTTPHeaderBytes+readBufferBytes {
			t.Errorf("a head of %d bytes", len(head))
		}
		if _, refused := checkUpgrade(head, "key", "wamp.2.json"); err == nil && refused == nil &&
			!bytes.Contains(head, []byte(websocketAcceptKey("key"))) {
			t.Error("an upgrade without the key was taken")
		}
	})
}
