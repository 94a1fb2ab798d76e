//go:build !slim

package jwks

import (
	"compress/gzip"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/store/datadir"
	"kleeblatt/internal/testing/certs"
)

// keysWithID returns a set with the Ed25519 key of RFC 8037.
func keysWithID(kid string) string {
	return `{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"` + kid +
		`","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}`
}

func testConfig(url string) Config {
	return Config{
		Issuer:        "i",
		URL:           url,
		FetchInterval: time.Hour,
		DataDir:       new(datadir.Dir),
		Log:           slog.New(slog.DiscardHandler),
		OnKeysChanged: func() {},
	}
}

func TestCheckURL(t *testing.T) {
	for url, want := range map[string]bool{
		"https://login.example/keys": true, "HTTPS://login.example:8443/keys?p=1": true,
		"http://127.0.0.1:8080/keys": true, "http://[::1]/keys": true, "http://localhost/keys": true,
		"http://login.example/keys": false, "http://192.0.2.1/keys": false, "http://0.0.0.0/keys": false,
		"http://localhost.example/keys": false, "http://127.0.0.1.example/keys": false,
		"http://localhost@login.example/":   false,
		"https://joe:sesame@login.example/": false, "file:///keys.json": false, "ftp://localhost/keys": false,
		"https:///keys": false,
		"/keys":         false, "https://joe:sesame@%": false,
	} {
		if err := CheckURL(url); (err == nil) != want || (err != nil && strings.Contains(err.Error(), "sesame")) {
			t.Errorf("checking %s returned %v, want accepted=%v and no password in the error", url, err, want)
		}
	}
	if rejectNonLoopback("tcp", "192.0.2.1:80", nil) == nil || rejectNonLoopback("tcp", "[::1]:80", nil) != nil {
		t.Error("plain HTTP is not restricted to loopback addresses after name resolution")
	}
}

// Each case is fetched by a source that already has a key, which it must keep if the fetch fails.
func TestFetch(t *testing.T) {
	var plainRequests atomic.Int32
	plain := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		plainRequests.Add(1)
		io.WriteString(w, keysWithID("plain"))
	}))
	defer plain.Close()
	mux := http.NewServeMux()
	start := func() *httptest.Server {
		s := httptest.NewUnstartedServer(mux)
		s.Config.ErrorLog = log.New(io.Discard, "", 0)
		s.StartTLS()
		t.Cleanup(s.Close)
		return s
	}
	issuer := start()
	other := start()
	discovery := func(iss, keys string) string { return fmt.Sprintf(`{"issuer":%q,"jwks_uri":%q}`, iss, keys) }
	for path, body := range map[string]string{
		"/old": keysWithID("old"), "/keys": keysWithID("new"), "/null": `{"keys":null}`,
		"/html":                 "<html>Sign in</html>",
		"/secret":               `{"keys":[{"kty":"oct","k":"` + strings.Repeat("c2Vj", 12) + `"}]}`,
		"/marked":               "\ufeff" + keysWithID("new"),
		"/discovery/marked":     "\ufeff" + discovery("i", other.URL+"/marked"),
		"/discovery/common":     discovery("https://login.example/{tenantid}/v2.0", other.URL+"/keys"),
		"/discovery":            discovery("i", other.URL+"/keys"),
		"/discovery/foreign":    discovery("j", other.URL+"/keys"),
		"/discovery/downgraded": discovery("i", plain.URL),
		"/discovery/relative":   discovery("i", "/keys"),
	} {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, body) })
	}
	for path, to := range map[string]string{
		"/moved":    "/keys",
		"/loop":     "/loop",
		"/to-http":  plain.URL,
		"/to-other": other.URL + "/keys",
	} {
		mux.Handle(path, http.RedirectHandler(to, http.StatusFound))
	}
	mux.HandleFunc("/compressed", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		z := gzip.NewWriter(w)
		io.WriteString(z, keysWithID("new")+strings.Repeat(" ", maxDocumentBytes))
		z.Close()
	})
	trusting := func(path string) Config {
		c := testConfig(issuer.URL + path)
		c.IsDiscoveryURL, c.RootCAs = strings.HasPrefix(path, "/discovery"),
			issuer.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
		return c
	}
	previous := New(trusting("/old"), nil)
	previous.Fetch(t.Context())
	check := func(c Config, want string) {
		t.Helper()
		s := New(c, previous)
		s.Fetch(t.Context())
		url, err := s.LastFetchError()
		kid := "old"
		if want == "" {
			kid = "new"
		}
		text := fmt.Sprint(url, err)
		if (err == nil) != (want == "") || !strings.Contains(text, want) || strings.Contains(text, "sesame") ||
			s.Keys()[0].ID != kid {
			t.Errorf("%s: key %s, %v, want: %s", c.URL, s.Keys()[0].ID, err, want)
		}
	}
	for path, want := range map[string]string{
		"/keys": "", "/moved": "", "/discovery": "", "/marked": "", "/discovery/marked": "",
		"/discovery/common":     "one issuer per tenant",
		"/missing?key=sesame":   "status 404",
		"/null":                 "keys is not a list",
		"/html":                 "has no public key",
		"/secret":               "contains a shared secret",
		"/compressed":           "larger than",
		"/loop":                 "redirects more than 3 times",
		"/to-http":              "another scheme, host or port",
		"/to-other":             "another scheme, host or port",
		"/discovery/foreign":    `is for the issuer "j", not for "i"`,
		"/discovery/downgraded": "downgrades HTTPS to HTTP",
		"/discovery/relative":   "the URL is invalid",
	} {
		check(trusting(path), want)
	}
	untrusting := trusting("/keys")
	untrusting.RootCAs = certs.Loopback().Pool()
	check(untrusting, "unknown authority: set ca")
	if n := plainRequests.Load(); n != 0 {
		t.Errorf("an HTTPS URL led to %d plain HTTP requests", n)
	}
}

// FuzzDiscovery only parses. It never fetches the URL that it finds.
func FuzzDiscovery(f *testing.F) {
	f.Add(`{"issuer":"i","jwks_uri":"https://login.example/keys"}`)
	f.Add(`{"issuer":"i","jwks_uri":"http://localhost/keys"}`)
	f.Add(`{"issuer":"i","jwks_uri":"http://login.example/keys"}`)
	f.Fuzz(func(t *testing.T, text string) {
		if url, err := parseDiscovery([]byte(text), "i", "http://localhost/"); err == nil && CheckURL(url) != nil {
			t.Errorf("accepted %q", url)
		}
		if url, err := parseDiscovery([]byte(text), "i", "https://login.example/"); err == nil && !isHTTPS(url) {
			t.Errorf("an HTTPS document leads to %q", url)
		}
	})
}

func FuzzRetryAfter(f *testing.F) {
	f.Add("120", "")
	f.Add("Sun, 06 Nov 1994 08:49:37 GMT", "Sun, 06 Nov 1994 08:49:00 GMT")
	f.Fuzz(func(t *testing.T, value, date string) {
		if d := retryAfter(http.Header{"Retry-After": {value}, "Date": {date}}, time.Unix(0, 0)); d < 0 ||
			d > maxRetryAfter {
			t.Errorf("a pause of %v", d)
		}
	})
}
