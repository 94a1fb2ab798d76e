package admin

import (
	"compress/gzip"
	"encoding/base64"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func basic(password string) string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte("pprof:"+password))
}

func TestProfilesNeedFullAccess(t *testing.T) {
	for _, guarded := range []bool{false, true} {
		h := port(&asked{}, func(c *Config) { c.RequireToken = guarded })
		for _, path := range []string{"", "heap", "goroutine?debug=2", "profile?seconds=1", "cmdline"} {
			for header, want := range map[string]int{
				"Accept: */*": 401, basic("wrong"): 401, "Authorization: Bearer " + readOnlyToken: 403,
				basic(readOnlyToken): 403,
			} {
				if status, _ := sendRequest(h, http.MethodGet, profilePath+path, header); status != want {
					t.Errorf("%s with %q: %d, want %d", path, header, status, want)
				}
			}
		}
		if status, _ := sendRequest(h, http.MethodGet, "/sessions", basic(token)); status != http.StatusUnauthorized {
			t.Errorf("a password opens another route: %d", status)
		}
	}
	if status, _ := sendRequest(port(nil, func(c *Config) {
		c.LoadTokens = nil
	}), http.MethodGet, profilePath+"heap", right); status != http.StatusNotFound {
		t.Errorf("without tokens: %d", status)
	}
}

func TestProfiles(t *testing.T) {
	h := port(nil, nil)
	for path, want := range map[string]struct {
		status int
		text   string
	}{
		"":                    {200, profilePath + "heap\n"},
		"heap?gc=1":           {200, "\x1f\x8b"},
		"goroutine?debug=2":   {200, "TestProfiles"},
		"cmdline":             {404, "no such profile"},
		"heap?seconds=5":      {400, "-diff_base"},
		"profile?seconds=0":   {400, "from 1 to 300"},
		"profile?seconds=301": {400, "from 1 to 300"},
	} {
		for _, header := range []string{right, basic(token)} {
			if status, body := sendRequest(h, http.MethodGet, profilePath+path, header); status != want.status ||
				!strings.Contains(body, want.text) {
				t.Errorf("the profile %q returned %d %.100q, want %d with %q",
					path, status, body, want.status, want.text)
			}
		}
	}
	if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequest(http.MethodGet, profilePath, nil)); pattern !=
		"" {
		t.Errorf("the default mux has %s", pattern)
	}
}

func TestCPUProfileOutlastsTheWriteTimeout(t *testing.T) {
	s := httptest.NewUnstartedServer(port(nil, nil))
	s.Config.WriteTimeout = 500 * time.Millisecond
	s.Start()
	defer s.Close()
	r, _ := http.NewRequest(http.MethodGet, s.URL+profilePath+"profile?seconds=1", nil)
	r.SetBasicAuth("pprof", token)
	response, err := s.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	z, err := gzip.NewReader(response.Body)
	if err != nil {
		t.Fatalf("the CPU profile (status %s) is not gzip data: %v", response.Status, err)
	}
	if profile, err := io.ReadAll(z); err != nil || !strings.Contains(string(profile), "nanoseconds") {
		t.Errorf("reading the CPU profile gave %q (error %v), want a complete profile in nanoseconds", profile, err)
	}
}
