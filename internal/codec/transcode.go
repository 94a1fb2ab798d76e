package codec

import (
	"kleeblatt/internal/wamp"
)

// Care says what becomes of a value that the other serializer cannot say.
type Care uint8

const (
	// Nearest makes of it the nearest value that the receiver can read, as docs/serialization.md lists them; where there
	// is none, a *CarryError.
	Nearest Care = iota
	// Forgiving does the same, and writes null where there is none.
	Forgiving
	// Exact makes a *CarryError of it, for payloads that only their receivers understand.
	Exact
)

// Transcoder carries payloads from one serializer into another, as docs/serialization.md says. It holds scratch memory
// only; the zero value is ready. One worker owns it: no concurrent use.
type Transcoder struct {
	c       cursor
	to      wamp.Serializer
	care    Care
	open    []level // the lists and dicts around here
	keys    []key   // of the dicts around here
	inKey   int     // how many dict keys are around here
	lost    int     // how many values have become others
	twice   bool    // a dict had a key twice, and the last one counts
	number  natural
	decoded []byte // of base64, and other text that is not in the payload
	part    string // of the message: args, kwargs, options
}

// level is a list or dict that is under way.
type level struct {
	it   iter
	at   int    // where it begins in the output
	n    uint64 // what its head said
	m    int    // how many entries there have been
	keys int    // where its keys begin in Transcoder.keys
	dict bool
	hint uint8 // how bytes in it are to look as text, a CBOR tag
}

// key is one key of a dict.
type key struct {
	start, end int  // where it was written
	of         kind // what it was
	altered    bool // it was not quite what was written
}

// Payload appends p's values, encoded in from, in the serializer to. dst is returned as it was when they
// cannot be carried; the error is then a *CarryError. p has been walked by Parse; if it has not,
// malformed bytes are a CarryError too.
func (t *Transcoder) Payload(dst []byte, from, to wamp.Serializer, p Payload) ([]byte, error) {
	return t.Carry(dst, from, to, p, Nearest)
}

// Carry is Payload with that care.
func (t *Transcoder) Carry(dst []byte, from, to wamp.Serializer, p Payload, care Care) ([]byte, error) {
	if from == to {
		return append(dst, p.Raw...), nil
	}
	t.start(from, to, p.Raw)
	t.care = care
	out := dst
	if p.N > 0 {
		t.part = "args"
		out = t.arguments(out)
	}
	if p.N > 1 {
		t.part = "kwargs"
		t.c.separator()
		if to == wamp.JSON {
			out = append(out, ',')
		}
		out = t.value(out)
	}
	return t.finish(dst, out)
}

// arguments appends the list in Arguments' place, or the one binary value.
func (t *Transcoder) arguments(dst []byte) []byte {
	c := &t.c
	if c.s != wamp.JSON {
		return t.value(dst)
	}
	if c.i = jsonSpace(c.b, c.i); c.i >= len(c.b) || c.b[c.i] != '"' {
		return t.value(dst)
	}
	at := len(dst)
	if dst = t.value(dst); c.ok() {
		// text is none of the two: it becomes the only argument
		if k, _, _ := valueHead(t.to, dst, at); k != kBytes {
			t.decoded = append(t.decoded[:0], dst[at:]...)
			dst = append(appendValueHead(dst[:at], t.to, kList, 1), t.decoded...)
		}
	}
	return dst
}

// valueHead reads the head of a value of a binary serializer.
func valueHead(s wamp.Serializer, b []byte, i int) (kind, uint64, int) {
	if s == wamp.MsgPack {
		return msgpackHead(b, i)
	}
	return cborHead(b, i)
}

// Pass appends p's pairs, encoded in from, in the serializer to, under the rules of Payload.
func (t *Transcoder) Pass(dst []byte, from, to wamp.Serializer, p Pass) ([]byte, error) {
	if from == to {
		return append(dst, p.Raw...), nil
	}
	t.start(from, to, p.Raw)
	t.part = "options"
	out := dst
	for i := range int(p.N) {
		if i > 0 {
			t.c.separator()
			if to == wamp.JSON {
				out = append(out, ',')
			}
		}
		out = t.value(t.key(out))
	}
	if t.c.ok() && sameKey(out, t.keys) {
		t.c.fail(whySameKey)
	}
	return t.finish(dst, out)
}

// one carries a single value.
func (t *Transcoder) one(dst []byte, from, to wamp.Serializer, value []byte) ([]byte, error) {
	return t.oneWith(dst, from, to, value, Nearest)
}

func (t *Transcoder) oneWith(dst []byte, from, to wamp.Serializer, value []byte, care Care) ([]byte, error) {
	t.start(from, to, value)
	t.care = care
	if from != to {
		return t.finish(dst, t.value(dst))
	}
	t.c.i = t.space(t.c.i)
	start := t.c.i
	t.c.walk(0)
	return t.finish(dst, append(dst, t.c.b[start:t.c.i]...))
}

func (t *Transcoder) start(from, to wamp.Serializer, b []byte) {
	if cap(t.c.scratch) > scratchKeepMax {
		t.c.scratch = nil
	}
	if cap(t.decoded) > scratchKeepMax {
		t.decoded = nil
	}
	if cap(t.keys) > scratchKeepMax/32 {
		t.keys = nil
	}
	if cap(t.number) > scratchKeepMax/8 {
		t.number = nil
	}
	t.c.scratch, t.keys, t.open = t.c.scratch[:0], t.keys[:0], t.open[:0]
	t.c.start(from, b)
	t.to, t.care, t.inKey, t.lost, t.twice, t.c.halves, t.part = to, Nearest, 0, 0, false, 0, ""
}

// finish answers the output if all went well.
func (t *Transcoder) finish(dst, out []byte) ([]byte, error) {
	t.c.end(whyTrailing)
	if !t.c.ok() {
		return dst, &CarryError{From: t.c.s, To: t.to, Where: t.place(out), Reason: t.c.why}
	}
	return out, nil
}

func (t *Transcoder) space(i int) int {
	if t.c.s == wamp.JSON {
		return jsonSpace(t.c.b, i)
	}
	return i
}

const (
	whyNotFinite = "JSON cannot represent NaN or Infinity"
	whyKeyText   = "JSON dict keys must be strings"
	whyExtension = "only MessagePack supports extension types"
	whyReference = "references to other values (CBOR tag 25 or 29) are not supported"
	whyTag       = "only CBOR supports tags"
	whySimple    = "only CBOR supports simple values"
	whyBig       = "integer out of range"
	whyBigFloat  = "number out of floating-point range"
	whyNUL       = "string starts with NUL, which marks binary data in JSON"
	whyBase64    = "string starts with the binary marker NUL but is not valid base64"
	whySameKey   = "distinct keys collide after conversion"
	whyKeyInKey  = "a dict key contains a dict with lists or dicts as keys"
)

// lose says that the present value becomes another one, which is only similar.
func (t *Transcoder) lose(why string) {
	t.lost++
	if t.care == Exact {
		t.c.fail(why)
	}
}

// cannot is for a value that has been read, and that the receiver has no word for.
func (t *Transcoder) cannot(dst []byte, why string) []byte {
	if t.care == Forgiving && t.c.ok() {
		return t.nothing(dst)
	}
	t.c.fail(why)
	return dst
}

// value reads one value and appends it.
func (t *Transcoder) value(dst []byte) []byte {
	if t.c.s == wamp.JSON && t.c.ok() {
		if out, ok := t.plainJSON(dst); ok {
			return out
		}
	}
	return t.anyValue(dst)
}

// anyValue is value for all serializers and all values. It also reports the errors.
func (t *Transcoder) anyValue(dst []byte) []byte {
	c, base := &t.c, len(t.open)
	dst = t.begin(dst, 0)
	for c.ok() && len(t.open) > base {
		l := &t.open[len(t.open)-1]
		if !c.next(&l.it) {
			dst = t.shut(dst)
			continue
		}
		if l.m > 0 && t.to == wamp.JSON {
			dst = append(dst, ',')
		}
		l.m++
		hint := l.hint
		if l.dict {
			dst = t.key(dst)
		}
		dst = t.begin(dst, hint)
	}
	return dst
}

// begin reads one value and appends it; of a list or dict, it appends the beginning. hint is the tag that
// says how bytes are to look as text.
func (t *Transcoder) begin(dst []byte, hint uint8) []byte {
	c := &t.c
	if !c.ok() {
		return dst
	}
	c.scratch = c.scratch[:0]
	if c.s == wamp.JSON {
		return t.fromJSON(dst)
	}
	k, n := c.head()
	for k == kTag {
		var done bool
		if dst, hint, done = t.tag(dst, n, hint); done || !c.ok() {
			return dst
		}
		k, n = c.head()
	}
	switch k {
	case kText:
		return t.text(dst, c.content(k, n))
	case kBytes:
		return t.bytes(dst, c.content(k, n), hint)
	case kList, kDict:
		return t.push(dst, c.entries(n), n, k == kDict, hint)
	case kExt:
		return t.extension(dst, c.content(k, n))
	}
	return t.scalar(dst, k, n)
}

// push begins the list or dict that it walks, whose head said n.
func (t *Transcoder) push(dst []byte, it iter, n uint64, dict bool, hint uint8) []byte {
	if len(t.open) >= DepthMax {
		t.c.fail(whyDepth)
		return dst
	}
	t.open = append(t.open, level{it: it, at: len(dst), n: n, keys: len(t.keys), dict: dict, hint: hint})
	k := kList
	if dict {
		k = kDict
	}
	return t.openValue(dst, k, n)
}

// shut ends the list or dict that is under way.
func (t *Transcoder) shut(dst []byte) []byte {
	if !t.c.ok() {
		return dst
	}
	l := t.open[len(t.open)-1]
	t.open = t.open[:len(t.open)-1]
	if !l.dict {
		return t.shutValue(dst, l.at, kList, l.n, l.m)
	}
	keys := t.keys[l.keys:]
	t.keys = t.keys[:l.keys]
	if sameKey(dst, keys) {
		return t.settle(dst, &l, keys)
	}
	return t.shutValue(dst, l.at, kDict, l.n, l.m)
}

// openValue begins a list or dict of n entries; where n is indefinite, shutValue sees to the count.
func (t *Transcoder) openValue(dst []byte, k kind, n uint64) []byte {
	switch {
	case t.to == wamp.JSON && k == kList:
		return append(dst, '[')
	case t.to == wamp.JSON:
		return append(dst, '{')
	case n == indefinite:
		return append(dst, 0)
	}
	return appendValueHead(dst, t.to, k, n)
}

// shutValue ends the list or dict that openValue began at dst[at] and that turned out to have m entries.
func (t *Transcoder) shutValue(dst []byte, at int, k kind, n uint64, m int) []byte {
	switch {
	case t.to == wamp.JSON && k == kList:
		return append(dst, ']')
	case t.to == wamp.JSON:
		return append(dst, '}')
	case n != indefinite:
		return dst
	}
	var longest [9]byte
	head := appendValueHead(longest[:0], t.to, k, uint64(m))
	if more := len(head) - 1; more > 0 { // at each depth at most one move of what is inside
		dst = append(dst, head[:more]...)
		copy(dst[at+len(head):], dst[at+1:len(dst)-more])
	}
	copy(dst[at:], head)
	return dst
}
