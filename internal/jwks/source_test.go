//go:build !slim

package jwks

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kleeblatt/internal/auth"
)

// pipeIssuer serves HTTP over in-memory connections, so that tests can use virtual time.
type pipeIssuer struct {
	mu       sync.Mutex
	response string // an incomplete one stalls
	requests int
}

func serving(kid string) string {
	body := keysWithID(kid)
	return "HTTP/1.1 200 OK\r\nContent-Length: " + strconv.Itoa(len(body)) + "\r\n\r\n" + body
}

const outage = "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n"

// set replaces the response, and returns the number of requests since the last call.
func (p *pipeIssuer) set(response string) (requests int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	requests, p.requests, p.response = p.requests, 0, response
	return requests
}

func (p *pipeIssuer) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		http.ReadRequest(bufio.NewReader(server))
		p.mu.Lock()
		response := p.response
		p.requests++
		p.mu.Unlock()
		io.WriteString(server, response)
		io.Copy(io.Discard, server)
	}()
	return client, nil
}

func runSource(t *testing.T, response string) (*Source, *pipeIssuer) {
	p := &pipeIssuer{response: response}
	s := New(testConfig("http://localhost/keys"), nil)
	s.dial = p.dial
	go s.Run(t.Context())
	synctest.Wait()
	return s, p
}

// advance lets virtual time pass.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestPeriodicRefreshAndRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, issuer := runSource(t, serving("1"))
		issuer.set(serving("2"))
		advance(s.Interval)
		if n := issuer.set(outage); n != 1 || s.Keys()[0].ID != "2" {
			t.Fatalf("after one interval: %d requests, keys %v", n, s.Keys())
		}
		advance(s.Interval)
		issuer.set(outage)
		advance(10 * maxRetryDelay)
		if _, err := s.Failure(); err == nil || s.Keys()[0].ID != "2" {
			t.Fatalf("during an outage: %v, keys %v", err, s.Keys())
		}
		if n := issuer.set(serving("3")); n != 10 {
			t.Errorf("%d retries in ten minutes", n)
		}
		advance(maxRetryDelay)
		if _, err := s.Failure(); err != nil || s.Keys()[0].ID != "3" {
			t.Errorf("after the outage: %v, keys %v", err, s.Keys())
		}
	})
}

func TestRefreshIsRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, issuer := runSource(t, serving("1"))
		for _, response := range []string{outage, serving("1")} {
			advance(maxRetryDelay)
			issuer.set(response)
			for range 600 {
				s.Refresh()
				advance(minRequestInterval / 10)
			}
			if n := issuer.set(serving("1")); n < 60 || n > 63 { // the first retries of an outage come sooner
				t.Errorf("600 requests in 60 intervals caused %d fetches", n)
			}
		}
		issuer.set(serving("2"))
		state := s.Refresh()
		if advance(minRequestInterval); state() != auth.RefreshDone || s.Keys()[0].ID != "2" {
			t.Errorf("a request during a flood: state %d, keys %v", state(), s.Keys())
		}
	})
}

func TestStalledIssuer(t *testing.T) {
	whole := serving("1")
	for _, response := range []string{"", whole[:len(whole)-1]} {
		synctest.Test(t, func(t *testing.T) {
			s, issuer := runSource(t, response)
			state := s.Refresh() // the fetch in flight does not count for it
			advance(fetchTimeout)
			if _, err := s.Failure(); err == nil || !strings.Contains(err.Error(), "did not respond in time") || state() != auth.RefreshPending {
				t.Errorf("after the timeout: %v, state %d", err, state())
			}
			if advance(fetchTimeout); state() != auth.RefreshFailed {
				t.Errorf("after the second timeout: state %d", state())
			}
			issuer.set(whole)
			if advance(maxRetryDelay); len(s.Keys()) != 1 {
				t.Error("the source did not recover")
			}
		})
	}
}
