package codec

import (
	"errors"

	"kleeblatt/internal/wamp"
)

// This file splits and joins encoded payloads, for the few meta procedures that take an
// application's payload as an argument and forward it without decoding it.

// EncodedArguments returns the encoded values of a validated payload's Arguments list. They alias
// p. A payload that is a single binary value has none.
func EncodedArguments(s wamp.Serializer, p Payload) (values [][]byte) {
	var c valueReader
	c.startPayload(s, p)
	if p.N == 0 || c.nextMayBeBinary() {
		return nil
	}

	for it := c.beginList(); c.ok() && c.nextEntry(&it); {
		at := c.offset
		c.validateAndSkipValue(1)
		values = append(values, c.input[at:c.offset:c.offset])
	}
	return values
}

// EncodedKeywordArgument returns the encoded value of a key in the payload's ArgumentsKw, which
// aliases p. It returns nil if the key is missing or null.
func EncodedKeywordArgument(s wamp.Serializer, p Payload, key string) (value []byte) {
	var c valueReader
	c.startPayload(s, p)
	if p.N < 2 {
		return nil
	}

	c.validateAndSkipValue(0)
	c.skipJSONComma()
	if !c.ok() {
		return nil
	}

	for it := c.beginDict(); c.ok() && c.nextEntry(&it); {
		k := c.readKey()
		at := c.offset
		if !c.ok() || c.skipNull() {
			continue
		}

		c.validateAndSkipValue(1)
		if c.ok() && string(k) == key {
			value = c.input[at:c.offset:c.offset]
		}
	}
	return value
}

func (r *valueReader) startPayload(s wamp.Serializer, p Payload) {
	r.startReading(s, p.Raw)
	if s == wamp.JSON {
		r.offset = skipJSONSpace(r.input, 0)
	}
}

// nextMayBeBinary reports whether the next value is a byte string or, in JSON, any string.
func (r *valueReader) nextMayBeBinary() bool {
	if r.serializer == wamp.JSON {
		return r.offset < len(r.input) && r.input[r.offset] == '"'
	}
	at := r.offset
	k, _ := r.readHead()
	r.offset = at
	return k == kindBytes
}

// ErrInvalidArguments is returned if Arguments is not a list or ArgumentsKw is not a dict.
var ErrInvalidArguments = errors.New("codec: a list and a dict are required")

// JoinPayload appends a payload with the given Arguments list and ArgumentsKw dict, which are
// encoded in s. nil or null means an empty one. The returned Payload aliases the appended bytes.
func JoinPayload(dst []byte, s wamp.Serializer, args, kwargs []byte) ([]byte, Payload, error) {
	at := len(dst)

	noArgs, err := validateArgsOrKwargs(s, args, kindList)
	if err != nil {
		return dst, Payload{}, err
	}
	noKwargs, err := validateArgsOrKwargs(s, kwargs, kindDict)
	if err != nil {
		return dst, Payload{}, err
	}

	if noArgs && noKwargs {
		return dst, Payload{}, nil
	}

	if noArgs {
		dst = closeList(openOutermostList(dst, s, 0), s)
	} else {
		dst = append(dst, args...)
	}

	n := uint8(1)
	if !noKwargs {
		n = 2
		if s == wamp.JSON {
			dst = append(dst, ',')
		}
		dst = append(dst, kwargs...)
	}

	return dst, Payload{N: n, Raw: dst[at:len(dst):len(dst)]}, nil
}

// validateArgsOrKwargs validates the encoded Arguments (kindList) or ArgumentsKw (kindDict) in b,
// and reports whether the value is empty.
func validateArgsOrKwargs(s wamp.Serializer, b []byte, want valueKind) (empty bool, err error) {
	var c valueReader
	c.startReading(s, b)
	if len(b) == 0 || c.skipNull() {
		return true, nil
	}

	if want == kindList {
		empty = c.validateArgumentsList()
	} else {
		empty = c.validateArgumentsKw()
	}

	c.expectEndOfInput(reasonTrailingBytes)
	if !c.ok() {
		return false, ErrInvalidArguments
	}
	return empty, nil
}

func (r *valueReader) validateArgumentsList() bool {
	empty, binary := r.validateArguments()
	if binary {
		r.fail(reasonListExpected)
	}
	return empty
}

// ParsePublishOptions parses a standalone Options dict of a PUBLISH, including its passthrough
// options. The result aliases b or p's scratch memory, and is valid until p's next use. The error
// is a *SyntaxError.
func (p *Parser) ParsePublishOptions(s wamp.Serializer, b []byte) (o Options, pass Passthrough, err error) {
	p.reset()
	p.needsReset = true
	p.reader.startReading(s, b)

	p.readOptionsDict(&o, &pass, messageGrammars[wamp.Publish].allowedOptions)
	p.reader.expectEndOfInput(reasonTrailingBytes)
	if !p.reader.ok() {
		return Options{}, Passthrough{}, p.syntaxError(wamp.Publish, elementNames[elementDict])
	}
	return o, pass, nil
}

// DecodeText decodes an encoded string and returns a copy of it. It returns false if the value is
// not a string.
func DecodeText(s wamp.Serializer, b []byte) (string, bool) {
	var c valueReader
	c.startReading(s, b)
	text := string(c.readText())
	c.expectEndOfInput(reasonTrailingBytes)
	return text, c.ok()
}

// EncodedValue is a value that is already encoded. AppendPayload copies it unchanged, so it must be
// in the serializer of the payload that is being written.
type EncodedValue []byte

// SplitPayload returns the payload's Arguments and ArgumentsKw, or nil for a missing one. They
// alias p.
func SplitPayload(s wamp.Serializer, p Payload) (args, kwargs EncodedValue) {
	if p.N == 0 {
		return nil, nil
	}

	var c valueReader
	c.startPayload(s, p)

	at := c.offset
	c.validateAndSkipValue(0)
	args = EncodedValue(c.input[at:c.offset:c.offset])

	if p.N > 1 {
		c.skipJSONComma()
		at = c.offset
		c.validateAndSkipValue(0)
		kwargs = EncodedValue(c.input[at:c.offset:c.offset])
	}

	if !c.ok() {
		return nil, nil
	}
	return args, kwargs
}
