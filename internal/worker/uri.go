package worker

import (
	"bytes"
	"strconv"
	"unicode"
	"unicode/utf8"

	"kleeblatt/internal/wamp"
)

// validURI is wamp.ValidURI with this router's length limit.
func validURI(uri []byte, match wamp.Match, strict bool) bool {
	return len(uri) <= wamp.MaxURIBytes && wamp.ValidURI(uri, match, strict)
}

// reservedURIText is the error text for a valid URI in a reserved namespace.
const reservedURIText = "the prefixes wamp. and kleeblatt. are reserved for the router; choose another name"

// invalidURIText returns why validURI rejects a URI.
func invalidURIText(uri []byte, match wamp.Match, strict bool) string {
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
