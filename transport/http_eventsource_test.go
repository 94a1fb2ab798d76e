package transport

import (
	"strings"
	"testing"
)

func TestConnectionLimitMakesEventSourceRetry(t *testing.T) {
	for accept, want := range map[string][]string{
		"text/event-stream": {
			"HTTP/1.1 200 ", "\r\n\r\nretry: ",
			"event: end\ndata: {\"reason\":\"wamp.error.unavailable\",\"message\":\"full\"}\nid: 1.a.b\n\n",
		},
		"*/*": {"HTTP/1.1 503 ", "full"},
	} {
		head := "GET /subscribe?topic=a HTTP/1.1\r\nHost: x\r\nLast-Event-ID: 1.a.b\r\naccept: " + accept + "\r\n\r\n"
		got := string(connLimitResponse([]byte(head), "full"))

		for _, part := range want {
			if !strings.Contains(got, part) {
				t.Errorf("a request that accepts %s got %q, want it to contain %q", accept, got, part)
			}
		}
	}
}
