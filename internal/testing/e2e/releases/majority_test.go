//go:build linux

package releases

import (
	"net/http"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

// The backend libraries and nginx send the parameter majority to the nodes of both versions. A new
// node accepts it only after its peers have responded to a ping.
func TestMixedClusterAcceptsTheParameterMajority(t *testing.T) {
	t.Parallel()
	e2e.NeedCommit(t, e2e.LastRelease.Commit)
	c := e2e.NewCluster(t, 3, "--bridge", "realm1", "--insecure")
	for _, p := range c.Nodes[1:] {
		p.Program = e2e.LastRelease.Program
	}
	for _, p := range c.Nodes {
		p.Start()
	}
	c.AwaitMesh()

	isOK := func(r *http.Response, err error) bool {
		if err != nil {
			return false
		}
		r.Body.Close()
		return r.StatusCode == http.StatusOK
	}
	for _, p := range c.Nodes {
		url := "http://" + p.Client
		e2e.Eventually(t, p.Name+" passes the check", func() bool { return isOK(http.Get(url + "/healthz?majority")) })
		e2e.Eventually(t, p.Name+" accepts the publication", func() bool {
			return isOK(http.Post(url+"/publish?majority=", "application/json", strings.NewReader(`{"topic":"a"}`)))
		})
	}
}
