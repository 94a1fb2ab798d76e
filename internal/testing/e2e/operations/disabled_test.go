//go:build unix

package operations

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

// TestProcessDisabledRoutes checks that a request to the disabled bridge or long-poll endpoint
// names the missing setting, whether or not the other one is enabled.
func TestProcessDisabledRoutes(t *testing.T) {
	t.Parallel()
	for flags, paths := range map[string]map[string]string{
		"":                {"/publish": "bridge: REALM", "/call/": "bridge: REALM", "/longpoll/open": "longpoll: on"},
		"--longpoll on":   {"/publish": "bridge: REALM", "/subscribe": "bridge: REALM"},
		"--bridge realm1": {"/longpoll/open": "longpoll: on"},
	} {
		n := e2e.StartCluster(t, 1, strings.Fields(flags)...).Nodes[0]
		for path, setting := range paths {
			r, err := http.Post("http://"+n.Client+path, "application/json", strings.NewReader("{}"))
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(r.Body)
			r.Body.Close()
			if r.StatusCode < http.StatusBadRequest || !strings.Contains(string(body), setting) {
				t.Errorf("%s with %q: %s: %s", path, flags, r.Status, body)
			}
		}
	}
}
