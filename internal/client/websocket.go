package client

import (
	"bufio"
	"bytes"
	crand "crypto/rand"
	"crypto/sha1"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/textproto"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"kleeblatt/internal/base/deflate"
	"kleeblatt/internal/wamp"
)

// Constants of WebSocket (RFC 6455).
const (
	opContinuation = 0x0
	opText         = 0x1
	opBinary       = 0x2
	opClose        = 0x8
	opPing         = 0x9
	opPong         = 0xA

	finBit  = 0x80
	maskBit = 0x80

	maxControlBytes    = 125     // RFC 6455, 5.5
	maxHTTPHeaderBytes = 8 << 10 // the largest size of the HTTP headers in the router's response to the upgrade request
	readBufferBytes    = 16 << 10
	acceptGUID         = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11" // RFC 6455, 1.3

	closeNormal        = 1000
	closeProtocolError = 1002
	closeInvalidData   = 1007
	closeTooBig        = 1009
	closeNoStatus      = 1005 // stands for a close frame without a status code; this code is never sent
)

var subprotocols = [wamp.SerializerBound]string{
	wamp.JSON:    "wamp.2.json",
	wamp.MsgPack: "wamp.2.msgpack",
	wamp.CBOR:    "wamp.2.cbor",
}

// CloseError is the status with which a router closed its WebSocket.
type CloseError struct {
	Code   uint16
	Reason string
}

func (e *CloseError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("websocket closed: %d %s", e.Code, e.Reason), " ")
}

// websocketViolation is a violation of RFC 6455 by the router, with the close status to send.
type websocketViolation struct {
	code uint16
	text string
}

func (v *websocketViolation) Error() string { return "websocket: " + v.text }

type websocketWire struct {
	conn             sharedConn
	reader           *bufio.Reader
	dataOpcode       byte          // the opcode of the client's data frames: text for JSON, and binary otherwise
	maskKeyRand      *rand.ChaCha8 // generates the masking keys for write; guarded by conn.mu
	headerBuffer     [8]byte
	messageBuffer    []byte
	deflateExtension *deflateExtension // the state of permessage-deflate; nil without compression
}

// upgradeToWebSocket turns conn into a WebSocket with the subprotocol of s.
func upgradeToWebSocket(conn net.Conn, e endpoint, s wamp.Serializer, compress Compression) (*websocketWire, error) {
	var nonce [16]byte
	var seed [32]byte
	crand.Read(nonce[:])
	crand.Read(seed[:])
	key := base64.StdEncoding.EncodeToString(nonce[:])

	request := "GET " + e.path + " HTTP/1.1\r\n" +
		"Host: " + e.host + "\r\n" +
		"Upgrade: websocket\r\n" +
		"Connection: Upgrade\r\n" +
		"Sec-WebSocket-Key: " + key + "\r\n" +
		"Sec-WebSocket-Version: 13\r\n" +
		"Sec-WebSocket-Protocol: " + subprotocols[s] + "\r\n" +
		extensionOffers[compress] + e.headerLines + "\r\n"
	if _, err := io.WriteString(conn, request); err != nil {
		return nil, err
	}

	w := &websocketWire{conn: sharedConn{conn: conn}, dataOpcode: opBinary, maskKeyRand: rand.NewChaCha8(seed)}
	w.reader = bufio.NewReaderSize(&w.conn, readBufferBytes)
	if s == wamp.JSON {
		w.dataOpcode = opText
	}

	head, err := readHTTPHeaders(w.reader)
	if err != nil {
		return nil, fmt.Errorf("websocket upgrade: %w", err)
	}
	extensions, err := checkUpgrade(head, key, subprotocols[s])
	if err == nil {
		w.deflateExtension, err = acceptExtension(compress, extensions)
	}

	var refused *upgradeRefusedError
	if errors.As(err, &refused) {
		refused.readReason(w.reader)
	}
	return w, err
}

// upgradeRefusedError is an HTTP response other than 101, with the reason from its body.
type upgradeRefusedError struct {
	status, reason string
	reasonBytes    int // the length of the response body if it is plain text, and otherwise 0
}

func (e *upgradeRefusedError) Error() string {
	if e.reason == "" {
		return fmt.Sprintf("websocket upgrade: unexpected status %q", e.status)
	}
	return fmt.Sprintf("websocket upgrade: unexpected status %q: %s", e.status, e.reason)
}

// maxReasonBytes limits the reason in an error message.
const maxReasonBytes = 500

// readReason reads the first line of the body. It ignores an incomplete body.
func (e *upgradeRefusedError) readReason(r io.Reader) {
	body := make([]byte, min(max(e.reasonBytes, 0), maxReasonBytes))
	if _, err := io.ReadFull(r, body); err != nil {
		return
	}

	line, _, _ := strings.Cut(strings.TrimSpace(string(body)), "\n")
	e.reason = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, line)
}

// readHTTPHeaders reads the HTTP headers, including the empty line, up to maxHTTPHeaderBytes.
func readHTTPHeaders(r *bufio.Reader) ([]byte, error) {
	var head []byte
	for {
		line, err := r.ReadSlice('\n')
		head = append(head, line...)
		switch {
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return nil, err
		case err != nil || len(head) > maxHTTPHeaderBytes:
			return nil, errors.New("the response headers are too long")
		case len(bytes.TrimRight(line, "\r\n")) == 0:
			return head, nil
		}
	}
}

// checkUpgrade applies RFC 6455, 4.1 to the router's response, and returns the extensions that it
// selects.
func checkUpgrade(head []byte, key, protocol string) (extensions []string, err error) {
	r := textproto.NewReader(bufio.NewReader(bytes.NewReader(head)))
	status, err := r.ReadLine()
	if err != nil {
		return nil, fmt.Errorf("websocket upgrade: %w", err)
	}

	version, rest, _ := strings.Cut(status, " ")
	if !strings.HasPrefix(version, "HTTP/1.1") || !strings.HasPrefix(rest, "101") {
		e := &upgradeRefusedError{status: status}
		if h, err := r.ReadMIMEHeader(); err == nil && strings.HasPrefix(h.Get("Content-Type"), "text/plain") {
			e.reasonBytes, _ = strconv.Atoi(h.Get("Content-Length"))
		}
		return nil, e
	}

	h, err := r.ReadMIMEHeader()
	if err != nil {
		return nil, fmt.Errorf("websocket upgrade: %w", err)
	}

	switch {
	case !strings.EqualFold(h.Get("Upgrade"), "websocket") || !hasToken(h.Get("Connection"), "upgrade"):
		return nil, errors.New("websocket upgrade: the response does not upgrade to websocket")
	case h.Get("Sec-WebSocket-Accept") != websocketAcceptKey(key):
		return nil, errors.New("websocket upgrade: the response has an invalid Sec-WebSocket-Accept")
	case h.Get("Sec-WebSocket-Protocol") != protocol:
		return nil,
			fmt.Errorf("websocket upgrade: requested %s, got subprotocol %q", protocol, h.Get("Sec-WebSocket-Protocol"))
	}
	return h.Values("Sec-WebSocket-Extensions"), nil
}

func websocketAcceptKey(key string) string {
	sum := sha1.Sum([]byte(key + acceptGUID))
	return base64.StdEncoding.EncodeToString(sum[:])
}

func hasToken(list, token string) bool {
	for t := range strings.SplitSeq(list, ",") {
		if strings.EqualFold(strings.TrimSpace(t), token) {
			return true
		}
	}
	return false
}

// read returns the next message, reassembled from its fragments. It handles control frames, and
// sends a close frame if the router has closed the WebSocket or violated the protocol.
func (w *websocketWire) read() ([]byte, error) {
	msg, err := w.readMessage()
	if err == nil {
		return msg, nil
	}

	var v *websocketViolation
	var closed *CloseError
	switch {
	case errors.As(err, &v):
		w.conn.sendControl(w.closeFrame(v.code))
	case errors.As(err, &closed) && closed.Code == closeNoStatus:
		w.conn.sendControl(w.closeFrame(closeNormal))
	case errors.As(err, &closed):
		w.conn.sendControl(w.closeFrame(closed.Code))
	}
	return msg, err
}

func (w *websocketWire) readMessage() ([]byte, error) {
	w.messageBuffer = w.messageBuffer[:0]
	for begun, compressed, limit := false, false, uint64(maxMessageBytes); ; {
		h, err := w.readFrameHeader()
		if err != nil {
			return nil, err
		}

		if h.isCompressed {
			if w.deflateExtension == nil || h.opcode == opContinuation || h.opcode >= opClose {
				return nil, &websocketViolation{closeProtocolError, "reserved bits are set"}
			}
			compressed = true
			limit = uint64(deflate.MaxCompressedSize(maxMessageBytes))
		}

		if h.opcode >= opClose {
			if err := w.handleControlFrame(h); err != nil {
				return nil, err
			}
			continue
		}

		switch {
		case begun != (h.opcode == opContinuation):
			return nil, &websocketViolation{closeProtocolError, "unexpected or missing continuation frame"}
		case h.size > limit-uint64(len(w.messageBuffer)):
			return nil, &websocketViolation{closeTooBig, "message exceeds 16 MiB"}
		}
		begun = true
		w.messageBuffer, err = appendFromReader(w.messageBuffer, w.reader, int(h.size))
		if err != nil {
			return nil, err
		}

		if h.isFinal && compressed {
			return w.deflateExtension.inflate(w.messageBuffer)
		}
		if h.isFinal {
			return w.messageBuffer, nil
		}
	}
}

// frameHeader is one frame's header as the router sent it.
type frameHeader struct {
	isFinal      bool
	isCompressed bool
	opcode       byte
	size         uint64
}

// readFrameHeader reads and checks one header (RFC 6455, 5.2, and 5.1: a server's frames are not
// masked).
func (w *websocketWire) readFrameHeader() (frameHeader, error) {
	r := w.reader
	b := &w.headerBuffer
	if _, err := io.ReadFull(r, b[:2]); err != nil {
		return frameHeader{}, err
	}

	h := frameHeader{
		isFinal:      b[0]&finBit != 0,
		isCompressed: b[0]&compressedBit != 0,
		opcode:       b[0] & 0x0F,
		size:         uint64(b[1] &^ maskBit),
	}
	switch {
	case b[0]&0x30 != 0:
		return h, &websocketViolation{closeProtocolError, "reserved bits are set"}
	case b[1]&maskBit != 0:
		return h, &websocketViolation{closeProtocolError, "masked frame from the server"}
	case (h.opcode > opBinary && h.opcode < opClose) || h.opcode > opPong:
		return h, &websocketViolation{closeProtocolError, "unknown opcode " + strconv.Itoa(int(h.opcode))}
	case h.opcode >= opClose && (!h.isFinal || h.size > maxControlBytes):
		return h, &websocketViolation{closeProtocolError, "control frame is fragmented or too long"}
	case h.size < 126:
		return h, nil
	}

	extendedLength := b[:2]
	if h.size == 127 {
		extendedLength = b[:8]
	}
	if _, err := io.ReadFull(r, extendedLength); err != nil {
		return h, err
	}

	if h.size == 126 {
		h.size = uint64(binary.BigEndian.Uint16(extendedLength))
	} else {
		h.size = binary.BigEndian.Uint64(extendedLength)
		if h.size > 1<<63-1 {
			return h, &websocketViolation{closeProtocolError, "frame length exceeds 63 bits"}
		}
	}
	return h, nil
}

// handleControlFrame handles a ping, pong or close frame, which may arrive between the fragments of
// a message.
func (w *websocketWire) handleControlFrame(h frameHeader) error {
	body, err := appendFromReader(nil, w.reader, int(h.size))
	if err != nil {
		return err
	}

	switch {
	case h.opcode == opPing:
		w.conn.sendControl(w.appendControlFrame(nil, opPong, body))
	case h.opcode == opPong:
		w.conn.handlePong(body)
	case h.opcode == opClose && len(body) == 1:
		return &websocketViolation{closeProtocolError, "close frame with a 1-byte payload"}
	case h.opcode == opClose && len(body) == 0:
		return &CloseError{Code: closeNoStatus}
	case h.opcode == opClose:
		return &CloseError{Code: binary.BigEndian.Uint16(body), Reason: strings.ToValidUTF8(string(body[2:]), "?")}
	}
	return nil
}

func (w *websocketWire) write(b []byte) error {
	if err := w.conn.checkSize(b); err != nil {
		return err
	}
	b, bit := w.deflateExtension.compress(b)
	return w.conn.writeFrames(func(dst []byte) []byte {
		return appendClientFrame(dst, w.dataOpcode|bit, w.maskKeyRand.Uint64(), b)
	})
}

func (w *websocketWire) appendFrame(dst, b []byte, random uint64) ([]byte, error) {
	if err := w.conn.checkSize(b); err != nil {
		return dst, err
	}
	b, bit := w.deflateExtension.compress(b)
	return appendClientFrame(dst, w.dataOpcode|bit, random, b), nil
}

func (w *websocketWire) connAndReader() (*sharedConn, **bufio.Reader) { return &w.conn, &w.reader }

// appendControlFrame appends a control frame. Any goroutine may call it, so the masking key comes
// from crypto/rand and not from w.maskKeyRand.
func (w *websocketWire) appendControlFrame(dst []byte, op byte, b []byte) []byte {
	var key [8]byte
	crand.Read(key[:])
	return appendClientFrame(dst, op, binary.NativeEndian.Uint64(key[:]), b)
}

func (w *websocketWire) ping(pingCounter uint64) {
	w.conn.sendControl(w.appendControlFrame(nil, opPing, binary.BigEndian.AppendUint64(nil, pingCounter)))
}

func (w *websocketWire) closeFrame(code uint16) []byte {
	return w.appendControlFrame(nil, opClose, binary.BigEndian.AppendUint16(nil, code))
}

func (w *websocketWire) close() { w.conn.closeWithFinalFrame(w.closeFrame(closeNormal)) }

// appendClientFrame appends one final frame, masked with the low 32 bits of random (RFC 6455, 5.3).
func appendClientFrame(dst []byte, op byte, random uint64, b []byte) []byte {
	dst = append(dst, finBit|op)
	switch {
	case len(b) < 126:
		dst = append(dst, maskBit|byte(len(b)))
	case len(b) <= 0xFFFF:
		dst = binary.BigEndian.AppendUint16(append(dst, maskBit|126), uint16(len(b)))
	default:
		dst = binary.BigEndian.AppendUint64(append(dst, maskBit|127), uint64(len(b)))
	}

	dst = binary.LittleEndian.AppendUint32(dst, uint32(random))
	return appendMasked(dst, b, uint32(random))
}

// appendMasked appends b with the masking key applied. subtle.XORBytes copies and masks in one
// pass, with vector instructions.
func appendMasked(dst, b []byte, key uint32) []byte {
	var keys [1 << 10]byte
	for i := 0; i < min(len(b), len(keys)); i += 8 {
		binary.LittleEndian.PutUint64(keys[i:], uint64(key)<<32|uint64(key))
	}

	dst = slices.Grow(dst, len(b))
	for len(b) > 0 {
		n := subtle.XORBytes(dst[len(dst):cap(dst)], b, keys[:])
		dst = dst[:len(dst)+n]
		b = b[n:]
	}
	return dst
}

// appendFromReader appends exactly n bytes from r to dst. Memory grows with the bytes that arrive,
// not with n.
func appendFromReader(dst []byte, r io.Reader, n int) ([]byte, error) {
	for n > 0 {
		chunkBytes := min(n, 64<<10)
		at := len(dst)
		if cap(dst)-at < chunkBytes {
			dst = append(dst, make([]byte, chunkBytes)...)
		} else {
			dst = dst[:at+chunkBytes]
		}

		got, err := io.ReadFull(r, dst[at:])
		if err != nil {
			return dst[:at+got], err
		}
		n -= chunkBytes
	}
	return dst, nil
}
