package websocket

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/url"
	"sync"
	"time"
)

// The WebSocket opcodes.
const Text, Binary, opClose, opPing, opPong = 1, 2, 8, 9, 10

// joinTimeout bounds the handshake, login and subscriptions of one client.
const joinTimeout = time.Minute

// Conn is a WebSocket client that has no buffer while it is idle.
type Conn struct {
	Socket        *net.TCPConn // has a deadline, which the caller clears after its login
	opcode        byte
	lastRequestID int64
	unparsed      []byte

	writing sync.Mutex
	frames  []byte // of the last write
}

// Dial opens a WebSocket. The client's number selects one of many source addresses if the server is
// on loopback, because finding a free port on one address becomes slow.
func Dial(ctx context.Context, address, subprotocol string, opcode byte, number int) (*Conn, error) {
	u, err := url.Parse(address)
	if err != nil {
		return nil, err
	}
	var dialer net.Dialer
	if u.Hostname() == "127.0.0.1" {
		dialer.LocalAddr = &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+number%199))}
	}
	socket, err := dialer.DialContext(ctx, "tcp", u.Host)
	if err != nil {
		return nil, err
	}
	c := &Conn{Socket: socket.(*net.TCPConn), opcode: opcode}
	c.Socket.SetLinger(0) // closing resets the connection, so that the next round finds its port free
	c.Socket.SetDeadline(time.Now().Add(joinTimeout))
	if err := c.upgrade(u, subprotocol); err != nil {
		c.Socket.Close()
		return nil, err
	}
	return c, nil
}

func (c *Conn) upgrade(u *url.URL, subprotocol string) error {
	if subprotocol != "" {
		subprotocol = "Sec-WebSocket-Protocol: " + subprotocol + "\r\n"
	}
	_, err := fmt.Fprintf(c.Socket, "GET %s HTTP/1.1\r\nHost: %s\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"+
		"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\n%s\r\n", u.RequestURI(), u.Host,
		subprotocol)
	for err == nil {
		if head, rest, found := bytes.Cut(c.unparsed, []byte("\r\n\r\n")); found {
			c.unparsed = rest
			if !bytes.HasPrefix(head, []byte("HTTP/1.1 101")) {
				return fmt.Errorf("the WebSocket handshake was refused: %q", head)
			}
			return nil
		}
		err = c.readMore()
	}
	return err
}

// NextRequestID counts from 1.
func (c *Conn) NextRequestID() int64 {
	c.lastRequestID++
	return c.lastRequestID
}

// Send sends a message. It is safe for concurrent use, as are SendAll and GoAway.
func (c *Conn) Send(message []byte) error { return c.sendFrames(c.opcode, message) }

// SendAll sends messages in one write.
func (c *Conn) SendAll(messages [][]byte) error { return c.sendFrames(c.opcode, messages...) }

// GoAway begins the closing handshake with the code of a browser that leaves a page. Closing the
// socket then no longer resets the connection.
func (c *Conn) GoAway() error {
	const goingAway = 1001
	c.Socket.SetLinger(-1)
	return c.sendFrames(opClose, binary.BigEndian.AppendUint16(nil, goingAway))
}

// sendFrames sends frames of less than 64 KiB. Their mask is zero.
func (c *Conn) sendFrames(opcode byte, bodies ...[]byte) error {
	c.writing.Lock()
	defer c.writing.Unlock()

	c.frames = c.frames[:0]
	for _, body := range bodies {
		c.frames = append(c.frames, 0x80|opcode, 0x80|byte(min(len(body), 126)))
		if len(body) >= 126 {
			c.frames = binary.BigEndian.AppendUint16(c.frames, uint16(len(body)))
		}
		c.frames = append(append(c.frames, 0, 0, 0, 0), body...)
	}

	_, err := c.Socket.Write(c.frames)
	return err
}

// Request sends a message, and waits for one that contains the text want. It skips others.
func (c *Conn) Request(message, want string) error {
	err := c.Send([]byte(message))
	for last := []byte(nil); err == nil; {
		_, body, rest, ok := cutFrame(c.unparsed)
		c.unparsed = rest
		if bytes.Contains(body, []byte(want)) {
			return nil
		} else if ok {
			last = body
		} else if err = c.readMore(); err != nil {
			err = fmt.Errorf("no response to %q: %w; the last message was %q", message, err, last)
		}
	}
	return err
}

func (c *Conn) readMore() error {
	var buffer [1024]byte
	n, err := c.Socket.Read(buffer[:])
	c.unparsed = append(c.unparsed, buffer[:n]...)
	return err
}

// Receive reads once into a buffer that connections may share, and calls handle with each complete
// message.
func (c *Conn) Receive(buffer []byte, handle func(message []byte) error) error {
	saved := copy(buffer, c.unparsed)
	if saved == len(buffer) {
		return fmt.Errorf("a message exceeds the buffer of %d bytes", saved)
	}
	n, err := c.Socket.Read(buffer[saved:])
	for p := buffer[:saved+n]; err == nil; {
		opcode, body, rest, ok := cutFrame(p)
		switch p = rest; {
		case !ok:
			c.unparsed = append(c.unparsed[:0], p...)
			return nil
		case opcode == opPing:
			err = c.sendFrames(opPong, body)
		case opcode == opPong: // a sign of life for a paused session
			continue
		case opcode == opClose:
			err = errors.New("the server has closed the connection")
		default:
			err = handle(body)
		}
	}
	return err
}

// cutFrame splits off the first frame of p. If that is incomplete, ok is false and rest is p.
func cutFrame(p []byte) (opcode byte, body, rest []byte, ok bool) {
	if len(p) < 2 {
		return 0, nil, p, false
	}
	header := 2
	size := int(p[1] & 127)
	switch {
	case size == 126 && len(p) >= 4:
		header = 4
		size = int(binary.BigEndian.Uint16(p[2:]))
	case size == 127 && len(p) >= 10:
		header = 10
		size = int(binary.BigEndian.Uint64(p[2:]))
	}
	if len(p) < header+size {
		return 0, nil, p, false
	}
	return p[0] & 15, p[header : header+size], p[header+size:], true
}
