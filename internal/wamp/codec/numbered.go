package codec

import "kleeblatt/internal/wamp"

// An item of a resumable call is a payload inside another one, with the arguments [N, Arguments,
// ArgumentsKw]. This file converts between the two without allocating, because a client does so for
// every item.

// NumberedPayloadOverheadBytes is the most that AppendNumberedPayload adds to the size of a
// payload.
const NumberedPayloadOverheadBytes = len(`[18446744073709551615,[],{}]`)

// AppendNumberedPayload appends a payload with the arguments [n, Arguments, ArgumentsKw] of inner,
// which is encoded in s. The returned Payload aliases the appended bytes.
func AppendNumberedPayload(dst []byte, s wamp.Serializer, n uint64, inner Payload) ([]byte, Payload) {
	at := len(dst)
	dst = openOutermostList(dst, s, 3)
	dst = appendPayload(appendUint(dst, s, n), s, inner)
	if inner.N < 1 {
		dst = closeList(openList(dst, s, 0), s)
	}
	if inner.N < 2 {
		dst = appendEmptyDict(dst, s)
	}

	dst = closeList(dst, s)
	return dst, Payload{N: 1, Raw: dst[at:len(dst):len(dst)]}
}

// SplitNumberedPayload is the inverse of AppendNumberedPayload for a validated payload. It returns
// the encoded list and dict, which alias p, for JoinPayload. ok is false if p does not start with a
// number and two more arguments.
func SplitNumberedPayload(s wamp.Serializer, p Payload) (n uint64, args, kwargs []byte, ok bool) {
	var c valueReader
	c.startPayload(s, p)
	if p.N == 0 {
		return 0, nil, nil, false
	}

	it := c.beginList()
	if !c.ok() || !c.nextEntry(&it) {
		return 0, nil, nil, false
	}
	n = c.readUint()

	var parts [2][]byte
	for i := range parts {
		if !c.ok() || !c.nextEntry(&it) {
			return 0, nil, nil, false
		}

		at := c.offset
		c.validateAndSkipValue(1)
		parts[i] = c.input[at:c.offset:c.offset]
	}

	return n, parts[0], parts[1], c.ok()
}
