package node

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/testutil"
)

// Each CA in a file counts for the alarm and the metric, until a reload removes it.
func TestExpiringCAsRaiseTheAlarm(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	newCA := func(name string, days int) *certs.Cert {
		return certs.New(x509.Certificate{
			Subject:               pkix.Name{CommonName: name},
			IsCA:                  true,
			BasicConstraintsValid: true,
			NotAfter:              time.Now().AddDate(0, 0, days),
		}, nil)
	}
	lasting := newCA("lasting", 100)
	expiring := newCA("expiring", 2)
	if _, _, err := certs.New(x509.Certificate{DNSNames: []string{"n1"}}, lasting).Write(dir, "n1"); err != nil {
		t.Fatal(err)
	}
	writeCAs(t, dir, lasting, expiring)
	text := fmt.Sprintf(
		`{name: n1, cert: %s/n1.pem, key: %[1]s/n1.key, client_ca: %[1]s/ca.pem, link_cert: %[1]s/n1.pem, link_key: %[1]s/n1.key,
  link_ca: %[1]s/ca.pem, roles: {r: []}, jwt: {issuer: i, audience: a, role: r, keys: "https://127.0.0.1:1/keys", ca: %[1]s/ca.pem}}`,
		dir,
	)
	file := configFile(t, text)
	n := run(t, embedderSettings{}, "--config", file)
	check := func(first *certs.Cert, alarms int) {
		t.Helper()
		eventually(t, fmt.Sprint(alarms, " alarms"), func() bool {
			all := fmt.Sprint(n.Alarms())
			return strings.Count(all, "certificate_ends") == alarms &&
				strings.Count(all, `the CA "CN=expiring" in`) == alarms
		}, n)
		for _, key := range []string{"client_ca", "link_ca", "jwt.ca"} {
			expiry := scrape.Sum(n.Metrics(), `kleeblatt_certificate_expiry_timestamp_seconds{use="`+key+`"}`)
			if int64(expiry) != first.NotAfter.Unix() {
				t.Errorf("the metric for %s is %d, want %d", key, expiry, first.NotAfter.Unix())
			}
		}
	}
	check(expiring, 3)
	writeCAs(t, dir, lasting)
	if err := reload(t, n, file, text); err != nil {
		t.Fatal(err)
	}
	check(lasting, 0)
}

// writeCAs writes the file ca.pem.
func writeCAs(t *testing.T, dir string, cas ...*certs.Cert) {
	t.Helper()
	var text string
	for _, c := range cas {
		cert, _ := c.PEM()
		text += cert
	}
	testutil.WriteFile(t, filepath.Join(dir, "ca.pem"), text)
}
