package app

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"sync/atomic"
	"time"

	"kleeblatt/internal/testing/task"
)

// browserPingInterval is how often an idle kleeblatt.js pings with its default silenceTimeout (transport/js/src/liveness.ts).
const browserPingInterval = 4 * time.Second

// openIdlePages connects pages to the first node, through a proxy that counts their bytes.
func (g *Generator) openIdlePages(ctx context.Context) (int, error) {
	address, err := url.Parse(g.cfg.URLs[0])
	if err != nil {
		return 0, err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	g.proxy.Add(countingListener{listener, &g.proxiedBytes}, "server", address.Host)
	address.Host = listener.Addr().String()
	return connect(g.idlePages, func(i int) (idlePage, error) {
		return g.server.openIdlePage(ctx, address.String(), user{name: fmt.Sprint("idle", i)})
	})
}

// stayIdle spreads the ticks of the pages evenly over the idle time.
func (g *Generator) stayIdle(ctx context.Context) (n int, err error) {
	start, spacing := time.Now(), browserPingInterval/time.Duration(len(g.idlePages))
	for due := time.Duration(0); due < g.cfg.IdleTime; due += spacing {
		if err := task.Pause(ctx, due-time.Since(start)); err != nil {
			return n, err
		}
		if err := g.idlePages[n%len(g.idlePages)].tick(ctx); err != nil {
			return n, err
		}
		n++
	}
	return n, task.Pause(ctx, g.cfg.IdleTime-time.Since(start))
}

// countingListener counts the bytes of its connections, in both directions.
type countingListener struct {
	net.Listener
	bytes *atomic.Int64
}

func (l countingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return countingConn{conn, l.bytes}, err
}

type countingConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c countingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.bytes.Add(int64(n))
	return n, err
}

func (c countingConn) Write(p []byte) (int, error) {
	c.bytes.Add(int64(len(p)))
	return c.Conn.Write(p)
}

// CloseWrite lets the proxy forward the end of a connection.
func (c countingConn) CloseWrite() error { return c.Conn.(*net.TCPConn).CloseWrite() }
