package session

import (
	"bytes"
	"strconv"
	"unicode"
	"unicode/utf8"

	"kleeblatt/internal/wamp"
)

// ValidURI is wamp.ValidURI with this router's length limit.
func ValidURI(uri []byte, match wamp.Match, strict bool) bool {
	return len(uri) <= wamp.MaxURIBytes && wamp.ValidURI(uri, match, strict)
}

// ReservedURIText is the error text for a valid URI in a reserved namespace.
const ReservedURIText = "the prefixes wamp. and kleeblatt. are reserved for the router; choose another name"

// InvalidURIText returns why ValidURI rejects a URI.
func InvalidURIText(uri []byte, match wamp.Match, strict bool) string {
	switch {
	case len(uri) > wamp.MaxURIBytes:
		return "the URI is longer than " + strconv.Itoa(wamp.MaxURIBytes) + " bytes"
	case !utf8.Valid(uri):
		return "the URI is not valid UTF-8"
	case len(uri) == 0:
		return "the URI is empty"
	case bytes.IndexFunc(uri, unicode.IsSpace) >= 0:
		return "the URI contains whitespace"
	case bytes.IndexByte(uri, '#') >= 0:
		return "the URI contains #"
	case wamp.ValidURI(uri, match, false):
		return "this realm allows only a-z, 0-9, _ and dots in URIs (strict_uri)"
	case match == wamp.Prefix:
		return "a prefix must not start with a dot or contain consecutive dots"
	}
	return "the URI has a leading, trailing or repeated dot; only patterns allow that (options.match)"
}

// StringArgumentAt returns the argument at index i, if it is a string.
func StringArgumentAt(args []any, i int) (string, bool) {
	if i >= len(args) {
		return "", false
	}
	v, ok := args[i].(string)
	return v, ok
}
