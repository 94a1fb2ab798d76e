package config

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/pem"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/testutil"
)

// Certificates and keys are accepted in every format that CAs, tools and Windows produce.
func TestCertificateForms(t *testing.T) {
	root := certs.New(x509.Certificate{Subject: pkix.Name{CommonName: "root"}, IsCA: true, BasicConstraintsValid: true},
		nil)
	between := certs.New(
		x509.Certificate{Subject: pkix.Name{CommonName: "between"}, IsCA: true, BasicConstraintsValid: true}, root)
	leaf := certs.New(x509.Certificate{Subject: pkix.Name{CommonName: "node"}, DNSNames: []string{"node.example"}},
		between)
	cert, key := leaf.PEM()
	other, _ := between.PEM()
	top, _ := root.PEM()
	block, _ := pem.Decode([]byte(key))
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	sec1, err := x509.MarshalECPrivateKey(parsed.(*ecdsa.PrivateKey))
	if err != nil {
		t.Fatal(err)
	}
	wide := func(s string) string {
		b := []byte("\xff\xfe")
		for _, u := range utf16.Encode([]rune(s)) {
			b = binary.LittleEndian.AppendUint16(b, u)
		}
		return string(b)
	}
	windows := func(s string) string { return "\ufeff" + strings.ReplaceAll(s, "\n", "\r\n") }
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	for form, f := range map[string]struct {
		cert, key string
		chain     int
	}{
		"as they are":      {cert, key, 1},
		"saved by Windows": {windows(cert), windows(key), 1},
		"UTF-16":           {wide(cert), wide(key), 1},
		"old Mac":          {strings.ReplaceAll(cert, "\n", "\r"), strings.ReplaceAll(key, "\n", "\r"), 1},
		"DER":              {string(leaf.Raw), string(block.Bytes), 1},
		"DER, SEC 1":       {string(leaf.Raw), string(sec1), 1},
		"SEC 1": {
			cert, "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n" +
				encode("EC PRIVATE KEY", sec1), 1,
		},
		"a wrong label": {cert, encode("RSA PRIVATE KEY", block.Bytes), 1},
		"with OpenSSL's notes": {
			encode("TRUSTED CERTIFICATE", append(slices.Clone(leaf.Raw), 0x30, 0)), key, 1,
		},
		"joined without line ends": {strings.TrimSpace(cert) + strings.TrimSpace(other) + top, key, 3},
		"both in one file":         {key + cert + other, key + cert, 2},
		"the chain upside down":    {top + other + cert, key, 3},
		"the chain in any order":   {cert + top + other, key, 3},
		"texts around": {
			"subject=CN = node\nissuer=CN = between\n" + cert + "\nsubject=CN = between\n" + other,
			"Bag Attributes\n    localKeyID: 01\n" + key, 2,
		},
		"indented": {
			"    " + strings.ReplaceAll(cert, "\n", "\n    "), "\t" + strings.ReplaceAll(key, "\n", "\n\t"), 1,
		},
		"from an environment variable":  {strings.ReplaceAll(cert, "\n", `\n`), strings.ReplaceAll(key, "\n", `\n`), 1},
		"no line end behind the last -": {strings.TrimSpace(cert), strings.TrimSpace(key), 1},
	} {
		pair, err := loadKeyPair(testutil.TempFile(t, "cert", f.cert), testutil.TempFile(t, "key", f.key))
		if err != nil {
			t.Errorf("%s: cannot load the key pair: %v", form, err)
			continue
		}
		names := ""
		for _, der := range pair.Certificate {
			c, err := x509.ParseCertificate(der)
			if err != nil {
				t.Fatal(err)
			}
			names += c.Subject.CommonName + " "
		}
		if want := strings.Join(strings.SplitAfter("node between root ", " ")[:f.chain], ""); names != want {
			t.Errorf("%s: the chain is %s, want %s", form, names, want)
		}
	}

	otherCert, _ := root.PEM()
	for _, c := range []struct{ cert, key, want string }{
		{key, cert, "swap them"},
		{otherCert, key, "does not match any certificate"},
		{cert, cert, "contains no private key"},
		{"", key, "is empty"},
		{cert + other[:100], key, "is truncated in PEM block 2"},
		{cert + other[1:] + top, key, "PEM block 2 has no BEGIN line"},
		{cert, wide(key)[2:], "iconv -f UTF-16LE"},
		{"hello", key, "no certificate or key in PEM or DER"},
		{
			cert, encode("ENCRYPTED PRIVATE KEY", []byte("x")),
			"is password-protected, which is not supported. Remove the password: openssl pkey -in",
		},
		{encode("CERTIFICATE", []byte("x")), key, "cannot parse certificate 1"},
	} {
		if _, err := loadKeyPair(testutil.TempFile(t, "cert", c.cert), testutil.TempFile(t, "key", c.key)); err ==
			nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v, not: %s", err, c.want)
		}
	}
}

// RSA keys in PKCS #1 format are accepted.
func TestPKCS1(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	template := x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	secret := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	if _, err := loadKeyPair(testutil.TempFile(t, "cert", string(der)),
		testutil.TempFile(t, "key", string(secret))); err != nil {
		t.Error(err)
	}
}

// An expired or not yet valid certificate is loaded with a warning, because the node may still
// serve other clients.
func TestCertificateDates(t *testing.T) {
	now := time.Now()
	for want, template := range map[string]x509.Certificate{
		"":                                   {},
		`"node" in cert.pem expired on`:      {NotBefore: now.Add(-2 * time.Hour), NotAfter: now.Add(-time.Hour)},
		`"node" in cert.pem is not valid be`: {NotBefore: now.Add(time.Hour), NotAfter: now.Add(2 * time.Hour)},
	} {
		template.Subject = pkix.Name{CommonName: "node"}
		cert, key := certs.New(template, nil).PEM()
		path := testutil.TempFile(t, "cert.pem", cert+key)
		c := mustParse(t, "--cert", path, "--key", path)
		got := strings.ReplaceAll(strings.Join(c.Warnings, "\n"), strings.TrimSuffix(path, "cert.pem"), "")
		if (want == "") != (got == "") || !strings.Contains(got, want) {
			t.Errorf("got the warning %q, want %q", got, want)
		}
	}
}

// The cluster key and user secrets do not depend on their file's encoding or line ending.
func TestSecretForms(t *testing.T) {
	const secret = "0123456789abcdef0123456789abcdef"
	wide := "\xff\xfe"
	for _, r := range secret + "\r\n" {
		wide += string([]byte{byte(r), 0})
	}
	for _, fileContent := range []string{
		secret, secret + "\n", secret + "\r\n", "\ufeff" + secret + "\r\n", secret + "\r", wide,
	} {
		file := testutil.TempFile(t, "secret", fileContent)
		c := mustParse(t, "--config", testutil.TempFile(t,
			"k.yaml", "cluster_key_file: "+file+"\nusers: [{authid: joe, role: r, ticket: {file: "+file+"}}]"))
		if string(c.ClusterKey) != secret || c.Users[0].Ticket != secret {
			t.Errorf("%q: the cluster's key is %q, joe's ticket %q",
				fileContent, c.ClusterKey, string(c.Users[0].Ticket))
		}
	}
	t.Setenv("KLEEBLATT_TEST_SECRET", secret+"\r")
	if c := fromText(t, "users: [{authid: joe, role: r, ticket: {env: KLEEBLATT_TEST_SECRET}}]"); c.Users[0].Ticket !=
		secret {
		t.Errorf("joe's ticket is %q", string(c.Users[0].Ticket))
	}
	// A binary key is used unchanged.
	random := "\xff\xfe\x01\x00\x02\x80\x90\r\n\x00\x05\x06\x07\x08\x09\x0a\x0b\xff"
	if c := mustParse(t, "--cluster-key-file", testutil.TempFile(t, "key", random)); string(c.ClusterKey) != random {
		t.Errorf("the binary cluster key was read as %q, want %q", c.ClusterKey, random)
	}
}
