package transport

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/transport/sse"
)

// A browser's EventSource gives up after any status but 200. An EventSource that exceeds a
// connection limit therefore gets an event stream that ends at once, like the one that the HTTP
// bridge sends. The response reveals only that the node is full, so pages of any origin may read
// it.

func isEventSource(r *http.Request) bool {
	return r.Method == http.MethodGet &&
		hasToken([]byte(strings.Join(r.Header.Values("Accept"), ",")), "text/event-stream")
}

// eventSourceRetryResponse sets the headers of the response to an EventSource, and returns its
// body. The client retries after 1 to 3 s.
func eventSourceRetryResponse(h http.Header, r *http.Request, reason string) []byte {
	h.Set("Content-Type", "text/event-stream; charset=utf-8")
	h.Set("X-Content-Type-Options", "nosniff") // the body repeats a part of the request
	h.Set("Cache-Control", "no-store")
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("Connection", "close")

	message, _ := json.Marshal(reason)
	data := fmt.Appendf(nil, `{"reason":%q,"message":%s}`, wamp.ErrUnavailable, message)
	return sse.FirstEvent("end", data, time.Second+rand.N(2*time.Second), sse.LastEventID(r))
}

// respondLimitReached refuses a request because of a connection limit.
func respondLimitReached(w http.ResponseWriter, r *http.Request, reason string) {
	if isEventSource(r) {
		w.Write(eventSourceRetryResponse(w.Header(), r, reason))
		return
	}

	w.Header().Set("Retry-After", "1")
	http.Error(w, reason, http.StatusServiceUnavailable)
}

// connLimitResponse returns the HTTP response for a client that exceeds a connection limit. head
// holds the client's request line and headers.
func connLimitResponse(head []byte, reason string) []byte {
	if wantsUpgrade(head) {
		return httpRefusal(http.StatusServiceUnavailable, reason)
	}

	r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(head)))
	if err != nil || !isEventSource(r) {
		return httpRefusal(http.StatusServiceUnavailable, reason)
	}

	h := http.Header{}
	body := eventSourceRetryResponse(h, r, reason)

	response := bytes.NewBufferString("HTTP/1.1 200 OK\r\n")
	h.Write(response)
	return fmt.Appendf(response.Bytes(), "Content-Length: %d\r\n\r\n%s", len(body), body)
}
