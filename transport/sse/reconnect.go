package sse

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"time"
)

const (
	// IDParameter is the query parameter with the last event id, for clients that set no header.
	IDParameter = "lastEventId"
	// MaxIDBytes is below the 8 KiB that nginx allows for a header or a request line. A proxy would
	// refuse a longer id on every attempt.
	MaxIDBytes = 6 << 10
	// UnusableID replaces an id that cannot be sent. A client that returns with it gets a gap
	// notice.
	UnusableID = "0"
)

// LastEventID returns the id from which a request resumes, or "". The header takes precedence,
// because a browser keeps the URL with its first id when it reconnects.
func LastEventID(r *http.Request) string {
	return cmp.Or(r.Header.Get("Last-Event-ID"), r.URL.Query().Get(IDParameter))
}

// IsValidID reports whether an id is safe in a line of a response, and in the next request.
func IsValidID(id string) bool {
	return len(id) <= MaxIDBytes && !strings.ContainsFunc(id, func(r rune) bool { return r <= ' ' || r > '~' })
}

// FirstEvent returns the event that starts a response. It sets the client's delay before a
// reconnect, and repeats the id that the client has sent. data is one line of JSON.
func FirstEvent(eventType string, data []byte, retry time.Duration, lastEventID string) []byte {
	event := fmt.Appendf(RetryField(retry), "event: %s\ndata: %s\n", eventType, Escape(data))

	if !IsValidID(lastEventID) {
		lastEventID = UnusableID
	}
	if lastEventID != "" {
		event = fmt.Appendf(event, "id: %s\n", lastEventID)
	}

	return append(event, '\n')
}

// RetryField returns the line that sets the client's delay before a reconnect.
func RetryField(delay time.Duration) []byte {
	return fmt.Appendf(nil, "retry: %d\n", delay.Milliseconds())
}
