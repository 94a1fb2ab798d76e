package codec

import (
	"kleeblatt/internal/wamp"
)

// LossPolicy specifies how a Transcoder handles a value that the target serializer cannot
// represent.
type LossPolicy uint8

const (
	// LossUseNearest writes the nearest value that the receiver can read, as listed in
	// docs/reference/serialization.md. If there is none, it fails with a *TranscodeError.
	LossUseNearest LossPolicy = iota
	// LossUseNearestOrNull is like LossUseNearest, but writes null if there is no nearest value.
	LossUseNearestOrNull
	// LossForbidden fails with a *TranscodeError on any value that cannot be transcoded exactly. It
	// is used for payloads that only their receivers can interpret.
	LossForbidden
)

// Transcoder converts payloads between serializers, as docs/reference/serialization.md specifies.
// It holds only scratch memory, and the zero value is ready to use. It is not safe for concurrent
// use.
type Transcoder struct {
	// NotFiniteJSON, if set, is written to JSON for NaN and the infinities, in place of null.
	NotFiniteJSON string

	reader           valueReader
	targetSerializer wamp.Serializer
	policy           LossPolicy

	openContainers []transcodedContainer // the lists and dicts that enclose the current value
	writtenKeys    []dictKey             // the keys written so far in the enclosing dicts
	// the number of dict keys that enclose the current value; 0 unless a list or dict is used as a
	// key
	keyNestingDepth int

	numInexactValues int  // counts the values that the target serializer could not represent exactly
	sawDuplicateKey  bool // true if a dict had a duplicate key, of which the last value was used

	bigIntScratch      bigUint
	bytesScratch       []byte // scratch memory for decoded base64 and generated text
	messageElementName string // the current part of the message, for errors: args, kwargs or options
}

// transcodedContainer is a list or dict that is being transcoded.
type transcodedContainer struct {
	iterator       entryIter
	outputOffset   int    // the container's offset in the output
	declaredCount  uint64 // the number of entries that the input declares, or indefiniteLength
	entriesWritten int    // the number of entries transcoded so far
	firstKeyIndex  int    // the index of the container's first key in Transcoder.writtenKeys
	isDict         bool
	// the CBOR tag that selects the JSON encoding (such as base64 or hex) of the container's byte
	// strings
	bytesEncodingTag uint8
}

// dictKey is one transcoded key of a dict.
type dictKey struct {
	start, end           int       // the key's byte range in the output
	sourceKind           valueKind // the key's type in the input
	changedByTranscoding bool      // true if transcoding changed the key's value
}

// TranscodePayload transcodes p and appends it to dst. On failure, it returns dst unchanged and a
// *TranscodeError. p should have been validated by Parse, but malformed bytes also cause a
// TranscodeError.
func (t *Transcoder) TranscodePayload(dst []byte, from, to wamp.Serializer, p Payload) ([]byte, error) {
	return t.Transcode(dst, from, to, p, LossUseNearest)
}

// Transcode is like Transcoder.TranscodePayload, but uses the given LossPolicy.
func (t *Transcoder) Transcode(dst []byte, from, to wamp.Serializer, p Payload, policy LossPolicy) ([]byte, error) {
	if from == to {
		return append(dst, p.Raw...), nil
	}

	t.startTranscoding(from, to, p.Raw)
	t.policy = policy

	out := dst
	if p.N > 0 {
		t.messageElementName = "args"
		out = t.transcodeArguments(out)
	}
	if p.N > 1 {
		t.messageElementName = "kwargs"
		t.reader.skipJSONComma()
		if to == wamp.JSON {
			out = append(out, ',')
		}
		out = t.transcodeNextValue(out)
	}

	return t.outputOrError(dst, out)
}

// transcodeArguments transcodes the Arguments list, or the single binary value that may take its
// place.
func (t *Transcoder) transcodeArguments(dst []byte) []byte {
	c := &t.reader
	if c.serializer != wamp.JSON {
		return t.transcodeNextValue(dst)
	}

	c.offset = skipJSONSpace(c.input, c.offset)
	if c.offset >= len(c.input) || c.input[c.offset] != '"' {
		return t.transcodeNextValue(dst)
	}

	at := len(dst)
	dst = t.transcodeNextValue(dst)
	if c.ok() {
		// The payload is a JSON string in place of the Arguments list. If it did not decode to
		// binary data, wrap it in a list, so that it becomes the only argument.
		if k, _, _ := readValueHead(t.targetSerializer, dst, at); k != kindBytes {
			t.bytesScratch = append(t.bytesScratch[:0], dst[at:]...)
			dst = append(appendValueHead(dst[:at], t.targetSerializer, kindList, 1), t.bytesScratch...)
		}
	}
	return dst
}

// readValueHead reads the head of the MessagePack or CBOR value at b[i]. It returns the kind, the
// numeric argument, and the offset of the content.
func readValueHead(s wamp.Serializer, b []byte, i int) (valueKind, uint64, int) {
	if s == wamp.MsgPack {
		return readMsgPackHead(b, i)
	}
	return readCBORHead(b, i)
}

// TranscodePassthrough transcodes passthrough options and appends them to dst, by the same rules as
// Transcoder.TranscodePayload.
func (t *Transcoder) TranscodePassthrough(dst []byte, from, to wamp.Serializer, p Passthrough) ([]byte, error) {
	if from == to {
		return append(dst, p.Raw...), nil
	}

	t.startTranscoding(from, to, p.Raw)
	t.messageElementName = "options"

	out := dst
	for i := range int(p.N) {
		if i > 0 {
			t.reader.skipJSONComma()
			if to == wamp.JSON {
				out = append(out, ',')
			}
		}
		out = t.transcodeNextValue(t.transcodeKey(out))
	}

	if t.reader.ok() && hasDuplicateKey(out, t.writtenKeys) {
		t.reader.fail(reasonKeyCollision)
	}
	return t.outputOrError(dst, out)
}

// transcodeValue transcodes a single value.
func (t *Transcoder) transcodeValue(dst []byte, from, to wamp.Serializer, value []byte) ([]byte, error) {
	return t.transcodeValueWithPolicy(dst, from, to, value, LossUseNearest)
}

func (t *Transcoder) transcodeValueWithPolicy(
	dst []byte,
	from, to wamp.Serializer,
	value []byte,
	policy LossPolicy,
) ([]byte, error) {
	t.startTranscoding(from, to, value)
	t.policy = policy

	if from != to {
		return t.outputOrError(dst, t.transcodeNextValue(dst))
	}

	t.reader.offset = t.skipSpace(t.reader.offset)
	start := t.reader.offset
	t.reader.validateAndSkipValue(0)
	return t.outputOrError(dst, append(dst, t.reader.input[start:t.reader.offset]...))
}

func (t *Transcoder) startTranscoding(from, to wamp.Serializer, b []byte) {
	if cap(t.reader.scratch) > maxScratchBytes {
		t.reader.scratch = nil
	}
	if cap(t.bytesScratch) > maxScratchBytes {
		t.bytesScratch = nil
	}
	if cap(t.writtenKeys) > maxScratchBytes/32 {
		t.writtenKeys = nil
	}
	if cap(t.bigIntScratch) > maxScratchBytes/8 {
		t.bigIntScratch = nil
	}

	t.reader.scratch = t.reader.scratch[:0]
	t.writtenKeys = t.writtenKeys[:0]
	t.openContainers = t.openContainers[:0]

	t.reader.startReading(from, b)
	t.targetSerializer = to
	t.policy = LossUseNearest
	t.keyNestingDepth = 0
	t.numInexactValues = 0
	t.sawDuplicateKey = false
	t.reader.numUnpairedSurrogates = 0
	t.messageElementName = ""
}

// outputOrError checks that the whole input was read. If transcoding succeeded, it returns out, the
// buffer with the output appended. Otherwise it returns the original buffer dst and the error.
func (t *Transcoder) outputOrError(dst, out []byte) ([]byte, error) {
	t.reader.expectEndOfInput(reasonTrailingBytes)
	if !t.reader.ok() {
		return dst, &TranscodeError{
			From:   t.reader.serializer,
			To:     t.targetSerializer,
			Where:  t.currentPath(out),
			Reason: t.reader.failureReason,
		}
	}
	return out, nil
}

func (t *Transcoder) skipSpace(i int) int {
	if t.reader.serializer == wamp.JSON {
		return skipJSONSpace(t.reader.input, i)
	}
	return i
}

const (
	reasonNotFinite              = "JSON cannot represent NaN or Infinity"
	reasonNonStringJSONKey       = "JSON dict keys must be strings"
	reasonUnsupportedExtension   = "only MessagePack supports extension types"
	reasonUnsupportedReference   = "references to other values (CBOR tag 25 or 29) are not supported"
	reasonUnsupportedTag         = "only CBOR supports tags"
	reasonUnsupportedSimpleValue = "only CBOR supports simple values"
	reasonIntegerRange           = "integer out of range"
	reasonFloatRange             = "number out of floating-point range"
	reasonLeadingNUL             = "string starts with NUL, which marks binary data in JSON"
	reasonInvalidBase64          = "string starts with the binary marker NUL but is not valid base64"
	reasonKeyCollision           = "distinct keys collide after conversion"
	reasonNestedContainerKey     = "a dict key contains a dict with lists or dicts as keys"
)

// recordInexactValue records that the current value cannot be represented exactly in the target
// serializer. If the policy allows no loss, it also fails with the given reason.
func (t *Transcoder) recordInexactValue(reason string) {
	t.numInexactValues++
	if t.policy == LossForbidden {
		t.reader.fail(reason)
	}
}

// appendNullOrFail handles a value that has been read and has no equivalent in the target
// serializer. It appends null or fails, depending on the policy.
func (t *Transcoder) appendNullOrFail(dst []byte, reason string) []byte {
	if t.policy == LossUseNearestOrNull && t.reader.ok() {
		return t.appendNull(dst)
	}
	t.reader.fail(reason)
	return dst
}

// transcodeNextValue transcodes the next value of the input and appends it to dst.
func (t *Transcoder) transcodeNextValue(dst []byte) []byte {
	if t.reader.serializer == wamp.JSON && t.reader.ok() {
		if out, ok := t.tryFastJSON(dst); ok {
			return out
		}
	}
	return t.transcodeOnGeneralPath(dst)
}

// transcodeOnGeneralPath transcodes the next value of any serializer and appends it. Unlike the
// JSON fast path, it handles every value and reports errors.
func (t *Transcoder) transcodeOnGeneralPath(dst []byte) []byte {
	c := &t.reader
	stackBase := len(t.openContainers)

	dst = t.beginValue(dst, 0)
	for c.ok() && len(t.openContainers) > stackBase {
		l := &t.openContainers[len(t.openContainers)-1]
		if !c.nextEntry(&l.iterator) {
			dst = t.closeContainer(dst)
			continue
		}

		if l.entriesWritten > 0 && t.targetSerializer == wamp.JSON {
			dst = append(dst, ',')
		}
		l.entriesWritten++
		encodingTag := l.bytesEncodingTag

		if l.isDict {
			dst = t.transcodeKey(dst)
		}
		dst = t.beginValue(dst, encodingTag)
	}
	return dst
}

// beginValue transcodes one scalar value, or opens a list or dict. encodingTag is the enclosing
// CBOR tag that selects how byte strings are written in JSON (such as base64 or hex), or 0.
func (t *Transcoder) beginValue(dst []byte, encodingTag uint8) []byte {
	c := &t.reader
	if !c.ok() {
		return dst
	}

	c.scratch = c.scratch[:0]
	if c.serializer == wamp.JSON {
		return t.beginJSONValue(dst)
	}

	k, n := c.readHead()
	for k == kindCBORTag {
		var done bool
		dst, encodingTag, done = t.transcodeCBORTag(dst, n, encodingTag)
		if done || !c.ok() {
			return dst
		}
		k, n = c.readHead()
	}

	switch k {
	case kindText:
		return t.appendString(dst, c.readStringContent(k, n))
	case kindBytes:
		return t.appendByteString(dst, c.readStringContent(k, n), encodingTag)
	case kindList, kindDict:
		return t.openContainer(dst, c.iterForEntryCount(n), n, k == kindDict, encodingTag)
	case kindMsgPackExtension:
		return t.transcodeMsgPackExtension(dst, c.readStringContent(k, n))
	}
	return t.appendScalar(dst, k, n)
}

// openContainer pushes a list or dict on the stack of open containers, and appends its start. n is
// the number of entries that the input declares.
func (t *Transcoder) openContainer(dst []byte, it entryIter, n uint64, dict bool, encodingTag uint8) []byte {
	if len(t.openContainers) >= MaxDepth {
		t.reader.fail(reasonTooDeep)
		return dst
	}

	t.openContainers = append(t.openContainers, transcodedContainer{
		iterator:         it,
		outputOffset:     len(dst),
		declaredCount:    n,
		firstKeyIndex:    len(t.writtenKeys),
		isDict:           dict,
		bytesEncodingTag: encodingTag,
	})

	k := kindList
	if dict {
		k = kindDict
	}
	return t.appendContainerStart(dst, k, n)
}

// closeContainer closes the innermost open list or dict.
func (t *Transcoder) closeContainer(dst []byte) []byte {
	if !t.reader.ok() {
		return dst
	}

	l := t.openContainers[len(t.openContainers)-1]
	t.openContainers = t.openContainers[:len(t.openContainers)-1]
	if !l.isDict {
		return t.appendContainerEnd(dst, l.outputOffset, kindList, l.declaredCount, l.entriesWritten)
	}

	keys := t.writtenKeys[l.firstKeyIndex:]
	t.writtenKeys = t.writtenKeys[:l.firstKeyIndex]
	if hasDuplicateKey(dst, keys) {
		return t.resolveDuplicateKeys(dst, &l, keys)
	}
	return t.appendContainerEnd(dst, l.outputOffset, kindDict, l.declaredCount, l.entriesWritten)
}

// appendContainerStart appends the start of a list or dict with n entries. If the number is not
// known yet, it appends a one-byte placeholder in MessagePack and CBOR, which appendContainerEnd
// replaces.
func (t *Transcoder) appendContainerStart(dst []byte, k valueKind, n uint64) []byte {
	switch {
	case t.targetSerializer == wamp.JSON && k == kindList:
		return append(dst, '[')
	case t.targetSerializer == wamp.JSON:
		return append(dst, '{')
	case n == indefiniteLength:
		return append(dst, 0)
	}
	return appendValueHead(dst, t.targetSerializer, k, n)
}

// appendContainerEnd completes the list or dict that appendContainerStart began at dst[at]. n is
// the count that was passed to appendContainerStart, and m is the actual number of entries.
func (t *Transcoder) appendContainerEnd(dst []byte, at int, k valueKind, n uint64, m int) []byte {
	switch {
	case t.targetSerializer == wamp.JSON && k == kindList:
		return append(dst, ']')
	case t.targetSerializer == wamp.JSON:
		return append(dst, '}')
	case n != indefiniteLength:
		return dst
	}

	var longest [9]byte
	head := appendValueHead(longest[:0], t.targetSerializer, k, uint64(m))

	// The head is longer than its one-byte placeholder, so move the content to make space.
	if more := len(head) - 1; more > 0 {
		dst = append(dst, head[:more]...)
		copy(dst[at+len(head):], dst[at+1:len(dst)-more])
	}
	copy(dst[at:], head)
	return dst
}
