package bridge

import (
	"context"
	"crypto/sha256"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"kleeblatt/internal/reserve"
	"kleeblatt/internal/web/pool"
)

const (
	// maxIdleSessions limits the sessions that wait for another request. Those in use are limited by their requests.
	maxIdleSessions = 256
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
	requestBytes   int64 // see pool.RequestBytes
}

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

// sessions is the cache of the sessions that requests with the same credentials share. It never refuses a request: a session
// that was evicted only costs another login.
type sessions struct {
	logins *logins
	memory *pool.Pool // for results

	mu        sync.Mutex
	open      map[sessionKey]*session
	addresses map[sessionKey]int // the number of open sessions, by key without its address
	idle      []*session         // the longest idle first
	idleHeld  reserve.Pool
	closed    bool
	ended     sync.WaitGroup // sessions that are leaving
}

// sessionKey names a session without keeping the secret.
type sessionKey struct {
	realm, authID string
	secret        [sha256.Size]byte
	from          Client
}

func (k sessionKey) anyAddress() sessionKey {
	k.from = Client{}
	return k
}

// session is open, or is being opened by the first request that needed it.
type session struct {
	key    sessionKey
	ready  chan struct{} // closed when caller or err is set
	caller *caller
	err    error

	// Under sessions.mu:
	users  int
	expiry *time.Timer // set while the session is in sessions.idle
}

func (x *session) isReady() bool {
	select {
	case <-x.ready:
		return true
	default:
		return false
	}
}

func newSessions(l *logins, memory *pool.Pool) *sessions {
	return &sessions{
		logins: l, memory: memory, open: map[sessionKey]*session{}, addresses: map[sessionKey]int{},
		idleHeld: reserve.Places(maxIdleSessions),
	}
}

// join returns a session with these credentials, which the caller releases.
func (s *sessions) join(ctx context.Context, who credentials, realm string) (*session, error) {
	key := sessionKey{realm: realm, authID: who.authID, secret: sha256.Sum256([]byte(who.secret)), from: who.from}
	for {
		x, mine, queued, err := s.take(key, who)
		if err != nil {
			return nil, err
		}
		if mine {
			s.login(ctx, x, who)
		}
		select {
		case <-x.ready:
		case <-ctx.Done():
		}
		queued.Release()
		switch {
		case !x.isReady():
			s.release(x)
			return nil, context.Cause(ctx)
		case x.err != nil:
			s.drop(x)
			return nil, x.err
		case mine || !x.caller.ended():
			return x, nil
		}
		s.drop(x) // the router has ended it
	}
}

// login opens x. It continues if the client leaves, because other requests may be waiting for x.
func (s *sessions) login(ctx context.Context, x *session, who credentials) {
	defer close(x.ready)
	j, err := s.logins.open(context.WithoutCancel(ctx), who, x.key.realm, x.key.from)
	if err != nil {
		x.err = err
		return
	}
	x.caller = newCaller(j, s.memory)
}

// take counts the caller among the users of a session. mine reports that the caller has to open it. If the session is not
// open yet, queued is the caller's share of the login queue.
func (s *sessions) take(key sessionKey, who credentials) (x *session, mine bool, queued *pool.Hold, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, false, nil, problem{http.StatusServiceUnavailable, "this router is shutting down"}
	}
	if s.open[key] == nil && s.addresses[key.anyAddress()] >= addressesMax {
		key.from = Several
	}
	x = s.open[key]
	if x == nil || !x.isReady() {
		queued, err = s.logins.enqueue(who, key.realm)
		if err != nil {
			return nil, false, nil, err
		}
	}
	mine = x == nil
	if mine {
		x = &session{key: key, ready: make(chan struct{})}
		s.open[key] = x
		s.addresses[key.anyAddress()]++
	}
	x.users++
	s.leaveIdle(x)
	return x, mine, queued, nil
}

// release ends a request's use of a session.
func (s *sessions) release(x *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x.users--
	switch {
	case x.users > 0:
	case s.open[x.key] != x || x.caller == nil:
		s.end(x)
	default:
		s.enterIdle(x)
	}
}

// drop releases a session that has failed.
func (s *sessions) drop(x *session) {
	s.mu.Lock()
	s.unlist(x)
	s.mu.Unlock()
	s.release(x)
}

// enterIdle keeps x for the next request. s.mu is held.
func (s *sessions) enterIdle(x *session) {
	for !s.idleHeld.Take(x.caller.owner, 1) {
		s.end(s.evictable(x.caller.owner))
	}
	s.idle = append(s.idle, x)
	x.expiry = time.AfterFunc(idleTime, func() { s.expire(x) })
}

// evictable returns the longest idle session of the owner, or else of its realm, or else of the node. s.mu is held.
func (s *sessions) evictable(o reserve.Owner) *session {
	i := slices.IndexFunc(s.idle, func(x *session) bool { return x.caller.owner == o })
	if i < 0 {
		i = slices.IndexFunc(s.idle, func(x *session) bool { return x.caller.owner.Realm == o.Realm })
	}
	return s.idle[max(i, 0)]
}

// leaveIdle reverts enterIdle if x is idle. s.mu is held.
func (s *sessions) leaveIdle(x *session) {
	if x.expiry == nil {
		return
	}
	x.expiry.Stop()
	x.expiry = nil
	i := slices.Index(s.idle, x)
	s.idle = slices.Delete(s.idle, i, i+1)
	s.idleHeld.Release(x.caller.owner, 1)
}

// unlist hides x from later requests. s.mu is held.
func (s *sessions) unlist(x *session) {
	if s.open[x.key] != x {
		return
	}
	delete(s.open, x.key)
	key := x.key.anyAddress()
	s.addresses[key]--
	if s.addresses[key] == 0 {
		delete(s.addresses, key)
	}
}

// end closes a session whose login has finished. s.mu is held.
func (s *sessions) end(x *session) {
	s.leaveIdle(x)
	s.unlist(x)
	switch {
	case x.caller == nil:
	case s.closed:
		x.caller.Close()
	default:
		s.ended.Go(x.caller.close)
	}
}

func (s *sessions) expire(x *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x.expiry != nil {
		s.end(x)
	}
}

// renew ends each session as soon as it is unused, so that every later request logs in again.
func (s *sessions) renew() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.open {
		s.unlist(x)
		if x.users == 0 {
			s.end(x)
		}
	}
}

func (s *sessions) close() {
	s.mu.Lock()
	for _, x := range s.open {
		s.unlist(x) // one that is logging in ends when it is released
		if x.isReady() {
			s.end(x)
		}
	}
	s.closed = true
	s.mu.Unlock()
	s.ended.Wait()
}
