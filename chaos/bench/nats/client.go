package nats

import (
	"context"
	"errors"
	"sync"
)

// Client is a NATS client for scenarios, with subscription handlers and
// requests that take a context. It does not reconnect.
type Client struct {
	conn  *conn
	ended chan struct{} // closed when the reader has exited

	mu       sync.Mutex
	last     uint64
	handlers map[uint64]func(payload []byte)
	pongs    []chan struct{} // waiters for a PONG, in PING order
	err      error           // why the connection ended
}

// Subscription is an active subscription of a Client.
type Subscription struct {
	client *Client
	id     uint64
}

// errClosed is returned for requests whose connection has ended.
var errClosed = errors.New("the client is closed")

// Open connects to the first reachable server in urls. It tries each one once.
func Open(ctx context.Context, urls []string) (*Client, error) {
	err := errors.New("no server address was given")
	for _, u := range urls {
		var c *conn
		c, err = dial(ctx, u)
		if err == nil {
			k := &Client{conn: c, ended: make(chan struct{}), handlers: map[uint64]func([]byte){}}
			go k.run()
			return k, nil
		}
		if ctx.Err() != nil {
			break
		}
	}
	return nil, err
}

// URL returns the URL of the connected server.
func (c *Client) URL() string { return c.conn.url }

// run reads until the connection ends. Handlers run on its goroutine and must
// not block.
func (c *Client) run() {
	defer close(c.ended)
	for {
		w, err := c.conn.read()
		if err == nil && w == isError {
			err = c.conn.refusal()
		}
		c.mu.Lock()
		if err != nil {
			c.err = err
			c.mu.Unlock()
			c.conn.net.Close()
			return
		}
		var handle func([]byte)
		switch {
		case w == isMessage:
			handle = c.handlers[c.conn.msg.subscription]
		case len(c.pongs) > 0:
			close(c.pongs[0])
			c.pongs = c.pongs[1:]
		}
		c.mu.Unlock()
		if handle != nil {
			handle(c.conn.msg.payload)
		}
	}
}

// Subscribe returns once the server has processed the subscription. handle must
// not block or retain the payload.
func (c *Client) Subscribe(ctx context.Context, subject string, handle func(payload []byte)) (*Subscription, error) {
	c.mu.Lock()
	c.last++
	s := &Subscription{c, c.last}
	c.handlers[s.id] = handle
	c.mu.Unlock()
	err := c.ask(ctx, func(dst []byte) []byte { return appendSub(dst, subject, "", s.id) })
	if err != nil {
		s.forget()
		return nil, err
	}
	return s, nil
}

// Unsubscribe returns once the server has removed the subscription.
func (s *Subscription) Unsubscribe(ctx context.Context) error {
	s.forget()
	return s.client.ask(ctx, func(dst []byte) []byte { return appendUnsub(dst, s.id) })
}

func (s *Subscription) forget() {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	delete(s.client.handlers, s.id)
}

// Publish writes a message without waiting for the server to process it.
func (c *Client) Publish(_ context.Context, subject string, payload []byte) error {
	c.conn.gather(func(dst []byte) []byte { return appendPub(dst, subject, "", 0, payload) })
	return c.conn.flush()
}

// ask writes the output of build followed by a PING, and waits for the PONG.
func (c *Client) ask(ctx context.Context, build func(dst []byte) []byte) error {
	answered := make(chan struct{})
	c.mu.Lock() // keeps c.pongs in the same order as the PINGs
	c.pongs = append(c.pongs, answered)
	c.conn.gather(func(dst []byte) []byte { return append(build(dst), ping...) })
	c.mu.Unlock()
	if err := c.conn.flush(); err != nil {
		return err
	}
	select {
	case <-answered:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-c.ended:
		return errors.Join(errClosed, c.err)
	}
}

// Close closes the connection, and waits until no handler is running.
func (c *Client) Close() error {
	c.conn.net.Close()
	<-c.ended
	return nil
}
