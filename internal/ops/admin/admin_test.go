package admin

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/testing/golden"

	"go.uber.org/goleak"
)

// fake is a node that returns the values that the test has set.
type fake struct {
	live    error
	status  Status
	summary string
	alarms  []alarm.Alarm
}

func (f *fake) Live() error                     { return f.live }
func (f *fake) Status() Status                  { return f.status }
func (f *fake) Metrics() []byte                 { return []byte("kleeblatt_ready 1\n") }
func (f *fake) Alarms() (string, []alarm.Alarm) { return f.summary, f.alarms }

func busy() *fake {
	return &fake{
		status: Status{
			Node: "n1", Epoch: 7, Ready: true, Digest: "c0ffee", Sessions: 3,
			Members: []Member{
				{Name: "n2", Epoch: 3, State: "reachable", Link: "tcp", RTTus: 210},
				{Name: "n3", Epoch: 9, State: "hidden", Link: "none"},
				{Name: "n4", Epoch: 5, State: "reachable", Link: "relay", Via: "n2", RTTus: 430},
			},
			Parts: []ORSetStatus{
				{Owner: "n1", Epoch: 7, Version: 5, Hash: "01", Entries: 2},
				{Owner: "n2", Epoch: 3, Version: 41, Hash: "9f", Entries: 12},
			},
		},
	}
}

func get(t *testing.T, src Source, path, host string) (*http.Response, string) {
	t.Helper()
	r := httptest.NewRequest(http.MethodGet, path, nil)
	if host != "" {
		r.Host = host
	} else {
		r.Host = "127.0.0.1:9090"
	}
	w := httptest.NewRecorder()
	Handler(Config{Addr: "127.0.0.1:9090", Source: src}).ServeHTTP(w, r)
	return w.Result(), w.Body.String()
}

func TestResponsesMatchGoldenFiles(t *testing.T) {
	empty := &fake{
		status: Status{Node: "n1", Reasons: []string{"first exchange is not done"}},
		live:   errors.New("loop 0 stands still"),
	}
	alone := busy()
	alone.status.Release = "version"
	alone.status.Reasons = []string{"alone"}
	alone.status.Node = `<b>"n1"</b>`
	cut := busy()
	cut.summary = "n3 has been unreachable from n1 and n2 for 4 min 10 s."
	cut.alarms = []alarm.Alarm{{
		Name: "partition", About: "n3", Severity: alarm.Critical, Since: time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC),
		Text: "node n3 is not responding", Remedy: "Look at the network.",
	}}
	for _, c := range []struct {
		file, path string
		src        *fake
		status     int
	}{
		{"livez", "/livez", busy(), 200},
		{"livez-dead", "/livez", empty, 503},
		{"readyz", "/readyz", busy(), 200},
		{"readyz-not", "/readyz", empty, 503},
		{"readyz-alone", "/readyz", alone, 200},
		{"cluster", "/cluster", busy(), 200},
		{"cluster-empty", "/cluster", empty, 200},
		{"alarms", "/alarms", cut, 200},
		{"alarms-none", "/alarms", busy(), 200},
		{"metrics", "/metrics", busy(), 200},
		{"page", "/", alone, 200},
		{"page-empty", "/", empty, 200},
	} {
		resp, body := get(t, c.src, c.path, "")
		got := fmt.Sprintf("%s\n\n%s", resp.Header.Get("Content-Type"), body)
		if resp.StatusCode != c.status {
			t.Errorf("%s: status %d", c.file, resp.StatusCode)
		}
		golden.ExpectFileContent(t, filepath.Join("testdata", c.file+".txt"), got)
	}
}

// Programs depend on the exact format of /cluster.
func TestClusterShape(t *testing.T) {
	src := busy()
	src.status.Members = src.status.Members[:1]
	src.status.Parts = src.status.Parts[1:]
	_, body := get(t, src, "/cluster", "")
	const want = `{"node":"n1","epoch":7,"ready":true,"members":[{"name":"n2","epoch":3,"state":"reachable","link":"tcp","rtt_us":210,"encrypted":false}],` +
		`"parts":[{"owner":"n2","epoch":3,"version":41,"hash":"9f","entries":12}],"digest":"c0ffee","sessions":3,"summary":"","alarms":[]}` + "\n"
	if body != want {
		t.Errorf("got  %swant %s", body, want)
	}
}

// To prevent DNS rebinding, the port serves only its own host names.
func TestForeignHostHeaderIsRejected(t *testing.T) {
	for _, c := range []struct {
		bound, host string
		ok          bool
	}{
		{"127.0.0.1:9090", "127.0.0.1:9090", true},
		{"127.0.0.1:9090", "localhost:9090", true},
		{"127.0.0.1:9090", "LOCALHOST.", true},
		{"127.0.0.1:9090", "[::1]:9090", true},
		{"127.0.0.1:9090", "[::1]", true},
		{"127.0.0.1:9090", "named.example", true},
		{"127.0.0.1:9090", "evil.example:9090", false},
		{"127.0.0.1:9090", "127.0.0.1.evil.example", false},
		{"127.0.0.1:9090", "10.0.0.1:9090", false},
		{"127.0.0.1:9090", "", false},
		{"10.0.0.1:9090", "10.0.0.1:9090", true},
		{"10.0.0.1:9090", "10.0.0.2:9090", false},
		{"node.example:9090", "NODE.example:9090", true},
		{"0.0.0.0:9090", "10.0.0.1:9090", true},
		{":9090", "10.0.0.1:9090", true},
		{"[::]:9090", "[fd00::1]:9090", true},
		{"0.0.0.0:9090", "evil.example:9090", false},
	} {
		r := httptest.NewRequest(http.MethodGet, "/livez", nil)
		r.Host = c.host
		w := httptest.NewRecorder()
		Handler(Config{Addr: c.bound, AllowedHostNames: []string{"Named.example"}, Source: busy()}).ServeHTTP(w, r)
		if ok := w.Code == http.StatusOK; ok != c.ok || (!ok && w.Code != http.StatusMisdirectedRequest) {
			t.Errorf("bound to %s, asked as %q: %d", c.bound, c.host, w.Code)
		}
	}
}

func TestOnlyReading(t *testing.T) {
	h := Handler(Config{Addr: "127.0.0.1:9090", Source: busy()})
	for _, c := range []struct {
		method, path string
		status       int
	}{
		{http.MethodHead, "/livez", 200}, {http.MethodPost, "/livez", 405}, {http.MethodDelete, "/cluster", 405},
		{http.MethodGet, "/nothing", 404}, {http.MethodGet, "/debug/pprof/", 404},
	} {
		r := httptest.NewRequest(c.method, c.path, nil)
		r.Host = "localhost"
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != c.status {
			t.Errorf("%s %s returned status %d, want %d", c.method, c.path, w.Code, c.status)
		}
	}
	resp, _ := get(t, busy(), "/", "")
	if csp := resp.Header.Get("Content-Security-Policy"); !strings.Contains(csp, "default-src 'none'") {
		t.Errorf("policy of the page: %q", csp)
	}
}

// TestServer uses a real socket and more clients than slots. Every client must be served, and
// nothing may leak.
func TestServer(t *testing.T) {
	defer goleak.VerifyNone(t)
	s, err := Start(Config{Addr: "127.0.0.1:0", Source: busy()})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Start(Config{Addr: s.Addr(), Source: busy()}); err == nil {
		t.Error("two on one address")
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	results := make(chan error)
	const clients = 2 * maxConnections
	for range clients {
		go func() {
			resp, err := client.Get("http://" + s.Addr() + "/cluster")
			if err == nil {
				var body []byte
				body, err = io.ReadAll(resp.Body)
				resp.Body.Close()
				if err == nil && !bytes.Contains(body, []byte(`"node":"n1"`)) {
					err = fmt.Errorf("answer %q", body)
				}
			}
			results <- err
		}()
	}
	for range clients {
		if err := <-results; err != nil {
			t.Error(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// Handler serves the port's paths, for tests and for callers that have a listener of their own.
func Handler(cfg Config) http.Handler {
	h := newHandler(&cfg)
	return h.buildRoutes()
}
