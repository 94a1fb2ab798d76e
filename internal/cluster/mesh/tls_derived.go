package mesh

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"time"
)

// DeriveCertificates returns the argument of Certificates.Set for a node without link certificates.
// Each seed, of 32 bytes, is the Ed25519 key of a CA, so all nodes with the same cluster key derive
// the same CA. The node gets a new random key, and a certificate for its name from the CA of seed.
// It also trusts the CAs of acceptedSeeds.
func DeriveCertificates(name string, seed []byte, acceptedSeeds [][]byte) *tls.Config {
	ca, caKey := deriveCA(seed)
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	for _, other := range acceptedSeeds {
		otherCA, _ := deriveCA(other)
		roots.AddCert(otherCA)
	}

	// A node's name need not be a valid DNS name, so it is the common name.
	public, private, _ := ed25519.GenerateKey(nil) // the default source of randomness never fails
	leaf := signCertificate(timelessCertificate(name), ca, public, caKey)

	pair := tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: private, Leaf: leaf}
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots}
}

// deriveCA returns the same certificate for the same seed, because Ed25519 is deterministic.
func deriveCA(seed []byte) (*x509.Certificate, ed25519.PrivateKey) {
	key := ed25519.NewKeyFromSeed(seed)
	template := timelessCertificate("kleeblatt cluster key")
	template.IsCA = true
	template.BasicConstraintsValid = true
	template.KeyUsage = x509.KeyUsageCertSign

	return signCertificate(template, template, key.Public().(ed25519.PublicKey), key), key
}

// timelessCertificate returns a template that is valid whatever a node's clock shows. RFC 5280,
// section 4.1.2.5, reserves its last date for certificates that do not expire.
func timelessCertificate(commonName string) *x509.Certificate {
	return &x509.Certificate{
		SerialNumber: big.NewInt(1),
		Subject:      pkix.Name{CommonName: commonName},
		NotBefore:    time.Date(1950, time.January, 1, 0, 0, 0, 0, time.UTC),
		NotAfter:     time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC),
	}
}

func signCertificate(
	template, ca *x509.Certificate,
	key ed25519.PublicKey,
	caKey ed25519.PrivateKey,
) *x509.Certificate {
	der, err := x509.CreateCertificate(rand.Reader, template, ca, key, caKey)
	if err != nil {
		panic("mesh: cannot sign a derived certificate: " + err.Error())
	}

	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		panic("mesh: cannot parse a derived certificate: " + err.Error())
	}
	return certificate
}
