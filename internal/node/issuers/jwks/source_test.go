//go:build !slim

package jwks

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/store/datadir"
)

// pipeIssuer serves HTTP over in-memory connections, so that tests can use virtual time.
type pipeIssuer struct {
	mu       sync.Mutex
	response string // an incomplete one stalls
	requests int
}

func serving(kid string) string { return servingBody(keysWithID(kid)) }

func servingBody(body string) string {
	return "HTTP/1.1 200 OK\r\nContent-Length: " + strconv.Itoa(len(body)) + "\r\n\r\n" + body
}

const outage = "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n"

// set replaces the response, and returns the number of requests since the last call.
func (p *pipeIssuer) set(response string) (requests int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	requests = p.requests
	p.requests = 0
	p.response = response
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
		advance(s.FetchInterval)
		if n := issuer.set(outage); n != 1 || s.Keys()[0].ID != "2" {
			t.Fatalf("after one interval: %d requests, keys %v", n, s.Keys())
		}
		advance(s.FetchInterval)   // the first fetch fails at a random time before the end of this
		advance(2 * maxRetryDelay) // the shorter delays add up to less than this
		issuer.set(outage)
		advance(10 * maxRetryDelay)
		if _, err := s.LastFetchError(); err == nil || s.Keys()[0].ID != "2" {
			t.Fatalf("during an outage: %v, keys %v", err, s.Keys())
		}
		if n := issuer.set(serving("3")); n != 10 {
			t.Errorf("%d retries in ten minutes", n)
		}
		advance(maxRetryDelay)
		if _, err := s.LastFetchError(); err != nil || s.Keys()[0].ID != "3" {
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
				s.RequestRefresh()
				advance(minRefreshInterval / 10)
			}
			if n := issuer.set(serving("1")); n < 60 || n > 63 { // the first retries of an outage come sooner
				t.Errorf("600 requests in 60 intervals caused %d fetches", n)
			}
		}
		issuer.set(serving("2"))
		state := s.RequestRefresh()
		advance(minRefreshInterval)
		if state() != auth.RefreshDone || s.Keys()[0].ID != "2" {
			t.Errorf("a request during a flood: state %d, keys %v", state(), s.Keys())
		}
	})
}

func TestStalledIssuer(t *testing.T) {
	whole := serving("1")
	for _, response := range []string{"", whole[:len(whole)-1]} {
		synctest.Test(t, func(t *testing.T) {
			s, issuer := runSource(t, response)
			state := s.RequestRefresh() // the fetch in flight does not count for it
			advance(fetchTimeout)
			if _, err := s.LastFetchError(); err == nil || !strings.Contains(err.Error(), "did not respond in time") ||
				state() != auth.RefreshPending {
				t.Errorf("after the timeout: %v, state %d", err, state())
			}
			advance(fetchTimeout)
			if state() != auth.RefreshFailed {
				t.Errorf("after the second timeout: state %d", state())
			}
			issuer.set(whole)
			advance(maxRetryDelay)
			if len(s.Keys()) != 1 {
				t.Error("the source did not recover")
			}
		})
	}
}

func TestSetWithoutSigningKeyWithdraws(t *testing.T) {
	for body, withdraws := range map[string]bool{
		`{"keys":[]}`: true,
		strings.Replace(keysWithID("e"), `"kid"`, `"use":"enc","kid"`, 1): true,
		`{"keys":[{"kty":"AKP","alg":"ML-DSA-44","pub":"AAAA"}]}`:         true,
		`{"keys":[{"kty":"RSA","n":"AQAB","e":"AQAB"}]}`:                  true,

		``: false, `{}`: false, `[]`: false, `{"keys":null}`: false, `{"keys":{}}`: false, `{"keys":[]`: false,
		`{"error":"busy"}`: false,
		`{"keys":[7]}`:     false, `{"keys":[null]}`: false, `{"keys":[{}]}`: false,
		`{"keys":[{"kty":"RSA","e":"AQAB"}]}`: false,
	} {
		data, err := datadir.Open(t.TempDir(), "n")
		if err != nil {
			t.Fatal(err)
		}
		c, issuer := testConfig("http://localhost/keys"), &pipeIssuer{}
		c.DataDir = data
		s := New(c, nil)
		s.dial = issuer.dial
		for _, response := range []string{serving("1"), servingBody(body)} {
			issuer.set(response)
			s.Fetch(t.Context())
		}
		_, err = s.LastFetchError()
		restarted := New(c, nil)
		if (err == nil) != withdraws || (len(s.Keys()) == 0) != withdraws || (len(restarted.Keys()) == 0) != withdraws {
			t.Errorf("%s: %d keys, %d after a restart, error %v", body, len(s.Keys()), len(restarted.Keys()), err)
		}
		data.Close()
	}
}

func TestStaleDocumentIsDeletedIfItCannotBeReplaced(t *testing.T) {
	dir := t.TempDir()
	data, err := datadir.Open(dir, "n")
	if err != nil {
		t.Fatal(err)
	}
	defer data.Close()
	c, issuer := testConfig("http://localhost/keys"), &pipeIssuer{response: serving("1")}
	c.DataDir = data
	s := New(c, nil)
	s.dial = issuer.dial
	s.Fetch(t.Context())
	saved, _ := filepath.Glob(filepath.Join(dir, "jwks-*"))
	if len(saved) != 1 {
		t.Fatalf("saved key sets: %q", saved)
	}
	// A directory in its place can be deleted but not replaced, even by root.
	if err := errors.Join(os.Remove(saved[0]), os.Mkdir(saved[0], 0o700)); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		response string
		kept     bool
	}{{serving("same key, other kid"), true}, {servingBody(`{"keys":[]}`), false}} {
		issuer.set(step.response)
		s.Fetch(t.Context())
		if _, err := os.Stat(saved[0]); (err == nil) != step.kept {
			t.Errorf("after %q: %v", step.response, err)
		}
	}
}

func TestRetryAfterPausesFetches(t *testing.T) {
	const date = "\r\nDate: Sun, 06 Nov 1994 08:49:00 GMT"
	for header, pause := range map[string]time.Duration{
		"20": 20 * time.Second, "3600": maxRetryAfter, "99999999999999999999": maxRetryAfter,
		"Sun, 06 Nov 1994 08:49:37 GMT" + date: 37 * time.Second,
		"Sun, 06 Nov 1994 08:00:00 GMT" + date: 0, "-5": 0, "soon": 0,
	} {
		synctest.Test(t, func(t *testing.T) {
			s, issuer := runSource(t,
				"HTTP/1.1 429 Too Many Requests\r\nRetry-After: "+header+"\r\nContent-Length: 0\r\n\r\n")
			issuer.set(serving("1"))
			state := s.RequestRefresh()
			if pause > 0 {
				if state() != auth.RefreshFailed {
					t.Errorf("%q: a login waits during the pause", header)
				}
				advance(pause - time.Millisecond)
				if n := issuer.set(serving("1")); n != 0 {
					t.Errorf("%q: %d requests during the pause", header, n)
				}
			}
			advance(time.Millisecond)
			if state() != auth.RefreshDone {
				t.Errorf("%q: no fetch after %v", header, pause)
			}
		})
	}
}
