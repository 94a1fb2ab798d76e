package pipe

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"kleeblatt/internal/base/mempipe"
	"kleeblatt/internal/wamp"
)

const (
	// MaxMessageBytes is the largest message that RawSocket can frame.
	MaxMessageBytes = 1 << 24
	// writeTimeout is how long a write may block, for example while the router has paused reading
	// from this session.
	writeTimeout = 30 * time.Second
	// readBufferBytes is the size of the read buffer, which every idle session holds.
	readBufferBytes = 1 << 10

	// The constants of RawSocket framing (advanced/transport_rawsocket.md).
	handshakeMagic    = 0x7F
	maxLengthExponent = 15
	frameTypeMask     = 0x07
	frameTypeMessage  = 0
	frameTypePing     = 1
	frameTypePong     = 2
	maxLengthBit      = 0x08 // the header bit that means a length of exactly 2^24
	headerBytes       = 4
)

// Conn is a connection after the handshake. One goroutine may read, while any number write or
// close.
type Conn struct {
	conn               net.Conn
	reader             *bufio.Reader
	unreadMessageBytes int // unread bytes of the current message
	writeMu            sync.Mutex
}

// New returns a Conn for a connection whose handshake is complete. unread holds the bytes that were
// already read from it but not consumed.
func New(c net.Conn, unread []byte) *Conn {
	return &Conn{conn: c, reader: bufio.NewReaderSize(io.MultiReader(bytes.NewReader(unread), c), readBufferBytes)}
}

// Open performs the RawSocket handshake on c, and closes c if the handshake fails.
func Open(c net.Conn, s wamp.Serializer) (*Conn, error) {
	if err := handshake(c, s); err != nil {
		c.Close()
		return nil, err
	}
	return New(c, nil), nil
}

func handshake(c net.Conn, s wamp.Serializer) error {
	c.SetDeadline(time.Now().Add(writeTimeout))
	if _, err := c.Write([]byte{handshakeMagic, maxLengthExponent<<4 | byte(s), 0, 0}); err != nil {
		return err
	}

	var reply [4]byte
	if _, err := io.ReadFull(c, reply[:]); err != nil {
		return err
	}
	if reply[0] != handshakeMagic || reply[1]&0x0F != byte(s) {
		return errors.New("pipe: the router refused the handshake")
	}

	return c.SetDeadline(time.Time{})
}

// NextMessageSize skips the rest of the current message, waits for the next one and returns its
// size.
func (c *Conn) NextMessageSize() (int, error) {
	for {
		if _, err := c.reader.Discard(c.unreadMessageBytes); err != nil {
			return 0, err
		}

		header, err := c.reader.Peek(headerBytes)
		if err != nil {
			return 0, err
		}

		kind := header[0] & frameTypeMask
		c.unreadMessageBytes = int(binary.BigEndian.Uint32(header) & (MaxMessageBytes - 1))
		if header[0]&maxLengthBit != 0 {
			c.unreadMessageBytes = MaxMessageBytes
		}
		c.reader.Discard(headerBytes)

		switch kind {
		case frameTypeMessage:
			return c.unreadMessageBytes, nil
		case frameTypePing:
			body, err := c.ReadMessage()
			if err != nil {
				return 0, err
			}
			// Write in a goroutine, because the router may itself be blocked writing to this
			// connection.
			go c.writeFrame(frameTypePong, nil, body)
		}
	}
}

// Peek returns up to n bytes of the current message without consuming them. It returns fewer if the
// connection has ended.
func (c *Conn) Peek(n int) []byte {
	b, _ := c.reader.Peek(min(n, c.unreadMessageBytes))
	return b
}

// ReadChunk reads the next chunk of the current message into buf, and returns the chunk. The chunk
// is empty at the end of the message.
func (c *Conn) ReadChunk(buf []byte) ([]byte, error) {
	n, err := io.ReadFull(c.reader, buf[:min(len(buf), c.unreadMessageBytes)])
	c.unreadMessageBytes -= n
	return buf[:n], err
}

// ReadMessage reads the rest of the current message into a newly allocated buffer.
func (c *Conn) ReadMessage() ([]byte, error) { return c.ReadChunk(make([]byte, c.unreadMessageBytes)) }

// HasNextMessage reports whether a part of the next message has already arrived. The current
// message must have been read.
func (c *Conn) HasNextMessage() bool {
	if c.reader.Buffered() == 0 {
		if p, isPipe := c.conn.(*mempipe.Conn); !isPipe || !p.IsReadable() {
			return false
		}
	}

	header, err := c.reader.Peek(1)
	return err == nil && header[0]&frameTypeMask == frameTypeMessage
}

// Write sends head and tail as one message. head must be short. A failure closes the connection.
func (c *Conn) Write(head, tail []byte) error { return c.writeFrame(frameTypeMessage, head, tail) }

func (c *Conn) writeFrame(kind byte, head, tail []byte) error {
	b := NewBatch()
	b.addFrame(kind, head, tail)
	return c.WriteBatch(b)
}

// WriteBatch sends the messages of b, which must not be used afterwards. A failure closes the
// connection.
func (c *Conn) WriteBatch(b *Batch) error {
	defer b.recycle()
	if len(b.frames) == 0 {
		return nil
	}

	c.writeMu.Lock()
	defer c.writeMu.Unlock()

	c.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err := c.conn.Write(b.frames)
	if err == nil && b.uncopiedTail != nil {
		_, err = c.conn.Write(b.uncopiedTail)
	}

	if err != nil {
		c.Close()
	}
	return err
}

// Close closes the connection, which fails reads and writes. It may be called repeatedly.
func (c *Conn) Close() { c.conn.Close() }
