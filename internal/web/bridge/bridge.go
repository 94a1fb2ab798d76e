package bridge

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"mime"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/web/cors"
	"kleeblatt/internal/web/intake"
)

// Config is what a Bridge needs.
type Config struct {
	// Dial opens a connection to this node on which RawSocket is spoken, for that client, or for Several.
	Dial func(Client) (net.Conn, error)
	// Client is who has sent a request; nil: it is not known.
	Client    func(*http.Request) Client
	Realm     string // of requests that name none
	BodyBytes int    // of a request
	// TooLarge is called for each request with a longer body; it may be nil.
	TooLarge func()
	// HelloTimeout is how long the router lets a client try to join.
	HelloTimeout time.Duration
	// Judge says why the page that a request comes from may not use the bridge, nil where it may; without it no page may.
	Judge func(*http.Request) error
	Log   *slog.Logger // nil: nothing
	// LikeCrossbar says of a realm that its clients want ERRORs with status 200, as crossbar answers them; nil: none does.
	LikeCrossbar func(realm string) bool
	// Refused is told of each client that does not get in, by no method; nil: nobody is.
	Refused func(from Client, authID, realm, reason, text string)
	// Throttle limits failed logins; nil: there is no limit. The router must not count them, too.
	Throttle *auth.Throttle
	// Genuine reports whether the issuer has signed a token that was refused. Throttle needs it.
	Genuine func(token string) bool
}

const (
	// requestsMax bounds the requests at a time that have come whole. All bodies, also those on their way, have room for requestsMax × Config.BodyBytes.
	requestsMax = 256
	// answerTimeout is how long a client may take to read its answer, of a few mebibytes at most: it holds one of requestsMax places.
	answerTimeout = 10 * time.Second
	// callTimeout is how long a call may take whose options name no timeout, callTimeoutMax whatever they name: a request holds a place.
	callTimeout    = 30 * time.Second
	callTimeoutMax = 5 * time.Minute
)

const (
	publishPath   = "/publish"
	callPath      = "/call"
	subscribePath = "/subscribe"

	// traceHeaders are the headers that the tracing libraries of browsers add to requests.
	traceHeaders = "Traceparent, Tracestate"
)

// Bridge is an http.Handler for POST /publish, POST /call and GET /subscribe.
type Bridge struct {
	cfg      Config
	bodies   *intake.Intake
	slots    chan struct{} // taken by those that are carried out
	sessions sessions

	streams      chan struct{} // one slot for each event stream
	streamLogins chan struct{} // one slot for each stream that is logging in
}

// New returns a bridge. It opens its first session when somebody asks for something.
func New(cfg Config) *Bridge {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	b := &Bridge{cfg: cfg, bodies: intake.New(requestsMax * cfg.BodyBytes), slots: make(chan struct{}, requestsMax)}
	b.streams, b.streamLogins = make(chan struct{}, maxStreams), make(chan struct{}, maxStreamLogins)
	b.sessions.init(cfg.Dial, cfg.HelloTimeout)
	return b
}

// Renew makes each request that comes from now on prove itself, whatever proved those before it: who may join has changed.
func (b *Bridge) Renew() { b.sessions.renew() }

// Close ends the shared sessions, so requests in flight fail. Streams end when the router closes their sessions.
func (b *Bridge) Close() { b.sessions.close() }

// operation executes a parsed POST request and returns the body of the response.
type operation func(context.Context, *client.Client) (any, error)

// pathOf returns the request's path without a trailing slash.
func pathOf(r *http.Request) string { return strings.TrimSuffix(r.URL.Path, "/") }

// ServeHTTP implements http.Handler.
func (b *Bridge) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	switch pathOf(r) {
	case publishPath, callPath:
		b.servePost(w, r)
	case subscribePath:
		b.serveSubscribe(w, r)
	default:
		fail(w, http.StatusNotFound, wamp.ErrInvalidURI, "unknown path; use /publish, /call, /subscribe or a WebSocket connection")
	}
}

// servePost handles every request for /publish and /call.
func (b *Bridge) servePost(w http.ResponseWriter, r *http.Request) {
	switch refused := cors.Admits(w, r, b.cfg.Judge); {
	case refused != nil:
		fail(w, http.StatusForbidden, wamp.ErrNotAuthorized, refused.Error())
	case r.Method == http.MethodOptions:
		cors.Preflight(w, "POST, PUT, OPTIONS", "Authorization, Content-Type, "+traceHeaders)
	case r.Method != http.MethodPost && r.Method != http.MethodPut:
		w.Header().Set("Allow", "POST, PUT, OPTIONS")
		fail(w, http.StatusMethodNotAllowed, wamp.ErrInvalidArgument, "method not allowed; use POST")
	case !isJSON(r.Header.Get("Content-Type")):
		fail(w, http.StatusUnsupportedMediaType, wamp.ErrInvalidArgument,
			"Content-Type must be application/json, with a UTF-8 body")
	case r.ContentLength > int64(b.cfg.BodyBytes):
		io.CopyN(io.Discard, r.Body, 2*int64(b.cfg.BodyBytes)) // many clients look for an answer only when they have written all
		b.tooLarge(w)
	default:
		b.serve(w, r)
	}
}

// isJSON takes a missing type for JSON, as crossbar does.
func isJSON(contentType string) bool {
	if contentType == "" {
		return true
	}
	t, params, err := mime.ParseMediaType(contentType)
	charset := strings.ToLower(params["charset"])
	return err == nil && t == "application/json" && (charset == "" || charset == "utf-8" || charset == "utf8")
}

// errBusy is for who has come whole, and finds no place.
var errBusy = problem{http.StatusServiceUnavailable,
	"the node has too many requests in flight; try again later"}

// serve finds out who asks, then what. Until both are known the request holds nothing that others need: its body may never come.
func (b *Bridge) serve(w http.ResponseWriter, r *http.Request) {
	var join func() (*lease, error) // returns the session of the login, or a new one if that has ended meanwhile
	err := b.admit(r, func(who credentials, realm string) error {
		join = func() (*lease, error) { return b.sessions.join(r.Context(), who, realm) }
		s, err := join()
		if err == nil {
			s.release()
		}
		return err
	})
	if err != nil {
		b.answer(w, r, nil, err)
		return
	}
	execute, done, err := b.read(w, r)
	if err != nil {
		b.answer(w, r, nil, err)
		return
	}
	defer done()
	select {
	case b.slots <- struct{}{}:
		defer func() { <-b.slots }()
	default:
		b.answer(w, r, nil, errBusy)
		return
	}
	s, err := join()
	if err != nil {
		b.answer(w, r, nil, err)
		return
	}
	defer s.release()
	out, err := execute(r.Context(), s.client)
	b.answer(w, r, out, err)
}

// admit authenticates a request by calling join with its credentials and realm, and reports a refusal.
func (b *Bridge) admit(r *http.Request, join func(who credentials, realm string) error) error {
	who, err := credentialsOf(r)
	if err != nil {
		return err
	}
	if b.cfg.Client != nil {
		who.from = b.cfg.Client(r)
	}
	realm := b.realmOf(r)
	err = b.authenticate(who, func() error { return join(who, realm) })
	var a *client.AbortError
	if errors.As(err, &a) && b.cfg.Refused != nil {
		b.cfg.Refused(who.from, who.authID, realm, a.Reason, a.Message)
	}
	return err
}

// realmOf is the realm that a request names, or the configured one.
func (b *Bridge) realmOf(r *http.Request) string {
	if realm := r.URL.Query().Get("realm"); realm != "" {
		return realm
	}
	return b.cfg.Realm
}

// answer is written for programs: one JSON object.
func (b *Bridge) answer(w http.ResponseWriter, r *http.Request, out any, err error) {
	if err == nil {
		writeJSON(w, http.StatusOK, out)
		return
	}
	if errors.As(err, new(*http.MaxBytesError)) {
		b.tooLarge(w)
		return
	}
	status, body := describe(err)
	switch {
	case errors.As(err, new(*client.Error)):
		// Crossbar has no /subscribe, and the client of a stream expects events after status 200.
		if b.cfg.LikeCrossbar != nil && pathOf(r) != subscribePath && b.cfg.LikeCrossbar(b.realmOf(r)) {
			status = http.StatusOK
		}
	case status == http.StatusUnauthorized:
		scheme := `Basic realm="WAMP", charset="UTF-8"`
		if _, bearer := bearerOf(r); bearer {
			scheme = `Bearer realm="WAMP", error="invalid_token"`
		}
		w.Header().Set("WWW-Authenticate", scheme)
	case status == http.StatusTooManyRequests:
		w.Header().Set("Retry-After", throttledRetryAfter)
	case status == http.StatusServiceUnavailable:
		w.Header().Set("Retry-After", strconv.Itoa(1))
	}
	writeJSON(w, status, body)
}

type failure struct {
	Error  string          `json:"error"`
	Args   json.RawMessage `json:"args"`
	Kwargs json.RawMessage `json:"kwargs"`
}

// describe returns the HTTP status and the response body for an error.
func describe(err error) (status int, body failure) {
	var e *client.Error
	if !errors.As(err, &e) {
		status, uri, text := judge(err)
		return status, textFailure(uri, text)
	}
	args, kwargs, err := e.Payload.JSON()
	if err != nil {
		args, kwargs = json.RawMessage("[]"), json.RawMessage("{}")
	}
	return statusOf(e.URI), failure{e.URI, args, kwargs}
}

func textFailure(uri, text string) failure {
	args, _ := json.Marshal([]string{text})
	return failure{uri, args, json.RawMessage("{}")}
}

func fail(w http.ResponseWriter, status int, uri, text string) {
	writeJSON(w, status, textFailure(uri, text))
}

func (b *Bridge) tooLarge(w http.ResponseWriter) {
	if b.cfg.TooLarge != nil {
		b.cfg.TooLarge()
	}
	fail(w, http.StatusRequestEntityTooLarge, wamp.ErrPayloadSizeExceeded, "the request body exceeds "+strconv.Itoa(b.cfg.BodyBytes)+" bytes")
}

// encodeJSON appends v as one line.
func encodeJSON(text *bytes.Buffer, v any) error {
	e := json.NewEncoder(text)
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	var text bytes.Buffer
	encodeJSON(&text, v) // nothing in it is unknown to JSON
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	w.Header().Set("Content-Length", strconv.Itoa(text.Len()))
	w.Header().Set("X-Content-Type-Options", "nosniff")
	to := http.NewResponseController(w)
	to.SetWriteDeadline(time.Now().Add(answerTimeout)) // where that is not possible, as in tests, nobody is slow
	w.WriteHeader(status)
	w.Write(text.Bytes()) // the client that does not take it is gone
	to.Flush()
	to.SetWriteDeadline(time.Time{})
}

// read reads the body. How long that may take is the transport's to say. The caller calls done when it needs the request no more.
func (b *Bridge) read(w http.ResponseWriter, r *http.Request) (execute operation, done func(), err error) {
	body, done, err := b.bodies.Read(w, r, b.cfg.BodyBytes)
	var large *http.MaxBytesError
	switch {
	case errors.As(err, &large):
		return nil, nil, err
	case errors.Is(err, intake.ErrFull):
		return nil, nil, errBusy
	case err != nil:
		return nil, nil, problem{http.StatusRequestTimeout, "timed out reading the request body"}
	}
	if execute, err = parseOperation(body, pathOf(r), traceparentOf(r.Header)); err != nil {
		done()
	}
	return execute, done, err
}
