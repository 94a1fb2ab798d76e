package codec

import "kleeblatt/internal/wamp"

// payload walks what is left of a message's list: Arguments and ArgumentsKw, or one binary value alone.
func (c *cursor) payload(it *iter, p *Payload) {
	if !c.next(it) {
		return
	}
	start := c.i
	empty, binary := c.arguments()
	end, none := c.i, c.none
	if !c.ok() {
		return
	}
	if !empty {
		*p = Payload{N: 1, Raw: c.b[start:end:end]}
	}
	if !c.next(it) {
		return
	}
	if binary {
		c.fail(whyAlone)
		return
	}
	keywords := c.i
	switch empty = c.argumentsKw(); {
	case !c.ok() || empty:
	case none: // receivers get the list that is missing
		at := len(c.scratch)
		c.scratch = append(c.scratch, noArguments[c.s]...)
		c.scratch = append(c.scratch, c.b[keywords:c.i]...)
		*p = Payload{N: 2, Raw: c.scratch[at:len(c.scratch):len(c.scratch)]}
	default:
		*p = Payload{N: 2, Raw: c.b[start:c.i:c.i]}
	}
}

// noArguments is the empty list ahead of ArgumentsKw.
var noArguments = [wamp.SerializerBound]string{wamp.JSON: "[],", wamp.MsgPack: "\x90", wamp.CBOR: "\x80"}

// arguments walks the list in Arguments' place, or the one binary value. none says afterwards that something
// else stood there for an empty list: null, which Go's clients write, or, outside of strict realms, an empty
// dict.
func (c *cursor) arguments() (empty, binary bool) {
	c.none = false
	if c.s == wamp.JSON {
		at := c.i
		c.walkJSONPayload()
		switch {
		case !c.ok():
		case c.b[at] == '[':
			empty = jsonSpace(c.b, at+1) == c.i-1
		case len(c.b)-at >= len(jsonBinary) && string(c.b[at:at+len(jsonBinary)]) == jsonBinary:
			binary = true
		default:
			c.instead(at, kList, whyArgs)
			empty = c.none
		}
		return empty, binary
	}
	at := c.i
	k, n := c.head()
	var why string
	switch {
	case k == kBytes:
		c.i = at
		c.walk(0)
		binary = true
	case k != kList:
		c.instead(at, kList, whyArgs)
		empty = c.none
	case c.s == wamp.MsgPack:
		c.i, why = msgpackWalk(c.b, c.i, n, 1)
		empty = n == 0
	default:
		at = c.i
		c.i, why = cborWalk(c.b, c.i, cborItems(kList, n), 1)
		empty = n == 0 || n == indefinite && c.i == at+1
	}
	if why != "" {
		c.fail(why)
	}
	return empty, binary
}

// argumentsKw walks the dict in ArgumentsKw's place; its keys are strings. As for arguments, other values may
// stand for an empty one.
func (c *cursor) argumentsKw() (empty bool) {
	c.none = false
	if c.s == wamp.JSON { // whose grammar knows no other keys
		at := c.i
		if at >= len(c.b) || c.b[at] != '{' {
			c.instead(at, kDict, whyDict)
			return c.none
		}
		c.walkJSONPayload()
		return c.ok() && jsonSpace(c.b, at+1) == c.i-1
	}
	empty = true
	for it := c.dict(); c.ok() && c.next(&it); {
		empty = false
		if k, n := c.head(); k != kText {
			c.fail(wrong(k, whyKey))
		} else if n == indefinite {
			var why string
			if c.i, why = cborChunks(c.b, c.i, kText); why != "" {
				c.fail(why)
			}
		} else {
			c.content(k, n)
		}
		if c.ok() {
			c.walk(1)
		}
	}
	return empty
}

// walkJSONPayload is walk for Arguments or ArgumentsKw in JSON.
func (c *cursor) walkJSONPayload() {
	var why string
	if c.i, why = jsonWalkPayload(c.b, c.i); why != "" {
		c.fail(why)
	}
}

// jsonBinary begins every string that stands for bytes (advanced/serialization_binary_json.md).
const jsonBinary = `"\u0000`

// separator steps over what JSON writes between two payload values.
func (c *cursor) separator() {
	if c.s != wamp.JSON || !c.ok() {
		return
	}
	if c.i = jsonSpace(c.b, c.i); c.i >= len(c.b) || c.b[c.i] != ',' {
		c.fail(whyComma)
		return
	}
	c.i = jsonSpace(c.b, c.i+1)
}
