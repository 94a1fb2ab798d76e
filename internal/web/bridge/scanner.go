package bridge

import "kleeblatt/internal/wamp/codec"

// jsonArrayScanner splits a JSON array that arrives in chunks into its elements, and removes the
// white space outside strings. It assumes that the router has validated the JSON. The output never
// contains a line break, regardless of the input.
type jsonArrayScanner struct {
	nestingDepth   int
	inString       bool
	afterBackslash bool
}

// isJSONDelimiter marks the bytes that a jsonArrayScanner removes, or that change its state.
var isJSONDelimiter = [256]bool{
	'\n': true, '\r': true, ' ': true, '\t': true, '\\': true, '"': true,
	'[': true, ']': true, '{': true, '}': true, ',': true,
}

// appendElement appends src to dst up to the comma or bracket that ends the current element. It
// returns the bytes after that delimiter, and whether it has found one. dst may be src[:0].
func (s *jsonArrayScanner) appendElement(dst, src []byte) (out, rest []byte, ended bool) {
	start := 0 // the index in src of the first byte that has yet to be copied
	i := 0
	if !s.inString && s.nestingDepth == 0 {
		i = codec.SkipCompactJSON(src)
	}

	for ; i < len(src); i++ {
		switch c := src[i]; {
		case !isJSONDelimiter[c] && !s.afterBackslash:
			continue
		case c == '\n' || c == '\r' || (!s.inString && (c == ' ' || c == '\t')):
			dst = append(dst, src[start:i]...)
			start = i + 1
		case s.afterBackslash:
			s.afterBackslash = false
		case s.inString:
			s.afterBackslash = c == '\\'
			s.inString = c != '"'
		case c == '"':
			s.inString = true
		case c == '[' || c == '{':
			s.nestingDepth++
		case s.nestingDepth == 0 && (c == ',' || c == ']'):
			return append(dst, src[start:i]...), src[i+1:], true
		case c == ']' || c == '}':
			s.nestingDepth--
		}
	}
	return append(dst, src[start:]...), nil, false
}

// splitPayload splits the payload of a JSON message into args and kwargs, with defaults for absent
// ones. It overwrites raw instead of copying it.
func splitPayload(raw []byte) (args, kwargs []byte) {
	var s jsonArrayScanner
	args, rest, _ := s.appendElement(raw[:0], raw)
	kwargs, _, _ = s.appendElement(rest[:0], rest)
	if len(kwargs) == 0 {
		kwargs = []byte("{}")
	}
	return asArgumentList(args), kwargs
}

// asArgumentList returns the positional arguments of a payload as a JSON array.
func asArgumentList(args []byte) []byte {
	switch {
	case len(args) == 0:
		return []byte("[]")
	case args[0] != '[': // a payload in passthru mode is one binary value
		return append(append([]byte("["), args...), ']')
	}
	return args
}

// compactJSON removes the white space from a valid JSON value, in place.
func compactJSON(value []byte) []byte {
	value, _, _ = new(jsonArrayScanner).appendElement(value[:0], value)
	return value
}
