package transport

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"
)

// A connection is closed if its body is late, whether or not the handler reads it. Once the body
// has been sent, the handler may take any time.
func TestSlowBodies(t *testing.T) {
	parallel(t)
	const limit = 500 * time.Millisecond
	s := serve(t, Config{Limits: Limits{HandshakeTimeout: limit},
		HTTP: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/unread":
				return
			case "/late": // like a handler that authenticates first
				<-time.After(2 * limit)
			}

			if _, err := io.ReadAll(r.Body); err != nil {
				w.WriteHeader(http.StatusRequestTimeout)
				return
			}

			select {
			case <-r.Context().Done():
				w.WriteHeader(http.StatusTeapot)
			case <-time.After(2 * limit):
			}
		})}, nil)

	for path, status := range map[string]int{"/read": http.StatusRequestTimeout, "/unread": http.StatusOK} {
		c := post(t, s, path, "100", "some")
		if got := readStatus(t, c); got != status {
			t.Errorf("an incomplete body for %s got status %d, want %d", path, got, status)
		}
		if _, err := c.ReadByte(); err != io.EOF {
			t.Errorf("%s: the connection stays open: %v", path, err)
		}
	}

	if got := readStatus(t, post(t, s, "/read", "4", "some")); got != http.StatusOK {
		t.Errorf("a handler that is slow after it reads returned status %d, want 200", got)
	}

	const long = 100_000 // more than net/http reads ahead
	if got := readStatus(t, post(t, s, "/late", strconv.Itoa(long), strings.Repeat("x", long))); got != http.StatusOK {
		t.Errorf("a handler that is slow before it reads returned status %d, want 200", got)
	}
}

// A request with "Expect: 100-continue" can be refused without waiting for its body.
func TestRefusedBeforeTheBody(t *testing.T) {
	s := serve(t, Config{Limits: Limits{HandshakeTimeout: 2 * patience},
		HTTP: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(http.StatusUnauthorized)
		})}, nil)

	if got := readStatus(t, post(t, s, "/", "100\r\nExpect: 100-continue", "")); got != http.StatusUnauthorized {
		t.Errorf("a request that withholds its body got status %d, want 401", got)
	}
}

// readStatus reads the head of a response, and returns its status code.
func readStatus(t *testing.T, r *bufio.Reader) int {
	t.Helper()
	response, err := http.ReadResponse(r, nil)
	if err != nil {
		t.Fatalf("read the HTTP response: %v", err)
	}
	return response.StatusCode
}

// post sends a request whose body may be shorter than its Content-Length.
func post(t *testing.T, s *Server, path, length, body string) *bufio.Reader {
	t.Helper()
	c, err := net.Dial("tcp", s.Addrs()[0].String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(patience))

	io.WriteString(c, "POST "+path+" HTTP/1.1\r\nHost: x\r\nContent-Length: "+length+"\r\n\r\n"+body)
	return bufio.NewReader(c)
}
