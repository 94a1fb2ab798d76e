package worker

import (
	"fmt"

	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// An error about a meta procedure's arguments names the argument, the expected value and the
// received one.

// argumentError returns the error URI and text for a missing or invalid args[i].
func argumentError(args []any, i int, want string) (err, text string) {
	if i >= len(args) {
		return wamp.ErrInvalidArgument, fmt.Sprintf("argument %d is missing; it must be %s", i+1, want)
	}
	return wamp.ErrInvalidArgument, fmt.Sprintf("argument %d is %s; it must be %s", i+1, describeValue(args[i]), want)
}

// keywordError returns the error URI and text for an invalid keyword argument or dict entry.
func keywordError(key string, v any, want string) (err, text string) {
	return wamp.ErrInvalidArgument, fmt.Sprintf("%s is %s; it must be %s", key, describeValue(v), want)
}

// uriError returns the error URI and text for an argument that is not a valid URI.
func uriError(uri string, match wamp.Match) (err, text string) {
	return wamp.ErrInvalidURI,
		wamp.Quoted(uri) + " is not a valid URI: " + session.InvalidURIText([]byte(uri), match, false)
}

// describeValue describes a received value for an error text.
func describeValue(v any) string {
	switch v := v.(type) {
	case nil:
		return "null"
	case bool, uint64:
		return fmt.Sprint(v)
	case string:
		return "the string " + wamp.Quoted(v)
	case []any:
		return "a list"
	case codec.Dict:
		return "a dict"
	}
	return "a value of another type"
}
