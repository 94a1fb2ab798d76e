package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"sync"
	"time"
)

// authorizer allows everything after a delay, and lets the nodes cache nothing.
type authorizer struct {
	delay time.Duration

	mu                       sync.Mutex
	isDown                   bool
	requests, inFlight, peak int
}

func (a *authorizer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.mu.Lock()
	a.requests++
	a.inFlight++
	a.peak = max(a.peak, a.inFlight)
	isDown := a.isDown
	a.mu.Unlock()
	io.Copy(io.Discard, r.Body)
	time.Sleep(a.delay)
	a.mu.Lock()
	a.inFlight--
	a.mu.Unlock()
	if isDown {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	io.WriteString(w, `{"args":[true]}`)
}

// serveBackend is the backend's process. It prints its URL, and then serves backend.beginPhase
// until its input ends.
func serveBackend(delay time.Duration) {
	a := &authorizer{delay: delay}
	fmt.Println(httptest.NewServer(a).URL)
	for {
		var isDown bool
		if _, err := fmt.Scanln(&isDown); err != nil {
			return
		}
		a.mu.Lock()
		fmt.Println(a.requests, a.peak)
		a.requests = 0
		a.peak = 0
		a.isDown = isDown
		a.mu.Unlock()
	}
}

// backend controls the backend's process. In the clients' process, its requests would wait behind
// their goroutines.
type backend struct {
	url    string
	input  io.Writer
	output io.Reader
}

// startBackend starts a process that ends with ctx or with this one.
func startBackend(ctx context.Context, delay time.Duration) (*backend, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, self, "-serve-backend", "-delay", delay.String())
	b := &backend{}
	b.input, err = cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	b.output, err = cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	_, err = fmt.Fscanln(b.output, &b.url)
	return b, err
}

// beginPhase makes the backend fail or work. It returns the number of requests in the previous
// phase, and the most that were in flight at a time.
func (b *backend) beginPhase(isDown bool) (requests, peak int, err error) {
	fmt.Fprintln(b.input, isDown) // if this fails, so does the read
	_, err = fmt.Fscanln(b.output, &requests, &peak)
	return requests, peak, err
}
