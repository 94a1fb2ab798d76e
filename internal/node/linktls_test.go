package node

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// These are the reasons that internal/cluster/mesh logs when a link fails.
const (
	kindsDiffer = "only one of the two nodes has link certificates: set --link-cert on all nodes or on none"
	untrusted   = "its certificate is not signed by this node's link CA"
)

// authority is a CA for link certificates. ca is the path of its certificate.
type authority struct {
	t    *testing.T
	ca   string
	cert *certs.Cert
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	a := &authority{t: t, cert: certs.New(x509.Certificate{
		Subject: pkix.Name{CommonName: "links"}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign,
	}, nil)}
	a.ca, _ = a.write(a.cert)
	return a
}

func (a *authority) write(c *certs.Cert) (certFile, keyFile string) {
	a.t.Helper()
	certFile, keyFile, err := c.Write(a.t.TempDir(), "cert")
	if err != nil {
		a.t.Fatal(err)
	}
	return certFile, keyFile
}

// node issues a certificate for name, and returns the flags that use it.
func (a *authority) node(name string) []string {
	a.t.Helper()
	cert, key := a.write(certs.New(x509.Certificate{DNSNames: []string{name}, KeyUsage: x509.KeyUsageDigitalSignature},
		a.cert))
	return []string{"--name", name, "--link-cert", cert, "--link-key", key, "--link-ca", a.ca}
}

// TestLinkTLS checks that events and calls cross three nodes that authenticate each other only by
// certificate.
func TestLinkTLS(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	var nodes []*Node
	for _, name := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, runNext(t, nodes, ca.node(name)...))
	}
	settle(t, nodes...)
	for _, n := range nodes {
		for _, m := range n.Status().Members {
			if m.Name != n.name && m.Link != "tls" {
				t.Errorf("%s is linked with %s by %q", n.name, m.Name, m.Link)
			}
		}
	}
	callee := join(t, nodes[1])
	sub := join(t, nodes[2])
	callee.register("t.tls", &codec.RegisterOptions{})
	callee.serve(0)
	sub.subscribe("t.tls", wamp.Exact)
	settle(t, nodes...)
	caller := join(t, nodes[0])
	for n := range uint64(100) {
		caller.publish("t.tls", n)
		sub.event(n)
		if m := caller.call("t.tls", n); m.Type != wamp.Result || numberOf(m) != n {
			t.Fatalf("the call got %v %s", m.Type, m.URI)
		}
	}
	noRecords(t, nodes...)
}

// TestLinkTLSRefusals checks that a node that cannot prove its name gets no link, and that both
// nodes log the reason once, despite retries.
func TestLinkTLSRefusals(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	other := newAuthority(t)
	both := filepath.Join(t.TempDir(), "both.pem")
	if err := os.WriteFile(both, append(readFile(t, ca.ca), readFile(t, other.ca)...), 0o600); err != nil {
		t.Fatal(err)
	}
	posing := ca.node("n3")
	const refused = "a peer rejected the link: "
	for name, c := range map[string]struct {
		first, second     []string
		shown             []string // the certificate that the second node actually presents
		atFirst, atSecond string
		dials             bool
	}{
		"another CA": {first: ca.node("n1"), second: other.node("n2"), dials: true,
			atFirst:  "its certificate is not signed by this node's link CA: x509: ",
			atSecond: "its certificate is not signed by this node's link CA: x509: "},
		"only one trusts the other": {first: append(ca.node("n1"), "--link-ca", both), second: other.node("n2"),
			dials:    true,
			atFirst:  "it rejects this node's certificate: remote error: tls: ",
			atSecond: "its certificate is not signed by this node's link CA: x509: "},
		"another name": {first: ca.node("n1"), second: ca.node("n2"), shown: posing, dials: true,
			atFirst:  `the certificate is for \"n3\", not for node \"n2\"`,
			atSecond: refused + `the certificate is for \"n3\", not for node \"n2\"`},
		"no TLS": {first: ca.node("n1"), second: []string{"--name", "n2"}, atFirst: kindsDiffer, atSecond: kindsDiffer},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			first, firstLog := runLogged(t, embedderSettings{}, c.first...)
			words := append(c.second, "--join", first.GossipAddr(),
				"--listen", "rs://127.0.0.1:0", "--admin", "off", "--gossip", "127.0.0.1:0", "--link", "127.0.0.1:0")
			cfg := mustConfig(t, words)
			if c.shown != nil {
				cfg.LinkTLS = mustConfig(t, c.shown).LinkTLS
			}
			too := &logbook{}
			second, err := startWith(cfg, slog.New(slog.NewTextHandler(too, nil)), embedderSettings{})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(second.Close)
			eventually(t, "both nodes log the reason", func() bool {
				return firstLog.contains(c.atFirst) && too.contains(c.atSecond)
			}, first, second)
			if c.dials {
				eventually(t, "both nodes have retried", func() bool {
					return dials(first) > 1 && dials(second) > 1
				}, first, second)
			}
			for _, l := range []*logbook{firstLog, too} {
				if n := l.count("level=ERROR"); n != 1 {
					t.Errorf("%d errors were logged, want 1:\n%s", n, l)
				}
			}
			if first.Reachable()+second.Reachable() > 0 {
				t.Error("the nodes are linked")
			}
		})
	}
}

func mustConfig(t *testing.T, words []string) config.Config {
	t.Helper()
	cfg, err := config.Parse(words)
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func readFile(t *testing.T, file string) []byte {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// dials returns the number of times that n has dialed a peer.
func dials(n *Node) (count uint64) {
	n.executors[0].runAndWait(func() { count = n.cluster.Mesh().Stats().Dials })
	return count
}

func (l *logbook) count(what string) int { return strings.Count(l.String(), what) }
