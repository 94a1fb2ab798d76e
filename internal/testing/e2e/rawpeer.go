//go:build unix

package e2e

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// RawPeer is a scripted connection without automatic behaviour. It can read late or never, and can
// violate the protocol.
type RawPeer struct {
	T          *testing.T
	Name       string
	Conn       net.Conn
	In         *bufio.Reader
	WebSocket  bool
	Serializer wamp.Serializer
	parser     codec.Parser
	LastID     uint64
	SendsPongs bool // Next responds to each WebSocket ping that it reads
}

// Protocol is the transport and serializer of a connection.
type Protocol struct {
	WebSocket  bool
	Serializer wamp.Serializer
}

func (p Protocol) String() string {
	if p.WebSocket {
		return "WebSocket " + p.Serializer.String()
	}
	return "RawSocket " + p.Serializer.String()
}

// Protocols returns every combination of transport and serializer.
func Protocols() (all []Protocol) {
	for _, ws := range []bool{true, false} {
		for _, ser := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
			all = append(all, Protocol{ws, ser})
		}
	}
	return all
}

// SmallBuffer is a receive buffer size that fills the router's send queue quickly, without making
// reads slow.
const SmallBuffer = 64 << 10

// DialRaw connects and completes the transport handshake, but sends no HELLO. receive is the size
// of the socket's receive buffer, or 0 for the default.
func DialRaw(t *testing.T, addr string, s Protocol, receive int) *RawPeer {
	t.Helper()
	d := net.Dialer{Timeout: Patience}
	if receive > 0 {
		d.Control = func(_, _ string, c syscall.RawConn) (err error) {
			if cErr := c.Control(func(fd uintptr) {
				err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, receive)
			}); cErr != nil {
				return cErr
			}
			return err
		}
	}
	conn, err := d.DialContext(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	p := &RawPeer{
		T:          t,
		Name:       s.String(),
		Conn:       conn,
		In:         bufio.NewReader(conn),
		WebSocket:  s.WebSocket,
		Serializer: s.Serializer,
	}
	conn.SetDeadline(time.Now().Add(Patience))
	if s.WebSocket {
		err = p.upgrade()
	} else {
		err = p.shake()
	}
	if err != nil {
		t.Fatalf("the transport handshake of %s failed: %v", p.Name, err)
	}
	return p
}

// JoinRaw is like DialRaw, but also opens a session.
func JoinRaw(t *testing.T, addr string, s Protocol, receive int) *RawPeer {
	t.Helper()
	p := DialRaw(t, addr, s, receive)
	p.Hello()
	return p
}

// Hello sends HELLO and expects WELCOME.
func (p *RawPeer) Hello() {
	p.T.Helper()
	p.Send(codec.AppendHello(nil, p.Serializer, client.DefaultRealm, &codec.HelloDetails{
		Roles: wamp.Roles{Publisher: true, Subscriber: true, Caller: true, Callee: true}}))
	p.Expect(wamp.Welcome)
}

func (p *RawPeer) upgrade() error {
	if _, err := fmt.Fprintf(
		p.Conn,
		"GET /ws HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"+
			"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: wamp.2.%s\r\n\r\n",
		p.Serializer,
	); err != nil {
		return err
	}
	answer, err := http.ReadResponse(p.In, nil)
	if err != nil {
		return err
	}
	answer.Body.Close()
	if answer.StatusCode != http.StatusSwitchingProtocols {
		return errors.New(answer.Status)
	}
	return nil
}

func (p *RawPeer) shake() error {
	if err := p.Raw([]byte{0x7F, 0xF0 | byte(p.Serializer), 0, 0}); err != nil {
		return err
	}
	var answer [4]byte
	_, err := io.ReadFull(p.In, answer[:])
	if err == nil && answer[1]&0x0F != byte(p.Serializer) {
		err = fmt.Errorf("unexpected handshake reply % x", answer)
	}
	return err
}

// Raw writes b without framing.
func (p *RawPeer) Raw(b []byte) error {
	_, err := p.Conn.Write(b)
	return err
}

const (
	OpContinuation = 0x0
	opText         = 0x1
	opBinary       = 0x2
	OpClose        = 0x8
	opPing         = 0x9
	opPong         = 0xA
	FinBit         = 0x80
)

// Opcode returns the WebSocket opcode for the peer's serializer.
func (p *RawPeer) Opcode() byte {
	if p.Serializer == wamp.JSON {
		return opText
	}
	return opBinary
}

// WebFrame appends a client WebSocket frame that announces size bytes and contains payload. Its
// mask is zero, so the payload is unchanged.
func WebFrame(dst []byte, first byte, size uint64, payload []byte) []byte {
	dst = binary.BigEndian.AppendUint64(append(dst, first, 0x80|127), size)
	return append(append(dst, 0, 0, 0, 0), payload...)
}

// RawFrame is like WebFrame, for RawSocket.
func RawFrame(dst []byte, size int, payload []byte) []byte {
	return append(binary.BigEndian.AppendUint32(dst, uint32(size)), payload...)
}

// Send frames and sends one message.
func (p *RawPeer) Send(msg []byte) {
	p.T.Helper()
	frame := RawFrame(nil, len(msg), msg)
	if p.WebSocket {
		frame = WebFrame(nil, FinBit|p.Opcode(), uint64(len(msg)), msg)
	}
	if err := p.Raw(frame); err != nil {
		p.T.Fatalf("%s cannot send its message: %v", p.Name, err)
	}
}

// Next reads one message. It returns io.EOF after an orderly close.
func (p *RawPeer) Next() (*codec.Message, error) {
	for {
		op, size, err := p.Header()
		if err != nil {
			return nil, err
		}
		body := make([]byte, size)
		if _, err := io.ReadFull(p.In, body); err != nil {
			return nil, err
		}
		switch {
		case p.WebSocket && op == OpClose:
			return nil, io.EOF
		case p.SendsPongs && op == opPing:
			if err := p.Raw(append([]byte{FinBit | opPong, 0x80 | byte(size), 0, 0, 0, 0}, body...)); err != nil {
				return nil, err
			}
			continue
		case op != 0 && op != p.Opcode():
			continue // a ping
		}
		m := &codec.Message{}
		return m, p.parser.Parse(p.Serializer, body, m)
	}
}

// Header reads a frame's header; op is 0 for a RawSocket message.
func (p *RawPeer) Header() (op byte, size int, err error) {
	var h [8]byte
	if !p.WebSocket {
		_, err = io.ReadFull(p.In, h[:4])
		return h[0], int(binary.BigEndian.Uint32(h[:4]) & 0xFFFFFF), err
	}
	if _, err = io.ReadFull(p.In, h[:2]); err != nil {
		return 0, 0, err
	}
	op = h[0] & 0x0F
	size = int(h[1])
	switch size {
	case 126:
		_, err = io.ReadFull(p.In, h[:2])
		size = int(binary.BigEndian.Uint16(h[:2]))
	case 127:
		_, err = io.ReadFull(p.In, h[:8])
		size = int(binary.BigEndian.Uint64(h[:8]))
	}
	return op, size, err
}

// Expect reads one message, which must have the given type.
func (p *RawPeer) Expect(typ wamp.MessageType) *codec.Message {
	p.T.Helper()
	m, err := p.Next()
	if err != nil || m.Type != typ {
		p.T.Fatalf("%s: waiting for %v: %+v, %v", p.Name, typ, m, err)
	}
	return m
}

// Subscribe subscribes to a topic, and expects SUBSCRIBED.
func (p *RawPeer) Subscribe(topic string) {
	p.T.Helper()
	p.LastID++
	p.Send(codec.AppendSubscribe(nil, p.Serializer, p.LastID, topic, wamp.Exact))
	p.Expect(wamp.Subscribed)
}

// AwaitClose discards input until the router closes or resets the connection.
func (p *RawPeer) AwaitClose() {
	p.T.Helper()
	p.Conn.SetReadDeadline(time.Now().Add(Patience))
	_, err := io.Copy(io.Discard, p.In)
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() {
		p.T.Errorf("%s: the connection is still open", p.Name)
	}
}

// JoinRealm opens a session in a realm.
func JoinRealm(t *testing.T, p *Node, realm string) *RawPeer {
	c := DialRaw(t, p.Client, Protocol{Serializer: wamp.JSON}, 0)
	c.Send(fmt.Appendf(nil, `[1,%q,{"roles":{"publisher":{},"subscriber":{},"caller":{},"callee":{}}}]`, realm))
	c.Expect(wamp.Welcome)
	return c
}

// Request sends a request with a new id in place of every %[1]d, and returns the response. It skips
// events.
func (p *RawPeer) Request(format string) *codec.Message {
	p.T.Helper()
	p.LastID++
	p.Send(fmt.Appendf(nil, format, p.LastID))
	return p.Response()
}

// Response returns the next message that is not an event.
func (p *RawPeer) Response() *codec.Message {
	p.T.Helper()
	for {
		m, err := p.Next()
		if err != nil {
			p.T.Fatalf("%s cannot read its response: %v", p.Name, err)
		}
		if m.Type != wamp.Event {
			return m
		}
	}
}

// Must is ask for a request that has to succeed.
func (p *RawPeer) Must(format string) *codec.Message {
	p.T.Helper()
	m := p.Request(format)
	if m.Type == wamp.Error {
		p.T.Errorf("the request %.80s was refused with %s %s, want success", format, m.URI, m.Payload.Raw)
	}
	return m
}

// Frames returns n requests with new ids.
func (p *RawPeer) Frames(n int, format string) (frames []byte) {
	for range n {
		p.LastID++
		msg := fmt.Appendf(nil, format, p.LastID)
		frames = RawFrame(frames, len(msg), msg)
	}
	return frames
}

// RequestMany sends n requests at once, and returns how many failed.
func (p *RawPeer) RequestMany(n int, format string) (failed int) {
	p.T.Helper()
	go p.Raw(p.Frames(n, format)) // the responses may fill the connection first
	for range n {
		if p.Response().Type == wamp.Error {
			failed++
		}
	}
	return failed
}

// Skip reads a message without parsing it, and returns its size on the wire.
func (p *RawPeer) Skip() int {
	p.T.Helper()
	_, size, err := p.Header()
	if err == nil {
		_, err = p.In.Discard(size)
	}
	if err != nil {
		p.T.Fatalf("%s cannot read the message to skip: %v", p.Name, err)
	}
	return size
}
