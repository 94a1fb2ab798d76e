package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

const (
	// DefaultRealm is joined where Config names none.
	DefaultRealm = "realm1"
	// backoffMin and backoffMax bound the pause after all URLs have failed: short enough that a restarted node is found at
	// once, long enough that a thousand clients of a dead cluster are no load. Half of each pause is random.
	backoffMin = 50 * time.Millisecond
	backoffMax = 2 * time.Second
	// pingInterval is how often a silent router is asked for a sign of life; one that stays silent for three of them is given up.
	// With kept topics it is keptInterval: their events are kept for 30 s after the client was last there.
	pingInterval = 10 * time.Second
	keptInterval = 3 * time.Second
	silentPings  = 3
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
	// Prove, if set, takes the place of Proof. It is asked for each connection, since a token is not valid for ever.
	Prove func(ctx context.Context) (*auth.Proof, error)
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

	trunks *trunks // of newClient
}

// NoticeKind says what a Notice is about.
type NoticeKind uint8

const (
	Connected  NoticeKind = iota + 1 // URL, Session
	Lost                             // URL, Err: the session ended; the client dials again unless it is closed or Once
	Unreached                        // URL, Err: dialing failed
	Subscribed                       // Name, URL: also after a reconnect
	Registered                       // Name, URL: also after a reconnect
	Refused                          // Name, URL, Err: a repetition after a reconnect was refused; it is tried again
	Revoked                          // Name, URL, Err: the router took it back; it is not tried again
	Continued                        // URL, Session, From, Late, Missing: all wishes have been said to a new session
)

// Notice is one event of a client's life.
type Notice struct {
	Kind    NoticeKind
	URL     string
	Session uint64
	Name    string // topic or procedure
	Err     error

	From    string   // the URL at which the client was before
	Late    int      // events of kept topics that were published while the client was between both
	Missing []string // kept topics of which events may be missing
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

	mu       sync.Mutex
	cur      *session      // nil while there is none
	up       chan struct{} // closed while cur is set
	sessions []*session    // cur, and those that a drain has left behind
	home     string        // where all wishes were fulfilled last
	ids      []uint64      // of the latest sessions, idsMax at most: the router leaves out what they have published
	subs     []*Subscription
	regs     []*Registration
	closing  bool // Close was called: the present session is the last

	flows  atomic.Uint64 // numbers of flows
	keeps  atomic.Bool   // a topic is kept, or was
	moving atomic.Int32  // drains that may bring an event twice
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
	cfg.trunks = newTrunks()
	c := &Client{
		cfg:   cfg,
		born:  time.Now(),
		queue: newQueue(),
		slots: make(chan struct{}, invocationsMax),
		up:    make(chan struct{}),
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

// Done is closed when the client has ended: after Close, or with Config.Once after its only session.
func (c *Client) Done() <-chan struct{} { return c.ctx.Done() }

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

// carry reads one session after the other, until the client ends or a session has been replaced by another carrier's.
func (c *Client) carry(s *session) {
	for {
		err := s.run()
		if s.replaced {
			return
		}
		if c.over() {
			break
		}
		c.notify(Notice{Kind: Lost, URL: s.url, Session: s.id, Err: err})
		if c.cfg.Once {
			c.cancel(err)
			return
		}
		next, err := c.connect(c.ctx, s.at+1, true)
		if err != nil {
			break
		}
		c.begin(next)
		s = next
	}
	// Everything ends with the last carrier, so that a client that was Once leaves nothing waiting.
	c.cancel(ErrClosed)
}

// over reports whether the client wants no other session.
func (c *Client) over() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closing || c.ctx.Err() != nil
}

// begin makes s the present session, where there is none, and says the client's wishes to it.
func (c *Client) begin(s *session) {
	regs, _ := c.enter(nil, s)
	c.notify(Notice{Kind: Connected, URL: s.url, Session: s.id})
	s.heed()
	if s.passage != nil {
		s.restore(regs)
	}
}

// connect tries the endpoints from at on, once around or, when patient, until ctx ends, with a growing pause after each round.
// A node that is leaving is left out.
func (c *Client) connect(ctx context.Context, at int, patient bool) (*session, error) {
	ctx, stop := merge(ctx, c.ctx)
	defer stop()
	pause := backoffMin
	for {
		var firstErr error
		for k := range c.endpoints {
			i := (at + k) % len(c.endpoints)
			if c.leaves(i) {
				continue
			}
			s, err := c.open(ctx, i)
			if err == nil {
				return s, nil
			}
			if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
			err = fmt.Errorf("%s: %w", c.endpoints[i].url, err)
			c.notify(Notice{Kind: Unreached, URL: c.endpoints[i].url, Err: err})
			if firstErr == nil || permanent(err) {
				firstErr = err
			}
		}
		// A realm that an established client had may be missing for a moment where a node starts; one that a new client
		// asks for is more likely a mistake.
		if !patient || permanent(firstErr) && !c.established() {
			return nil, firstErr
		}
		select {
		case <-time.After(pause/2 + rand.N(pause/2)):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		pause = min(2*pause, backoffMax)
	}
}

// merge is a context that ends with either.
func merge(a, b context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(a)
	stop := context.AfterFunc(b, func() { cancel(context.Cause(b)) })
	return ctx, func() { stop(); cancel(nil) }
}

// established reports whether the client has had a session.
func (c *Client) established() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.home != ""
}

// leaves reports whether endpoint i is that of a node that is about to leave, and still has a session of the client. An only
// one may be a balancer's, and lead to another node.
func (c *Client) leaves(i int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.endpoints) > 1 && slices.ContainsFunc(c.sessions, func(s *session) bool { return s.leaving && s.at == i })
}

// enter makes s the present session in place of old, if that still is the present one. From then on new wishes find s
// themselves. It notes those that have to be said to it, and returns the registrations.
func (c *Client) enter(old, s *session) (regs []*Registration, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cur != old || old != nil && c.closing {
		return nil, false
	}
	if c.home == "" {
		c.home = s.url // the first session: there are no wishes yet
	} else {
		s.passage = newPassage(s, slices.Clone(c.subs), c.regs)
	}
	if old == nil {
		close(c.up)
	} else {
		old.replaced = true
	}
	c.cur = s
	c.sessions = append(c.sessions, s)
	return slices.Clone(c.regs), true
}

// withdraw ends the time of a session.
func (c *Client) withdraw(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sessions = slices.DeleteFunc(c.sessions, func(o *session) bool { return o == s })
	if c.cur == s {
		c.cur = nil
		c.up = make(chan struct{})
	}
}

func (c *Client) notify(n Notice) {
	if c.cfg.Notify == nil {
		return
	}
	if c.cfg.InOrder {
		c.queue.note(func() { c.cfg.Notify(n) })
		return
	}
	c.noticeMu.Lock()
	defer c.noticeMu.Unlock()
	c.cfg.Notify(n)
}

// InOrder has the dispatcher run a notice of the user's own, behind all that has happened before. It does not wait.
func (c *Client) InOrder(notice func()) { c.queue.note(notice) }

// dispatch runs the handlers of events, one after the other.
func (c *Client) dispatch() {
	defer context.AfterFunc(c.ctx, c.queue.close)()
	for {
		run, ok := c.queue.take()
		if !ok {
			return
		}
		run()
	}
}
