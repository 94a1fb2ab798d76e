package node

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/testing/faultproxy"
	"kleeblatt/internal/testing/platform"
	"kleeblatt/transport/link"
)

// proxyTo starts a proxy in front of a node's link, on TCP or a Unix socket, and returns its
// address.
func proxyTo(t *testing.T, proxies *faultproxy.Network, network, name, target string) string {
	address := "127.0.0.1:0"
	if network == "unix" {
		address = filepath.Join(platform.SocketDir(t), "p")
	}
	ln, err := net.Listen(network, address)
	if err != nil {
		t.Fatal(err)
	}
	proxies.Add(ln, name, target)
	return ln.Addr().String()
}

// runBehindProxies starts nodes whose links of that kind (tcp, tls, unix) go through proxies.
func runBehindProxies(t *testing.T, kind string, count int) (nodes []*Node, proxies *faultproxy.Network) {
	t.Helper()
	proxies = faultproxy.New(nil)
	t.Cleanup(proxies.Close)
	carrier := kind
	ca := (*authority)(nil)
	if kind == "tls" {
		carrier, ca = "tcp", newAuthority(t)
	}
	for i := range count {
		name := fmt.Sprint("n", i+1)
		through := func(target string) string { return proxyTo(t, proxies, carrier, name, target) }
		h := embedderSettings{rewriteLinkAddr: through, disableUnixLinks: true}
		if kind == "unix" {
			h = embedderSettings{rewriteLinkSocket: through}
		}
		words := []string{"--name", name, "--workers", "2"}
		if ca != nil {
			words = append(words, ca.node(name)...)
		}
		if i > 0 {
			words = append(words, "--join", nodes[0].GossipAddr())
		}
		nodes = append(nodes, run(t, h, words...))
	}
	settle(t, nodes...)
	for _, n := range nodes {
		for _, m := range n.Status().Members {
			if m.Link != kind {
				t.Fatalf("%s is linked with %s by %s", n.name, m.Name, m.Link)
			}
		}
	}
	return nodes, proxies
}

// runOverPairNet starts n1, n2, … with the given call grace. Their proxies know who dials, so a
// test can partition one pair of nodes.
func runOverPairNet(
	t *testing.T,
	count int,
	grace time.Duration,
	words ...string,
) (nodes []*Node, proxies *faultproxy.Network) {
	t.Helper()
	proxies = faultproxy.New(faultproxy.ReadLinkDialer)
	t.Cleanup(proxies.Close)
	for i := range count {
		name := fmt.Sprint("n", i+1)
		w := append([]string{"--name", name, "--workers", "2"}, words...)
		if i > 0 {
			w = append(w, "--join", nodes[0].GossipAddr())
		}
		h := embedderSettings{disableUnixLinks: true, rewriteLinkAddr: func(bound string) string {
			return proxyTo(t, proxies, "tcp", name, bound)
		}}
		if slices.Contains(words, "--cluster-key-file") { // over TCP, TLS hides the dialer's name
			h.disableUnixLinks = false
			h.rewriteLinkSocket = func(path string) string { return proxyTo(t, proxies, "unix", name, path) }
		}

		h.Link = func(c *link.Config) { c.CallGrace = grace }
		nodes = append(nodes, run(t, h, w...))
	}
	settle(t, nodes...)
	return nodes, proxies
}

// fromTo selects the traffic from one node to another.
func fromTo(from, to string) func(faultproxy.Path) bool {
	return faultproxy.Path{From: from, To: to}.Is
}
