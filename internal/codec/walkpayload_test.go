package codec

import "kleeblatt/internal/wamp"

// WalkPayload checks that p.Raw holds exactly p.N well-formed payload values, as Parse does. The error is a
// *SyntaxError.
func WalkPayload(s wamp.Serializer, p Payload) error {
	var c cursor
	c.start(s, p.Raw)
	it := iter{left: int(p.N)}
	if s == wamp.JSON { // the values of a list whose brackets stand elsewhere
		c.i = jsonSpace(c.b, 0)
	}
	if p.N > 2 {
		c.fail(whyMany)
	}
	for k := 0; c.ok() && c.next(&it); k++ {
		if k == 0 {
			if _, binary := c.arguments(); binary && p.N > 1 {
				c.fail(whyAlone)
			} else if c.none {
				c.fail(whyArgs)
			}
			continue
		}
		c.separator()
		if c.argumentsKw(); c.none {
			c.fail(whyDict)
		}
	}
	c.end(whyTrailing)
	if !c.ok() {
		return &SyntaxError{Where: "payload", Reason: c.why, Offset: c.i}
	}
	return nil
}
