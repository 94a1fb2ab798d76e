package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"time"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// Options say how a client joins. The zero value joins the realm "realm1" anonymously.
type Options struct {
	// Realm is where the client joins, "realm1" if it is empty.
	Realm string
	// Login is who the client is.
	Login Login
	// TLS is for the URLs that begin with wss, rss and quic: the authorities that sign the nodes' certificates, and
	// the client's own certificate if it has one. Without it the system's authorities count.
	TLS *tls.Config
	// Serializer is how messages are written. Programs with different ones understand each other.
	Serializer Serializer
	// Agent is a name for the program, which operators see.
	Agent string
	// Wait lets Dial try until a node lets the client in. Without it Dial fails if none of the URLs leads to one.
	Wait bool
	// Notify is told what happens to the client. Like the handlers of events it is called for one thing after the
	// other, in their order, and may call the client.
	Notify func(Notice)
	// Connect makes the connection in place of the URLs, for instance to a node in the same program.
	Connect func(ctx context.Context) (net.Conn, error)
	// SilenceTimeout is the time within which the client leaves a node that sends nothing and does not respond to pings.
	// The default is 9 s. A large message that is still being transferred is not silence.
	SilenceTimeout time.Duration
	// TokenTimeout bounds one call of the function given to [Token]. The default is 10 s, and a negative value means no
	// limit.
	TokenTimeout time.Duration
}

const defaultTokenTimeout = 10 * time.Second

// Serializer is how messages are written.
type Serializer uint8

const (
	JSON Serializer = iota
	MsgPack
	CBOR
)

var serializers = [...]wamp.Serializer{JSON: wamp.JSON, MsgPack: wamp.MsgPack, CBOR: wamp.CBOR}

// Client is a client of a cluster. It goes on at another node when it loses its own one. Any goroutine may call its
// methods.
type Client struct {
	engine *engine.Client
	notify func(Notice) // Options.Notify
}

// Dial connects to the first of the URLs that answers, and joins. A URL looks like one of these:
//
//	ws://HOST:PORT/ws     wss://HOST:PORT/ws     WebSocket
//	rs://HOST:PORT        rss://HOST:PORT        RawSocket
//	quic://HOST:PORT                             QUIC
//	unix:///PATH/OF/SOCKET
//
// The other URLs are where the client goes on when it loses its node. ctx bounds Dial alone; the client lasts until
// Close. Options may be nil.
func Dial(ctx context.Context, urls []string, o *Options) (*Client, error) {
	if o == nil {
		o = &Options{}
	}
	if int(o.Serializer) >= len(serializers) {
		return nil, errors.New("client: Options.Serializer has to be JSON, MsgPack or CBOR")
	}
	if o.SilenceTimeout < 0 {
		return nil, errors.New("client: Options.SilenceTimeout cannot be negative; leave it 0 for the default")
	}
	cfg := engine.Config{
		URLs: urls, Realm: o.Realm, Serializer: serializers[o.Serializer], TLS: o.TLS, Agent: o.Agent, Prove: o.Login.prove,
		Dial: o.Connect, Wait: o.Wait, Continue: true, InOrder: true,
		SilenceTimeout: cmp.Or(o.SilenceTimeout, engine.DefaultSilenceTimeout), ProveTimeout: cmp.Or(o.TokenTimeout, defaultTokenTimeout),
	}
	if cfg.Agent == "" {
		cfg.Agent = "kleeblatt-go"
	}
	cfg.Notify = logNotice
	if o.Notify != nil {
		cfg.Notify = func(n engine.Notice) { o.Notify(notice(n)) }
	}
	c, err := engine.Dial(ctx, cfg)
	if err != nil {
		return nil, translate(err)
	}
	return &Client{c, o.Notify}, nil
}

// Close leaves the realm and waits until the client's handlers have ended, so no handler may call it. Events that have
// come and were not handled are dropped.
func (c *Client) Close() error { return c.engine.Close() }

// Done returns a channel that is closed when the client has ended, by Close or by [ErrSignedOut].
func (c *Client) Done() <-chan struct{} { return c.engine.Done() }

// Err returns why the client has ended, or nil while it has not.
func (c *Client) Err() error { return c.engine.Err() }

// URL is the URL of the node that the client is connected to, "" while it looks for one.
func (c *Client) URL() string { return c.engine.URL() }

// Session is the id of the present session, 0 while there is none. It changes when the client goes to another node.
func (c *Client) Session() uint64 { return c.engine.Session() }
