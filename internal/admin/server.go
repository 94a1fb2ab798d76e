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

	"kleeblatt/internal/alarm"
	"kleeblatt/internal/logsample"

	"golang.org/x/net/netutil"
)

// Config is what a Server needs.
type Config struct {
	Addr      string      // host:port; port 0 is any free one
	Hosts     []string    // further names under which it may be asked
	TLS       *tls.Config // nil: HTTP
	Source    Source
	Operator  Operator       // does what operators ask for; nil: there is nobody to do it
	Retained  RetainedEvents // nil: the routes for retained events do not exist
	Histories Histories      // nil: the routes for histories do not exist
	Traffic   TrafficSource  // nil: the routes for traffic do not exist
	Backups   Backups        // nil: the routes for backups do not exist
	Cluster   Cluster        // nil: requests cannot be sent to all nodes
	// Tokens reads the tokens of which an operator's request must have one. nil: this port takes no such requests.
	Tokens func() ([]Token, error)
	// Refused is told of each request without the right token: where it came from and, if there is no right one,
	// why the token cannot be read. nil: nobody is.
	Refused func(from string, unreadable error)
	// Guarded says that other machines reach the port. Then all but openPaths needs the token.
	Guarded bool
	Log     *slog.Logger       // nil: nothing
	Sampler *logsample.Sampler // limits the log lines of actions without a valid token; nil: all are logged
}

// The port's bounds. It serves a handful of programs and people.
const (
	requestTime     = 10 * time.Second // to read a request, and again to write an answer
	idleTime        = 2 * time.Minute  // a scraper keeps its connection between scrapes
	headBytesMax    = 16 << 10
	connectionsMax  = 64
	shutdownTimeout = time.Second // for answers under way
)

// Server is the running port.
type Server struct {
	http *http.Server
	ln   net.Listener
	done chan struct{}
}

// Start listens and serves until Close.
func Start(cfg Config) (*Server, error) {
	ln, err := net.Listen("tcp", cfg.Addr)
	if err != nil {
		return nil, err
	}
	h := newHandler(&cfg)
	return serve(ln, cfg.TLS, h.routes(), h.log), nil
}

// StartHealth serves /livez and /readyz alone, to everybody and under any name.
func StartHealth(cfg Config) (*Server, error) {
	ln, err := net.Listen("tcp", cfg.Addr)
	if err != nil {
		return nil, err
	}
	h, mux := newHandler(&cfg), http.NewServeMux()
	h.addHealth(mux)
	s := serve(ln, nil, mux, h.log)
	s.http.SetKeepAlivesEnabled(false) // many may probe, and there are few connections
	return s, nil
}

func serve(ln net.Listener, secure *tls.Config, h http.Handler, log *slog.Logger) *Server {
	ln = netutil.LimitListener(ln, connectionsMax)
	if secure != nil {
		ln = tls.NewListener(ln, secure)
	}
	s := &Server{ln: ln, done: make(chan struct{})}
	open, end := context.WithCancel(context.Background())
	s.http = &http.Server{
		Handler:           h,
		BaseContext:       func(net.Listener) context.Context { return open },
		ReadHeaderTimeout: requestTime, ReadTimeout: requestTime, WriteTimeout: requestTime, IdleTimeout: idleTime,
		MaxHeaderBytes: headBytesMax,
		ErrorLog:       slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	s.http.RegisterOnShutdown(end) // a page that is open would stay for ever
	go func() {
		defer close(s.done)
		if err := s.http.Serve(s.ln); !errors.Is(err, http.ErrServerClosed) {
			log.Error("the admin port failed", "err", err)
		}
	}()
	return s
}

// Addr is where it listens.
func (s *Server) Addr() string { return s.ln.Addr().String() }

// Close ends it; answers under way get a second.
func (s *Server) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	err := s.http.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = s.http.Close()
	}
	<-s.done
	return err
}

type handler struct {
	src       Source
	hosts     hosts
	operator  Operator
	nodes     Cluster
	sampler   *logsample.Sampler
	backups   Backups
	traffic   TrafficSource
	retained  RetainedEvents
	histories Histories
	tokens    func() ([]Token, error)
	refused   func(from string, unreadable error)
	guarded   bool
	own       bool // it serves the socket of the node's own user
	log       *slog.Logger
}

func newHandler(cfg *Config) *handler {
	h := &handler{
		src: cfg.Source, hosts: ownHosts(*cfg), operator: cfg.Operator, backups: cfg.Backups, retained: cfg.Retained,
		tokens: cfg.Tokens, refused: cfg.Refused, guarded: cfg.Guarded, log: cfg.Log, sampler: cfg.Sampler, nodes: cfg.Cluster,
		traffic: cfg.Traffic, histories: cfg.Histories,
	}
	if h.log == nil {
		h.log = slog.New(slog.DiscardHandler)
	}
	if h.refused == nil {
		h.refused = func(string, error) {}
	}
	return h
}

// routes returns the handler of the port or the local socket.
func (h *handler) routes() http.Handler {
	mux := h.paths()
	if h.own {
		return h.audit(mux, mux)
	}
	return h.audit(mux, h.guard(mux))
}

func (h *handler) paths() *http.ServeMux {
	mux := http.NewServeMux()
	h.addHealth(mux)
	mux.HandleFunc("GET /metrics", h.metrics)
	mux.HandleFunc("GET /cluster", h.cluster)
	mux.HandleFunc("GET /alarms", h.alarms)
	mux.HandleFunc("GET /explain", h.private(h.explain))
	h.addPage(mux)
	h.addProfiles(mux)
	if h.operator != nil {
		h.addActions(mux)
	}
	if h.traffic != nil {
		h.addTraffic(mux)
	}
	if h.backups != nil {
		h.addBackups(mux)
	}
	if h.retained != nil {
		h.addRetained(mux)
	}
	if h.histories != nil {
		h.addHistories(mux)
	}
	return mux
}

func (h *handler) addHealth(mux *http.ServeMux) {
	mux.HandleFunc("GET /livez", h.livez)
	mux.HandleFunc("GET /readyz", h.readyz)
}

// guard refuses requests that were sent to another name (DNS rebinding: a foreign page's own name, led to our
// address), and those without the token where other machines reach the port.
func (h *handler) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !h.hosts.own(r.Host) {
			http.Error(w,
				"the admin port does not serve the host name "+hostOf(r.Host)+": use its IP address, or add the name to admin_hosts", http.StatusMisdirectedRequest)
			return
		}
		if h.guarded && !h.trusts(r) {
			w.Header().Set("Connection", "close") // strangers keep none of the few connections
			if !openPaths[r.URL.Path] {
				h.refuse(w, r)
				return
			}
		}
		head := w.Header()
		head.Set("Cache-Control", "no-store")
		head.Set("X-Content-Type-Options", "nosniff")
		next.ServeHTTP(w, r)
	})
}

func (h *handler) livez(w http.ResponseWriter, _ *http.Request) {
	answer := struct {
		Live   bool   `json:"live"`
		Reason string `json:"reason,omitempty"`
	}{Live: true}
	status := http.StatusOK
	if err := h.src.Live(); err != nil {
		answer.Live, answer.Reason, status = false, err.Error(), http.StatusServiceUnavailable
	}
	writeJSON(w, status, answer)
}

func (h *handler) readyz(w http.ResponseWriter, _ *http.Request) {
	s := h.src.Status()
	answer := struct {
		Ready   bool     `json:"ready"`
		Reasons []string `json:"reasons"`
	}{s.Ready, orEmpty(s.Reasons)}
	status := http.StatusOK
	if !s.Ready {
		status = http.StatusServiceUnavailable
	}
	writeJSON(w, status, answer)
}

func (h *handler) cluster(w http.ResponseWriter, _ *http.Request) {
	s := h.src.Status()
	s.Summary, s.Alarms = h.src.Alarms()
	s.Members, s.Parts, s.Alarms = orEmpty(s.Members), orEmpty(s.Parts), orEmpty(s.Alarms)
	writeJSON(w, http.StatusOK, s)
}

// Alarms is the answer of /alarms.
type Alarms struct {
	Summary string        `json:"summary"`
	Alarms  []alarm.Alarm `json:"alarms"`
}

func (h *handler) alarms(w http.ResponseWriter, _ *http.Request) {
	summary, alarms := h.src.Alarms()
	writeJSON(w, http.StatusOK, Alarms{summary, orEmpty(alarms)})
}

func (h *handler) metrics(w http.ResponseWriter, _ *http.Request) {
	c := h.src.Counters()
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	w.Write(appendMetrics(nil, &c))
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

// orEmpty makes [] of nil, which JSON would call null.
func orEmpty[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}

// hosts are the names under which the port may be asked.
type hosts struct {
	names map[string]bool
	ips   bool // any IP address: it is bound to all of them. A rebound name is never an address.
}

func ownHosts(cfg Config) hosts {
	h := hosts{names: map[string]bool{"localhost": true}}
	for _, n := range cfg.Hosts {
		h.names[strings.ToLower(n)] = true
	}
	bound := hostOf(cfg.Addr)
	if ip, err := netip.ParseAddr(bound); bound == "" || err == nil && ip.IsUnspecified() {
		h.ips = true
		if name, err := os.Hostname(); err == nil {
			h.names[strings.ToLower(name)] = true
		}
		return h
	}
	h.names[bound] = true
	return h
}

func (h *hosts) own(hostport string) bool {
	host := hostOf(hostport)
	if ip, err := netip.ParseAddr(host); err == nil {
		return h.ips || ip.Unmap().IsLoopback() || h.names[ip.String()]
	}
	return h.names[strings.TrimSuffix(host, ".")]
}

// hostOf is the host of host:port, host or [v6], in lower case.
func hostOf(hostport string) string {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		host = strings.Trim(hostport, "[]")
	}
	return strings.ToLower(host)
}
