package bench

import (
	"bytes"
	"math"
	"strings"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A message stamp (messageStamp) identifies a message, and is the start of the message's only
// argument. It consists of stampPrefix, then 5 hexadecimal digits for the sender, 8 for the
// sequence number and 12 for the scheduled time. Every serializer writes these characters verbatim.
const (
	stampPrefix  = "kb:"
	senderDigits = 5
	seqDigits    = 8
	timeDigits   = 12
	stampBytes   = len(stampPrefix) + senderDigits + seqDigits + timeDigits
	// maxStampOffset is the largest offset of stampPrefix in an encoded payload, where it follows
	// the headers of a list and a string.
	maxStampOffset = 16
)

// probeSeq is the sequence number of probes, which only test whether a route works.
const probeSeq = math.MaxUint32

type messageStamp struct {
	senderIndex int
	seq         uint32
	dueAt       int64 // when the message was scheduled to be sent, in ns since the run began
}

// stampedPayload is an encoded payload whose stamp is overwritten for each message. One goroutine
// owns it.
type stampedPayload struct {
	codec.Payload
	stampBytes []byte // the part of Raw that holds the stamp
}

// newStampedPayload returns a WAMP payload with one argument of the given size.
func newStampedPayload(s wamp.Serializer, size int) stampedPayload {
	return locateStamp(encodeTextPayload(s, paddedStampText(size)))
}

// paddedStampText returns a text of the given size that starts with stampPrefix.
func paddedStampText(size int) string {
	return stampPrefix + strings.Repeat("-", size-len(stampPrefix))
}

// encodeTextPayload returns a WAMP payload with text as its only argument.
func encodeTextPayload(s wamp.Serializer, text string) codec.Payload {
	_, p := codec.AppendPayload(nil, s, []any{text}, nil)
	return p
}

// locateStamp finds the bytes of the messageStamp in p, which is an encoded paddedStampText. The
// result takes ownership of p.
func locateStamp(p codec.Payload) stampedPayload {
	at := bytes.Index(p.Raw, []byte(stampPrefix))
	return stampedPayload{p, p.Raw[at : at+stampBytes]}
}

func (p *stampedPayload) writeStamp(s messageStamp) {
	b := p.stampBytes[len(stampPrefix):]
	putHex(b[:senderDigits], uint64(s.senderIndex))
	putHex(b[senderDigits:][:seqDigits], uint64(s.seq))
	putHex(b[senderDigits+seqDigits:][:timeDigits], uint64(s.dueAt))
}

func putHex(b []byte, v uint64) {
	for i := len(b) - 1; i >= 0; i-- {
		b[i] = "0123456789abcdef"[v&15]
		v >>= 4
	}
}

// readStamp parses the stamp of an encoded payload. ok is false if there is none.
func readStamp(raw []byte) (s messageStamp, ok bool) {
	at := bytes.Index(raw[:min(len(raw), maxStampOffset+len(stampPrefix))], []byte(stampPrefix))
	if at < 0 || len(raw)-at < stampBytes {
		return s, false
	}

	b := raw[at+len(stampPrefix):]
	sender, ok1 := parseHex(b[:senderDigits])
	seq, ok2 := parseHex(b[senderDigits:][:seqDigits])
	t, ok3 := parseHex(b[senderDigits+seqDigits:][:timeDigits])
	return messageStamp{int(sender), uint32(seq), int64(t)}, ok1 && ok2 && ok3
}

func parseHex(b []byte) (v uint64, ok bool) {
	for _, c := range b {
		switch {
		case c >= '0' && c <= '9':
			v = v<<4 | uint64(c-'0')
		case c >= 'a' && c <= 'f':
			v = v<<4 | uint64(c-'a'+10)
		default:
			return 0, false
		}
	}
	return v, true
}
