package backend

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"kleeblatt/internal/route"
)

const (
	// idleTimeout is well below the 2 s after which gunicorn closes an idle connection. A request
	// that crosses such a close fails, and cannot be repeated.
	idleTimeout = time.Second
	// maxConnectionAge is how long a connection gets new requests. Only a new connection notices a
	// change in DNS.
	maxConnectionAge = 30 * time.Second
	// maxResponseHeaderBytes limits the headers of a response.
	maxResponseHeaderBytes = 64 << 10
	// connectionBufferBytes lets most requests and responses take one system call each.
	connectionBufferBytes = 16 << 10
)

// sender makes the HTTP requests for one version of an entry. It is immutable.
type sender struct {
	Entry
	displayURL string // the URL without its query
	// transport follows no redirects. It uses HTTP/1.1, with which it repeats a POST only if it has
	// written none of it.
	transport *http.Transport
	createdAt time.Time
}

func newSender(entry Entry) *sender {
	dialer := &net.Dialer{Timeout: entry.Timeout}
	if !entry.AllowHTTP && !strings.HasPrefix(entry.URL, "https:") {
		dialer.Control = requireLoopback
	}

	tlsConfig := &tls.Config{MinVersion: tls.VersionTLS12, ClientSessionCache: tls.NewLRUClientSessionCache(1)}
	if entry.CACerts != nil {
		tlsConfig.RootCAs = x509.NewCertPool()
		for _, cert := range entry.CACerts {
			tlsConfig.RootCAs.AddCert(cert)
		}
	}

	displayURL, _, _ := strings.Cut(entry.URL, "?")
	return &sender{
		Entry:      entry,
		displayURL: displayURL,
		createdAt:  time.Now(),
		transport: &http.Transport{
			DialContext:            dialer.DialContext,
			TLSClientConfig:        tlsConfig,
			TLSHandshakeTimeout:    entry.Timeout,
			MaxConnsPerHost:        entry.Concurrency,
			MaxIdleConnsPerHost:    entry.Concurrency,
			IdleConnTimeout:        idleTimeout,
			MaxResponseHeaderBytes: maxResponseHeaderBytes,
			DisableCompression:     true,
			WriteBufferSize:        connectionBufferBytes,
			ReadBufferSize:         connectionBufferBytes,
		},
	}
}

// renewed returns s, or a successor without connections if those of s may be too old. Requests in
// flight continue.
func (s *sender) renewed() *sender {
	if time.Since(s.createdAt) < maxConnectionAge {
		return s
	}
	s.closeIdleConnections()
	return &sender{Entry: s.Entry, displayURL: s.displayURL, createdAt: time.Now(), transport: s.transport.Clone()}
}

// requireLoopback keeps plain HTTP on this host, even if a name server resolves localhost to
// another address.
func requireLoopback(_, address string, _ syscall.RawConn) error {
	if a, err := netip.ParseAddrPort(address); err != nil || !a.Addr().Unmap().IsLoopback() {
		return errors.New("plain HTTP to another host requires allow_http")
	}
	return nil
}

// closeIdleConnections does not block, although closing a TLS connection can.
func (s *sender) closeIdleConnections() { go s.transport.CloseIdleConnections() }

// send makes the request for a job, and returns either the backend's response or a failure.
func (s *sender) send(ctx context.Context, j *job) (none route.HTTPResponse, _ *failure) {
	d, err := detailsOf(j.call)
	if err != nil {
		return none, invalidArguments(err)
	}
	body, err := encodeCall(j.call, d)
	if err != nil {
		return none, invalidArguments(err)
	}

	var mayHaveSent atomic.Bool
	onConnected := func(info httptrace.GotConnInfo) {
		mayHaveSent.Store(true)
		if j.hasResponded.Load() { // the caller's timeout has expired meanwhile
			j.abort()
			info.Conn.Close() // aborting alone would race with the write
		}
	}
	tracedCtx := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: onConnected})

	body, err = s.post(tracedCtx, body, d.traceHeader())
	switch {
	case err == nil:
		// The response is decoded below.
	case errors.Is(ctx.Err(), context.Canceled):
		return none, canceled
	case !mayHaveSent.Load():
		return none, unreachable(describeConnectError(err))
	case ctx.Err() != nil && j.hasCallerTimeout:
		return none, timedOut(s.Timeout)
	case ctx.Err() != nil:
		return none, timedOut(j.timeout)
	default:
		return none, invalidResponse(fmt.Sprintf("%.300s", err))
	}

	response, err := decodeResponse(body)
	if err != nil {
		return none, invalidResponse(err.Error())
	}

	if j.call.Validate != nil {
		if cause := j.call.Validate(&response); cause != "" {
			return none, invalidResponse(cause)
		}
	}
	return response, nil
}

// post signs and sends a body, and returns the body of a response with status 200.
func (s *sender) post(ctx context.Context, body []byte, traceHeader string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, s.URL, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}

	id := "msg_" + rand.Text()
	timestamp := strconv.FormatInt(time.Now().Unix(), 10)
	request.Header = http.Header{
		"Content-Type":      {"application/json"},
		"Accept":            {"application/json"},
		"User-Agent":        {"kleeblatt"},
		"Webhook-Id":        {id},
		"Webhook-Timestamp": {timestamp},
		"Webhook-Signature": {sign(s.SigningKeys, id, timestamp, body)},
	}

	if traceHeader != "" {
		request.Header.Set("Traceparent", traceHeader)
	}
	for name, value := range s.Headers {
		request.Header.Set(name, value)
	}
	if host := request.Header.Get("Host"); host != "" {
		request.Host = host
	}

	response, err := s.transport.RoundTrip(request)
	if err != nil {
		return nil, fmt.Errorf("the connection failed: %w", err)
	}
	defer response.Body.Close()

	if response.StatusCode == http.StatusSwitchingProtocols { // ctx does not end the reading of such a body
		return nil, statusError(response)
	}

	// The body of an error is read too, so that the connection can be reused.
	limit := int64(s.MaxResponseBytes) + 1
	received := bytes.NewBuffer(make([]byte, 0, min(response.ContentLength, limit)+bytes.MinRead))
	_, err = received.ReadFrom(io.LimitReader(response.Body, limit))
	switch {
	case response.StatusCode != http.StatusOK:
		return nil, statusError(response)
	case err != nil:
		return nil, fmt.Errorf("the response is incomplete: %w", err)
	case received.Len() > s.MaxResponseBytes:
		return nil, fmt.Errorf("the response is too large: max_response is %d bytes", s.MaxResponseBytes)
	}
	return received.Bytes(), nil
}

func statusError(response *http.Response) error {
	status := response.StatusCode
	advice := ""
	switch {
	case status/100 == 3:
		advice = describeRedirect(response) +
			"; the node follows no redirects, so configure the final URL, or make the route need no login"
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		advice = "; check that the secrets and clocks match, and that the route needs no login or CSRF token"
	}
	return fmt.Errorf("the response has status %d instead of 200%s", status, advice)
}

// describeRedirect names the target of a redirect without its user, parameters, query and fragment,
// which may hold secrets.
func describeRedirect(response *http.Response) string {
	location := response.Header.Get("Location")
	target, err := url.Parse(location)
	if err != nil || location == "" {
		return ""
	}

	path, _, _ := strings.Cut(target.Path, ";")
	shown := url.URL{Scheme: target.Scheme, Host: target.Host, Path: path}
	if shown == (url.URL{}) {
		return " and redirects to the same path"
	}
	return fmt.Sprintf(" and redirects to %.120s", &shown) // URL.String escapes control characters
}

func describeConnectError(err error) string {
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return "no connection within the timeout"
	case errors.As(err, new(x509.UnknownAuthorityError)), errors.As(err, new(x509.SystemRootsError)):
		return "its certificate is signed by an unknown authority; set ca to a file with the CA's certificate"
	}
	return fmt.Sprintf("%.300s", err)
}
