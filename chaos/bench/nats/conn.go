package nats

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strconv"
	"sync"
	"time"
)

const (
	// readBytes is the read buffer size. It matches that of kleeblatt's own
	// client.
	readBytes = 16 << 10
	// handshakeTime bounds the dial and the handshake.
	handshakeTime = 10 * time.Second
	// writeTime is the timeout of one write.
	writeTime = 30 * time.Second
	// maxPayloadBytes bounds a message. It is the highest limit that a server can
	// be configured with.
	maxPayloadBytes = 64 << 20
)

// hello is the client's handshake. It disables echo, because a WAMP publisher
// does not receive its own events either.
const hello = `CONNECT {"verbose":false,"pedantic":false,"tls_required":false,"name":"kleeblatt-chaos","lang":"go",` +
	`"version":"1","protocol":1,"echo":false,"headers":true}` + "\r\nPING\r\n"

// conn is a connection to a server that has completed the handshake.
type conn struct {
	url string
	net net.Conn
	in  *bufio.Reader
	msg message // the last message read

	mu     sync.Mutex
	held   []byte // buffered for the next flush
	urgent bool   // held contains a PONG, which must not wait for the next flush

	flushMu sync.Mutex
	writing []byte // owned by the holder of flushMu; swapped with held
}

// message is a parsed MSG. It aliases the connection's buffers and is valid
// until the next read.
type message struct {
	subscription uint64
	number       uint64 // the last token of the subject, if it is numeric
	reply        []byte // the reply subject, or empty
	payload      []byte
	large        []byte // backs a payload that exceeds the read buffer
}

// lineKind classifies the protocol lines that read returns to its caller.
type lineKind uint8

const (
	isMessage lineKind = iota
	isPong
	isError // the error text is in msg.payload
)

// CheckURL validates a nats:// URL and returns its host:port.
func CheckURL(at string) (host string, err error) {
	u, err := url.Parse(at)
	if err == nil && (u.Scheme != "nats" || u.Port() == "") {
		err = fmt.Errorf("%q is not a NATS server address: use nats://HOST:PORT", at)
	}
	if err != nil {
		return "", err
	}
	return u.Host, nil
}

// dial connects to a server and completes the handshake.
func dial(ctx context.Context, at string) (*conn, error) { return dialTLS(ctx, at, nil) }

// dialTLS is dial with TLS, unless secure is nil.
func dialTLS(ctx context.Context, at string, secure *tls.Config) (*conn, error) {
	host, err := CheckURL(at)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTime)
	defer cancel()
	var d net.Dialer
	n, err := d.DialContext(ctx, "tcp", host)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { n.Close() }) // unblocks the reads below
	c := &conn{url: at, net: n, in: bufio.NewReaderSize(n, readBytes)}
	err = c.greet(secure)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		n.Close()
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return nil, fmt.Errorf("%s: %w", at, err)
	}
	return c, nil
}

func (c *conn) greet(secure *tls.Config) error {
	line, err := c.line()
	if err != nil {
		return err
	}
	if !bytes.HasPrefix(line, []byte("INFO ")) {
		return fmt.Errorf("a NATS server begins with INFO, not with %q", cut(line))
	}
	if secure != nil { // NATS starts TLS after INFO
		c.net = tls.Client(c.net, secure)
		c.in.Reset(c.net)
	}
	c.gather(func(dst []byte) []byte { return append(dst, hello...) })
	if err := c.flush(); err != nil {
		return err
	}
	return c.confirmed()
}

// confirmed reads until the next PONG, and discards any messages before it.
func (c *conn) confirmed() error {
	for {
		switch w, err := c.read(); {
		case err != nil:
			return err
		case w == isError:
			return c.refusal()
		case w == isPong:
			return nil
		}
	}
}

// refusal converts the last -ERR line to an error.
func (c *conn) refusal() error { return fmt.Errorf("the server returned %s", cut(c.msg.payload)) }

// cut truncates a line for use in an error message.
func cut(line []byte) string { return string(line[:min(len(line), 200)]) }

// line reads one line without its terminator. The result is valid until the
// next read.
func (c *conn) line() ([]byte, error) {
	line, err := c.in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) { // an INFO that lists a large cluster
		long := append([]byte(nil), line...)
		for errors.Is(err, bufio.ErrBufferFull) && len(long) < maxPayloadBytes {
			line, err = c.in.ReadSlice('\n')
			long = append(long, line...)
		}
		line = long
	}
	if err != nil {
		return nil, err
	}
	return bytes.TrimRight(line, "\r\n"), nil
}

// read returns at the next MSG, PONG or -ERR. It replies to PINGs and skips +OK
// and INFO.
func (c *conn) read() (lineKind, error) {
	for {
		line, err := c.line()
		if err != nil {
			return 0, err
		}
		switch {
		case bytes.HasPrefix(line, []byte("MSG ")):
			return isMessage, c.message(line[len("MSG "):])
		case bytes.HasPrefix(line, []byte("HMSG ")):
			return isMessage, c.messageWithHeaders(line[len("HMSG "):])
		case string(line) == "PONG":
			return isPong, nil
		case string(line) == "PING":
			c.pong()
		case bytes.HasPrefix(line, []byte("-ERR")):
			c.msg.payload = append([]byte(nil), bytes.TrimSpace(line[len("-ERR"):])...)
			return isError, nil
		case string(line) == "+OK", bytes.HasPrefix(line, []byte("INFO ")): // INFO announces topology changes
		default:
			return 0, fmt.Errorf("the server sent an unknown protocol line: %q", cut(line))
		}
	}
}

// message parses the arguments of "MSG subject subscription [reply] size" and
// reads the payload.
func (c *conn) message(line []byte) error {
	subject, rest, _ := bytes.Cut(line, space)
	subscription, rest, _ := bytes.Cut(rest, space)
	size := rest
	reply := rest[:0]
	if at := bytes.LastIndexByte(rest, ' '); at >= 0 {
		size = rest[at+1:]
		reply = rest[:at]
	}
	n, ok1 := digits(size)
	id, ok2 := digits(subscription)
	if !ok1 || !ok2 || n > maxPayloadBytes {
		return fmt.Errorf("the server sent a message that cannot be read: %q", cut(line))
	}
	m := &c.msg
	m.subscription = id
	m.number, _ = digits(subject[bytes.LastIndexByte(subject, '.')+1:])
	m.reply = append(m.reply[:0], reply...) // copied, because reading the payload may overwrite line
	return c.payload(int(n))
}

// messageWithHeaders is like message for "HMSG subject subscription [reply] headers size", where
// size includes the headers. It drops the headers and the reply subject.
func (c *conn) messageWithHeaders(line []byte) error {
	if err := c.message(line); err != nil {
		return err
	}

	m := &c.msg
	headerBytes, ok := digits(m.reply[bytes.LastIndexByte(m.reply, ' ')+1:])
	if !ok || headerBytes > uint64(len(m.payload)) {
		return errors.New("the server sent a message with an invalid header size")
	}
	m.payload = m.payload[headerBytes:]
	m.reply = m.reply[:0]
	return nil
}

var space = []byte{' '}

// payload reads n bytes and the CRLF that follows them. It does not copy a
// payload that fits in the read buffer.
func (c *conn) payload(n int) error {
	if n+2 <= c.in.Size() {
		b, err := c.in.Peek(n + 2)
		if err != nil {
			return err
		}
		c.msg.payload = b[:n]
		_, err = c.in.Discard(n + 2)
		return err
	}
	b := bytes.NewBuffer(c.msg.large[:0])
	if _, err := io.CopyN(b, c.in, int64(n)); err != nil {
		return err
	}
	c.msg.large = b.Bytes()
	c.msg.payload = c.msg.large
	_, err := c.in.Discard(2)
	return err
}

// digits parses an unsigned decimal number without allocating.
func digits(b []byte) (n uint64, ok bool) {
	if len(b) == 0 || len(b) > 19 {
		return 0, false
	}
	for _, d := range b {
		if d < '0' || d > '9' {
			return 0, false
		}
		n = n*10 + uint64(d-'0')
	}
	return n, true
}

// appendPub appends a PUB. Unless reply is empty, the reply subject is reply
// followed by number.
func appendPub(dst []byte, subject, reply string, number uint64, payload []byte) []byte {
	dst = append(append(dst, "PUB "...), subject...)
	if reply != "" {
		dst = strconv.AppendUint(append(append(dst, ' '), reply...), number, 10)
	}
	return appendPayload(dst, payload)
}

func appendPayload(dst, payload []byte) []byte {
	dst = strconv.AppendUint(append(dst, ' '), uint64(len(payload)), 10)
	dst = append(append(dst, "\r\n"...), payload...)
	return append(dst, "\r\n"...)
}

// appendSub appends a SUB. Members of a queue group share its messages.
func appendSub(dst []byte, subject, group string, id uint64) []byte {
	dst = append(append(dst, "SUB "...), subject...)
	if group != "" {
		dst = append(append(dst, ' '), group...)
	}
	dst = strconv.AppendUint(append(dst, ' '), id, 10)
	return append(dst, "\r\n"...)
}

func appendUnsub(dst []byte, id uint64) []byte {
	return append(strconv.AppendUint(append(dst, "UNSUB "...), id, 10), "\r\n"...)
}

const ping, pong = "PING\r\n", "PONG\r\n"

// gather appends complete lines to the write buffer. It is safe for concurrent
// use.
func (c *conn) gather(build func(dst []byte) []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held = build(c.held)
}

// pong replies to a PING. The reader must not wait behind a blocked write, so
// if a flush is in progress, that flush sends the PONG when it finishes.
func (c *conn) pong() {
	c.mu.Lock()
	c.held = append(c.held, pong...)
	c.urgent = true
	c.mu.Unlock()
	c.flushUrgent()
}

func (c *conn) flushUrgent() {
	for c.isUrgent() && c.flushMu.TryLock() {
		err := c.put()
		c.flushMu.Unlock()
		if err != nil {
			return // the reader will see the broken connection too
		}
	}
}

func (c *conn) isUrgent() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.urgent
}

// flush writes the buffered lines in one call. It is safe for concurrent use.
func (c *conn) flush() error {
	c.flushMu.Lock()
	err := c.put()
	c.flushMu.Unlock()
	c.flushUrgent()
	return err
}

// put writes the buffered lines. The caller must hold flushMu.
func (c *conn) put() error {
	c.mu.Lock()
	c.held, c.writing, c.urgent = c.writing[:0], c.held, false
	c.mu.Unlock()
	if len(c.writing) == 0 {
		return nil
	}
	if err := c.net.SetWriteDeadline(time.Now().Add(writeTime)); err != nil {
		return err
	}
	_, err := c.net.Write(c.writing)
	return err
}
