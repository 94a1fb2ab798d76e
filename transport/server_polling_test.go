package transport

import (
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

// pollingSite is a server on which /open admits a polling session, /forward reserves for one, and
// /poll belongs to one.
type pollingSite struct {
	*Server
	t        *testing.T
	log      *testutil.Log
	releases chan func()
}

func startPollingSite(t *testing.T, limits Limits) *pollingSite {
	p := &pollingSite{t: t, log: new(testutil.Log), releases: make(chan func(), 16)}
	p.Server = serve(t, Config{
		Limits:           limits,
		TrustedProxy:     trusted,
		Log:              slog.New(slog.NewTextHandler(p.log, nil)),
		IsPollingRequest: func(path string) bool { return path == "/poll" || path == "/forward" },
		HTTP:             p,
	}, nil)
	return p
}

func (p *pollingSite) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s := connOfRequest(r).server
	switch r.URL.Path {
	case "/forward":
		p.releases <- s.ReserveForForwardedPolling(r)
	case "/open":
		release, err := s.AdmitPollingSession(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		p.releases <- release
	}
}

// connect opens a connection that counts against one address.
func (p *pollingSite) connect() *client {
	if onTLS {
		p.t.Skip("the harness cannot send a PROXY header before TLS")
	}

	c := connect(p.t, p.Addrs()[0])
	c.put([]byte("PROXY TCP4 203.0.113.7 192.0.2.1 4711 443\r\n")...)
	return c
}

func (p *pollingSite) post(c *client, path string, want int) http.Header {
	p.t.Helper()
	status, header, body := c.ask("POST " + path + " HTTP/1.1\nHost: x")
	if status != want {
		p.t.Fatalf("%s returned %d %q, want %d", path, status, body, want)
	}
	return header
}

func (p *pollingSite) upgrade(c *client, want int) {
	p.t.Helper()
	if status, _, body := c.ask("GET /ws HTTP/1.1\nHost: x" + handshakeLines); status != want {
		p.t.Fatalf("a WebSocket handshake returned %d %q, want %d", status, body, want)
	}
}

func (p *pollingSite) awaitConns(want int64) {
	p.t.Helper()
	waitFor(p.t, fmt.Sprint(want, " open connections"), func() bool { return p.openConns.Load() == want })
}

func TestLimitsRefuseOnlyNewcomers(t *testing.T) {
	// The sessions of this test have no pipe, so each takes two of the node's connections.
	for setting, limits := range map[string]Limits{
		"limits.connections_per_address": {ConnectionsPerAddressMax: 2},
		"limits.connections":             {ConnectionsMax: 3},
	} {
		t.Run(setting, func(t *testing.T) {
			p := startPollingSite(t, limits)
			receiver := p.connect()
			p.post(receiver, "/open", http.StatusOK)
			webSocket := p.connect()
			p.upgrade(webSocket, http.StatusSwitchingProtocols)

			sender := p.connect()
			if header := p.post(sender, "/poll?at=1", http.StatusOK); header.Get("Connection") == "close" {
				t.Error("the node closes the session's second connection, want it kept")
			}
			if refused := p.Stats().Refused; refused != [numRefusalKinds]uint64{} {
				t.Errorf("the node has counted the refusals %v for an admitted session, want none", refused)
			}

			// Newcomers are refused on a new connection, and on one that has served the session.
			for _, c := range []*client{p.connect(), sender} {
				p.upgrade(c, http.StatusServiceUnavailable)
				c.Close()
			}
			for _, c := range []*client{p.connect(), receiver} {
				p.post(c, "/open", http.StatusServiceUnavailable)
				c.Close()
			}

			if refused := p.Stats().Refused; refused[RefusedAddress]+refused[RefusedConnections] != 4 {
				t.Errorf("the node has counted the refusals %v, want 4", refused)
			}
			if !strings.Contains(p.log.String(), "("+setting+")") {
				t.Errorf("the log does not name %s: %s", setting, p.log)
			}

			// The end of the session makes room again.
			recv(t, p.releases)()
			p.awaitConns(1)
			p.upgrade(p.connect(), http.StatusSwitchingProtocols)
		})
	}
}

func TestFullNodeForwardsPolling(t *testing.T) {
	for name, limits := range map[string]Limits{"address": {ConnectionsPerAddressMax: 1}, "node": {ConnectionsMax: 1}} {
		t.Run(name, func(t *testing.T) {
			p := startPollingSite(t, limits)
			webSocket := p.connect()
			p.upgrade(webSocket, http.StatusSwitchingProtocols)

			// Without a session, a request is served, but its connection must not stay.
			first := p.connect()
			if header := p.post(first, "/forward", http.StatusOK); header.Get("Connection") != "close" {
				t.Error("the node keeps a connection above its limit that no session has reserved")
			}
			p.awaitConns(1)

			receiver, sender := p.connect(), p.connect()
			for _, c := range []*client{receiver, sender, receiver, sender} {
				p.post(c, "/poll", http.StatusOK)
			}

			recv(t, p.releases)()
			for _, c := range []*client{webSocket, receiver, sender} {
				c.Close()
			}
			waitFor(t, "all counts to be released", func() bool {
				p.mu.Lock()
				defer p.mu.Unlock()
				return len(p.connsPerAddress)+len(p.polling.byAddress) == 0 && p.polling.conns.Load() == 0
			})
		})
	}
}

// Without a proxy, the limit per address applies before anything has been read.
func TestHeadroomOfAnAddressFollowsItsSessions(t *testing.T) {
	const limit, key = 100, 7
	s := serve(t, Config{Limits: Limits{ConnectionsPerAddressMax: limit}}, nil)
	countAdmitted := func(port *listener) (within, above int) {
		for {
			source := connSource{listener: port, addressKey: key}
			switch {
			case !s.admitConn(&source):
				return within, above
			case source.overLimit:
				above++
			default:
				within++
			}
		}
	}

	if within, above := countAdmitted(&listener{}); within != limit || above != 0 {
		t.Errorf("a port without polling admitted %d connections and %d above the limit, want %d and 0",
			within, above, limit)
	}
	if within, above := countAdmitted(&listener{servesPolling: true}); within != 0 || above != maxRefusalResponses {
		t.Errorf("a full address without sessions got %d connections and %d above the limit, want 0 and %d",
			within, above, maxRefusalResponses)
	}

	s.reserveForPolling(key)
	if within, above := countAdmitted(&listener{servesPolling: true}); within != 0 ||
		above != headroomPerPollingSession {
		t.Errorf("a session added %d connections and %d above the limit, want 0 and %d",
			within, above, headroomPerPollingSession)
	}
}

func TestPollingSessionsReserveDescriptors(t *testing.T) {
	s := &Server{fdBudget: newFDBudget(800)} // 700 for clients, of which 50 are allowed for other files
	s.polling.sessions.Store(300)
	s.connsWithoutDescriptor.Store(300)

	// The gaps that closed requests have left give a newcomer a low number.
	const lowFD = 20
	for sockets, want := range map[int64]bool{49: false, 50: true} {
		s.openConns.Store(300 + sockets)
		if got := s.lacksDescriptors(lowFD); got != want {
			t.Errorf("with %d sockets beside 300 sessions, lacksDescriptors is %v, want %v", sockets, got, want)
		}
	}
}
