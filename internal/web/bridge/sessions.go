package bridge

import (
	"context"
	"crypto/sha256"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

const (
	// sessionsMax bounds the bridge's sessions. The one that has been idle for longest makes room for a new one.
	sessionsMax = 256
	// idleTime is how long a session waits for the next request with its credentials: a program that reports every few seconds joins once.
	idleTime = time.Minute
)

// Client is who has sent a request.
type Client struct {
	Address string
	Secure  bool         // it came over TLS
	Network netip.Prefix // see auth.Login
}

// Several stands for clients that share a session.
var Several = Client{Address: "several clients"}

// addressesMax is how many addresses have sessions of their own with the same credentials, so that the router, its authenticators and
// whoever asks for session details are told where each client is. Thousands of devices with one name would otherwise join at each
// request, which takes a proof by scram up to a tenth of a second: from then on clients share a session, of which no address is told.
const addressesMax = 32

// credentials are what a request proves itself by: nothing, a name with a secret, or a token, which is a secret without a name; and
// where it comes from.
type credentials struct {
	authID, secret string
	from           Client
}

// methods are those by which a name and a secret can be proven, in the order in which they are tried. Which of them its user has, only the
// router knows, and does not tell.
var methods = []string{auth.MethodTicket, auth.MethodCRA, auth.MethodScram}

// bearerOf is the token in the Authorization header (RFC 6750); without one it is no bearer's.
func bearerOf(r *http.Request) (token string, ok bool) {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	return strings.TrimSpace(token), strings.EqualFold(scheme, "Bearer")
}

// credentialsOf reads the Authorization header (RFC 7617, RFC 6750).
func credentialsOf(r *http.Request) (credentials, error) {
	token, bearer := bearerOf(r)
	name, secret, ok := r.BasicAuth()
	switch {
	case bearer && token == "":
		return credentials{}, problem{http.StatusUnauthorized, "the Authorization header has no token after Bearer"}
	case bearer:
		return credentials{secret: token}, nil
	case ok && name == "":
		return credentials{}, problem{http.StatusUnauthorized, "the Authorization header has no authid"}
	case ok:
		return credentials{authID: name, secret: secret}, nil
	case r.Header.Get("Authorization") != "":
		return credentials{}, problem{http.StatusUnauthorized,
			"the Authorization header must be Basic with an authid and secret, or Bearer with a token"}
	case r.URL.Query().Has("signature"):
		return credentials{}, problem{http.StatusUnauthorized,
			"the HTTP bridge does not support signed requests; send the authid and secret as Authorization: Basic"}
	}
	return credentials{}, nil
}

// sessions are those that the bridge has open.
type sessions struct {
	dial func(Client) (net.Conn, error)
	time time.Duration // that an attempt to join may take

	mu     sync.Mutex
	open   map[sessionKey]*session
	closed bool
	ended  sync.WaitGroup // closings that go on by themselves
}

// sessionKey names a session without keeping the secret.
type sessionKey struct {
	realm, authID string
	secret        [sha256.Size]byte
	from          Client
}

// session is one that is open, or being opened by the first who wanted it.
type session struct {
	key    sessionKey
	ready  chan struct{} // closed when client or err is there
	client *client.Client
	err    error
	idle   *time.Timer

	users  int // under sessions.mu; 0: idle
	idleAt time.Time
}

// lease is a request's hold on a session.
type lease struct {
	client *client.Client
	of     *sessions
	s      *session
}

func (s *sessions) init(dial func(Client) (net.Conn, error), attempt time.Duration) {
	s.dial, s.time, s.open = dial, attempt, map[sessionKey]*session{}
}

// errFull says that all sessions are in use.
var errFull = problem{http.StatusServiceUnavailable,
	"too many different clients have requests in flight; try again later"}

// join returns a session with these credentials, which the caller releases.
func (s *sessions) join(ctx context.Context, who credentials, realm string) (*lease, error) {
	key := sessionKey{realm: realm, authID: who.authID, secret: sha256.Sum256([]byte(who.secret)), from: who.from}
	for {
		x, mine, err := s.take(key)
		if err != nil {
			return nil, err
		}
		if mine {
			who.from = x.key.from
			x.client, x.err = login(s, who, realm, client.Dial)
			close(x.ready)
		}
		select {
		case <-x.ready:
		case <-ctx.Done():
			s.give(x)
			return nil, context.Cause(ctx)
		}
		switch {
		case x.err != nil:
			s.drop(x)
			return nil, x.err
		case mine || x.client.Session() != 0:
			return &lease{x.client, s, x}, nil
		}
		s.drop(x) // it was ended meanwhile: by the router, or whoever may kill sessions
	}
}

// take counts the caller among the users of the session; mine says that it has to open it.
func (s *sessions) take(key sessionKey) (x *session, mine bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, false, problem{http.StatusServiceUnavailable, "this router is shutting down"}
	}
	if s.open[key] == nil && s.addressesOf(key) >= addressesMax {
		key.from = Several
	}
	if x = s.open[key]; x != nil {
		x.users++
		x.idle.Stop()
		return x, false, nil
	}
	if len(s.open) >= sessionsMax && !s.makeRoom() {
		return nil, false, errFull
	}
	x = &session{key: key, ready: make(chan struct{}), users: 1}
	x.idle = time.AfterFunc(idleTime, func() { s.expire(x) })
	x.idle.Stop()
	s.open[key] = x
	return x, true, nil
}

// addressesOf counts the sessions with the same credentials, under mu.
func (s *sessions) addressesOf(key sessionKey) (n int) {
	for other := range s.open {
		if other.from = key.from; other == key {
			n++
		}
	}
	return n
}

// makeRoom ends the session that has been idle for longest, under mu.
func (s *sessions) makeRoom() bool {
	var oldest *session
	for _, x := range s.open {
		if x.users == 0 && (oldest == nil || x.idleAt.Before(oldest.idleAt)) {
			oldest = x
		}
	}
	if oldest == nil {
		return false
	}
	s.forget(oldest)
	return true
}

// forget ends a session that nobody uses, under mu.
func (s *sessions) forget(x *session) {
	x.idle.Stop()
	if s.open[x.key] == x {
		delete(s.open, x.key)
	}
	if x.client != nil {
		s.ended.Go(func() { x.client.Close() })
	}
}

// give ends a caller's use.
func (s *sessions) give(x *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x.users--
	switch {
	case x.users > 0:
	case s.open[x.key] != x:
		s.forget(x)
	default:
		x.idleAt = time.Now()
		x.idle.Reset(idleTime)
	}
}

// drop ends a caller's use of a session that is of no use to anybody.
func (s *sessions) drop(x *session) {
	s.mu.Lock()
	if s.open[x.key] == x {
		delete(s.open, x.key)
	}
	s.mu.Unlock()
	s.give(x)
}

func (s *sessions) expire(x *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x.users == 0 && s.open[x.key] == x {
		s.forget(x)
	}
}

// renew ends all sessions, each when nobody uses it any more. Who comes next has to prove anew who it is.
func (s *sessions) renew() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, x := range s.open {
		delete(s.open, key)
		if x.users == 0 {
			s.forget(x)
		}
	}
}

func (s *sessions) close() {
	s.mu.Lock()
	s.closed = true
	for _, x := range s.open {
		select {
		case <-x.ready:
			s.forget(x)
		default: // who opens it finds it closed when it is given back
			delete(s.open, x.key)
		}
	}
	s.mu.Unlock()
	s.ended.Wait()
}

// release ends the request's use of the session.
func (l *lease) release() {
	l.of.give(l.s)
}

// login opens a session by whatever method lets the credentials in. Each has its time: an authenticator that does not answer uses up half of it.
// Others may wait for the session: it goes on when the first who wanted it is gone.
func login[S any](s *sessions, who credentials, realm string, open func(context.Context, client.Config) (*S, error)) (*S, error) {
	join := func(cfg client.Config) (*S, error) {
		ctx, cancel := context.WithTimeout(context.Background(), s.time)
		defer cancel()
		return open(ctx, cfg)
	}
	dial := func(context.Context) (net.Conn, error) { return s.dial(who.from) }
	cfg := client.Config{Dial: dial, Realm: realm, Serializer: wamp.JSON, Agent: wamp.BridgeAgent, Once: true}
	ways := methods
	switch {
	case who.secret == "" && who.authID == "":
		return join(cfg)
	case who.authID == "":
		ways = []string{auth.MethodTicket} // a token names its bearer itself
	}
	var first error // but for methods that are not possible here, and for an authenticator that could not be asked: it may know the client
	for _, m := range ways {
		cfg.Proof = &auth.Proof{Method: m, AuthID: who.authID, Secret: auth.Secret(who.secret)}
		c, err := join(cfg)
		switch {
		case err == nil:
			return c, nil
		case client.HasURI(err, wamp.ErrAuthenticationFailed):
			first = err
		case !client.HasURI(err, wamp.ErrAuthenticationDenied) && !client.HasURI(err, wamp.ErrNoMatchingAuthMethod):
			return nil, err
		case first == nil || client.HasURI(first, wamp.ErrNoMatchingAuthMethod):
			first = err
		}
	}
	return nil, first
}
