//go:build !slim

package jwks

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/textfile"
)

const (
	fetchTimeout     = 10 * time.Second // the time limit for fetching the discovery document and the keys together
	maxDocumentBytes = 1 << 20          // the maximum size of a response body after decompression
	// maxHeaderBytes and maxRedirects limit a response too. A fetch that exceeds a limit fails, and
	// the node keeps the previous keys.
	maxHeaderBytes = 64 << 10
	maxRedirects   = 3
)

// keySet is a key document that was parsed successfully. It has no keys if the issuer has withdrawn
// them all.
type keySet struct {
	document []byte
	keys     []auth.TokenKey
	warnings []string
}

// parseKeySet parses a fetched key document. It accepts the formats of a key file, but rejects
// shared secrets. The text of an error has no subject, as in "is not text", so the caller must
// prepend one.
func parseKeySet(text []byte) (*keySet, error) {
	decoded, err := textfile.Decode(text)
	if err != nil {
		return nil, errors.New("is not text in UTF-8")
	}

	keys, warnings, err := auth.ParsePublishedKeys(decoded)
	if err != nil {
		return nil, err
	}

	hasSecret := slices.ContainsFunc(keys, func(k auth.TokenKey) bool {
		_, secret := k.Key.(auth.Secret)
		return secret
	})
	if hasSecret {
		return nil, errors.New("contains a shared secret, so anyone who can fetch it could sign tokens: " +
			"publish only public keys")
	}
	return &keySet{text, keys, warnings}, nil
}

// downloadKeys fetches the issuer's current keys.
func (s *Source) downloadKeys(ctx context.Context) (*keySet, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()

	fetchURL := s.URL
	text, err := s.httpGet(ctx, fetchURL)
	if err == nil && s.IsDiscoveryURL {
		var keysURL string
		keysURL, err = parseDiscovery(text, s.Issuer, s.URL)
		if err == nil {
			fetchURL = keysURL
			text, err = s.httpGet(ctx, fetchURL)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", redactURL(fetchURL), err)
	}

	set, err := parseKeySet(text)
	if err != nil {
		return nil, fmt.Errorf("%s: the response %w", redactURL(fetchURL), err)
	}
	return set, nil
}

// parseDiscovery returns the jwks_uri of a discovery document that was fetched from the given URL.
func parseDiscovery(text []byte, issuer, fetchURL string) (string, error) {
	var d struct {
		Issuer  string `json:"issuer"`
		KeysURL string `json:"jwks_uri"`
	}
	text, err := textfile.Decode(text)
	if err != nil || json.Unmarshal(text, &d) != nil || d.KeysURL == "" {
		return "", errors.New("the response is not an OpenID Connect discovery document with a jwks_uri: " +
			"check issuer, or set keys")
	}

	if d.Issuer != issuer && auth.HasTenantPlaceholder(d.Issuer) {
		return "", fmt.Errorf("the discovery document is for all tenants (%.200q): list one issuer per tenant in jwt, "+
			"with the tenant's id in place of {tenantid}, and use that issuer's own document", d.Issuer)
	}
	if d.Issuer != issuer { // OpenID Connect Discovery 1.0, section 4.3
		return "", fmt.Errorf("the discovery document is for the issuer %.200q, not for %.200q: "+
			"correct issuer, or set keys", d.Issuer, issuer)
	}

	if err := CheckURL(d.KeysURL); err != nil {
		return "", fmt.Errorf("its jwks_uri %s is rejected: %w", redactURL(d.KeysURL), err)
	}
	if isHTTPS(fetchURL) && !isHTTPS(d.KeysURL) {
		return "", fmt.Errorf("its jwks_uri %s downgrades HTTPS to HTTP: "+
			"correct the issuer's public address, or set keys", redactURL(d.KeysURL))
	}
	return d.KeysURL, nil
}

func isHTTPS(raw string) bool { return strings.HasPrefix(strings.ToLower(raw), "https:") }

// httpGet returns the body of a URL that has passed CheckURL.
func (s *Source) httpGet(ctx context.Context, fetchURL string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, fetchURL, nil)
	if err != nil {
		return nil, describeHTTPError(err)
	}

	request.Header.Set("Accept", "application/json, application/jwk-set+json, */*")
	request.Header.Set("User-Agent", "kleeblatt")

	client := http.Client{Transport: s.newHTTPTransport(ctx, isHTTPS(fetchURL)), CheckRedirect: checkRedirect}
	response, err := client.Do(request)
	if err != nil {
		return nil, describeHTTPError(err)
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return nil, &statusError{response.StatusCode, retryAfter(response.Header, time.Now())}
	}

	text, err := io.ReadAll(io.LimitReader(response.Body, maxDocumentBytes+1))
	if err != nil {
		return nil, describeHTTPError(err)
	}
	if len(text) > maxDocumentBytes {
		return nil, fmt.Errorf("the response is larger than %d bytes", maxDocumentBytes)
	}
	return text, nil
}

// newHTTPTransport returns a transport for one request. Its connections end with ctx.
func (s *Source) newHTTPTransport(ctx context.Context, secure bool) *http.Transport {
	t := &http.Transport{DisableKeepAlives: true, MaxResponseHeaderBytes: maxHeaderBytes}
	dial := (&net.Dialer{Control: rejectNonLoopback}).DialContext
	if secure {
		dial = new(net.Dialer).DialContext
		t.Proxy = http.ProxyFromEnvironment
		t.TLSClientConfig = &tls.Config{RootCAs: s.RootCAs, MinVersion: tls.VersionTLS12}
	}
	if s.dial != nil {
		dial = s.dial
	}

	// By default, http.Transport lets a dial or TLS handshake continue after its request has ended.
	// This dialer closes the connection when ctx ends.
	t.DialContext = func(_ context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		if err == nil {
			context.AfterFunc(ctx, func() { c.Close() })
		}
		return c, err
	}
	return t
}

// rejectNonLoopback restricts plain HTTP to this host, even if a name server resolves localhost to
// another address.
func rejectNonLoopback(_, address string, _ syscall.RawConn) error {
	if host, _, _ := net.SplitHostPort(address); !isLoopback(host) {
		return errors.New("plain HTTP is allowed only for loopback addresses")
	}
	return nil
}

func checkRedirect(next *http.Request, via []*http.Request) error {
	switch first := via[0].URL; {
	case next.URL.Scheme != first.Scheme || !strings.EqualFold(next.URL.Host, first.Host):
		return fmt.Errorf("the server redirects to %s, which has another scheme, host or port: "+
			"configure that URL if you trust it", redactURL(next.URL.String()))
	case len(via) > maxRedirects:
		return fmt.Errorf("the server redirects more than %d times", maxRedirects)
	}
	return nil
}

// describeHTTPError rewrites an error of the HTTP client for operators. It drops the URL, whose
// query may be confidential, and shortens text that the server controls.
func describeHTTPError(err error) error {
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, net.ErrClosed), errors.Is(err, io.ErrClosedPipe):
		return errors.New("the server did not respond in time")
	case errors.As(err, new(x509.UnknownAuthorityError)), errors.As(err, new(x509.SystemRootsError)):
		return errors.New("the server's certificate is signed by an unknown authority: " +
			"set ca in jwt to a file with the CA's certificate")
	}
	return fmt.Errorf("%.400s", strings.Join(strings.Fields(err.Error()), " "))
}

// redactURL returns a URL for logs and alarms: escaped, shortened, and without credentials or a
// query.
func redactURL(raw string) string {
	u, err := url.Parse(raw)
	if err != nil {
		return "(an invalid URL)"
	}
	return fmt.Sprintf("%.200s", &url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path})
}
