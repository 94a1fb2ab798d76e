package bridge

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/web/pipe"
	"kleeblatt/internal/web/pool"
)

// maxConcurrentLogins limits the logins that run at the same time. A password login is expensive,
// because the node computes both the client's and the router's side of the proof. Further logins
// wait for up to defaultCallTimeout.
const maxConcurrentLogins = 256

// authenticatorLoginLifetime is how long requests may reuse a login that an authenticator has
// accepted. The node does not learn when the authenticator's service removes a user, so a busy
// client would otherwise never be checked again.
const authenticatorLoginLifetime = time.Minute

// passwordMethods are the methods that use a name and a secret, in the order in which they are
// tried. The router does not reveal which of them a user has.
var passwordMethods = []string{auth.MethodTicket, auth.MethodCRA, auth.MethodScram}

// sessionOpener opens the WAMP sessions of HTTP requests and event streams. It charges the
// resources of a login to the client's IP network, because the user is not known yet.
type sessionOpener struct {
	dial                 func(Client) (net.Conn, error)
	timeout              time.Duration // the time limit for the login attempt with each authentication method
	isTemplatedRealm     func(realm string) bool
	waitingRequestMemory *pool.Pool // the memory of the requests that wait for a login
	concurrentLogins     *pool.Pool // one slot for each running login, up to maxConcurrentLogins
}

// sessionConn is the connection of a session that has logged in.
type sessionConn struct {
	*pipe.Conn
	chargedTo       reserve.Owner // the realm and user to which the session's resources are charged
	maxMessageBytes int           // the largest message that the router accepts
	reusableUntil   time.Time     // when later requests must log in again; zero if never
}

func newSessionOpener(cfg *Config) *sessionOpener {
	const label = "bridge_logins"
	return &sessionOpener{
		dial:             cfg.Dial,
		timeout:          cfg.HelloTimeout,
		isTemplatedRealm: cfg.IsTemplatedRealm,
		waitingRequestMemory: pool.New(cfg.LoginBudgetBytes, pool.FullError{
			Label:     label,
			LimitText: pool.FormatMiB(cfg.LoginBudgetBytes) + " for requests that wait for a login",
		}),
		concurrentLogins: pool.New(maxConcurrentLogins, pool.FullError{
			Label:     label,
			LimitText: fmt.Sprintf("%d concurrent logins over HTTP", maxConcurrentLogins),
		}),
	}
}

// chargeWaitingRequest charges the memory of an HTTP request that is about to wait for a login. The
// caller releases the charge after the login.
func (o *sessionOpener) chargeWaitingRequest(creds credentials, realm string) (*pool.Hold, error) {
	return o.waitingRequestMemory.Take(pool.NetworkOwner(creds.client.Network, realm), creds.requestBytes)
}

// openSession waits until fewer than maxConcurrentLogins logins are running, and then logs in. The
// session's details show reportedClient as the client. The caller must have called
// chargeWaitingRequest.
func (o *sessionOpener) openSession(
	ctx context.Context,
	creds credentials,
	realm string,
	reportedClient Client,
) (*sessionConn, error) {
	waitCtx, cancel := context.WithTimeout(ctx, defaultCallTimeout)
	defer cancel()
	slot, err := o.concurrentLogins.WaitAndTake(waitCtx, pool.NetworkOwner(creds.client.Network, realm), 1)
	if err != nil {
		return nil, err
	}
	defer slot.Release()

	creds.client = reportedClient
	j, err := o.tryAuthMethods(ctx, creds, realm)
	if err == nil {
		return j, nil
	}

	a, isAbort := errors.AsType[*client.AbortError](err)
	if !isAbort {
		return nil, fmt.Errorf("%w: %w", errNoSession, err)
	}

	// The router sends no_such_realm both for an unknown realm and when limits.realms is reached.
	// If a template matches the realm, the cause is the limit, so a later attempt can succeed.
	if a.Reason == wamp.ErrNoSuchRealm && o.isTemplatedRealm != nil && o.isTemplatedRealm(realm) {
		return nil, realmLimitError{a}
	}
	return nil, err
}

// realmLimitError wraps the ABORT for a templated realm that the node cannot create now, because
// limits.realms is reached.
type realmLimitError struct{ error }

func (e realmLimitError) Unwrap() error { return e.error }

// tryAuthMethods tries each authentication method that the credentials allow, until one succeeds.
// If all fail, it prefers to return the error of an unavailable authenticator, which might have
// accepted the client. Otherwise it returns the first refusal by a method that the realm supports.
func (o *sessionOpener) tryAuthMethods(ctx context.Context, creds credentials, realm string) (*sessionConn, error) {
	dial := func(context.Context) (net.Conn, error) { return o.dial(creds.client) }
	cfg := client.Config{Dial: dial, Realm: realm, Serializer: wamp.JSON, Agent: wamp.BridgeAgent, NoReconnect: true}

	candidates := passwordMethods
	switch {
	case creds.secret == "" && creds.authID == "":
		return o.attemptLogin(ctx, cfg)
	case creds.authID == "":
		candidates = []string{auth.MethodTicket} // a token identifies its user
	}

	var refusal error
	for _, m := range candidates {
		cfg.Credentials = &auth.Credentials{Method: m, AuthID: creds.authID, Secret: auth.Secret(creds.secret)}
		j, err := o.attemptLogin(ctx, cfg)
		switch {
		case err == nil:
			return j, nil
		case client.HasURI(err, wamp.ErrAuthenticationFailed):
			refusal = err
		case !client.HasURI(err, wamp.ErrAuthenticationDenied) && !client.HasURI(err, wamp.ErrNoMatchingAuthMethod):
			return nil, err
		case refusal == nil || client.HasURI(refusal, wamp.ErrNoMatchingAuthMethod):
			refusal = err
		}
	}
	return nil, refusal
}

// attemptLogin makes one login attempt. The attempt continues if the HTTP client disconnects,
// because the router would still wait for the authenticator, and the login throttle must count a
// failure.
func (o *sessionOpener) attemptLogin(ctx context.Context, cfg client.Config) (*sessionConn, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), o.timeout)
	defer cancel()

	opener, err := client.NewBareSessionOpener(cfg)
	if err != nil {
		return nil, err
	}

	bare, err := opener.Open(ctx, 0, client.BareOptions{})
	if err != nil {
		return nil, err
	}

	d := bare.Detach()
	owner, ok := pool.UserOwner(wamp.JSON, d.Welcome, o.isTemplatedRealm)
	if !ok {
		d.Conn.Close()
		return nil, errors.New("bridge: the router sent a malformed WELCOME")
	}

	conn := &sessionConn{Conn: pipe.New(d.Conn, d.Unread), chargedTo: owner, maxMessageBytes: d.MaxMessageBytes}
	if isFromAuthenticator(d.Welcome) {
		conn.reusableUntil = time.Now().Add(authenticatorLoginLifetime)
	}
	return conn, nil
}

// isFromAuthenticator reports whether an authenticator has admitted the session that a WELCOME
// message opens.
func isFromAuthenticator(welcome []byte) bool {
	var p codec.Parser
	var m codec.Message
	var details codec.WelcomeDetails
	return p.Parse(wamp.JSON, welcome, &m) == nil && p.ParseWelcomeDetails(wamp.JSON, m.Dict, &details) == nil &&
		details.AuthProvider == auth.ProviderDynamic
}

func (c *sessionConn) isReusable() bool {
	return c.reusableUntil.IsZero() || time.Now().Before(c.reusableUntil)
}
