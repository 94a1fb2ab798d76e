//go:build !slim

package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kleeblatt/internal/cluster/safety"
)

// fullCluster is a StopChecker with one obstacle.
type fullCluster struct{}

func (fullCluster) ListObstacles() []safety.Finding {
	return []safety.Finding{{Kind: safety.LacksCapacity, Node: "<b>", Text: "it is full", Remedy: "add a node"}}
}

func (c fullCluster) CheckStop(o safety.Options) (safety.Verdict, error) {
	return safety.Evaluate([]safety.Report{{}, {Findings: c.ListObstacles()}}, o), nil
}

func TestRoutesShowObstacles(t *testing.T) {
	h := Handler(Config{Addr: "127.0.0.1:9090", Source: busy(), StopChecker: fullCluster{}})
	for _, c := range []struct {
		path   string
		status int
		text   string
	}{
		{"/safe-to-stop", 409, "it is full. Waiting does not help: add a node"},
		{"/safe-to-stop?accept-lack-of-capacity=false", 409, "it is full"},
		{"/safe-to-stop?accept-lack-of-capacity=no", 409, "must be true or false"},
		{"/safe-to-stop?accept-lack-of-capacity=true", 200, "Note: on node <b>: it is full"},
		{"/cluster?obstacles", 200, `"remedy":"add a node"`},
		{"/", 200, "on node &lt;b&gt;: it is full"},
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://127.0.0.1:9090"+c.path, nil))
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.text) {
			t.Errorf("GET %s returned %d %q, want %d with %q", c.path, w.Code, w.Body, c.status, c.text)
		}
	}
}
