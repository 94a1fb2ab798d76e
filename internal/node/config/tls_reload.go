package config

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
)

// Renewed returns a copy of c in which the TLS certificates and keys have been read again from
// their files. If some files are unusable, for example because a program is still writing them, it
// returns an error that names them, together with a copy that still has the previous certificates
// for those files.
func (c *Config) Renewed() (*Config, error) {
	p := newParser(systemEnvironment())
	p.config = *c
	p.config.Warnings = nil

	var errs error
	renew := func(t **tls.Config, cas *[]*x509.Certificate, read func()) {
		old := *t
		oldCAs := *cas
		*t = nil

		read()
		err := p.err()
		p.problems = nil
		if err != nil {
			*t = old
			*cas = oldCAs
			errs = errors.Join(errs, err)
		}
	}

	renew(&p.config.TLS, &p.config.ClientCACerts, p.loadClientTLS)
	renew(&p.config.LinkTLS, &p.config.LinkCACerts, p.loadLinkTLS)
	return &p.config, errs
}

// SameCertificates reports whether both configurations hold the same certificates, regardless of
// file names.
func (c *Config) SameCertificates(other *Config) bool {
	return sameTLS(c.TLS, other.TLS) && sameTLS(c.LinkTLS, other.LinkTLS)
}

func sameTLS(a, b *tls.Config) bool {
	if a == nil || b == nil {
		return a == b
	}
	return slices.EqualFunc(a.Certificates[0].Certificate, b.Certificates[0].Certificate, bytes.Equal) &&
		a.ClientCAs.Equal(b.ClientCAs) && a.RootCAs.Equal(b.RootCAs)
}
