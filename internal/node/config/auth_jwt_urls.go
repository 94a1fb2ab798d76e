package config

import (
	"crypto/x509"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/node/issuers/jwks"
)

// KeyURLs specifies where a node fetches an issuer's keys. Parsing a configuration never fetches
// them.
type KeyURLs struct {
	Keys      []string // the URLs of key sets
	Discovery string   // the URL of the OpenID Connect discovery document; "" for none
	CA        string   // the path of the file from which RootCAs was loaded
	RootCAs   *x509.CertPool
	CACerts   []*x509.Certificate // the certificates in RootCAs
	// Refresh is the interval at which the node fetches the keys again.
	Refresh time.Duration
}

const (
	defaultKeyRefresh            = 5 * time.Minute
	minKeyRefresh, maxKeyRefresh = time.Second, day
)

// Any reports whether the issuer has a key set URL or a discovery URL.
func (u *KeyURLs) Any() bool { return u.Keys != nil || u.Discovery != "" }

// addTokenKeySource adds one entry of a token issuer's "keys" setting to the issuer j. The entry is
// a URL or a file name.
func (r *yamlReader) addTokenKeySource(at location, j *JWT, value string) {
	if strings.Contains(value, "://") {
		j.URLs.Keys = append(j.URLs.Keys, r.checkKeyURL("keys", at, value))
		return
	}
	value = r.resolvePath(value)
	j.Keys = append(j.Keys, value)

	_, warnings, err := ReadTokenKeys(value)
	if err != nil && value != "" {
		r.parser.addProblem(at, "keys: %v", err)
	}
	for _, w := range warnings {
		r.parser.addWarning(at, "keys: %s: %s", value, w)
	}
}

func (r *yamlReader) checkKeyURL(key string, at location, url string) string {
	err := auth.CheckTokenSupport()
	if err == nil {
		err = jwks.CheckURL(url)
	}
	if err != nil {
		r.parser.addProblem(at, "%s: %v", key, err)
	}
	return url
}

func (r *yamlReader) readKeyServerCA(at location, n ast.Node, u *KeyURLs) {
	u.CA = r.resolvePath(r.readString("ca", at, n))
	if u.CA == "" {
		return
	}

	var err error
	u.RootCAs, u.CACerts, err = ReadCertificates(u.CA)
	if err != nil {
		r.parser.addProblem(at, "ca: %v", err)
	}
}

func (r *yamlReader) readKeyRefreshInterval(at location, n ast.Node, u *KeyURLs) {
	if v := r.readString("refresh", at, n); v != "" {
		set := durationOption(func(*Config) *duration { return &u.Refresh }, minKeyRefresh, maxKeyRefresh)
		if err := set(nil, v); err != nil {
			r.parser.addProblem(at, "refresh: %v", err)
		}
	}
}

// applyKeyURLDefaults sets a token issuer's OpenID Connect discovery URL and its default refresh
// interval. The discovery parameter is the value of the YAML key "discovery", or "" if the key is
// absent. If the key is absent, discovery is used only for an issuer that is a URL and has no other
// source of keys.
func (r *yamlReader) applyKeyURLDefaults(at location, j *JWT, discovery string) {
	u := &j.URLs
	issuer := j.Rules.Issuer
	switch {
	case isOff(discovery):
	// Discovery is turned off.
	case discovery == "" && (j.hasKeys() || !strings.Contains(issuer, "://")):
		// Discovery is not the default for this issuer.
	case issuer == "":
		r.parser.addProblem(at, "jwt: discovery requires issuer, which the discovery document must match")
	case discovery == "" || isOn(discovery):
		u.Discovery = r.checkKeyURL("jwt: cannot use issuer for discovery", at, jwks.DiscoveryURL(issuer))
	default:
		u.Discovery = r.checkKeyURL("jwt: discovery", at, discovery)
	}

	switch {
	case !u.Any() && (u.CA != "" || u.Refresh != 0):
		r.parser.addProblem(at, "jwt: ca and refresh require a URL in keys, or discovery")
	case u.Any() && u.Refresh == 0:
		u.Refresh = defaultKeyRefresh
	}
}

func (j *JWT) hasKeys() bool { return j.Keys != nil || j.Secrets != nil || j.URLs.Any() }
