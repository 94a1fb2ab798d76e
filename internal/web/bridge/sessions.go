package bridge

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/web/pool"
)

// maxIdleSessions limits the cached sessions that no request is using. Sessions in use need no
// limit of their own, because the number of requests is limited.
const maxIdleSessions = 256

// Client identifies the sender of a request.
type Client struct {
	Address string
	Secure  bool         // the request used TLS
	Network netip.Prefix // the client's IP network, by which failed logins are throttled; see auth.Login
	// the name of the listener that received the request; listeners with different names never
	// share a session
	Listener string
}

// SharedAddress is the placeholder Client.Address of a session that is shared by clients from
// several addresses.
const SharedAddress = "several clients"

// maxAddressesPerCredentials is the number of client addresses that each get their own session for
// the same credentials, so that authenticators and session details show the address. Further
// addresses share one session, which reports no address. Without that sharing, thousands of devices
// with the same credentials would overflow the cache and log in for every request, which takes up
// to 100 ms with scram.
const maxAddressesPerCredentials = 32

// credentials hold the authentication data of a request, and its sender. A request has no secret,
// an authid with a secret, or a token, which is a secret without an authid.
type credentials struct {
	authID, secret string
	client         Client
	requestBytes   int64 // the estimated memory of the request, see pool.EstimateRequestBytes
}

// bearerOf returns the token in the Authorization header (RFC 6750), and whether the scheme is
// Bearer.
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
		return credentials{}, httpError{http.StatusUnauthorized, "the Authorization header has no token after Bearer"}
	case bearer:
		return credentials{secret: token}, nil
	case ok && name == "":
		return credentials{}, httpError{http.StatusUnauthorized, "the Authorization header has no authid"}
	case ok:
		return credentials{authID: name, secret: secret}, nil
	case r.Header.Get("Authorization") != "":
		return credentials{}, httpError{http.StatusUnauthorized,
			"the Authorization header must be Basic with an authid and secret, or Bearer with a token"}
	case r.URL.Query().Has("signature"):
		return credentials{}, httpError{http.StatusUnauthorized,
			"the HTTP bridge does not support signed requests; send the authid and secret as Authorization: Basic"}
	}
	return credentials{}, nil
}

// sessionCache is the cache of the sessions that requests with the same credentials share. It never
// refuses a request: a session that was evicted only costs another login.
type sessionCache struct {
	sessionOpener *sessionOpener
	memoryPool    *pool.Pool // the memory pool to which large results are charged

	mu           sync.Mutex
	openSessions map[sessionKey]*session
	// the number of open sessions for each realm and credentials, over all addresses
	sessionsPerCredentials map[sessionKey]int
	idleSessions           []*session   // the unused sessions, the longest idle first
	idleSlots              reserve.Pool // one slot for each idle session, up to maxIdleSessions
	isClosed               bool
	closingSessions        sync.WaitGroup // counts the sessions that are waiting for the router's GOODBYE
}

// sessionKey identifies a session without storing the secret.
type sessionKey struct {
	realm, authID string
	secretHash    [sha256.Size]byte
	client        Client
}

func (k sessionKey) withoutAddress() sessionKey {
	k.client = Client{Listener: k.client.Listener}
	return k
}

// session is a cached WAMP session. It is open, or is being opened by the first request that needed
// it.
type session struct {
	key       sessionKey
	loginDone chan struct{} // closed when caller or err is set
	caller    *caller
	err       error

	// The fields below are guarded by sessionCache.mu.
	activeRequests int
	isIdle         bool        // the session is in sessionCache.idleSessions
	idleTimer      *time.Timer // restarts whenever the session becomes idle; nil before the first time
}

func (s *session) isReady() bool {
	select {
	case <-s.loginDone:
		return true
	default:
		return false
	}
}

func newSessionCache(l *sessionOpener, memory *pool.Pool) *sessionCache {
	return &sessionCache{
		sessionOpener:          l,
		memoryPool:             memory,
		openSessions:           map[sessionKey]*session{},
		sessionsPerCredentials: map[sessionKey]int{},
		idleSlots:              reserve.NewSlotPool(maxIdleSessions),
	}
}

// getOrLogIn returns a logged-in session for the credentials and realm, from the cache if possible.
// The caller must pass the session to release.
func (s *sessionCache) getOrLogIn(ctx context.Context, creds credentials, realm string) (*session, error) {
	key := sessionKey{
		realm:      realm,
		authID:     creds.authID,
		secretHash: sha256.Sum256([]byte(creds.secret)),
		client:     creds.client,
	}
	return s.getOrLogInByKey(ctx, key, creds)
}

// getOrLogInByKey is getOrLogIn for a caller that knows the session's key.
func (s *sessionCache) getOrLogInByKey(ctx context.Context, key sessionKey, creds credentials) (*session, error) {
	for {
		x, mustOpen, waitingCharge, err := s.findOrCreate(key, creds)
		if err != nil {
			return nil, err
		}

		if mustOpen {
			s.login(ctx, x, creds)
		}

		if waitingCharge != nil {
			select {
			case <-x.loginDone:
			case <-ctx.Done():
			}
			waitingCharge.Release()
		}

		switch {
		case !x.isReady():
			s.release(x)
			return nil, fmt.Errorf("%w: %w", errNotSent, context.Cause(ctx))
		case x.err != nil:
			s.releaseFailed(x)
			return nil, x.err
		case mustOpen || (!x.caller.hasEnded() && x.caller.isReusable()):
			return x, nil
		}
		s.releaseFailed(x) // the cached session has ended or is too old, so open a new one
	}
}

// login logs in the session x. It continues if the HTTP client disconnects, because other requests
// may be waiting for x.
func (s *sessionCache) login(ctx context.Context, x *session, creds credentials) {
	defer close(x.loginDone)
	j, err := s.sessionOpener.openSession(context.WithoutCancel(ctx), creds, x.key.realm, x.key.client)
	if err != nil {
		x.err = err
		return
	}
	x.caller = newCaller(j, s.memoryPool)
}

// findOrCreate finds or creates the cache entry for key, and increments its activeRequests.
// mustOpen is true if the entry is new, and the caller must then log in. If the login has not
// finished, waitingCharge is the memory charged for the waiting request, which the caller must
// release.
func (s *sessionCache) findOrCreate(
	key sessionKey,
	creds credentials,
) (x *session, mustOpen bool, waitingCharge *pool.Hold, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed {
		return nil, false, nil, errShuttingDown
	}

	x = s.openSessions[key]
	if x == nil && s.sessionsPerCredentials[key.withoutAddress()] >= maxAddressesPerCredentials {
		key.client = Client{Address: SharedAddress, Listener: key.client.Listener}
		x = s.openSessions[key]
	}

	if x == nil || !x.isReady() {
		waitingCharge, err = s.sessionOpener.chargeWaitingRequest(creds, key.realm)
		if err != nil {
			return nil, false, nil, err
		}
	}

	mustOpen = x == nil
	if mustOpen {
		x = &session{key: key, loginDone: make(chan struct{})}
		s.openSessions[key] = x
		s.sessionsPerCredentials[key.withoutAddress()]++
	}

	x.activeRequests++
	s.leaveIdle(x)
	return x, mustOpen, waitingCharge, nil
}

// release ends a request's use of a session.
func (s *sessionCache) release(x *session) {
	s.mu.Lock()
	defer s.mu.Unlock()

	x.activeRequests--
	switch {
	case x.activeRequests > 0:
		return
	case s.openSessions[x.key] != x || x.caller == nil:
		s.closeSession(x)
	default:
		s.enterIdle(x)
	}
}

// releaseFailed removes a failed session from the cache, and ends the calling request's use of it.
func (s *sessionCache) releaseFailed(x *session) {
	s.mu.Lock()
	s.removeFromCache(x)
	s.mu.Unlock()
	s.release(x)
}

// enterIdle caches x for the next request. s.mu is held.
func (s *sessionCache) enterIdle(x *session) {
	for !s.idleSlots.Take(x.caller.chargedTo, 1) {
		s.closeSession(s.sessionToEvict(x.caller.chargedTo))
	}

	s.idleSessions = append(s.idleSessions, x)
	x.isIdle = true

	if x.idleTimer == nil {
		x.idleTimer = time.AfterFunc(auth.BridgeIdleTimeout, func() { s.expireSession(x) })
	} else {
		x.idleTimer.Reset(auth.BridgeIdleTimeout)
	}
}

// sessionToEvict returns the session that has been idle the longest. It prefers the sessions of the
// user o, and then those of the same realm. s.mu is held.
func (s *sessionCache) sessionToEvict(o reserve.Owner) *session {
	i := slices.IndexFunc(s.idleSessions, func(x *session) bool { return x.caller.chargedTo == o })
	if i < 0 {
		i = slices.IndexFunc(s.idleSessions, func(x *session) bool { return x.caller.chargedTo.Realm == o.Realm })
	}
	return s.idleSessions[max(i, 0)]
}

// leaveIdle removes x from the idle sessions, if it is among them. s.mu is held.
func (s *sessionCache) leaveIdle(x *session) {
	if !x.isIdle {
		return
	}

	x.isIdle = false
	x.idleTimer.Stop()

	i := slices.Index(s.idleSessions, x)
	s.idleSessions = slices.Delete(s.idleSessions, i, i+1)
	s.idleSlots.Release(x.caller.chargedTo, 1)
}

// removeFromCache removes x from the cache without closing it, so that later requests do not use
// it. s.mu is held.
func (s *sessionCache) removeFromCache(x *session) {
	if s.openSessions[x.key] != x {
		return
	}

	delete(s.openSessions, x.key)
	key := x.key.withoutAddress()
	s.sessionsPerCredentials[key]--
	if s.sessionsPerCredentials[key] == 0 {
		delete(s.sessionsPerCredentials, key)
	}
}

// closeSession closes a session whose login has finished. s.mu is held.
func (s *sessionCache) closeSession(x *session) {
	s.leaveIdle(x)
	s.removeFromCache(x)

	switch {
	case x.caller == nil:
		return
	case s.isClosed:
		x.caller.Close()
	default:
		s.closingSessions.Go(x.caller.close)
	}
}

func (s *sessionCache) expireSession(x *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x.isIdle {
		s.closeSession(x)
	}
}

// invalidateAll ends each session as soon as it is unused, so that every later request logs in
// again.
func (s *sessionCache) invalidateAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.openSessions {
		s.removeFromCache(x)
		if x.activeRequests == 0 {
			s.closeSession(x)
		}
	}
}

func (s *sessionCache) close() {
	s.mu.Lock()
	for _, x := range s.openSessions {
		s.removeFromCache(x) // a session that is still logging in ends when it is released
		if x.isReady() {
			s.closeSession(x)
		}
	}
	s.isClosed = true
	s.mu.Unlock()

	s.closingSessions.Wait()
}
