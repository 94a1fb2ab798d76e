package client

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"unicode"
)

// reservedHeaders would change the meaning of the handshake, as would Sec-WebSocket-*.
var reservedHeaders = []string{"Connection", "Upgrade", "Content-Length", "Transfer-Encoding"}

func isInvalidInHeaderName(r rune) bool {
	return r <= ' ' || r > '~' || strings.ContainsRune(`"(),/:;<=>?@[\]{}`, r)
}

// addHeader adds the application's headers to the endpoint's WebSocket handshake. Its errors omit
// the values, which are often credentials.
func (e *endpoint) addHeader(header http.Header) error {
	for _, key := range slices.Sorted(maps.Keys(header)) {
		name := http.CanonicalHeaderKey(key)
		switch {
		case !e.isWebSocket:
			return fmt.Errorf("the connection to %s cannot send headers: use a ws or wss URL", e.url)
		case name == "" || strings.ContainsFunc(name, isInvalidInHeaderName):
			return fmt.Errorf("header %q: the name is invalid", key)
		case slices.Contains(reservedHeaders, name), strings.HasPrefix(name, "Sec-Websocket-"):
			return fmt.Errorf("header %s is reserved for the WebSocket handshake: remove it", key)
		}

		for _, value := range header[key] {
			switch {
			case strings.ContainsFunc(value, unicode.IsControl):
				return fmt.Errorf("header %s: remove the line break or control character from its value", key)
			case name == "Host":
				e.host = value
			default:
				e.headerLines += name + ": " + value + "\r\n"
			}
		}
	}
	return nil
}
