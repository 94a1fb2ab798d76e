package admin

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/ops/timeline"
)

// Look returns the state of the other nodes as the status has it.
func (f *fake) Look() ClusterCheck {
	at := time.Date(2026, 5, 1, 12, 4, 10, 0, time.UTC)
	l := ClusterCheck{
		At: at,
		Past: timeline.Snapshot{
			Events: []timeline.Event{{At: at.UnixMilli(), Kind: timeline.Info, Text: "node n2 is reachable"}},
		},
	}
	for _, m := range f.status.Members {
		n := alarm.Node{Name: m.Name, State: alarm.Reachable, Since: at.Add(-time.Hour), Sessions: 4}
		if m.State != "reachable" {
			n.State, n.Since = alarm.Unreachable, at.Add(-250*time.Second)
		}
		l.Nodes = append(l.Nodes, n)
	}
	return l
}

func (f *fake) Explain(realm, uri string) ([]byte, error) {
	if uri == "" {
		return nil, errors.New("that is no URI")
	}
	return json.Marshal(map[string]string{"realm": realm, "uri": uri})
}

// The port serves the page's files, and no other file of their directory.
func TestPageFiles(t *testing.T) {
	files, err := pageFiles.ReadDir("page")
	if err != nil || len(files) < 5 {
		t.Fatalf("%d files: %v", len(files), err)
	}
	reference := regexp.MustCompile(`["'](\./page/|\./)([a-z]+\.[a-z]+)["']`)
	inline := regexp.MustCompile(
		`(?i)<script>|<style|\sstyle=|\son[a-z]+=|javascript:|innerHTML|outerHTML|insertAdjacentHTML|document\.write|https?://(www\.w3\.org/2000/svg)?`,
	)
	for _, f := range files {
		name := "/page/" + f.Name()
		resp, text := get(t, busy(), name, "")
		if f.Name() == "index.html" {
			if resp.StatusCode != http.StatusNotFound {
				t.Errorf("%s: %d: it is a template", name, resp.StatusCode)
			}
			_, text = get(t, busy(), "/", "")
		} else if kind := resp.Header.Get("Content-Type"); resp.StatusCode != http.StatusOK ||
			kind != pageContentTypes[path.Ext(name)] {
			t.Errorf("GET %s returned status %d and type %q, want 200 and %q",
				name, resp.StatusCode, kind, pageContentTypes[path.Ext(name)])
		}
		for _, m := range reference.FindAllStringSubmatch(text, -1) {
			if resp, _ := get(t, busy(), "/page/"+m[2], ""); resp.StatusCode != http.StatusOK {
				t.Errorf("%s needs %s: %d", name, m[2], resp.StatusCode)
			}
		}
		for _, m := range inline.FindAllStringSubmatch(text, -1) {
			if m[1] == "" { // the SVG namespace causes no request
				t.Errorf("%s has %q", name, m[0])
			}
		}
	}
	for _, name := range []string{"/page/", "/page/nothing.js", "/page/..%2fpage.go", "/page/page"} {
		if resp, _ := get(t, busy(), name, ""); resp.StatusCode != http.StatusNotFound {
			t.Errorf("GET %s returned status %d, want 404", name, resp.StatusCode)
		}
	}
}

// The page lets the browser load only the node's own files, and never interprets names as markup.
func TestPageEscapesClientNames(t *testing.T) {
	const hostile = `"><script>alert(1)</script><img src=x onerror=alert(1)>`
	src := busy()
	src.status.Node = "n1" + hostile
	src.status.Members[0].Name = "n2" + hostile
	src.status.Reasons = []string{hostile}
	src.summary = hostile
	src.alarms = []alarm.Alarm{{Name: "partition", Severity: alarm.Critical, Text: hostile, Remedy: hostile}}
	resp, body := get(t, src, "/", "")
	if strings.Contains(body, "<script>") || strings.Contains(body, "<img") || strings.Count(body, "alert(1)") < 12 {
		t.Errorf("the page should show the hostile text in every field, escaped, but is\n%s", body)
	}
	policy := resp.Header.Get("Content-Security-Policy")
	for _, rule := range []string{
		"default-src 'none'", "script-src 'self'", "require-trusted-types-for 'script'", "form-action 'none'",
		"frame-ancestors 'none'",
	} {
		if !strings.Contains(policy, rule) {
			t.Errorf("the policy lacks %s: %s", rule, policy)
		}
	}
	if strings.Contains(policy, "unsafe") {
		t.Errorf("the content security policy allows an unsafe source: %s", policy)
	}
}

// changing is a fake node that checks its cluster when the test triggers it.
type changing struct {
	mu    sync.Mutex
	node  *fake
	next  chan struct{}
	drawn int // how often its status was read
}

func (c *changing) Live() error                               { return nil }
func (c *changing) Explain(realm, uri string) ([]byte, error) { return c.node.Explain(realm, uri) }

func (c *changing) Status() Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.drawn++
	return c.node.status
}

func (c *changing) Alarms() (string, []alarm.Alarm) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.node.summary, c.node.alarms
}

func (c *changing) Metrics() []byte { return nil }

func (c *changing) Look() ClusterCheck {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.node.Look()
	l.Next = c.next
	return l
}

func (c *changing) change(summary string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.node.summary = summary
	close(c.next)
	c.next = make(chan struct{})
}

// openPage reads the server-sent events of one page.
type openPage struct {
	t    *testing.T
	body *bufio.Reader
}

// next reads the next event, which must have the given name.
func (p *openPage) next(name string, into any) {
	p.t.Helper()
	event, _ := p.body.ReadString('\n')
	data, _ := p.body.ReadString('\n')
	end, err := p.body.ReadString('\n')
	if event != "event: "+name+"\n" || end != "\n" || err != nil {
		p.t.Fatalf("read the lines %q, %q and %q (error %v), want a complete %q event", event, data, end, err, name)
	}
	if err := json.Unmarshal([]byte(strings.TrimPrefix(data, "data: ")), into); err != nil {
		p.t.Fatal(err)
	}
}

// All open pages are notified of a change at once, with a single query to the node. They end
// cleanly when the port closes.
func TestStream(t *testing.T) {
	node := &changing{node: busy(), next: make(chan struct{})}
	node.node.summary = "All 3 nodes are connected."
	s, err := Start(Config{Addr: "127.0.0.1:0", Source: node})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	var pages []*openPage
	for range 10 {
		resp, err := client.Get("http://" + s.Addr() + "/live")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if kind := resp.Header.Get("Content-Type"); kind != "text/event-stream" {
			t.Fatalf("/live has the content type %q, want text/event-stream", kind)
		}
		p := &openPage{t, bufio.NewReader(resp.Body)}
		pages = append(pages, p)
		var now statusPageData
		var past timeline.Snapshot
		p.next("now", &now)
		p.next("past", &past)
		if now.Summary != "All 3 nodes are connected." || len(now.Nodes) != 4 || len(past.Events) != 1 {
			t.Fatalf("the stream began with %+v and %+v, want the healthy summary, 4 nodes and 1 past event", now, past)
		}
	}
	node.change("n3 has been cut off.")
	for _, p := range pages {
		var now statusPageData
		p.next("now", &now)
		if now.Summary != "n3 has been cut off." {
			t.Errorf("after the change, the page received %+v, want the summary about n3", now)
		}
	}
	if node.drawn != 2 {
		t.Errorf("the node was asked %d times for two looks", node.drawn)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	for _, p := range pages {
		if rest, err := io.ReadAll(p.body); len(rest) > 0 || err != nil {
			t.Errorf("the stream ended with %q: %v", rest, err)
		}
	}
}

// Open pages cannot take all of the port's connections, so programs can still connect.
func TestTooManyPages(t *testing.T) {
	l := &statusPageStreamer{}
	for range maxOpenStatusPages {
		if !l.tryAddPage() {
			t.Fatal("there is no room for the first ones")
		}
	}
	w := httptest.NewRecorder()
	l.serveEventStream(w, httptest.NewRequest(http.MethodGet, "/live", nil))
	l.removePage()
	if w.Code != http.StatusServiceUnavailable || !l.tryAddPage() {
		t.Errorf("one too many: %d", w.Code)
	}
}

// Link rates ignore very short intervals, and the time in which no page was open.
func TestLinkMeter(t *testing.T) {
	var meter linkRateMeter
	at := time.Unix(1000, 0)
	for i, c := range []struct {
		after time.Duration
		sum   uint64
		want  int
	}{
		{0, 5000, 0}, {time.Second, 5300, 300}, {time.Second / 20, 5301, 300}, {2 * time.Second, 5303, 2},
		{time.Hour, 9999, 0}, {time.Second, 7, 0},
	} {
		at = at.Add(c.after)
		if got := meter.updateRates(at, []Member{{Name: "n2", Frames: c.sum}})["n2"]; got != c.want {
			t.Errorf("%d: %d, want %d", i, got, c.want)
		}
	}
}

// An explanation names sessions, so it needs the token. A port that other machines can reach shows
// nothing without it, and its page prompts for it.
func TestPageAndToken(t *testing.T) {
	src := busy()
	src.summary = "All 3 nodes are connected."
	open := port(nil, func(c *Config) { c.Source = src })
	without := port(nil, func(c *Config) { c.LoadTokens = nil })
	for _, c := range []struct {
		h       http.Handler
		path    string
		headers []string
		status  int
		body    string
	}{
		{without, "/explain?realm=r&uri=com.x", []string{right}, 404, "admin_token_file"},
		{open, "/explain?realm=r&uri=com.x", nil, 401, "Unauthorized"},
		{open, "/explain?realm=r&uri=com.x", []string{right}, 200, `{"realm":"r","uri":"com.x"}`},
		{open, "/explain?realm=r", []string{right}, 400, "that is no URI"},
		{open, "/", nil, 200, src.summary},
	} {
		status, body := sendRequest(c.h, http.MethodGet, c.path, c.headers...)
		if status != c.status || !strings.Contains(body, c.body) {
			t.Errorf("%s with %q: %d %s", c.path, c.headers, status, body)
		}
	}
	guarded := port(nil, func(c *Config) {
		c.Source = src
		c.RequireToken = true
	})
	status, body := sendRequest(guarded, http.MethodGet, "/")
	if status != 200 || strings.Contains(body, src.summary) || strings.Contains(body, "n1") {
		t.Errorf("a stranger gets %d %s", status, body)
	}
	status, body = sendRequest(guarded, http.MethodGet, "/", right)
	if status != 200 || !strings.Contains(body, src.summary) {
		t.Errorf("an operator gets %d %s", status, body)
	}
	if status, _ := sendRequest(guarded, http.MethodGet, "/page/page.js"); status != 200 {
		t.Errorf("the script: %d", status)
	}
	if status, _ := sendRequest(guarded, http.MethodGet, "/live"); status != 401 {
		t.Errorf("the stream: %d", status)
	}
}

// Behind a proxy the page may be below a path prefix, have another origin than the port, and be
// buffered.
func TestPageBehindProxy(t *testing.T) {
	_, page := get(t, busy(), "/", "")
	if rooted := regexp.MustCompile(`(href|src)="/[^"]*`).FindAllString(page, -1); rooted != nil {
		t.Errorf("outside of a prefix: %q", rooted)
	}
	h := port(&asked{}, nil)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/live", nil))
	if w.Header().Get("X-Accel-Buffering") != "no" {
		t.Errorf("nginx would buffer the stream: %v", w.Header())
	}
	action := []string{"Origin: http://ops.example", "Authorization: Basic YW5uYTpwdw==", tokenHeader + ": " + token}
	if status, body := sendRequest(h, http.MethodPost, "/reload", action...); status != http.StatusOK {
		t.Errorf("the page's action: %d %s", status, body)
	}
	if status, _ := sendRequest(h, http.MethodPost,
		"/reload", append(action, "Sec-Fetch-Site: cross-site")...); status != http.StatusForbidden {
		t.Errorf("an action from another site: %d", status)
	}
	if status, _ := sendRequest(h, http.MethodPost, "/reload", action[0], tokenHeader+": wrong"); status !=
		http.StatusUnauthorized {
		t.Errorf("an action with a wrong token: %d", status)
	}
}

// An open page gets no update after its token has been removed.
func TestStreamEndsWithItsToken(t *testing.T) {
	node := &changing{node: busy(), next: make(chan struct{})}
	var tokens atomic.Pointer[[]Token]
	tokens.Store(&[]Token{{Secret: []byte("stays")}, {Secret: []byte("goes")}})
	s, err := Start(Config{Addr: "127.0.0.1:0", Source: node, RequireToken: true, LoadTokens: func() ([]Token, error) {
		return *tokens.Load(), nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	pages := map[string]*openPage{}
	for _, token := range []string{"stays", "goes"} {
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+s.Addr()+"/live", nil)
		r.Header.Set(tokenHeader, token)
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		pages[token] = &openPage{t, bufio.NewReader(resp.Body)}
		pages[token].next("now", new(statusPageData))
		pages[token].next("past", new(timeline.Snapshot))
	}
	tokens.Store(&[]Token{{Secret: []byte("stays")}})
	node.change("n3 has been cut off.")
	pages["stays"].next("now", new(statusPageData))
	if line, err := pages["goes"].body.ReadString('\n'); err != io.EOF {
		t.Errorf("the stream of the removed token continues with %q, %v", line, err)
	}
}
