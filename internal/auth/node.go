package auth

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// VerifyNode returns what is wrong with the certificates by which a node proves itself to another, its own
// first. It returns nil if they lead to one of roots and are valid now. A node shows the same certificate
// whether it dials or is dialled, so either use of it in TLS will do.
func VerifyNode(shown []*x509.Certificate, roots *x509.CertPool, now time.Time) error {
	if len(shown) == 0 {
		return errors.New("no certificate was presented")
	}
	between := x509.NewCertPool()
	for _, c := range shown[1:] {
		between.AddCert(c)
	}
	_, err := shown[0].Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: between, CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	})
	return err
}

// NamesNode returns an error unless the certificate is that of the named node. The name has to be, letter by
// letter, one of its DNS names or, if it has none, its common name. Wildcards match no node.
func NamesNode(c *x509.Certificate, node string) error {
	names := c.DNSNames
	if len(names) == 0 {
		names = []string{c.Subject.CommonName}
	}
	if slices.Contains(names, node) {
		return nil
	}
	return fmt.Errorf("the certificate is for %q, not for node %q", strings.Join(names, ", "), node)
}
