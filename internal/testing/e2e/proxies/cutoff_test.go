//go:build unix

package proxies

import (
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/wamp"
)

// startNginxWithFakes returns nginx with two nodes that respond and one that is down. The node that
// gets the test's publications is first.
func startNginxWithFakes(t *testing.T) (p *proxied, used, other *fakeNode) {
	e2e.NeedProcesses(t)
	t.Parallel()
	a, b := startFakeNode(t), startFakeNode(t)
	p = nginx(t, []*e2e.Node{a.Node, b.Node, {Client: ports.Address(t)}})
	used, other = p.publishThroughOneNode(a, b)
	return p, used, other
}

func TestNginxPublishesElsewhereWhileANodeIsCutOff(t *testing.T) {
	p, used, other := startNginxWithFakes(t)
	before := used.received()

	used.isCutOff.Store(true)
	during := p.postAll("/publish", "during")
	used.isCutOff.Store(false)
	after := p.postAll("/publish", "after")

	if got := other.received(); !slices.Equal(got, during) {
		t.Errorf("the other node has received %q, want %q", got, during)
	}
	if got, want := used.received(), slices.Concat(before, after); !slices.Equal(got, want) {
		t.Errorf("the backend's own node has received %q, want %q", got, want)
	}
}

func TestNginxStaysIfAllNodesAreCutOff(t *testing.T) {
	p, used, other := startNginxWithFakes(t)
	before := used.received()

	used.isCutOff.Store(true)
	other.isCutOff.Store(true)
	during := p.postAll("/publish", "during")

	if got, want := used.received(), slices.Concat(before, during); !slices.Equal(got, want) {
		t.Errorf("the backend's own node has received %q, want %q", got, want)
	}
}

// Each frozen node costs a second, and a backend library gives up after five.
func TestNginxLimitsItsSearchAmongFrozenNodes(t *testing.T) {
	const nodeCount, maxChecks = 7, 3
	e2e.NeedProcesses(t)
	t.Parallel()

	var fakes []*fakeNode
	var nodes []*e2e.Node
	for range nodeCount {
		fake := startFakeNode(t)
		fakes = append(fakes, fake)
		nodes = append(nodes, fake.Node)
	}

	// The manual's file lists three nodes.
	third := "server " + nodes[2].Client + ";"
	servers := third
	for _, n := range nodes[3:] {
		servers += " server " + n.Client + ";"
	}

	p := nginxWith(t, strings.ReplaceAll(e2e.NginxConfig(t, nodes), third, servers))
	p.ask("POST", "/publish", "before")
	used := fakes[slices.IndexFunc(fakes, func(n *fakeNode) bool { return len(n.received()) > 0 })]

	for _, n := range fakes {
		n.isCutOff.Store(n == used)
		n.isFrozen.Store(n != used)
	}
	p.ask("POST", "/publish", "during")

	var checks int64
	for _, n := range fakes {
		checks += n.frozenChecks.Load()
	}
	if checks > maxChecks {
		t.Errorf("nginx has waited for %d frozen nodes, want at most %d", checks, maxChecks)
	}
	if got := used.received(); !slices.Contains(got, "during") {
		t.Errorf("the last node has received %q, want the second publication too", got)
	}
}

func TestNginxSendsCallsButNoNewStreamsToACutOffNode(t *testing.T) {
	const streams = 12
	p, used, other := startNginxWithFakes(t)
	used.isCutOff.Store(true)

	for range streams {
		p.ask("GET", "/subscribe?topic=a", "", "Accept", "text/event-stream")
	}
	if got := other.streamCount.Load(); got != streams {
		t.Errorf("the node that is not cut off has got %d of %d streams", got, streams)
	}

	e2e.Eventually(t, "a call reaches the cut-off node", func() bool {
		p.ask("POST", "/call", "call")
		return slices.Contains(used.received(), "call")
	})
}

func TestLastNodeDeclinesOnlyOnRequestAndNginxUsesIt(t *testing.T) {
	const event, call = `{"topic":"a"}`, `{"procedure":"wamp.session.count"}`
	c := e2e.StartCluster(t, 3, "--bridge", "realm1", "--trusted-proxies", "127.0.0.1", "--insecure")
	direct := &proxied{t: t, address: c.Nodes[0].Client}
	proxy := nginx(t, c.Nodes)
	e2e.Eventually(t, "a node with peers accepts the parameter", func() bool {
		r, _ := direct.ask("POST", "/publish?majority", event)
		return r.StatusCode == http.StatusOK
	})

	for _, n := range c.Nodes[1:] {
		n.Signal(syscall.SIGSTOP)
	}
	e2e.Eventually(t, "the last node fails the check", func() bool {
		r, _ := direct.ask("GET", "/healthz?majority", "")
		return r.StatusCode == http.StatusForbidden
	})

	for _, test := range []struct {
		via                *proxied
		method, path, body string
		status             int
		text               string
	}{
		{direct, "POST", "/publish?realm=realm1&majority=", event, http.StatusServiceUnavailable, wamp.ErrCutOff},
		{direct, "POST", "/publish", event, http.StatusOK, `"id"`},
		{direct, "POST", "/call?majority", call, http.StatusOK, `"args"`},
		{direct, "GET", "/healthz", "", http.StatusOK, "ok"},
		{proxy, "POST", "/publish", event, http.StatusOK, `"id"`},
	} {
		r, body := test.via.ask(test.method, test.path, test.body)
		if r.StatusCode != test.status || !strings.Contains(body, test.text) {
			t.Errorf("%s%s returned %s %q, want status %d with %s",
				test.via.address, test.path, r.Status, body, test.status, test.text)
		}
	}
}
