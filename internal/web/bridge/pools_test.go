package bridge

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kleeblatt/internal/web/intake"
	"kleeblatt/internal/web/pool"
)

// harness is a bridge in a synctest bubble. At the end it checks that every pool is empty.
type harness struct {
	*Bridge
	ctx      context.Context
	requests sync.WaitGroup
	tokens   int
}

func withBridge(t *testing.T, cfg Config, memory int64, test func(*testing.T, *harness)) {
	synctest.Test(t, func(t *testing.T) {
		cfg.Dial = new(router).dial
		cfg.HelloTimeout = 10 * time.Second
		cfg.MaxBodyBytes = 1 << 20
		cfg.BodyReader = intake.New(pool.New(memory, pool.FullError{Label: "http_memory"}))
		ctx, cancel := context.WithCancel(t.Context())
		h := &harness{Bridge: New(cfg), ctx: ctx}
		test(t, h)
		cancel()
		h.requests.Wait()
		h.Close()
		synctest.Wait()
		for _, p := range append(h.Pools(), h.bodyMemory) {
			if label, _ := p.RefusalCount(); p.Used() != 0 {
				t.Errorf("%d of %s are still in use", p.Used(), label)
			}
		}
	})
}

// start sends a request with a fresh token of the user, and returns when it has finished or is
// blocked. Without a body it is a GET.
func (h *harness) start(w http.ResponseWriter, user, target, body string, headers ...string) {
	r := httptest.NewRequestWithContext(h.ctx, http.MethodPost, target, strings.NewReader(body))
	if body == "" {
		r.Method = http.MethodGet
	}
	h.tokens++
	r.Header.Set("Authorization", fmt.Sprintf("Bearer %s.%d", user, h.tokens))
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	h.requests.Go(func() { h.ServeHTTP(w, r) })
	synctest.Wait()
}

func (h *harness) send(user, target, body string, headers ...string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.start(w, user, target, body, headers...)
	return w
}

func expect(t *testing.T, w *httptest.ResponseRecorder, status int, text string) {
	t.Helper()
	if w.Code != status || !strings.Contains(w.Body.String(), text) {
		t.Errorf("got %d %.300s, want %d with %q", w.Code, w.Body, status, text)
	}
}

// expectOthersAreServed publishes as a user of another realm, and as another user of the same
// realm.
func (h *harness) expectOthersAreServed(t *testing.T) {
	t.Helper()
	for _, realm := range []string{"globex", "acme"} {
		expect(t, h.send("bob", "/publish?realm="+realm, `{"topic":"a.b"}`), http.StatusOK, `{"id":7}`)
	}
}

// stalled is a client that does not read its response.
type stalled struct {
	*httptest.ResponseRecorder
	ctx    context.Context
	accept int // the number of writes that succeed
}

func (s *stalled) Write(b []byte) (int, error) {
	if s.accept == 0 {
		<-s.ctx.Done()
		return 0, s.ctx.Err()
	}
	s.accept--
	return s.ResponseRecorder.Write(b)
}

func TestOneUserCannotTakeAllSlots(t *testing.T) {
	withBridge(t, Config{DefaultRealm: "acme"}, 0, func(t *testing.T, h *harness) {
		for range maxConcurrentRequests {
			if w := h.send("eve", "/call", `{"procedure":"slow"}`); w.Body.Len() > 0 {
				t.Fatalf("a sole user is refused early: %s", w.Body)
			}
		}
		expect(t, h.send("eve", "/call", `{"procedure":"slow"}`), http.StatusServiceUnavailable, "(bridge_requests)")
		h.expectOthersAreServed(t)
	})
}

func TestSlowLoginsDoNotBlockAnotherRealm(t *testing.T) {
	withBridge(t, Config{DefaultRealm: "acme", LoginBudgetBytes: 8 << 20}, 0, func(t *testing.T, h *harness) {
		var last *httptest.ResponseRecorder
		for range 2 * maxConcurrentLogins {
			last = h.send("slow", "/subscribe?topic=a.b", "")
		}
		expect(t, last, http.StatusServiceUnavailable, "(bridge_logins)")
		if running := h.sessionOpener.concurrentLogins.Used(); running != maxConcurrentLogins {
			t.Errorf("%d logins are running", running)
		}
		expect(t, h.send("bob", "/publish?realm=globex", `{"topic":"a.b"}`), http.StatusOK, `{"id":7}`)
	})
}

func TestUnreadResultsAreCharged(t *testing.T) {
	const budget = 4 << 20
	withBridge(t, Config{DefaultRealm: "acme"}, budget, func(t *testing.T, h *harness) {
		for range 3 {
			h.start(&stalled{httptest.NewRecorder(), h.ctx, 0}, "eve", "/call", `{"procedure":"large"}`)
		}
		expect(t, h.send("eve", "/call", `{"procedure":"large"}`), http.StatusBadGateway, "(http_memory)")
		w := h.send("bob", "/call?realm=globex", `{"procedure":"large"}`)
		if w.Body.Len() > 0 {
			t.Errorf("the result for another realm does not wait: %.200s", w.Body)
		}
		if used := h.bodyMemory.Used(); used < 3<<20 || used > budget {
			t.Errorf("%d bytes are charged", used)
		}
		h.expectOthersAreServed(t)
		<-time.After(resultMemoryTimeout) // in the bubble's time
		synctest.Wait()
		expect(t, w, http.StatusBadGateway, "(http_memory)")
	})
}

func TestStreamsFollowTheirBudget(t *testing.T) {
	withBridge(t, Config{DefaultRealm: "acme", StreamBudgetBytes: 8 << 20}, 0, func(t *testing.T, h *harness) {
		for range 200 {
			h.send("eve", "/subscribe?topic=a.b", "")
		}
		expect(t, h.send("eve", "/subscribe?topic=a.b", ""), http.StatusServiceUnavailable,
			"8 MiB for event streams (event_streams)")
		expect(t, h.send("eve", "/subscribe?topic=a.b", "", "Accept", "text/event-stream"), http.StatusOK,
			"(event_streams)")
		for _, realm := range []string{"globex", "acme"} {
			expect(t, h.send("bob", "/subscribe?topic=a.b&realm="+realm, ""), http.StatusOK, ": subscribed")
		}
	})
}

func TestStreamsAreLimited(t *testing.T) {
	withBridge(t, Config{DefaultRealm: "acme"}, 0, func(t *testing.T, h *harness) {
		others, _ := h.streamSlots.Take(eve, maxStreams-1)
		defer others.Release()
		expect(t, h.send("eve", "/subscribe?topic=a.b", ""), http.StatusOK, ": subscribed")
		expect(t, h.send("eve", "/subscribe?topic=a.b", ""), http.StatusServiceUnavailable,
			"limit of 10000 event streams")
		expect(t, h.send("bob", "/subscribe?topic=a.b", ""), http.StatusOK, ": subscribed")
	})
}

// A stream forwards an event that is larger than the whole pool, and a stream that is not read
// holds only a piece of it.
func TestStreamsDoNotBufferLargeEvents(t *testing.T) {
	withBridge(t, Config{DefaultRealm: "acme"}, 300<<10, func(t *testing.T, h *harness) {
		h.start(&stalled{httptest.NewRecorder(), h.ctx, 1}, "eve", "/subscribe?topic=large", "")
		if used := h.bodyMemory.Used(); used != 2*maxEventChunkBytes {
			t.Errorf("%d bytes are charged", used)
		}
		expect(t, h.send("eve", "/subscribe?topic=large", ""), http.StatusOK,
			`"args":`+largeArgs+`,"kwargs":{},"details":{}}`+"\n\n")
	})
}

func TestOnlyTransientFailuresKeepAnEventSource(t *testing.T) {
	withBridge(t, Config{DefaultRealm: "acme", IsTemplatedRealm: func(realm string) bool {
		return realm == "full"
	}}, 0, func(t *testing.T, h *harness) {
		for query, c := range map[string]struct {
			status    int
			transient bool
		}{
			"topic=wamp.error.authorization_failed":            {503, true},
			"topic=a.b&topic=wamp.error.unavailable":           {503, true},
			"topic=a.b&realm=wamp.error.authentication_failed": {503, true},
			"topic=a.b&realm=wamp.error.unavailable":           {503, true},
			"topic=a.b&realm=wamp.close.system_shutdown":       {503, true},
			"topic=a.b&realm=full":                             {404, true},
			"topic=a.b&realm=wamp.error.no_such_realm":         {404, false},
			"topic=a.b&realm=wamp.error.authentication_denied": {401, false},
			"topic=a.b&topic=wamp.error.not_authorized":        {403, false},
			"topic=a&topic=b&topic=c&match=exact&match=prefix": {400, false},
			strings.Repeat("topic=a.b&", maxStreamTopics+1):    {400, false},
		} {
			for _, accept := range []string{"*/*", "text/event-stream;q=0"} {
				expect(t, h.send("eve", "/subscribe?"+query, "", "Accept", accept), c.status, `{"error":`)
			}
			w := h.send("eve", "/subscribe?"+query, "", "Accept", "text/html, Text/Event-Stream;q=0.5")
			if !c.transient {
				expect(t, w, c.status, `{"error":`)
				continue
			}
			expect(t, w, http.StatusOK, "\nevent: end\ndata: {\"reason\":\"wamp.")
			if !strings.HasPrefix(w.Body.String(), "retry: ") ||
				!strings.HasPrefix(w.Header().Get("Content-Type"), "text/event-stream") {
				t.Errorf("the query %s gave the headers %v and the body %q, "+
					"want an event stream that begins with retry", query, w.Header(), w.Body)
			}
		}
	})
}
