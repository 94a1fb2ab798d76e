//go:build unix

package proxies

import (
	"cmp"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
)

// frozenNodePatience is far above the proxies' timeout for /publish, and far below their default
// one of a minute or more.
const frozenNodePatience = 30 * time.Second

// fakeNode records the bodies of the POST requests that reach it. It can stop responding, or
// report that it is cut off.
type fakeNode struct {
	*e2e.Node
	isFrozen          atomic.Bool
	freezesAtNextPost atomic.Bool
	isCutOff          atomic.Bool
	streamCount       atomic.Int64
	frozenChecks      atomic.Int64 // the checks for a majority that it has left unanswered

	mu     sync.Mutex
	bodies []string
}

func startFakeNode(t *testing.T) *fakeNode {
	n := new(fakeNode)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n.isCutOff.Load() && r.URL.Query().Has("majority") {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		if n.isFrozen.Load() && r.URL.Query().Has("majority") {
			n.frozenChecks.Add(1)
		}
		if r.URL.Path == "/subscribe" {
			n.streamCount.Add(1)
		}

		// Reading the body would send 100 Continue, which a frozen process does not do.
		if r.Method == http.MethodPost && !n.isFrozen.Load() {
			n.record(r.Body)
		}
		if n.isFrozen.Load() {
			<-t.Context().Done()
		}
	}))
	t.Cleanup(server.Close)

	n.Node = &e2e.Node{Client: server.Listener.Addr().String()}
	return n
}

func (n *fakeNode) record(r io.Reader) {
	body, _ := io.ReadAll(r) // the tests notice an incomplete body
	if n.freezesAtNextPost.Load() {
		n.isFrozen.Store(true)
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	n.bodies = append(n.bodies, string(body))
}

func (n *fakeNode) received() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.bodies)
}

// postAll sends numbered requests that must succeed, and returns their bodies.
func (p *proxied) postAll(path, name string) (bodies []string) {
	p.t.Helper()
	for i := range 10 {
		body := name + strconv.Itoa(i)
		if r, _ := p.ask("POST", path, body); r.StatusCode != http.StatusOK {
			p.t.Fatalf("posting %s to %s returned %s, want status 200", body, path, r.Status)
		}
		bodies = append(bodies, body)
	}
	return bodies
}

// publishThroughOneNode checks that a series of publications goes to one of two nodes. It returns
// that node first.
func (p *proxied) publishThroughOneNode(a, b *fakeNode) (used, other *fakeNode) {
	p.t.Helper()
	p.postAll("/publish?realm=realm1", "first")

	switch {
	case len(b.received()) == 0:
		return a, b
	case len(a.received()) == 0:
		return b, a
	}
	p.t.Fatalf("one backend's publications went to two nodes: %q and %q", a.received(), b.received())
	return nil, nil
}

// A node freezes after it has read a publication. The proxy must report that soon, must not repeat
// the publication, and must send the following ones to the other node.
func TestProxiesMoveABackendOnlyWhenItsNodeFreezes(t *testing.T) {
	forEachProxy(t, func(t *testing.T, start func(a, b *e2e.Node) *proxied) {
		a, b := startFakeNode(t), startFakeNode(t)
		p := start(a.Node, b.Node)
		p.web.Timeout = frozenNodePatience
		used, other := p.publishThroughOneNode(a, b)

		used.freezesAtNextPost.Store(true)
		if r, body := p.ask("POST", "/publish", "in flight"); r.StatusCode !=
			cmp.Or(p.timeoutStatus, http.StatusGatewayTimeout) {
			t.Fatalf("a publication on a frozen node got %s %s, want the status of a timeout", r.Status, body)
		}

		// HAProxy's health checks may need a little longer than the publication's timeout.
		e2e.Eventually(t, "the backend moves to the other node", func() bool {
			r, _ := p.ask("POST", "/publish", "probe")
			return r.StatusCode == http.StatusOK
		})
		want := append([]string{"probe"}, p.postAll("/publish", "second")...)

		if got := other.received(); !slices.Equal(got, want) {
			t.Errorf("the other node has received %q, want %q", got, want)
		}
	})
}

// Each new connection holds a local port for a minute, and can be reset by a node that stops.
func TestProxiesReuseTheirConnectionsForRequests(t *testing.T) {
	forEachProxy(t, func(t *testing.T, start func(a, b *e2e.Node) *proxied) {
		var connections sync.Map
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				connections.Store(r.RemoteAddr, true)
			}
			_, _ = io.Copy(io.Discard, r.Body)
			_, _ = io.WriteString(w, "ok\n")
		}))
		t.Cleanup(server.Close)
		other := httptest.NewServer(server.Config.Handler)
		t.Cleanup(other.Close)
		p := start(&e2e.Node{Client: server.Listener.Addr().String()},
			&e2e.Node{Client: other.Listener.Addr().String()})

		requests := 0
		for range 5 {
			requests += len(p.postAll("/publish", "event")) + len(p.postAll("/call", "call"))
		}

		count := 0
		for range connections.Range {
			count++
		}
		if count > requests/4 {
			t.Errorf("%d requests took %d connections, want them to share a few", requests, count)
		}
	})
}

// nginx checks a node first, so no request fails on one that has frozen before.
func TestNginxSendsNoRequestOfABackendToAFrozenNode(t *testing.T) {
	e2e.NeedProcesses(t)
	t.Parallel()
	for _, path := range []string{"/publish", "/call"} {
		t.Run(path[1:], func(t *testing.T) {
			t.Parallel()
			a, b := startFakeNode(t), startFakeNode(t)
			p := nginx(t, []*e2e.Node{a.Node, b.Node, {Client: ports.Address(t)}})
			p.web.Timeout = frozenNodePatience
			used, other := p.publishThroughOneNode(a, b)

			used.isFrozen.Store(true)
			want := p.postAll(path, "second")

			if got := other.received(); !slices.Equal(got, want) {
				t.Errorf("the other node has received %q, want %q", got, want)
			}
		})
	}
}
