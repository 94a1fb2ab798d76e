package baseline

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"kleeblatt/internal/client"
	"kleeblatt/internal/node"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// testTimeout bounds the wait for an expected event. No test asserts on timing.
const testTimeout = 30 * time.Second

// quiet is the election timeout in tests. It is long, so that a busy machine
// does not cause elections.
const quiet = 500 * time.Millisecond

// lab is an in-process cluster of baseline nodes. Clients use Unix sockets,
// whose addresses are known before the nodes listen.
type lab struct {
	t     *testing.T
	conf  Config
	dir   string
	nodes []*node.Node
	ends  []*replicator
	urls  map[int]string     // optional; replaces the Unix sockets of some nodes
	tune  func(*raft.Config) // optional; applied after the style's settings
	show  func(*replicator)  // optional; called before the node runs
}

func newLab(t *testing.T, c Config, count int) *lab {
	t.Helper()
	dir, err := os.MkdirTemp("", "kb")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	l := &lab{t: t, conf: c, dir: dir}
	for range count {
		l.add()
	}
	for _, n := range l.nodes {
		if err := n.WaitReady(testTimeout); err != nil {
			t.Fatal(err)
		}
	}
	return l
}

// add starts the next node.
func (l *lab) add() {
	l.t.Helper()
	l.nodes = append(l.nodes, nil)
	l.ends = append(l.ends, nil)
	gossip := ports.Address(l.t) // reused after a restart
	if i := len(l.nodes) - 1; i == 0 {
		l.start(i, gossip)
	} else {
		l.start(i, gossip, l.nodes[0].GossipAddr())
	}
}

// restart restarts a node on its old gossip address. The node joins the others,
// as in internal/testing/systems, because a node without --join bootstraps a cluster
// unless it is discovered within a second.
func (l *lab) restart(i int) {
	l.t.Helper()
	gossip := l.nodes[i].GossipAddr()
	l.nodes[i].Close()
	var others []string
	for j, n := range l.nodes {
		if j != i {
			others = append(others, n.GossipAddr())
		}
	}
	l.start(i, gossip, others...)
}

func (l *lab) start(i int, gossip string, others ...string) {
	l.t.Helper()
	words := []string{
		"--name", l.name(i), "--workers", "1", "--listen", l.url(i), "--admin", "off", "--gossip", gossip, "--link",
		"127.0.0.1:0",
	}
	for _, addr := range others {
		words = append(words, "--join", addr)
	}
	cfg, err := config.Parse(words)
	if err != nil {
		l.t.Fatal(err)
	}
	st, err := styleOf(l.conf.Tables)
	if err != nil {
		l.t.Fatal(err)
	}
	if st != nil {
		if st.etcd > 0 {
			st.etcd = quiet / etcdElection
		}
		was := st.tune
		st.tune = func(c *raft.Config) {
			was(c)
			c.HeartbeatTimeout = quiet
			c.ElectionTimeout = quiet
			c.LeaderLeaseTimeout = quiet
			if l.tune != nil {
				l.tune(c)
			}
		}
	}
	var n *node.Node
	if log := slog.New(slog.DiscardHandler); st == nil {
		n, err = Start(l.conf, cfg, log)
	} else {
		n, err = l.conf.start(st, cfg, log, func(r *replicator) {
			l.ends[i] = r
			if l.show != nil {
				l.show(r)
			}
		})
	}
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(n.Close)
	l.nodes[i] = n
}

func (l *lab) name(i int) string { return fmt.Sprintf("n%d", i) }

// servers returns the Raft configuration as one node sees it.
func (l *lab) servers(at int) []server { return l.ends[at].journal.servers() }

// voters waits until a node sees count voters and a leader.
func (l *lab) voters(at, count int) {
	l.t.Helper()
	l.eventually("enough voters", func() bool {
		n := 0
		for _, s := range l.servers(at) {
			if s.voter {
				n++
			}
		}
		return n == count && l.ends[at].journal.led()
	})
}

func (l *lab) url(i int) string { return cmp.Or(l.urls[i], fmt.Sprintf("unix://%s/n%d", l.dir, i)) }

// client connects to a node, and retries until the node admits it.
func (l *lab) client(i int) (c *client.Client) {
	l.t.Helper()
	l.eventually("a session", func() (ok bool) {
		c, ok = l.join(i)
		return ok
	})
	return c
}

// join makes one attempt to connect.
func (l *lab) join(i int) (*client.Client, bool) {
	l.t.Helper()
	c, err := client.Dial(ctx(l.t), client.Config{URLs: []string{l.url(i)}, NoReconnect: true})
	if err != nil {
		return nil, false
	}
	l.t.Cleanup(func() { c.Close() })
	return c, true
}

func ctx(t *testing.T) context.Context {
	c, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return c
}

// expectEvent subscribes on one node and publishes on another until an event
// arrives. It retries because the publisher's node may apply the subscription
// later.
func (l *lab) expectEvent(sub, pub int, topic string) {
	l.t.Helper()
	got := make(chan struct{}, 1)
	_, err := l.client(sub).Subscribe(ctx(l.t), topic, wamp.Exact, func(client.Event) {
		select {
		case got <- struct{}{}:
		default:
		}
	})
	if err != nil {
		l.t.Fatalf("SUBSCRIBE at n%d: %v", sub, err)
	}
	l.publishUntil(pub, topic, got)
}

func (l *lab) publishUntil(pub int, topic string, got <-chan struct{}) {
	l.t.Helper()
	p := l.client(pub)
	ctx, cancel := context.WithTimeout(l.t.Context(), testTimeout)
	defer cancel()
	if err := task.Resend(ctx, 20*time.Millisecond, got, func() error {
		_, err := p.Publish(ctx, topic, client.Payload{}, nil)
		return err
	}); err != nil {
		l.t.Fatalf("no event from n%d on topic %s: %v", pub, topic, err)
	}
}

// calls retries a call on the given node until it succeeds.
func (l *lab) calls(at int, procedure string) {
	l.t.Helper()
	c := l.client(at)
	l.eventually("a successful call", func() bool {
		_, err := c.Call(ctx(l.t), procedure, client.Payload{}, nil)
		return err == nil
	})
}

func (l *lab) eventually(what string, holds func() bool) {
	l.t.Helper()
	testutil.Eventually(l.t, testTimeout, 20*time.Millisecond, what, holds)
}

// overBoth runs a test with hashicorp/raft and with etcd/raft.
func overBoth(t *testing.T, test func(t *testing.T, tables string)) {
	t.Parallel()
	for _, tables := range []string{"raft-lan", "raft-etcd"} {
		t.Run(tables, func(t *testing.T) {
			t.Parallel()
			test(t, tables)
		})
	}
}

// The baselines route events and calls between nodes, and reject a second owner
// of a procedure.
func TestCluster(t *testing.T) {
	for _, tables := range []string{"gossip", "raft-lan", "raft-etcd", "raft-paper", "hybrid"} {
		t.Run(tables, func(t *testing.T) {
			t.Parallel()
			l := newLab(t, Config{Tables: tables, Voters: 3}, 3)
			l.expectEvent(1, 2, "over.here")
			l.expectEvent(0, 1, "over.there")
			if _, err := l.client(2).Register(ctx(t), "one.owner", nil, nothing); err != nil {
				t.Fatal(err)
			}
			l.calls(0, "one.owner")
			l.calls(1, "one.owner")
			if _, err := l.client(1).Register(ctx(t), "one.owner", nil, nothing); err == nil {
				t.Error("a second owner was accepted")
			}
		})
	}
}

// A subscriber that sets x_barrier receives an event that is published on
// another node right after SUBSCRIBED.
func TestBarrierOfClients(t *testing.T) {
	t.Parallel()
	l := newLab(t, Config{Tables: "raft-lan", Voters: 3}, 3)
	l.client(1)
	p := l.client(2)
	c, err := net.Dial("unix", strings.TrimPrefix(l.url(1), "unix://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(testTimeout))
	send := func(m string) { c.Write(appendFrame(nil, []byte(m))) }
	receive := func(kind string) {
		t.Helper()
		if b, err := readFrame(c); err != nil || !strings.HasPrefix(string(b), "["+kind+",") {
			t.Fatalf("got %s, %v, want message type %s", b, err, kind)
		}
	}
	c.Write([]byte{0x7f, 0xf1, 0, 0}) // RawSocket, JSON
	if _, err := io.ReadFull(c, make([]byte, 4)); err != nil {
		t.Fatal(err)
	}
	send(`[1,"realm1",{"roles":{"subscriber":{}}}]`)
	receive("2")
	for i := range 30 {
		topic := fmt.Sprintf("right.after.%d", i)
		send(fmt.Sprintf(`[32,%d,{"x_barrier":20000},%q]`, i+1, topic))
		receive("33")
		if _, err := p.Publish(ctx(t), topic, client.Payload{}, nil); err != nil {
			t.Fatal(err)
		}
		receive("36")
	}
}

// With raft-paper, no node admits clients while the gateway is down. With raft,
// logins do not depend on the log.
func TestConnectsWaitForTheLog(t *testing.T) {
	t.Parallel()
	for tables, lets := range map[string]bool{"raft-paper": false, "raft": true} {
		t.Run(tables, func(t *testing.T) {
			t.Parallel()
			l := newLab(t, Config{Tables: tables, Voters: 3, Bound: shortBound}, 3)
			l.client(1)
			l.nodes[0].Close()
			if _, ok := l.join(1); ok != lets {
				t.Errorf("client admitted: %v", ok)
			}
		})
	}
}
