package auth

import (
	"encoding/json"
	"iter"
	"slices"
	"strings"
	"unicode/utf8"
)

// jsonValue is a JSON value in canonical form, or "" for a missing value. It has no white space,
// the names of each object are sorted and unique, and strings are escaped as encoding/json does it.
// Equal values therefore have equal text, and a lookup only has to scan it.
type jsonValue string

// parseJSON returns the canonical form of text, or "" if text is not valid JSON.
func parseJSON(text []byte) jsonValue {
	if !json.Valid(text) {
		return ""
	}
	return canonicalize(text)
}

// canonicalize returns the canonical form of text, which must be valid JSON.
func canonicalize(text []byte) jsonValue {
	c := canonicalizer{unread: string(text), output: make([]byte, 0, len(text))}
	c.copyValue()
	return jsonValue(c.output)
}

// canonicalizer converts valid JSON in one pass.
type canonicalizer struct {
	unread string
	output []byte
}

// memberSpan locates a member of an object, with its name, in canonicalizer.output.
type memberSpan struct {
	name       string
	start, end int
}

// peek skips white space and separators, and returns the next byte.
func (c *canonicalizer) peek() byte {
	for c.unread[0] <= ' ' || c.unread[0] == ',' || c.unread[0] == ':' {
		c.unread = c.unread[1:]
	}
	return c.unread[0]
}

func (c *canonicalizer) copyBytes(n int) {
	c.output = append(c.output, c.unread[:n]...)
	c.unread = c.unread[n:]
}

func (c *canonicalizer) copyValue() {
	switch c.peek() {
	case '{':
		c.copyObject()
	case '[':
		c.copyList()
	case '"':
		c.copyString()
	default:
		c.copyBytes(literalLen(c.unread))
	}
}

func (c *canonicalizer) copyList() {
	c.copyBytes(1)
	for i := 0; c.peek() != ']'; i++ {
		if i > 0 {
			c.output = append(c.output, ',')
		}
		c.copyValue()
	}
	c.copyBytes(1)
}

func (c *canonicalizer) copyObject() {
	c.copyBytes(1)
	members := make([]memberSpan, 0, 8)
	isSorted := true
	for c.peek() != '}' {
		if len(members) > 0 {
			c.output = append(c.output, ',')
		}

		start := len(c.output)
		name := c.copyString()
		c.output = append(c.output, ':')
		c.copyValue()

		isSorted = isSorted && (len(members) == 0 || members[len(members)-1].name < name)
		members = append(members, memberSpan{name, start, len(c.output)})
	}

	if !isSorted {
		c.sortMembers(members)
	}
	c.copyBytes(1)
}

// sortMembers reorders the members with which the output ends. Of those with equal names, only the
// last one remains, as RFC 7519 section 4 requires.
func (c *canonicalizer) sortMembers(members []memberSpan) {
	offset := members[0].start
	unsorted := string(c.output[offset:])
	c.output = c.output[:offset]

	slices.SortStableFunc(members, func(a, b memberSpan) int { return strings.Compare(a.name, b.name) })
	for i, m := range members {
		if i+1 < len(members) && members[i+1].name == m.name {
			continue
		}
		if len(c.output) > offset {
			c.output = append(c.output, ',')
		}
		c.output = append(c.output, unsorted[m.start-offset:m.end-offset]...)
	}
}

// copyString copies a string, and returns its text.
func (c *canonicalizer) copyString() string {
	quoted := c.unread[:stringLen(c.unread)]
	c.unread = c.unread[len(quoted):]

	// The line and paragraph separators, which encoding/json escapes, begin with 0xE2.
	if strings.IndexByte(quoted, '\\') < 0 && strings.IndexByte(quoted, 0xE2) < 0 && utf8.ValidString(quoted) {
		c.output = append(c.output, quoted...)
		return quoted[1 : len(quoted)-1]
	}

	text := unescape(quoted)
	var escaped strings.Builder
	e := json.NewEncoder(&escaped)
	e.SetEscapeHTML(false)
	e.Encode(text) // a string cannot fail
	c.output = append(c.output, strings.TrimSuffix(escaped.String(), "\n")...)
	return text
}

// unescape returns the text of a valid JSON string.
func unescape(quoted string) (text string) {
	json.Unmarshal([]byte(quoted), &text)
	return text
}

// stringLen returns the length of the string with which text begins, including the quotes.
func stringLen(text string) int {
	n := 1
	for ; text[n] != '"'; n++ {
		if text[n] == '\\' {
			n++
		}
	}
	return n + 1
}

// literalLen returns the length of the number, boolean or null with which text begins.
func literalLen(text string) (n int) {
	for n < len(text) && text[n] > ' ' && text[n] != ',' && text[n] != ']' && text[n] != '}' {
		n++
	}
	return n
}

// cutValue returns the value with which canonical text begins, and the text after the delimiter
// that follows it.
func cutValue(text string) (v jsonValue, rest string) {
	n := 0
	if c := text[0]; c != '"' && c != '{' && c != '[' {
		n = literalLen(text)
	}

	for depth := 0; n == 0 || depth > 0; {
		switch text[n] {
		case '"':
			n += stringLen(text[n:])
		case '{', '[':
			depth++
			n++
		case '}', ']':
			depth--
			n++
		default:
			n++
		}
	}
	return jsonValue(text[:n]), text[n+1:]
}

func (v jsonValue) isObject() bool { return v != "" && v[0] == '{' }
func (v jsonValue) isList() bool   { return v != "" && v[0] == '[' }
func (v jsonValue) isString() bool { return v != "" && v[0] == '"' }
func (v jsonValue) isNumber() bool { return v != "" && (v[0] == '-' || (v[0] >= '0' && v[0] <= '9')) }

// text returns the content of a string, which may share memory with v, or "" for any other value.
func (v jsonValue) text() string {
	switch {
	case !v.isString():
		return ""
	case strings.IndexByte(string(v), '\\') >= 0:
		return unescape(string(v))
	}
	return string(v[1 : len(v)-1])
}

// number returns the value of a number, or 0 for any other value.
func (v jsonValue) number() float64 {
	if !v.isNumber() {
		return 0
	}
	n, _ := json.Number(v).Float64()
	return n
}

// elements returns the elements of a list. Other values have none.
func (v jsonValue) elements() iter.Seq[jsonValue] {
	return func(yield func(jsonValue) bool) {
		if !v.isList() {
			return
		}

		for rest := string(v[1:]); len(rest) > 1; {
			var element jsonValue
			element, rest = cutValue(rest)
			if !yield(element) {
				return
			}
		}
	}
}

// members returns the names and values of an object, sorted by name. Other values have none.
func (v jsonValue) members() iter.Seq2[jsonValue, jsonValue] {
	return func(yield func(name, value jsonValue) bool) {
		if !v.isObject() {
			return
		}

		for rest := string(v[1:]); len(rest) > 1; {
			name := jsonValue(rest[:stringLen(rest)])
			var value jsonValue
			value, rest = cutValue(rest[len(name)+1:])
			if !yield(name, value) {
				return
			}
		}
	}
}

// member returns the value of an object's member, or "" if there is none.
func (v jsonValue) member(wanted string) jsonValue {
	for name, value := range v.members() {
		switch strings.Compare(name.text(), wanted) {
		case 0:
			return value
		case 1:
			return ""
		}
	}
	return ""
}

// decode returns v as a Go value, for error messages. A missing value is nil.
func (v jsonValue) decode() (value any) {
	d := json.NewDecoder(strings.NewReader(string(v)))
	d.UseNumber()
	d.Decode(&value)
	return value
}
