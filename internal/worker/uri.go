package worker

import (
	"bytes"
	"strconv"
	"unicode"
	"unicode/utf8"

	"kleeblatt/internal/wamp"
)

// validURI is wamp.ValidURI for URIs that this router is willing to keep.
func validURI(uri []byte, match wamp.Match, strict bool) bool {
	return len(uri) <= wamp.URIBytesMax && wamp.ValidURI(uri, match, strict)
}

// reserved is why a name is refused that is valid.
const reserved = "the prefixes wamp. and kleeblatt. are reserved for the router; choose another name"

// whyInvalid says what is wrong with a URI that validURI refuses, and what would be right.
func whyInvalid(uri []byte, match wamp.Match, strict bool) string {
	switch {
	case len(uri) > wamp.URIBytesMax:
		return "the URI is longer than " + strconv.Itoa(wamp.URIBytesMax) + " bytes"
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
