package node

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"testing"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport/link"
)

// linkKind starts two nodes whose link is of one kind. Further nodes may follow in the result.
type linkKind struct {
	usesTLS bool
	start   func(t *testing.T, flags func(name string) []string) []*Node
}

func startPair(t *testing.T, h embedderSettings, flags func(name string) []string, more ...string) []*Node {
	h.Link = func(c *link.Config) { c.CallGrace = patience } // a busy machine may need longer for a handshake
	a := run(t, h, slices.Concat(flags("n1"), more)...)
	b := run(t, h, slices.Concat(flags("n2"), more, []string{"--join", a.GossipAddr()})...)
	settle(t, a, b)
	return []*Node{a, b}
}

func startTCPPair(t *testing.T, flags func(string) []string) []*Node {
	return startPair(t, embedderSettings{disableUnixLinks: true}, flags, "--workers", "1")
}

func startPairWithLanes(t *testing.T, flags func(string) []string) []*Node {
	nodes := startPair(t, embedderSettings{disableUnixLinks: true}, flags,
		"--workers", "2", "--lane-connections", "always")
	for _, n := range nodes {
		n.server.ReserveFirstLoop(true) // so that the clients are on the worker with a lane of its own
	}
	return nodes
}

var linkKinds = map[string]linkKind{
	"tcp": {start: startTCPPair},
	"tls": {usesTLS: true, start: startTCPPair},
	"unix": {start: func(t *testing.T, flags func(string) []string) []*Node {
		return startPair(t, embedderSettings{}, flags, "--workers", "1")
	}},
	"quic": {usesTLS: true, start: func(t *testing.T, flags func(string) []string) []*Node {
		h := embedderSettings{disableUnixLinks: true, rewriteLinkAddr: func(bound string) string {
			return middlebox(t, bound)
		}}
		return startPair(t, h, flags, "--workers", "1")
	}},
	"detached lanes":                      {usesTLS: true, start: startPairWithLanes},
	"detached lanes without certificates": {start: startPairWithLanes},
	"relay": {start: func(t *testing.T, flags func(string) []string) []*Node {
		nodes, net := runOverPairNet(t, 3, patience, flags("n1")[2:]...)
		net.Refuse(fromTo("n1", "n2"))
		eventually(t, "the link is relayed", func() bool {
			return relayed(nodes[0], nodes[1]) && relayed(nodes[1], nodes[0])
		}, nodes...)
		return nodes
	}},
}

// linkTraffic sends events in both directions of a link, and calls in one.
type linkTraffic struct {
	t           *testing.T
	publishers  [2]*client
	subscribers [2]*client
	number      uint64
}

func newLinkTraffic(t *testing.T, nodes []*Node) *linkTraffic {
	x := &linkTraffic{t: t}
	for i := range 2 {
		x.publishers[i], x.subscribers[i] = join(t, nodes[i]), join(t, nodes[1-i])
		x.subscribers[i].subscribe(x.topic(i), wamp.Exact)
	}
	callee := join(t, nodes[1])
	callee.register("t.call", nil)
	callee.serve(0)
	settle(t, nodes...)
	x.exchange()
	if nodes[0].cfg.LaneConnections == "always" && platform.HasLinuxCode {
		eventually(t, "the lanes are detached", func() bool {
			x.exchange()
			return linkTo(nodes[0], nodes[1]).Detached == 2
		}, nodes...)
	}
	return x
}

func (*linkTraffic) topic(direction int) string { return []string{"t.there", "t.back"}[direction] }

func (l *linkTraffic) exchange() {
	l.t.Helper()
	l.number++
	for i, c := range l.publishers {
		c.publish(l.topic(i), l.number)
	}
	if m := l.publishers[0].call("t.call", l.number); m.Type != wamp.Result || numberOf(m) != l.number {
		l.t.Fatalf("call %d got %v %s", l.number, m.Type, m.URI)
	}
	for _, c := range l.subscribers {
		c.event(l.number)
	}
}

// reload changes a node's configuration while the traffic continues.
func (l *linkTraffic) reload(n *Node, cfg *config.Config) {
	l.t.Helper()
	done := make(chan error, 1)
	go func() { done <- n.Reload(cfg) }()
	for l.exchange(); len(done) == 0; {
		l.exchange()
		testutil.Pace()
	}
	if err := <-done; err != nil {
		l.t.Fatal(err)
	}
}

// linkCredentials changes the cluster keys or the CAs in a node's configuration. The first of the
// generations is the one that the node authenticates with.
type linkCredentials func(cfg *config.Config, generations ...int)

func clusterKeyOf(generation int) []byte { return bytes.Repeat([]byte{byte('a' + generation)}, 32) }

func changeClusterKeys(cfg *config.Config, generations ...int) {
	cfg.ClusterKey = clusterKeyOf(generations[0])
	cfg.AcceptedKeys = nil
	for _, g := range generations[1:] {
		cfg.AcceptedKeys = append(cfg.AcceptedKeys, clusterKeyOf(g))
	}
}

func changeCAs(t *testing.T, cas []*authority) linkCredentials {
	return func(cfg *config.Config, generations ...int) {
		own := mustConfig(t, cas[generations[0]].node(cfg.Name)).LinkTLS
		cfg.LinkTLS = &tls.Config{Certificates: own.Certificates, RootCAs: x509.NewCertPool()}
		for _, g := range generations {
			cfg.LinkTLS.RootCAs.AddCert(cas[g].cert.Certificate)
		}
	}
}

// The three steps of a rotation lose nothing. A node that misses the next rotation loses its link.
func TestWithdrawnLinkCredentials(t *testing.T) {
	t.Parallel()
	for name, kind := range linkKinds {
		for _, credential := range []string{"key", "CA"} {
			if credential == "CA" && !kind.usesTLS {
				continue
			}
			t.Run(name+"/"+credential, func(t *testing.T) {
				testutil.ShortSample(t, "tcp/key", "quic/CA", "detached lanes/key")
				t.Parallel()
				cas := []*authority{newAuthority(t), newAuthority(t), newAuthority(t)}
				change := changeClusterKeys
				if credential == "CA" {
					change = changeCAs(t, cas)
				}
				keyFile := configFile(t, string(clusterKeyOf(0)))
				nodes := kind.start(t, func(name string) []string {
					if kind.usesTLS {
						return append(cas[0].node(name), "--cluster-key-file", keyFile)
					}
					return []string{"--name", name, "--cluster-key-file", keyFile}
				})
				rotateThenExclude(t, nodes, change)
			})
		}
	}
}

func rotateThenExclude(t *testing.T, nodes []*Node, change linkCredentials) {
	traffic := newLinkTraffic(t, nodes)
	configOf := func(n *Node, generations ...int) *config.Config {
		cfg := n.cfg
		change(&cfg, generations...)
		return &cfg
	}
	for _, generations := range [][]int{{0, 1}, {1, 0}, {1}} {
		for _, n := range slices.Backward(nodes) {
			traffic.reload(n, configOf(n, generations...))
		}
	}
	traffic.exchange()

	a := nodes[0]
	excluded := nodes[1]
	if err := a.Reload(configOf(a, 2)); err != nil {
		t.Fatal(err)
	}
	if l := linkTo(a, excluded); l.Up || l.Detached > 0 {
		t.Fatalf("after the reload, the node with the withdrawn credentials is still linked: %+v", l)
	}
	traffic.publishers[0].publish(traffic.topic(0), traffic.number+1)
	eventually(t, "the excluded node notices", func() bool { return !linkTo(excluded, a).Up }, nodes...)

	for _, n := range nodes[1:] { // undoing the exclusion delivers the event that has waited
		if err := n.Reload(configOf(n, 2)); err != nil {
			t.Fatal(err)
		}
	}
	traffic.subscribers[0].event(traffic.number + 1)
}
