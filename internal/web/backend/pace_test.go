package backend

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
)

// A workerPool never responds to hangingProcedure.
const hangingProcedure = "app.hang"

// workerPool is a backend in virtual time. Like gunicorn and PHP-FPM, it also runs the requests
// that a node has aborted.
type workerPool struct {
	serviceTime  time.Duration
	hungRequests atomic.Int32

	mu                    sync.Mutex
	freeAt                []time.Time // for each worker
	requests, connections int
	longestWait           time.Duration
}

func newWorkerPool(workers int, serviceTime time.Duration) *workerPool {
	return &workerPool{serviceTime: serviceTime, freeAt: make([]time.Time, workers)}
}

// enqueue gives a request to the next free worker, and returns its response time.
func (p *workerPool) enqueue() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	wait := max(time.Until(p.freeAt[0]), 0)
	p.freeAt = append(slices.Delete(p.freeAt, 0, 1), time.Now().Add(wait+p.serviceTime))
	p.requests++
	p.longestWait = max(p.longestWait, wait)
	return wait + p.serviceTime
}

func (p *workerPool) serve(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	p.mu.Lock()
	p.connections++
	p.mu.Unlock()
	for reader := bufio.NewReader(conn); ; {
		r, err := http.ReadRequest(reader)
		if err != nil {
			return
		}
		if body, _ := io.ReadAll(r.Body); bytes.Contains(body, []byte(hangingProcedure)) {
			p.hungRequests.Add(1)
			<-ctx.Done()
			return
		}
		select {
		case <-time.After(p.enqueue()):
			io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")
		case <-ctx.Done():
			return
		}
	}
}

// newNode returns a Client with the default settings of an authorizer.
func (p *workerPool) newNode(t *testing.T, isPaced bool) *Client {
	entry := Entry{
		URL: "http://127.0.0.1/", Timeout: 5 * time.Second, Concurrency: 64, QueueLength: 10000, MaxResponseBytes: 1024,
		ServesAuthorizer: true, IsPaced: isPaced,
	}
	c := new(Client)
	c.Configure([]Entry{entry}, slog.New(slog.DiscardHandler))
	c.endpoints[entry.Key].sender.transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go p.serve(t.Context(), far)
		return near, nil
	}
	t.Cleanup(c.Close)
	return c
}

func callOf(user int, purpose route.CallPurpose) *route.HTTPCall {
	return &route.HTTPCall{Purpose: purpose, Owner: reserve.Owner{Realm: "realm1", User: fmt.Sprint(user)}}
}

func succeeds(c *Client, call *route.HTTPCall) bool {
	done := make(chan struct{})
	c.Start(call, func() { close(done) })
	<-done
	return call.Response.ErrorURI == ""
}

func TestWaveOfReconnects(t *testing.T) {
	const ms, pages, rooms = time.Millisecond, 600, 2
	for name, c := range map[string]struct {
		nodes, workers                       int
		serviceTime, stagger, recovery, wait time.Duration
	}{
		"a small backend":          {3, 3, 60 * ms, 0, 30 * time.Second, 1000 * ms},
		"a small, slow backend":    {3, 3, 200 * ms, 0, 100 * time.Second, 3000 * ms},
		"nodes that start in turn": {3, 3, 60 * ms, time.Second, 30 * time.Second, 1440 * ms},
		"many nodes":               {9, 3, 60 * ms, 0, 35 * time.Second, 4000 * ms},
		"a large backend":          {3, 200, 50 * ms, 0, time.Second, 0},
		"a large, slow backend":    {3, 200, 1000 * ms, 0, 20 * time.Second, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pool := newWorkerPool(c.workers, c.serviceTime)
				began := time.Now()
				var all sync.WaitGroup
				for range c.nodes {
					node := pool.newNode(t, true)
					for user := range pages / c.nodes {
						all.Go(func() {
							for range rooms {
								for !succeeds(node, callOf(user, route.ForAuthorization)) &&
									time.Since(began) <= c.recovery {
									<-time.After(1500*ms + rand.N(1500*ms))
								}
							}
						})
					}
					<-time.After(c.stagger)
				}
				all.Wait()
				t.Logf("%d requests in %v, which waited up to %v at the backend",
					pool.requests, time.Since(began), pool.longestWait)
				if time.Since(began) > c.recovery || pool.longestWait > c.wait {
					t.Errorf("want at most %v and %v", c.recovery, c.wait)
				}
			})
		})
	}
}

func TestRequestsToAHangingBackend(t *testing.T) {
	for name, c := range map[string]struct {
		purpose             route.CallPurpose
		isPaced, isCanceled bool
		want                int
	}{
		"logins are paced":            {route.ForLogin, true, false, minPacedRequests},
		"canceling frees no slot":     {route.ForAuthorization, true, true, minPacedRequests},
		"clients' calls are exempt":   {route.ForClient, true, false, 20},
		"concurrency disables pacing": {route.ForAuthorization, false, false, 20},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pool := newWorkerPool(1, time.Hour)
				node := pool.newNode(t, c.isPaced)
				for user := range 20 {
					call := callOf(user, c.purpose)
					node.Start(call, func() {})
					synctest.Wait()
					if c.isCanceled {
						node.Cancel(call)
					}
				}
				node.Start(callOf(0, route.ForRecheck), func() {})
				synctest.Wait()
				if pool.requests != c.want+1 {
					t.Errorf("got %d requests, want %d and the recheck", pool.requests, c.want)
				}
			})
		})
	}
}

func TestIdleAndOldConnectionsAreReplaced(t *testing.T) {
	const calls = 100
	for pause, want := range map[time.Duration]int{
		100 * time.Millisecond:  1,
		700 * time.Millisecond:  3,
		1500 * time.Millisecond: calls,
	} {
		synctest.Test(t, func(t *testing.T) {
			pool := newWorkerPool(1, 10*time.Millisecond)
			node := pool.newNode(t, true)
			for range calls {
				if !succeeds(node, callOf(0, route.ForClient)) {
					t.Fatal("a call has failed")
				}
				<-time.After(pause)
			}
			if pool.connections != want {
				t.Errorf("pauses of %v: got %d connections, want %d", pause, pool.connections, want)
			}
		})
	}
}

func TestHangingRechecksDelayNoOtherUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slowUsers, seconds = 40, 60
		pool := newWorkerPool(4, 10*time.Millisecond)
		node := pool.newNode(t, true)
		end := time.Now().Add(seconds * time.Second)
		var all sync.WaitGroup
		defer all.Wait()
		for user := range slowUsers {
			all.Go(func() {
				for time.Now().Before(end) {
					call := callOf(user, route.ForRecheck)
					call.Procedure = hangingProcedure
					succeeds(node, call)
					<-time.After(time.Second)
				}
			})
		}
		for user := slowUsers; time.Now().Before(end); user++ {
			began := <-time.After(700 * time.Millisecond)
			for range 2 {
				if !succeeds(node, callOf(user, route.ForRecheck)) || time.Since(began) > time.Second {
					t.Fatalf("two rechecks of user %d have failed, or taken %v", user, time.Since(began))
				}
			}
		}
		if got := pool.hungRequests.Load(); got == 0 || got > 2*seconds {
			t.Errorf("the backend got %d requests that hang", got)
		}
	})
}
