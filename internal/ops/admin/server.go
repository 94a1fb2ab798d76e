package admin

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"time"

	"kleeblatt/internal/base/logsample"
	"kleeblatt/internal/ops/alarm"

	"golang.org/x/net/netutil"
)

// Config configures a Server.
type Config struct {
	Addr             string      // the host:port to listen on; port 0 selects a free one
	AllowedHostNames []string    // additional names that are valid in the Host header
	TLS              *tls.Config // the TLS configuration; nil serves plain HTTP
	Source           Source
	Operator         Operator       // performs the admin actions; if nil, their routes do not exist
	Retained         RetainedEvents // gives access to retained events; if nil, their routes do not exist
	Histories        Histories      // gives access to event histories; if nil, their routes do not exist
	Traffic          TrafficSource  // provides traffic statistics; if nil, their routes do not exist
	Tail             TailSource     // watches the messages; if nil, that route does not exist
	Backups          Backups        // creates and restores backups; if nil, those routes do not exist
	Cluster          Cluster        // handles the requests that go to all nodes; if nil, they are unavailable
	StopChecker      StopChecker    // checks whether a node can be stopped; if nil, that route does not exist
	// HasValidSignature reports whether an issuer has signed a client's token. It may be nil.
	HasValidSignature func(token string) bool
	// LoadTokens returns the valid admin tokens. If LoadTokens is nil, the port rejects all
	// requests that need a token.
	LoadTokens func() ([]Token, error)
	// OnTokenRefused, if not nil, is called with the client's address for each request without a
	// valid token. Its error parameter is not nil if the node could not read the list of valid
	// tokens.
	OnTokenRefused func(from string, tokenReadErr error)
	// RequireToken makes all paths except tokenFreePaths require a token. It is set if other
	// machines can reach the port.
	RequireToken bool
	Log          *slog.Logger       // the logger; if nil, nothing is logged
	LogSampler   *logsample.Sampler // limits the log lines about actions without a valid token; if nil, all are logged
}

// These are the limits of the admin port. They are low, because the port serves only a few programs
// and operators.
const (
	requestTimeout = 10 * time.Second // the time limit for reading a request, and separately for writing the response
	// how long an idle connection stays open; long enough for a metrics scraper to reuse it
	idleTimeout = 2 * time.Minute
	// maxHeaderBytes limits the headers of a request.
	maxHeaderBytes  = 16 << 10
	maxConnections  = 64
	shutdownTimeout = time.Second // how long Close waits for responses in flight
)

// Server is a running admin port.
type Server struct {
	httpServer *http.Server
	listener   net.Listener
	done       chan struct{}
}

// Start listens on cfg.Addr and serves the admin routes in the background until Close is called.
func Start(cfg Config) (*Server, error) {
	ln, err := net.Listen("tcp", cfg.Addr)
	if err != nil {
		return nil, err
	}

	h := newHandler(&cfg)
	return serve(ln, cfg.TLS, h.buildRoutes(), h.log), nil
}

// StartHealthServer serves only /livez and /readyz, without a token and for any Host header.
func StartHealthServer(cfg Config) (*Server, error) {
	ln, err := net.Listen("tcp", cfg.Addr)
	if err != nil {
		return nil, err
	}

	h := newHandler(&cfg)
	mux := http.NewServeMux()
	h.addHealthRoutes(mux)
	s := serve(ln, nil, mux, h.log)
	s.httpServer.SetKeepAlivesEnabled(false) // idle connections of health checkers would use up maxConnections
	return s, nil
}

func serve(ln net.Listener, tlsConfig *tls.Config, h http.Handler, log *slog.Logger) *Server {
	ln = netutil.LimitListener(ln, maxConnections)
	if tlsConfig != nil {
		ln = tls.NewListener(ln, tlsConfig)
	}

	s := &Server{listener: ln, done: make(chan struct{})}
	serverCtx, cancelRequests := context.WithCancel(context.Background())
	s.httpServer = &http.Server{
		Handler:           h,
		BaseContext:       func(net.Listener) context.Context { return serverCtx },
		ReadHeaderTimeout: requestTimeout, ReadTimeout: requestTimeout, WriteTimeout: requestTimeout,
		IdleTimeout:    idleTimeout,
		MaxHeaderBytes: maxHeaderBytes,
		ErrorLog:       slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}

	// End the streams of open status pages, which would block the shutdown.
	s.httpServer.RegisterOnShutdown(cancelRequests)

	go func() {
		defer close(s.done)
		if err := s.httpServer.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
			log.Error("the admin port failed", "err", err)
		}
	}()
	return s
}

// Addr returns the address on which the server listens.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// Close stops the server. Responses in flight get one second to finish.
func (s *Server) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	err := s.httpServer.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = s.httpServer.Close()
	}
	<-s.done
	return err
}

type handler struct {
	source         Source
	allowedHosts   allowedHosts
	operator       Operator
	clusterAdmin   Cluster
	logSampler     *logsample.Sampler
	backups        Backups
	traffic        TrafficSource
	tail           TailSource
	retainedEvents RetainedEvents
	histories      Histories
	stopChecker    StopChecker
	obstacleCache  obstacleCache

	loadTokens        func() ([]Token, error)
	onTokenRefused    func(from string, tokenReadErr error)
	hasValidSignature func(token string) bool // nil if no issuers are known
	requiresToken     bool
	isLocalSocket     bool // the handler serves the Unix socket of the node's OS user
	log               *slog.Logger
}

func newHandler(cfg *Config) *handler {
	h := &handler{
		source:            cfg.Source,
		allowedHosts:      newAllowedHosts(*cfg),
		operator:          cfg.Operator,
		backups:           cfg.Backups,
		retainedEvents:    cfg.Retained,
		loadTokens:        cfg.LoadTokens,
		onTokenRefused:    cfg.OnTokenRefused,
		requiresToken:     cfg.RequireToken,
		log:               cfg.Log,
		logSampler:        cfg.LogSampler,
		clusterAdmin:      cfg.Cluster,
		traffic:           cfg.Traffic,
		tail:              cfg.Tail,
		histories:         cfg.Histories,
		stopChecker:       cfg.StopChecker,
		hasValidSignature: cfg.HasValidSignature,
	}

	if h.log == nil {
		h.log = slog.New(slog.DiscardHandler)
	}
	if h.onTokenRefused == nil {
		h.onTokenRefused = func(string, error) {}
	}
	return h
}

// buildRoutes returns the HTTP handler for all routes of the admin port or of the local Unix
// socket.
func (h *handler) buildRoutes() http.Handler {
	mux := h.newMux()
	if h.isLocalSocket {
		return h.withAuditLog(mux, mux)
	}
	return h.withAuditLog(mux, h.withHostAndTokenCheck(mux))
}

func (h *handler) newMux() *http.ServeMux {
	mux := http.NewServeMux()
	h.addHealthRoutes(mux)
	mux.HandleFunc("GET /metrics", h.serveMetrics)
	mux.HandleFunc("GET /cluster", h.serveClusterStatus)
	mux.HandleFunc("GET /alarms", h.serveAlarms)
	mux.HandleFunc("GET /explain", h.requireToken(h.serveExplain))

	if h.stopChecker != nil {
		mux.HandleFunc("GET /safe-to-stop", func(w http.ResponseWriter, r *http.Request) {
			h.runAction(w, r, h.reportSafeToStop)
		})
	}

	h.addPage(mux)
	h.addProfileRoutes(mux)
	if h.operator != nil {
		h.addActionRoutes(mux)
	}
	if h.traffic != nil {
		h.addTrafficRoutes(mux)
	}
	if h.clusterAdmin != nil {
		h.addURIRoutes(mux)
	}
	if h.tail != nil {
		mux.HandleFunc("GET /tail", h.requireToken(h.serveTail))
	}
	if h.backups != nil {
		h.addBackupRoutes(mux)
	}
	if h.retainedEvents != nil {
		h.addRetainedRoutes(mux)
	}
	if h.histories != nil {
		h.addHistoryRoutes(mux)
	}
	return mux
}

func (h *handler) addHealthRoutes(mux *http.ServeMux) {
	mux.HandleFunc("GET /livez", h.serveLiveness)
	mux.HandleFunc("GET /readyz", h.serveReadiness)
}

// withHostAndTokenCheck rejects requests whose Host header is not one of the port's names, which
// prevents DNS rebinding. If other machines can reach the port, it also rejects requests without a
// token.
func (h *handler) withHostAndTokenCheck(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !h.allowedHosts.allowsHost(r.Host) {
			http.Error(w,
				"the admin port does not serve the host name "+hostOf(r.Host)+
					": use its IP address, or add the name to admin_hosts", http.StatusMisdirectedRequest)
			return
		}
		if h.requiresToken && !h.hasValidToken(r) {
			// Idle connections of unauthenticated clients must not use up maxConnections.
			w.Header().Set("Connection", "close")
			if !tokenFreePaths[r.URL.Path] {
				h.refuseUnauthorized(w, r)
				return
			}
		}

		header := w.Header()
		header.Set("Cache-Control", "no-store")
		header.Set("X-Content-Type-Options", "nosniff")
		next.ServeHTTP(w, r)
	})
}

func (h *handler) serveLiveness(w http.ResponseWriter, _ *http.Request) {
	response := struct {
		Live   bool   `json:"live"`
		Reason string `json:"reason,omitempty"`
	}{Live: true}
	status := http.StatusOK
	if err := h.source.Live(); err != nil {
		response.Live = false
		response.Reason = err.Error()
		status = http.StatusServiceUnavailable
	}
	writeJSON(w, status, response)
}

func (h *handler) serveReadiness(w http.ResponseWriter, _ *http.Request) {
	s := h.source.Status()
	response := struct {
		Ready   bool     `json:"ready"`
		Reasons []string `json:"reasons"`
	}{s.Ready, emptyIfNil(s.Reasons)}
	status := http.StatusOK
	if !s.Ready {
		status = http.StatusServiceUnavailable
	}
	writeJSON(w, status, response)
}

func (h *handler) serveClusterStatus(w http.ResponseWriter, r *http.Request) {
	var s StatusWithObstacles
	if r.URL.Query().Has(ObstaclesParameter) {
		s.Obstacles = h.knownObstacles(statusObstaclesTimeout)
	}

	s.Status = h.source.Status()
	s.Summary, s.Alarms = h.source.Alarms()

	s.Members = emptyIfNil(s.Members)
	s.Parts = emptyIfNil(s.Parts)
	s.Alarms = emptyIfNil(s.Alarms)
	writeJSON(w, http.StatusOK, s)
}

// Alarms is the response of /alarms.
type Alarms struct {
	Summary string        `json:"summary"`
	Alarms  []alarm.Alarm `json:"alarms"`
}

func (h *handler) serveAlarms(w http.ResponseWriter, _ *http.Request) {
	summary, alarms := h.source.Alarms()
	writeJSON(w, http.StatusOK, Alarms{summary, emptyIfNil(alarms)})
}

func (h *handler) serveMetrics(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	w.Write(h.source.Metrics())
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		panic("admin: cannot encode a response: " + err.Error())
	}

	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	w.Write(append(b, '\n'))
}

// emptyIfNil replaces a nil slice with an empty one, so that JSON encodes it as [] instead of null.
func emptyIfNil[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}

// allowedHosts holds the valid values of the Host header.
type allowedHosts struct {
	names map[string]bool
	// allowAnyIP is true if the port listens on all interfaces. Every IP address is then a valid
	// Host header, which is safe because DNS rebinding works only with host names.
	allowAnyIP bool
}

func newAllowedHosts(cfg Config) allowedHosts {
	h := allowedHosts{names: map[string]bool{"localhost": true}}
	for _, n := range cfg.AllowedHostNames {
		h.names[strings.ToLower(n)] = true
	}

	listenHost := hostOf(cfg.Addr)
	if ip, err := netip.ParseAddr(listenHost); listenHost == "" || (err == nil && ip.IsUnspecified()) {
		h.allowAnyIP = true
		if name, err := os.Hostname(); err == nil {
			h.names[strings.ToLower(name)] = true
		}
		return h
	}
	h.names[listenHost] = true
	return h
}

func (h *allowedHosts) allowsHost(hostport string) bool {
	host := hostOf(hostport)
	if ip, err := netip.ParseAddr(host); err == nil {
		return h.allowAnyIP || ip.Unmap().IsLoopback() || h.names[ip.String()]
	}
	return h.names[strings.TrimSuffix(host, ".")]
}

// hostOf returns the host of host:port, host or [v6], in lower case.
func hostOf(hostport string) string {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		host = strings.Trim(hostport, "[]")
	}
	return strings.ToLower(host)
}
