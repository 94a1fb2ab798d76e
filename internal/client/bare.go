package client

import (
	"bufio"
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// BareSessionOpener opens [BareSession] values that share one configuration. It ignores
// Config.WaitForRouter, Once and Notify.
type BareSessionOpener struct{ client *Client }

// BareSession is a session that the caller drives: the caller reads each message, and buffers
// outgoing ones until Flush. It has no goroutine and does not reconnect, so many thousands of them
// are cheap.
type BareSession struct {
	session *session
	conn    *sharedConn
	reader  **bufio.Reader

	mu              sync.Mutex
	lastRequestID   uint64
	encodeBuffer    []byte // a scratch buffer for encoding one message
	unflushedFrames []byte // framed messages for the next Flush
	maskKeyRand     *rand.PCG

	flushMu sync.Mutex
	// the buffer that Flush is writing; Flush swaps it with unflushedFrames, and flushMu guards it
	framesBeingFlushed []byte
}

// BareOptions configures one BareSession. The zero value selects the defaults.
type BareOptions struct {
	LocalAddr       netip.Addr // local address to dial from; if invalid, the system chooses
	ReadBufferBytes int        // the size of the read buffer; 0 means 16 KiB. Messages may be larger
}

// NewBareSessionOpener validates cfg and returns a BareSessionOpener for it.
func NewBareSessionOpener(cfg Config) (*BareSessionOpener, error) {
	c, err := newClient(cfg)
	if err != nil {
		return nil, err
	}
	return &BareSessionOpener{c}, nil
}

// Open connects to Config.URLs[i], with i modulo the number of URLs, and joins the realm before ctx
// ends. It is safe for concurrent use.
func (o *BareSessionOpener) Open(ctx context.Context, i int, opt BareOptions) (*BareSession, error) {
	cfg := &o.client.cfg
	e := o.client.endpoints[i%len(o.client.endpoints)]
	proof, err := cfg.loginCredentials(ctx)
	if err != nil {
		return nil, err
	}

	if e.network != "unix" {
		e.localAddr = opt.LocalAddr
	}
	w, err := dialWire(ctx, e, cfg)
	if err != nil {
		return nil, err
	}

	b := &BareSession{
		session: &session{
			client:      o.client,
			messageConn: w,
			serializer:  cfg.Serializer,
			url:         e.url,
			credentials: proof,
		},
		maskKeyRand: rand.NewPCG(rand.Uint64(), rand.Uint64()),
	}
	b.conn, b.reader = w.connAndReader()
	// A router sends nothing before HELLO, so replacing the reader loses no data.
	if opt.ReadBufferBytes > 0 && (*b.reader).Buffered() == 0 {
		*b.reader = bufio.NewReaderSize(b.conn.conn, opt.ReadBufferBytes)
	}

	if err := b.session.joinOrClose(ctx, nil); err != nil {
		return nil, err
	}
	return b, nil
}

// ID returns the session's id.
func (b *BareSession) ID() uint64 { return b.session.id }

// URL returns the URL that the session is connected to.
func (b *BareSession) URL() string { return b.session.url }

// Serializer returns the session's serializer.
func (b *BareSession) Serializer() wamp.Serializer { return b.session.serializer }

// Receive waits for the next message. m aliases the session's memory until the next Receive. An
// error ends the session, and no message follows a [wamp.Goodbye]. Only one goroutine may receive.
func (b *BareSession) Receive(m *codec.Message) error { return b.session.receive(m) }

// More reports whether the next message, or a part of it, has arrived already. Only the receiving
// goroutine may call it.
func (b *BareSession) More() bool { return (*b.reader).Buffered() > 0 }

// FlushAndReceive is like Receive, but flushes the buffered messages before it would block.
func (b *BareSession) FlushAndReceive(m *codec.Message) error {
	if !b.More() {
		if err := b.Flush(); err != nil {
			return err
		}
	}
	return b.Receive(m)
}

// QueueRequest buffers the request that build appends to dst, and returns its request id. An error
// means that the message is too large and was not buffered. It is safe for concurrent use, and
// calls build before it returns.
func (b *BareSession) QueueRequest(build func(dst []byte, request uint64) []byte) (uint64, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.encodeBuffer = build(b.encodeBuffer[:0], b.lastRequestID+1)
	if err := b.bufferMessage(); err != nil {
		return 0, err
	}
	b.lastRequestID++
	return b.lastRequestID, nil
}

// QueueMessage buffers a message that has no request id.
func (b *BareSession) QueueMessage(build func(dst []byte) []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.encodeBuffer = build(b.encodeBuffer[:0])
	return b.bufferMessage()
}

func (b *BareSession) bufferMessage() (err error) {
	maskKey := b.maskKeyRand.Uint64()
	b.unflushedFrames, err = b.session.messageConn.appendFrame(b.unflushedFrames, b.encodeBuffer, maskKey)
	return err
}

// Held returns the number of bytes that the next Flush would write.
func (b *BareSession) Held() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.unflushedFrames)
}

// Flush writes all buffered messages in one call. It blocks while the router does not read. It is
// safe for concurrent use.
func (b *BareSession) Flush() error {
	b.flushMu.Lock()
	defer b.flushMu.Unlock()

	b.mu.Lock()
	b.unflushedFrames, b.framesBeingFlushed = b.framesBeingFlushed[:0], b.unflushedFrames
	b.mu.Unlock()
	if len(b.framesBeingFlushed) == 0 {
		return nil
	}

	b.conn.mu.Lock()
	err := b.conn.write(b.framesBeingFlushed)
	b.conn.mu.Unlock()
	b.conn.flushControls()
	return err
}

// Close closes the connection without GOODBYE, so a blocked Receive returns an error. Any goroutine
// may call it, any number of times.
func (b *BareSession) Close() { b.session.messageConn.close() }

// CloseWithTCPReset closes the connection with a TCP reset, which frees its port at once. Data in
// flight may be lost.
func (b *BareSession) CloseWithTCPReset() {
	if c, ok := b.conn.conn.(*net.TCPConn); ok {
		c.SetLinger(0)
		c.Close()
	}
	b.Close()
}
