package config

import (
	"crypto/tls"
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/testutil"
)

// nodeCert writes a self-signed certificate and its key to one file.
func nodeCert(t *testing.T, node string, until time.Time) (file string) {
	t.Helper()
	cert, key := certs.New(
		x509.Certificate{DNSNames: []string{node}, NotAfter: until, IsCA: true, BasicConstraintsValid: true}, nil).PEM()
	return testutil.TempFile(t, node+".pem", cert+key)
}

// A link certificate that peers would reject is rejected at startup.
func TestLinkCertificate(t *testing.T) {
	hour := time.Now().Add(time.Hour)
	own := nodeCert(t, "n1", hour)
	other := nodeCert(t, "n2", hour)
	old := nodeCert(t, "n1", time.Now().Add(-time.Hour))
	words := func(cert, ca string) []string {
		return []string{
			"--name", "n1", "--link", "10.0.0.1:7947", "--link-cert", cert, "--link-key", cert, "--link-ca", ca,
		}
	}
	c := mustParse(t, words(own, own)...) // certificates make a cluster key unnecessary, even on a public address
	if c.LinkTLS == nil || len(c.LinkTLS.Certificates) != 1 || c.LinkTLS.MinVersion != tls.VersionTLS13 {
		t.Errorf("the links have the TLS settings %+v, want one certificate and at least TLS 1.3", c.LinkTLS)
	}
	for _, x := range []struct{ cert, ca, want string }{
		{other, other, `the certificate is for "n2", not for node "n1": set --name`},
		{own, other, "unknown authority"},
		{old, old, "expired"},
	} {
		if _, err := parse(words(x.cert, x.ca), testEnv()); err == nil || !strings.Contains(err.Error(), x.want) ||
			strings.Contains(err.Error(), "problems") {
			t.Errorf("%v, not: %s", err, x.want)
		}
	}
	if _, err := parse(append(words(own, own), "--gossip", "10.0.0.1:7946"), testEnv()); err == nil ||
		!strings.Contains(err.Error(), "--gossip: any node that can reach 10.0.0.1:7946 could join") {
		t.Errorf("gossip without a key: %v", err)
	}
}
