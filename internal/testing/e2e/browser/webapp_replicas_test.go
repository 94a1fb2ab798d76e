//go:build unix

package browser

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
)

func TestProcessWebAppPassesItsOwnTest(t *testing.T) {
	e2e.NeedProcesses(t)

	runGoInWebApp(t, webAppWorkspace(t), "test", "-count=1")
}

// connectPage logs a user in, and connects to a replica with the cookie. The page never reconnects,
// so that the loss of its session fails its calls.
func (a *webApp) connectPage(replica int, user string) *client.Client {
	address := a.replicas[replica].address
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	response, err := (&http.Client{CheckRedirect: stay}).PostForm("http://"+address+"/login",
		url.Values{"name": {user}})
	if err != nil {
		a.t.Fatalf("log %s in: %v", user, err)
	}
	response.Body.Close()

	cookie := response.Cookies()[0]
	cfg := client.Config{NoReconnect: true, Header: http.Header{"Cookie": {cookie.Name + "=" + cookie.Value}}}
	return e2e.Connect(a.t, cfg, "ws://"+address+"/live/ws")
}

// postingPage posts messages with several calls in flight.
type postingPage struct {
	results  atomic.Int64
	firstErr atomic.Pointer[error]
}

// post makes one call after the other, until stop ends or a call fails.
func (p *postingPage) post(t *testing.T, stop context.Context, c *client.Client) {
	message, _ := client.NewPayload([]any{map[string]any{"text": "hello"}}, nil)
	for stop.Err() == nil {
		ctx, cancel := e2e.Context(t)
		_, err := c.Call(ctx, "chat.post", message, nil)
		cancel()

		if err != nil {
			p.firstErr.CompareAndSwap(nil, &err)
			return
		}
		p.results.Add(1)
	}
}

func TestProcessWebAppLosesReplicaUnderLoad(t *testing.T) {
	e2e.NeedProcesses(t)
	const (
		killed        = 2
		callsInFlight = 8
	)
	a := startWebApp(t)
	for replica := range a.replicas {
		a.awaitMetric(replica, `kleeblatt_nodes{state="reachable"} 2`)
	}

	stop, stopPosting := context.WithCancel(t.Context())
	var posters sync.WaitGroup
	defer posters.Wait()
	defer stopPosting()

	var pages [len(a.replicas)]postingPage
	for replica := range pages {
		c := a.connectPage(replica, fmt.Sprint("user", replica))
		for range callsInFlight {
			posters.Go(func() { pages[replica].post(t, stop, c) })
		}
	}

	awaitResults := func() {
		for replica := range killed {
			page := &pages[replica]
			want := page.results.Load() + 200
			e2e.Eventually(t, fmt.Sprintf("the page of replica %d gets results", replica),
				func() bool { return page.results.Load() >= want || page.firstErr.Load() != nil })
		}
	}

	awaitResults()
	a.replicas[killed].process.Stop(os.Kill)
	for replica := range killed {
		a.awaitMetric(replica, `kleeblatt_nodes{state="reachable"} 1`)
	}
	awaitResults()

	stopPosting()
	posters.Wait()
	for replica := range killed {
		page := &pages[replica]
		t.Logf("the page of replica %d got %d results", replica, page.results.Load())
		if err := page.firstErr.Load(); err != nil {
			t.Errorf("a call of the page on replica %d failed: %v", replica, *err)
		}
	}
}
