package null

import (
	"bytes"
	"crypto/sha1"
	"encoding/base64"
	"encoding/binary"
)

// This file has the part of RFC 6455 that a well-behaved client needs:
// unfragmented messages, ping and close.

const (
	opBinary = 2
	opClose  = 8
	opPing   = 9
	opPong   = 10

	finBit  = 0x80
	maskBit = 0x80

	// maxHeadBytes bounds the HTTP upgrade request.
	maxHeadBytes = 8 << 10
	// maxMessageBytes is a WAMP router's usual message limit. Memory grows only
	// as data arrives.
	maxMessageBytes = 16 << 20

	subprotocol = "wamp.2.msgpack"
	acceptGUID  = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11" // RFC 6455, 1.3
)

// upgrade parses the HTTP upgrade request at the start of p and returns the
// response. While the request is incomplete, used is 0 and there is no
// response. ok is false if the request is invalid or too long.
func upgrade(p []byte) (reply []byte, used int, ok bool) {
	end := bytes.Index(p[:min(len(p), maxHeadBytes)], []byte("\r\n\r\n"))
	if end < 0 {
		return nil, 0, len(p) < maxHeadBytes
	}
	var key []byte
	speaks := false
	for line := range bytes.SplitSeq(p[:end], []byte("\r\n")) {
		name, value, _ := bytes.Cut(line, []byte(":"))
		switch value = bytes.TrimSpace(value); {
		case bytes.EqualFold(name, []byte("Sec-WebSocket-Key")):
			key = value
		case bytes.EqualFold(name, []byte("Sec-WebSocket-Protocol")):
			for token := range bytes.SplitSeq(value, []byte(",")) {
				speaks = speaks || string(bytes.TrimSpace(token)) == subprotocol
			}
		}
	}
	if len(key) == 0 || !speaks || !bytes.HasPrefix(p, []byte("GET ")) {
		return []byte("HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"), end + 4, false
	}
	sum := sha1.Sum(append(key[:len(key):len(key)], acceptGUID...))
	reply = append(reply, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"+
		"Sec-WebSocket-Protocol: "+subprotocol+"\r\nSec-WebSocket-Accept: "...)
	reply = base64.StdEncoding.AppendEncode(reply, sum[:])
	return append(reply, "\r\n\r\n"...), end + 4, true
}

// nextFrame parses the first frame in p and unmasks it in place. used is 0
// while the frame is incomplete.
func nextFrame(p []byte) (op byte, body []byte, used int, ok bool) {
	if len(p) < 2 {
		return 0, nil, 0, true
	}
	op = p[0] & 15
	if p[0]&^15 != finBit || p[1]&maskBit == 0 || (op != opBinary && (op < opClose || op > opPong)) {
		return 0, nil, 0, false // includes fragments, which load generators do not send
	}
	size := uint64(p[1] &^ maskBit)
	head := 2
	switch {
	case size == 126 && len(p) >= 4:
		size = uint64(binary.BigEndian.Uint16(p[2:]))
		head = 4
	case size == 127 && len(p) >= 10:
		size = binary.BigEndian.Uint64(p[2:])
		head = 10
	case size >= 126:
		return 0, nil, 0, true
	}
	switch {
	case size > maxMessageBytes || (op >= opClose && size > 125):
		return 0, nil, 0, false
	case uint64(len(p)) < uint64(head)+4+size:
		return 0, nil, 0, true
	}
	body = p[head+4 : head+4+int(size)]
	unmask(body, binary.LittleEndian.Uint32(p[head:]))
	return op, body, head + 4 + int(size), true
}

// unmask applies the masking key in place, 32 bytes at a time where possible.
func unmask(b []byte, key uint32) {
	wide := uint64(key) | uint64(key)<<32
	for ; len(b) >= 32; b = b[32:] {
		v := b[:32:32]
		binary.LittleEndian.PutUint64(v, binary.LittleEndian.Uint64(v)^wide)
		binary.LittleEndian.PutUint64(v[8:], binary.LittleEndian.Uint64(v[8:])^wide)
		binary.LittleEndian.PutUint64(v[16:], binary.LittleEndian.Uint64(v[16:])^wide)
		binary.LittleEndian.PutUint64(v[24:], binary.LittleEndian.Uint64(v[24:])^wide)
	}
	for ; len(b) >= 8; b = b[8:] {
		binary.LittleEndian.PutUint64(b, binary.LittleEndian.Uint64(b)^wide)
	}
	for i := range b {
		b[i] ^= byte(key >> (8 * (i & 3)))
	}
}

// appendHead appends the header of a frame with a payload of n bytes.
func appendHead(dst []byte, op byte, n int) []byte {
	switch dst = append(dst, finBit|op); {
	case n < 126:
		return append(dst, byte(n))
	case n < 1<<16:
		return binary.BigEndian.AppendUint16(append(dst, 126), uint16(n))
	}
	return binary.BigEndian.AppendUint64(append(dst, 127), uint64(n))
}
