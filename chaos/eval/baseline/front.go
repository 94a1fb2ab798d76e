package baseline

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"time"

	"kleeblatt/internal/node"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/faultproxy"
	"kleeblatt/internal/testing/task"
)

// maxLeaderlessChecks is the number of election timeouts after which a node without a leader ends
// its sessions. It is that of etcd, and lets sessions outlast an ordinary election.
const maxLeaderlessChecks = 3

// front is the client port of a node with --require-leader. It forwards connections to the node
// while that has a leader.
type front struct {
	net.Listener
	hasLeader func() bool
}

// openFront listens on the node's client port, and moves the node's own listener to a free port.
func openFront(cfg *config.Config) (*front, error) {
	if len(cfg.Listen) != 1 || cfg.Listen[0].Scheme != "ws" {
		return nil, errors.New("--require-leader needs exactly one --listen, with a ws:// URL")
	}

	inner := cfg.Listen[0]
	listener, err := net.Listen("tcp", inner.Addr)
	if err != nil {
		return nil, fmt.Errorf("--listen: %w", err)
	}

	host, _, _ := net.SplitHostPort(inner.Addr) // Listen has accepted it
	inner.Addr = net.JoinHostPort(host, "0")
	inner.URL = "ws://" + inner.Addr + inner.Path
	cfg.Listen = []config.Listener{inner}
	return &front{Listener: listener}, nil
}

// Accept returns the next connection that arrives while the node has a leader. It closes the others.
func (f *front) Accept() (net.Conn, error) {
	for {
		c, err := f.Listener.Accept()
		if err != nil || f.hasLeader() {
			return c, err
		}
		c.Close()
	}
}

// serve forwards connections to the node until ctx ends.
func (f *front) serve(ctx context.Context, n *node.Node, electionTimeout time.Duration) {
	defer f.Close()
	select {
	case <-n.Opened():
	case <-ctx.Done():
		return
	}

	inner, _ := url.Parse(n.URLs()[0]) // the node has formatted it
	proxy := faultproxy.New(nil)
	defer proxy.Close()
	proxy.Add(f, "node", inner.Host)

	leaderlessChecks := 0
	for task.Pause(ctx, electionTimeout) == nil {
		leaderlessChecks++
		if f.hasLeader() {
			leaderlessChecks = 0
		}

		if leaderlessChecks >= maxLeaderlessChecks {
			lift := proxy.Refuse(faultproxy.All) // ends the open connections
			lift()
		}
	}
}
