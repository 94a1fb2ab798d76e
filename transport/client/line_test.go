package client_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/node"
	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/transport/client"
)

// startNode starts a node of the test's own with the given configuration.
func startNode(t *testing.T, configuration string) *node.Node {
	t.Helper()
	file := testutil.TempFile(t, "k.yaml", configuration)
	return nodetest.Start(t, "--config", file,
		"--admin", "off", "--gossip", "off", "--workers", "1", "--listen", "ws://127.0.0.1:0/ws")
}

// line is the network between a client and a node, which a test can take down.
type line struct {
	node *node.Node

	mu     sync.Mutex
	conn   net.Conn
	isDown bool
}

func (l *line) connect(context.Context) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isDown {
		return nil, errors.New("the line is down")
	}

	var err error
	l.conn, err = l.node.Dial()
	return l.conn, err
}

func (l *line) setDown(down bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isDown = down
	if down && l.conn != nil {
		l.conn.Close()
	}
}

// cut closes the connection, and lets the client reconnect.
func (l *line) cut() {
	l.setDown(true)
	l.setDown(false)
}

// dial connects a client over the line. Its pauses before retries are short, unless timers
// specifies them.
func (l *line) dial(t *testing.T, o client.Options, timers engine.Timers) *client.Client {
	t.Helper()
	o.Connect = l.connect
	if timers.MaxBackoff == 0 {
		timers.MaxBackoff = 5 * time.Millisecond
	}

	c, err := client.Dial(engine.WithTimers(patient(t), timers), nil, &o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// noticesOf returns a function for Options.Notify that passes the notices of one kind to a channel.
func noticesOf(kind client.NoticeKind) (func(client.Notice), chan client.Notice) {
	notices := make(chan client.Notice, 1000)
	return func(n client.Notice) {
		if n.Kind == kind {
			notices <- n
		}
	}, notices
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func hasURI(err error, uri string) bool { return errors.Is(err, &client.Error{URI: uri}) }

// mentions reports whether err is an error whose message contains text.
func mentions(err error, text string) bool { return err != nil && strings.Contains(err.Error(), text) }
