package transport

import (
	"bytes"
	"errors"
	"sync/atomic"

	"github.com/gobwas/httphead"
	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsflate"

	"kleeblatt/internal/base/deflate"
)

// This file implements permessage-deflate (RFC 7692).
//
// The handshake precedes the client's login, so it only establishes which compression modes are
// possible. The extension lets a sender leave any message uncompressed, and a message that does not
// refer to earlier ones is valid even if the receiver allows such references (context takeover). A
// connection therefore starts uncompressed, and SetCompression selects the mode later.

// Compression is how the messages to a WebSocket client are compressed.
type Compression uint8

const (
	// CompressOff sends messages uncompressed.
	CompressOff Compression = iota
	// CompressOn compresses each message of at least Limits.CompressThreshold bytes independently.
	// The connections of a fan-out share the result.
	CompressOn
	// CompressContext gives the connection a compressor of its own, so that a message can refer to
	// earlier ones. It acts like CompressOn if the handshake did not allow such references, and
	// while Limits.CompressorsMax is reached.
	CompressContext
)

// ErrCompressedData closes a connection that has sent a compressed message which cannot be
// inflated.
var ErrCompressedData = errors.New("transport: a compressed message is not valid DEFLATE data")

const (
	// clientWindowBits is the base-2 logarithm of the DEFLATE window that a client may use to refer
	// to its earlier messages. The server must store one window (4 KiB) for each such client,
	// regardless of its role, so the window is small.
	clientWindowBits = 12
	// minSharedCompressionBytes is the message size from which a connection's own compressor is not
	// used. Such messages gain little from earlier ones, so they are compressed once for all
	// receivers.
	minSharedCompressionBytes = 16 << 10
	// compressingSentinel is the value of conn.maxSendBytes that marks a connection as using
	// compression. Every message for that connection then fails the size check that Send and Fanout
	// make anyway, and takes the slow path. Other connections thus need no extra check for
	// compression.
	compressingSentinel = -1

	rsvCompressed = 4    // RSV1 in ws.Header.Rsv
	bitCompressed = 0x40 // RSV1 in the first byte of a frame
)

// deflateState is the state of a connection that has negotiated permessage-deflate.
type deflateState struct {
	mode                  Compression
	isPaused              bool
	windowBits            uint8 // the base-2 logarithm of the DEFLATE window for messages to the client
	serverContextTakeover bool  // messages to the client may refer to earlier ones
	clientContextTakeover bool  // messages from the client may refer to earlier ones
	fragmentsCompressed   bool  // the fragmented message that is being received is compressed
	compressorRefused     bool  // the connection has been refused a compressor

	// the value of compressorPool.releaseCount when a compressor was last refused
	releaseCountAtRefusal uint64
	dedicatedCompressor   *dedicatedCompressor // the connection's dedicated compressor, or nil
	// inflateHistory holds the client's recent messages, which are needed to inflate later ones if
	// clientContextTakeover is set.
	inflateHistory deflate.History
}

func (c *conn) deflateState() *deflateState {
	if c.extraState == nil {
		return nil
	}
	return c.extraState.deflateState
}

// maxRemoteMessageBytes returns the size of the largest message that the other end accepts.
func (c *conn) maxRemoteMessageBytes() int {
	if c.maxSendBytes == compressingSentinel {
		return maxSizeLimit
	}
	return c.maxSendBytes
}

// loopCompression is the compression state that the connections of a loop share. Other goroutines
// read only the counters.
type loopCompression struct {
	// one compressor for each window size, reset for each message
	compressors                  [deflate.MaxWindowBits + 1]*deflate.Compressor
	decompressor                 deflate.Decompressor
	inflateBuffer, deflateBuffer []byte // scratch buffers for the results of inflating and deflating

	compressionCount                          atomic.Uint64
	sentPlainBytes, sentDeflatedBytes         atomic.Uint64
	receivedPlainBytes, receivedDeflatedBytes atomic.Uint64
}

// saveScratch stores the buffer of a result for the next message, unless a large message has
// enlarged it.
func saveScratch(scratch *[]byte, result []byte) {
	if cap(result) <= maxBufferBytes {
		*scratch = result[:0]
	}
}

// OfferCompression sets the highest mode that new WebSocket connections negotiate: CompressOff,
// which is the default, CompressOn or CompressContext. It may be called from any goroutine.
func (s *Server) OfferCompression(highest Compression) { s.offeredCompression.Store(uint32(highest)) }

// negotiateCompression accepts the first valid offer of permessage-deflate, and declines all other
// offers (RFC 7692 section 5).
func (u *upgradeState) negotiateCompression(o httphead.Option) (httphead.Option, error) {
	var offer wsflate.Parameters
	if u.deflateState != nil || !bytes.Equal(o.Name, wsflate.ExtensionNameBytes) || offer.Parse(o) != nil {
		return httphead.Option{}, nil
	}

	offersContextTakeover := u.offeredCompression == CompressContext
	x := &deflateState{
		windowBits:            orDefault(uint8(offer.ServerMaxWindowBits), deflate.MaxWindowBits),
		serverContextTakeover: offersContextTakeover && !offer.ServerNoContextTakeover,
		clientContextTakeover: offersContextTakeover && !offer.ClientNoContextTakeover &&
			offer.ClientMaxWindowBits.Defined(),
	}

	response := wsflate.Parameters{
		ServerNoContextTakeover: !x.serverContextTakeover,
		ClientNoContextTakeover: !x.clientContextTakeover,
		ServerMaxWindowBits:     offer.ServerMaxWindowBits,
	}
	if x.clientContextTakeover {
		response.ClientMaxWindowBits = clientWindowBits
		if offer.ClientMaxWindowBits >= deflate.MinWindowBits { // 1 means that the offer has no value
			response.ClientMaxWindowBits = min(offer.ClientMaxWindowBits, clientWindowBits)
		}
	}

	u.deflateState = x
	return response.Option(), nil
}

// SetCompression selects how further messages to a connection are compressed. It does nothing if
// the connection has not negotiated compression, or if the Loop is implemented outside this
// package.
func SetCompression(on Loop, id ConnID, mode Compression) {
	l, c := compressingConn(on, id)
	if c == nil {
		return
	}

	c.extraState.deflateState.mode = mode
	if mode != CompressContext {
		l.releaseCompressor(c.extraState.deflateState)
	}

	if mode != CompressOff {
		c.maxSendBytes = compressingSentinel
		if c.framing == WebSocketBatched { // from now on each message is a batch of its own, which a fan-out can share
			l.arena.endBatches(c)
		}
	}
}

// PauseCompression leaves the messages to a connection uncompressed while paused is true. The
// connection keeps its compressor and the compressor's history.
func PauseCompression(on Loop, id ConnID, paused bool) {
	if _, c := compressingConn(on, id); c != nil {
		c.extraState.deflateState.isPaused = paused
	}
}

// compressingConn returns a connection if it is open and has negotiated compression.
func compressingConn(on Loop, id ConnID) (*loop, *conn) {
	if l, ok := on.(*loop); ok {
		if c := l.connTable.findOpen(id); c != nil && c.deflateState() != nil {
			return l, c
		}
	}
	return nil, nil
}

// frameRange is a WebSocket frame in the arena.
type frameRange struct {
	start, endOffset          uint32
	plainBytes, deflatedBytes uint32 // the payload's size before and after compression; both 0 if it is not compressed
}

// frameCache holds the frames of one message that connections can share, indexed by encoding and by
// DEFLATE window bits. The entry for 0 window bits is the uncompressed frame.
type frameCache [encLengthPrefixed + 1][deflate.MaxWindowBits + 1]frameRange

// sendCompressing implements Send for a connection that uses compression. Inlining it would enlarge
// the stack frame of Send.
//
//go:noinline
func (l *loop) sendCompressing(c *conn, msg []byte, urgent bool) bool {
	var shared frameCache
	return l.queueCompressing(c, msg, urgent, &shared)
}

// fanoutCompressing continues a Fanout from the first connection that uses compression.
func (l *loop) fanoutCompressing(cs []ConnID, msg []byte) {
	var copies [encodingCount]frameRange
	var shared frameCache

	for _, id := range cs {
		c := l.connTable.findOpen(id)
		if c == nil {
			continue
		}

		if c.maxSendBytes == compressingSentinel {
			l.queueCompressing(c, msg, false, &shared)
			continue
		}

		r := &copies[c.encoding]
		if r.endOffset == 0 {
			r.start = uint32(len(l.arena.buf))
			l.arena.buf = appendFrame(l.arena.buf, c.encoding, msg)
			r.endOffset = uint32(len(l.arena.buf))
		}

		n := int(r.endOffset - r.start)
		if (c.queuedBytes+n <= l.maxFastPathBytes && len(msg) <= c.maxSendBytes) ||
			l.admitMessage(c, n, len(msg), false) {
			l.arena.push(c, r.start, r.endOffset)
		}
	}
}

// queueCompressing queues one message for c, compressed or not according to the connection's
// compression mode. It reports whether the outbox has accepted the message.
func (l *loop) queueCompressing(c *conn, msg []byte, urgent bool, shared *frameCache) bool {
	x := c.extraState.deflateState
	active := x.mode != CompressOff && !x.isPaused

	if active && len(msg) >= deflate.MinBytesWithContext && len(msg) < minSharedCompressionBytes &&
		l.ensureDedicatedCompressor(c, x) {
		// Check the outbox limit before compressing, using the uncompressed size. Otherwise a
		// dropped message would enter the compressor's history, and later messages could refer to
		// data that the client never got.
		n := maxWebSocketHeader + encodedLen(c.encoding, len(msg))
		if c.queuedBytes+n > l.maxFastPathBytes && !l.outboxAccepts(c, n, urgent) {
			return false
		}

		l.pushFrame(c, l.appendWebSocketMessage(c, msg, x.dedicatedCompressor.Compressor))
		return true
	}

	window := uint8(0)
	if active && len(msg) >= l.limits.CompressThreshold {
		window = x.windowBits
		// The whole message fits in the client's window, so the compressor with the largest window
		// is safe, and it is the fastest.
		if len(msg)+4 <= 1<<window {
			window = deflate.MaxWindowBits
		}
	}

	f := &shared[c.encoding][window]
	if f.endOffset == 0 {
		*f = l.appendShareableFrame(c, msg, window)
	}

	if n := int(f.endOffset - f.start); c.queuedBytes+n > l.maxFastPathBytes && !l.outboxAccepts(c, n, urgent) {
		return false
	}

	// The client's window now holds a message that the compressor has not seen.
	if f.deflatedBytes != 0 && x.dedicatedCompressor != nil {
		x.dedicatedCompressor.Reset()
	}

	l.pushFrame(c, *f)
	return true
}

func (l *loop) pushFrame(c *conn, f frameRange) {
	l.arena.push(c, f.start, f.endOffset)
	if f.deflatedBytes != 0 {
		l.compression.sentPlainBytes.Add(uint64(f.plainBytes))
		l.compression.sentDeflatedBytes.Add(uint64(f.deflatedBytes))
	}
}

// appendShareableFrame appends a frame that does not refer to earlier messages, so that several
// connections can share it. The frame is uncompressed if window is 0 or compression does not shrink
// it.
func (l *loop) appendShareableFrame(c *conn, msg []byte, window uint8) frameRange {
	if window != 0 {
		z := l.compression.compressors[window]
		if z == nil {
			z = deflate.NewCompressor(window)
			l.compression.compressors[window] = z
		}

		z.Reset()
		f := l.appendWebSocketMessage(c, msg, z)
		if f.deflatedBytes < f.plainBytes {
			return f
		}
		l.arena.buf = l.arena.buf[:f.start]
	}

	return l.appendWebSocketMessage(c, msg, nil)
}

// appendWebSocketMessage appends msg to the arena as one WebSocket message, compressed unless z is
// nil.
func (l *loop) appendWebSocketMessage(c *conn, msg []byte, z *deflate.Compressor) frameRange {
	f := frameRange{start: uint32(len(l.arena.buf))}
	if c.framing == WebSocketBatched {
		msg = appendFrame(l.bufferPool.get(encodedLen(c.encoding, len(msg))), c.encoding, msg)
		defer l.bufferPool.put(msg)
	}

	if z == nil {
		l.arena.buf = append(appendHeader(l.arena.buf, c.opcode, len(msg)), msg...)
	} else {
		payload := z.AppendCompressed(l.compression.deflateBuffer, msg)
		saveScratch(&l.compression.deflateBuffer, payload)
		l.arena.buf = append(appendHeader(l.arena.buf, c.opcode, len(payload)), payload...)

		l.arena.buf[f.start] |= bitCompressed
		f.plainBytes = uint32(len(msg))
		f.deflatedBytes = uint32(len(payload))
		l.compression.compressionCount.Add(1)
	}

	f.endOffset = uint32(len(l.arena.buf))
	return f
}

// acceptCompressionBit clears the compression bit RSV1 in h if the bit is allowed there, that is,
// in the first frame of a message (RFC 7692 section 6). It also returns the size limit for the
// message's payload, which is higher than limit if the message is compressed.
func (s *deflateState) acceptCompressionBit(h ws.Header, fragmented bool, limit int) (ws.Header, int) {
	first := h.Rsv == rsvCompressed && !h.OpCode.IsControl() && h.OpCode != ws.OpContinuation
	if first {
		h.Rsv = 0
	}

	if first || (fragmented && s.fragmentsCompressed) {
		limit = deflate.MaxCompressedSize(limit)
	}
	return h, limit
}

// CompressionStats counts the messages that were sent or received compressed. Sizes exclude the
// frame headers.
type CompressionStats struct {
	SentUncompressed, SentCompressed         uint64 // bytes before and after compression, counted for each receiver
	ReceivedUncompressed, ReceivedCompressed uint64 // bytes after and before inflation
	Compressions                             uint64 // messages compressed; the receivers of a fan-out share one
	// the number of connections that currently have a compressor of their own
	Compressors int64
	// the number of connections that were refused a compressor of their own
	CompressorsRefused uint64
}

func (c *loopCompression) addTo(s *CompressionStats) {
	s.SentUncompressed += c.sentPlainBytes.Load()
	s.SentCompressed += c.sentDeflatedBytes.Load()
	s.ReceivedUncompressed += c.receivedPlainBytes.Load()
	s.ReceivedCompressed += c.receivedDeflatedBytes.Load()
	s.Compressions += c.compressionCount.Load()
}
