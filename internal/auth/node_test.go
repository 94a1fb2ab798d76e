package auth

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"testing"
)

func TestVerifyNodeName(t *testing.T) {
	for _, c := range []struct {
		dns      []string
		cn, node string
		right    bool
	}{
		{[]string{"n1"}, "", "n1", true},
		{[]string{"host.example", "n1"}, "", "n1", true},
		{nil, "n1", "n1", true},
		{[]string{"n2"}, "n1", "n1", false}, // the common name is used only if there are no DNS names
		{[]string{"*"}, "", "n1", false},
		{[]string{"*.example"}, "", "n1.example", false},
		{[]string{"N1"}, "", "n1", false}, // node names are case-sensitive
		{nil, "", "n1", false},
	} {
		err := VerifyNodeName(&x509.Certificate{DNSNames: c.dns, Subject: pkix.Name{CommonName: c.cn}}, c.node)
		if (err == nil) != c.right {
			t.Errorf("%v %q as %s: %v", c.dns, c.cn, c.node, err)
		}
	}
}
