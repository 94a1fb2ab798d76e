package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/resume"
	"kleeblatt/internal/wamp"
)

const (
	// DefaultRealm is joined where Config names none.
	DefaultRealm = "realm1"
	// DefaultSilenceTimeout is the Config.SilenceTimeout of applications and command line tools.
	DefaultSilenceTimeout = 9 * time.Second
	// patientSilenceTimeout applies where Config sets none.
	patientSilenceTimeout = 30 * time.Second
	// invocationsMax bounds the handlers that run at a time; further invocations are answered with wamp.error.unavailable.
	invocationsMax = 1024
	// goodbyeTimeout is how long Close waits for the router's GOODBYE.
	goodbyeTimeout = time.Second
)

// Config says whom to talk to and how. URLs is required, all else has a default.
type Config struct {
	URLs       []string        // ws, wss, rs, rss, quic, unix; tried in this order
	Realm      string          // DefaultRealm
	Serializer wamp.Serializer // wamp.JSON
	TLS        *tls.Config     // of wss, rss and quic; nil: the system's roots
	Agent      string          // HELLO.Details.agent
	AuthID     string          // HELLO.Details.authid
	Proof      *auth.Proof     // how it proves who it is; nil: not at all
	// Compression is offered on WebSocket connections.
	Compression Compression
	// Prove, if set, takes the place of Proof. It is called for each connection, and before a token expires (renew.go).
	Prove func(ctx context.Context) (*auth.Proof, error)
	// ProveTimeout bounds one call of Prove; 0: no limit. An error that wraps ErrSignedOut ends the client.
	ProveTimeout time.Duration
	// SilenceTimeout is the time within which the client leaves a router that sends nothing; 0: 30 s.
	SilenceTimeout time.Duration
	// Dial, if set, makes the connection in place of URLs, which may be empty then; RawSocket is spoken over it.
	Dial func(ctx context.Context) (net.Conn, error)
	// Wait makes Dial wait for a router to appear instead of failing when none of the URLs answers.
	Wait bool
	// Once ends the client with its first session instead of dialing again.
	Once bool
	// Barrier is how long the answer to SUBSCRIBE may wait for all nodes to know of it (options.x_barrier); 0: not at all.
	Barrier time.Duration
	// Continue is for clients of applications. The client goes to another of the URLs when its node says that it is about to
	// leave, while that one still delivers. After a switch it takes its procedures from its earlier session.
	Continue bool
	// Notify, if set, is told of what happens to the connection and the wishes. It is called on the client's goroutines, one
	// call at a time, and must not call the client. With InOrder it is called like the handlers of events and among them,
	// in the order in which everything has happened, and may call the client.
	Notify  func(Notice)
	InOrder bool

	trunks        *trunks       // of newClient
	stableSession time.Duration // 0: the constant
}

// Client is a WAMP client that outlives its connections. All methods may be called by any goroutine.
type Client struct {
	cfg       Config
	endpoints []endpoint
	ctx       context.Context // ends with Close
	cancel    context.CancelCauseFunc
	born      time.Time
	queue     *queue
	slots     chan struct{} // one for each running invocation handler
	done      sync.WaitGroup
	noticeMu  sync.Mutex
	owner     string // x_owner of the client's registrations
	stream    string // of its x_once publications

	mu       sync.Mutex
	cur      *session      // nil while there is none
	up       chan struct{} // closed while cur is set
	sessions []*session    // cur, and those that a drain has left behind
	home     string        // where all wishes were fulfilled last
	kept     resume.Subscriber[*Subscription]
	gaps     []Gap    // not yet reported in a notice
	deferred []func() // run by unlock
	subs     []*Subscription
	regs     []*Registration
	rooms    []*Room
	closing  bool   // Close was called: the present session is the last
	joins    uint64 // sessions so far

	shortSessions int    // in a row
	roomJoins     uint64 // SUBSCRIBEs with x_member so far

	once     resume.Publisher[*oncePublication]
	flushing chan struct{} // closed when publishing may continue after a planned move; nil: it may

	// keptOrder is held from accepting a kept event until it is queued, so that a replay cannot overtake it. It is locked
	// before mu.
	keptOrder sync.Mutex

	moving atomic.Int32 // drains that may bring an event twice
	memory memory
	held   atomic.Int64 // bytes of events that wait for the end of a switch

	strays atomic.Uint64
}

// Dial connects to the first of the URLs that answers and joins the realm. It returns when the session is established, or with the
// first URL's error. ctx bounds Dial alone.
func Dial(ctx context.Context, cfg Config) (*Client, error) {
	c, err := newClient(cfg)
	if err != nil {
		return nil, err
	}
	c.done.Go(c.dispatch)
	s, err := c.connect(ctx, 0, cfg.Wait)
	if err != nil {
		c.cancel(ErrClosed)
		c.done.Wait()
		return nil, err
	}
	c.begin(s)
	c.done.Go(func() { c.carry(s) })
	return c, nil
}

func newClient(cfg Config) (*Client, error) {
	if cfg.Dial != nil {
		cfg.URLs = nil
	} else if len(cfg.URLs) == 0 {
		return nil, errors.New("no URL given")
	}
	if cfg.Realm == "" {
		cfg.Realm = DefaultRealm
	}
	if cfg.Serializer == 0 {
		cfg.Serializer = wamp.JSON
	}
	if cfg.SilenceTimeout <= 0 {
		cfg.SilenceTimeout = patientSilenceTimeout
	}
	if cfg.stableSession == 0 {
		cfg.stableSession = stableSession
	}
	cfg.trunks = newTrunks()
	c := &Client{
		cfg:    cfg,
		born:   time.Now(),
		owner:  newSecret(),
		stream: newSecret(),
		queue:  newQueue(),
		slots:  make(chan struct{}, invocationsMax),
		up:     make(chan struct{}),
	}
	if cfg.Dial != nil {
		c.endpoints = []endpoint{{url: "pipe"}}
	}
	for _, u := range cfg.URLs {
		e, err := parseEndpoint(u)
		if err != nil {
			return nil, err
		}
		c.endpoints = append(c.endpoints, e)
	}
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	return c, nil
}

// Close leaves the realm, closes the connection and waits for the client's goroutines, running handlers included.
func (c *Client) Close() error {
	c.mu.Lock()
	sessions, again := slices.Clone(c.sessions), c.closing
	c.closing = true
	c.mu.Unlock()
	if !again {
		var left sync.WaitGroup
		for _, s := range sessions {
			left.Go(func() { s.leave(goodbyeTimeout) })
		}
		left.Wait()
	}
	c.cancel(ErrClosed)
	c.done.Wait()
	c.cfg.trunks.leaving.Wait()
	return nil
}

// Done is closed when the client has ended: after Close or ErrSignedOut, or with Config.Once after its only session.
func (c *Client) Done() <-chan struct{} { return c.ctx.Done() }

// Err returns why the client has ended, or nil before Done is closed.
func (c *Client) Err() error { return context.Cause(c.ctx) }

// URL is where the client is connected now, "" while it is not.
func (c *Client) URL() string {
	if s := c.current(); s != nil {
		return s.url
	}
	return ""
}

// Session is the id of the present session, 0 while there is none.
func (c *Client) Session() uint64 {
	if s := c.current(); s != nil {
		return s.id
	}
	return 0
}

// Strays is how many answers have come to nothing that waits for one: each request gets one final answer, so a router sends none.
func (c *Client) Strays() uint64 { return c.strays.Load() }

func (c *Client) current() *session {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cur
}

// await returns the present session, or waits for the next one.
func (c *Client) await(ctx context.Context) (*session, error) {
	if s := c.current(); s != nil {
		return s, nil
	}
	defer c.queue.asking()()
	for {
		c.mu.Lock()
		s, up := c.cur, c.up
		c.mu.Unlock()
		if s != nil {
			return s, nil
		}
		select {
		case <-up:
		case <-ctx.Done():
			return nil, fmt.Errorf("no connection: %w", context.Cause(ctx))
		case <-c.ctx.Done():
			return nil, context.Cause(c.ctx)
		}
	}
}

// dispatch runs the handlers of events, one after the other.
func (c *Client) dispatch() {
	defer context.AfterFunc(c.ctx, c.queue.close)()
	for {
		run, ok := c.queue.take()
		if !ok {
			break
		}
		run()
	}
	if err := c.Err(); errors.Is(err, ErrSignedOut) {
		c.notifyNow(Notice{Kind: SignedOut, Err: err})
	}
}
