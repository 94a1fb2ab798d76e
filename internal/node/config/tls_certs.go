package config

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"time"

	"kleeblatt/internal/base/pemfile"
	"kleeblatt/internal/base/textfile"
)

// derSequenceTag is the first byte of a binary certificate, key or PKCS #12 file.
const derSequenceTag = 0x30

// pemFile holds the certificates and the key of a file. The file is either DER, or PEM blocks in
// any order, possibly with other text around them.
type pemFile struct {
	path            string
	certs           []*x509.Certificate
	key             crypto.Signer
	hasEncryptedKey bool // the file has a password-protected key
}

// readPEM reads the certificates and the first private key of a file.
func readPEM(path string) (f pemFile, err error) {
	f.path = path
	b, err := readFileWithLimit(path, maxFileBytes)
	if err != nil {
		return f, err
	}
	if len(bytes.TrimSpace(b)) == 0 {
		return f, fmt.Errorf("%s is empty", path)
	}

	var blocks []*pem.Block
	text, err := textfile.Decode(b)
	if err == nil {
		blocks, err = pemfile.Blocks(text)
	}
	switch {
	case len(blocks) == 0 && (err == nil || b[0] == derSequenceTag):
		return f, f.parseDER(b)
	case err != nil:
		return f, fmt.Errorf("%s %w", path, err)
	}

	for _, block := range blocks {
		switch {
		case block.Type == "PKCS7":
			return f, fmt.Errorf("%s contains PKCS #7 certificates, which are not supported. Convert it to PEM: "+
				"openssl pkcs7 -print_certs -in %s -out NEW", path, path)
		case strings.HasSuffix(block.Type, "CERTIFICATE"):
			var first asn1.RawValue // OpenSSL's TRUSTED CERTIFICATE has trust settings after the certificate
			if _, err := asn1.Unmarshal(block.Bytes, &first); err != nil {
				return f, fmt.Errorf("%s: cannot parse certificate %d: %w", path, len(f.certs)+1, err)
			}
			c, err := x509.ParseCertificate(first.FullBytes)
			if err != nil {
				return f, fmt.Errorf("%s: cannot parse certificate %d: %w", path, len(f.certs)+1, err)
			}
			f.certs = append(f.certs, c)
		case block.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
			f.hasEncryptedKey = true
		case strings.HasSuffix(block.Type, "PRIVATE KEY") && f.key == nil:
			f.key = parsePrivateKey(block.Bytes)
			if f.key == nil {
				return f, fmt.Errorf("%s: cannot parse the private key: use an RSA, ECDSA or Ed25519 key", path)
			}
		}
	}
	return f, nil
}

// parseDER parses b as DER-encoded certificates or a DER-encoded key.
func (f *pemFile) parseDER(b []byte) error {
	certs, err := x509.ParseCertificates(b)
	if err == nil && len(certs) > 0 {
		f.certs = certs
		return nil
	}

	f.key = parsePrivateKey(b)
	if f.key != nil {
		return nil
	}
	return fmt.Errorf("%s contains no certificate or key in PEM or DER format. To convert a .pfx or .p12 file to PEM: "+
		"openssl pkcs12 -nodes -in FILE -out NEW", f.path)
}

// parsePrivateKey parses a private key in PKCS #8, PKCS #1 or SEC 1 format, regardless of its PEM
// label. It returns nil for other formats.
func parsePrivateKey(der []byte) crypto.Signer {
	if k, err := x509.ParsePKCS8PrivateKey(der); err == nil {
		s, _ := k.(crypto.Signer)
		return s
	}
	if k, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return k
	}
	if k, err := x509.ParseECPrivateKey(der); err == nil {
		return k
	}
	return nil
}

// loadKeyPair loads a private key, its certificate and the certificate's chain. The certificates
// may be in any order in the file.
func loadKeyPair(certFile, keyFile string) (pair tls.Certificate, err error) {
	c, err := readPEM(certFile)
	if err != nil {
		return pair, err
	}

	k := c
	if keyFile != certFile {
		k, err = readPEM(keyFile)
		if err != nil {
			return pair, err
		}
	}

	switch {
	case k.key == nil && k.hasEncryptedKey:
		return pair, fmt.Errorf("the key in %s is password-protected, which is not supported. Remove the password: "+
			"openssl pkey -in %s -out NEW", keyFile, keyFile)
	case len(c.certs) == 0 && c.key != nil && len(k.certs) > 0:
		return pair, fmt.Errorf("%s contains the key and %s the certificate: swap them", certFile, keyFile)
	case len(c.certs) == 0:
		return pair, fmt.Errorf("%s contains no certificate", certFile)
	case k.key == nil:
		return pair, fmt.Errorf("%s contains no private key", keyFile)
	}

	switch k.key.(type) {
	case *rsa.PrivateKey, *ecdsa.PrivateKey, ed25519.PrivateKey:
	// These key types are supported.
	default:
		return pair, fmt.Errorf("the key type in %s is not supported for TLS: use an RSA, ECDSA or Ed25519 key",
			keyFile)
	}

	chain := sortCertificateChain(k.key, c.certs)
	if chain == nil {
		return pair, fmt.Errorf("the key in %s does not match any certificate in %s: use the key that the certificate "+
			"was issued for", keyFile, certFile)
	}

	pair.PrivateKey = k.key
	pair.Leaf = chain[0]
	for _, c := range chain {
		pair.Certificate = append(pair.Certificate, c.Raw)
	}
	return pair, nil
}

// sortCertificateChain returns the key's certificate, followed by its issuer, the issuer's issuer
// and so on. Certificates that the chain does not need come last. The result is nil if the key has
// no certificate.
func sortCertificateChain(key crypto.Signer, certs []*x509.Certificate) (chain []*x509.Certificate) {
	public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	if !ok {
		return nil
	}

	rest := append([]*x509.Certificate(nil), certs...)
	moveToChain := func(matches func(*x509.Certificate) bool) bool {
		for i, c := range rest {
			if matches(c) {
				chain = append(chain, c)
				rest = append(rest[:i], rest[i+1:]...)
				return true
			}
		}
		return false
	}

	if !moveToChain(func(c *x509.Certificate) bool { return public.Equal(c.PublicKey) }) {
		return nil
	}

	isIssuer := func(c *x509.Certificate) bool {
		return bytes.Equal(c.RawSubject, chain[len(chain)-1].RawIssuer)
	}
	for moveToChain(isIssuer) {
		// Each call adds the next issuer.
	}
	return append(chain, rest...)
}

// ReadCertificates reads CA certificates in PEM or DER format.
func ReadCertificates(path string) (*x509.CertPool, []*x509.Certificate, error) {
	f, err := readPEM(path)
	if err != nil {
		return nil, nil, err
	}
	if len(f.certs) == 0 {
		return nil, nil, fmt.Errorf("%s contains no certificate", path)
	}

	pool := x509.NewCertPool()
	for _, c := range f.certs {
		pool.AddCert(c)
	}
	return pool, f.certs, nil
}

// checkValidityDates warns of certificates that have expired or are not valid yet.
func (p *parser) checkValidityDates(option, path string, certs ...*x509.Certificate) {
	const form = "2 January 2006 15:04 MST"
	now := time.Now()
	for _, c := range certs {
		name := escapeForError(c.Subject.CommonName)
		if name == "" && len(c.DNSNames) > 0 {
			name = escapeForError(c.DNSNames[0])
		}

		switch {
		case now.After(c.NotAfter):
			p.addWarning(p.locationOf(option, 0),
				"the certificate for %q in %s expired on %s, so clients will reject it: renew "+
					"it, and the node loads the new one within a minute", name, path, c.NotAfter.UTC().Format(form))
		case now.Before(c.NotBefore):
			p.addWarning(p.locationOf(option, 0),
				"the certificate for %q in %s is not valid before %s: check this machine's "+
					"clock, or wait", name, path, c.NotBefore.UTC().Format(form))
		}
	}
}

// ReadSecret returns the content of a file, without trailing line breaks and without a byte order
// mark or other encoding artifacts.
func ReadSecret(path string) (string, error) {
	b, err := readSecretFile(path, maxSecretBytes)
	if err != nil {
		return "", err
	}

	v := strings.TrimRight(string(b), "\r\n")
	if v == "" {
		return "", errors.New(path + " is empty")
	}
	return v, nil
}

// readSecretFile returns the text of a file with a secret, or its bytes if it is binary.
func readSecretFile(path string, limit int64) ([]byte, error) {
	b, err := readFileWithLimit(path, limit)
	if err != nil {
		return nil, err
	}

	secret, err := textfile.DecodeSecret(b)
	if err != nil {
		return nil, fmt.Errorf("%s %w", path, err)
	}
	return secret, nil
}
