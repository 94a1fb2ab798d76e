package baseline

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"kleeblatt/internal/cluster"
	"kleeblatt/internal/node"
	"kleeblatt/internal/node/config"
)

const usage = `usage: kleeblatt-chaos node [--tables KIND] [--voters 3|5] [--log HOST:PORT]
       [--log-advertise HOST:PORT] [--status HOST:PORT] [--one-way-delay D] [--require-leader] [OPTION]…

Runs one node with the options of "kleeblatt serve", but replicates subscriptions and registrations with
another protocol. A node without --join bootstraps the cluster.

The Raft log listens at --log, or on a free port of the --gossip host. The node advertises that address to
its peers, or --log-advertise if it is behind a proxy. With Raft, /settled?nodes=N on the --status address
returns 200 once a cluster of N nodes has a leader and all of its voters. --one-way-delay lengthens
the election timeout and the lease for distant nodes. With --require-leader, a Raft node without a leader
refuses new sessions, and soon ends the others.

`

// Config selects how a node replicates its routing tables.
type Config struct {
	Tables string        // "gossip" or a Raft variant; see the package comment
	Voters int           // 3 or 5
	Bound  time.Duration // how long a SUBSCRIBE or REGISTER waits to be committed; 0 means 5 s
	Status string        // host:port of the HTTP status endpoint; "" disables it
	Log    string        // host:port of the Raft listener; "" picks a free port on the gossip host
	Delay  time.Duration // the one-way delay between the nodes
	Told   string        // host:port advertised to peers; "" means the bound address

	// RequireLeader makes a node without a leader refuse and end sessions.
	RequireLeader bool
}

// Start starts a node with the replication that c selects.
func Start(c Config, cfg config.Config, log *slog.Logger) (*node.Node, error) {
	st, err := styleOf(c.Tables)
	if err != nil {
		return nil, err
	}
	if c.Voters != 3 && c.Voters != 5 {
		return nil, fmt.Errorf("--voters %d: must be 3 or 5", c.Voters)
	}
	if st == nil {
		return node.Start(cfg, log)
	}

	st.fitTimeouts(2 * c.Delay)
	return c.start(st, cfg, log, func(*replicator) {})
}

// start starts a Raft node. It calls show with the replicator before the node
// runs, for tests.
func (c Config) start(st *style, cfg config.Config, log *slog.Logger, show func(*replicator)) (*node.Node, error) {
	if c.Bound == 0 {
		c.Bound = proposeTimeout
	}
	var g *gate
	if st.sessions {
		g = newGate(&cfg)
	}

	var f *front
	if c.RequireLeader {
		var err error
		f, err = openFront(&cfg)
		if err != nil {
			return nil, err
		}
	}

	var r *replicator
	n, err := node.StartWith(cfg, log, node.Options{
		Replicator: func(rc cluster.ReplicatorConfig) (_ cluster.Replicator, tag string, err error) {
			r, tag, err = newReplicator(c, *st, rc)
			if err != nil {
				return nil, "", err
			}
			show(r)
			return r, tag, nil
		},
	})
	if err != nil {
		if f != nil {
			f.Close()
		}
		return nil, err
	}

	if g != nil {
		r.journal.keep(func(ctx context.Context) { g.keep(ctx, n, r) })
	}
	if f != nil {
		f.hasLeader = r.journal.led
		r.journal.keep(func(ctx context.Context) { f.serve(ctx, n, st.electionTimeout()) })
	}
	return n, nil
}

func newReplicator(c Config, st style, rc cluster.ReplicatorConfig) (*replicator, string, error) {
	at, err := c.logAddress(rc.GossipAddr)
	if err != nil {
		return nil, "", err
	}
	l, err := openLibrary(at, c.Told, rc.Name, rc.Epoch, rc.StartsNewCluster, st, rc.Log)
	if err != nil {
		return nil, "", err
	}
	r := &replicator{
		name: rc.Name, epoch: rc.Epoch, window: maxInFlight, batch: maxBatch, host: rc.Host, log: rc.Log,
		bound: c.Bound, style: st,
		bootstraps: rc.StartsNewCluster, voters: c.Voters, journal: l, leases: newLeases(st.lease),
		table: newTable(), members: map[string]member{}, shown: map[string]bool{}, flood: map[string]int{},
		want:      map[string]struct{}{},
		witnesses: map[string]*witness{}, queries: map[string]query{}, started: time.Now(),
	}
	if st.gateway {
		r.window = 1
		r.batch = paperBatch
	}
	l.attach(hooks{
		onLoop: rc.Host.Do, onCommit: r.committed, reset: r.reset, retry: r.retry, table: func() *table {
			return r.table
		}, asked: r.asked,
	})
	if err := l.start(); err != nil {
		return nil, "", err
	}
	l.keep(r.tickAll)
	if c.Status != "" {
		if err := serveStatus(l, c.Status, c.Voters); err != nil {
			l.close()
			return nil, "", err
		}
	}
	return r, l.where().tag(), nil
}

// logAddress validates the address flags and returns the listen address for
// Raft.
func (c *Config) logAddress(gossip string) (string, error) {
	switch {
	case c.Told != "" && !dialable(c.Told):
		return "", fmt.Errorf("--log-advertise %q: must be a host and port that peers can dial", c.Told)
	case c.Log != "" && c.Told == "" && !dialable(c.Log):
		return "", fmt.Errorf("--log %q: use an address that peers can dial, or set --log-advertise", c.Log)
	case c.Log != "":
		return c.Log, nil
	case !dialable(gossip):
		return "", fmt.Errorf("--gossip %q: --tables %s needs an address that peers can dial; use one, or set --log",
			gossip, c.Tables)
	}
	host, _, _ := net.SplitHostPort(gossip)
	return net.JoinHostPort(host, "0"), nil
}

// dialable reports whether addr names a specific host. Port 0, which selects a
// free port, is allowed.
func dialable(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	ip := net.ParseIP(host)
	return err == nil && host != "" && (ip == nil || !ip.IsUnspecified())
}

// tickAll runs tick on the cluster loop periodically until ctx ends.
func (r *replicator) tickAll(ctx context.Context) {
	t := time.NewTicker(tickEvery)
	defer t.Stop()
	for {
		select {
		case now := <-t.C:
			r.host.Do(func() { r.tick(now) })
		case <-ctx.Done():
			return
		}
	}
}

// Node implements "kleeblatt-chaos node". It runs a node until it is
// interrupted, and returns the exit status.
func Node(words []string, out, stderr io.Writer) int {
	c := Config{Tables: "raft", Voters: 3}
	rest, err := c.parseFlags(words)
	var cfg config.Config
	if err == nil {
		cfg, err = config.Parse(rest)
	}
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(out, usage)
		for _, name := range styleNames() {
			about := "kleeblatt's own gossip replication"
			if st, _ := styleOf(name); st != nil {
				about = st.about
			}
			fmt.Fprintf(out, "  --tables %-12s %s\n", name, about)
		}
		return 0
	case err != nil:
		fmt.Fprintln(stderr, err)
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	log := slog.New(slog.NewJSONHandler(stderr, &slog.HandlerOptions{Level: cfg.LogLevel}))
	n, err := Start(c, cfg, log)
	if err == nil {
		err = n.Serve(ctx)
	}
	if err != nil {
		fmt.Fprintln(stderr, err)
		return 1
	}
	return 0
}

// parseFlags stores the baseline's flags in c, and returns the remaining
// arguments for the node.
func (c *Config) parseFlags(words []string) (rest []string, err error) {
	voters := strconv.Itoa(c.Voters)
	delay := c.Delay.String()
	own := map[string]*string{
		"--tables": &c.Tables, "--voters": &voters, "--status": &c.Status, "--log": &c.Log, "--log-advertise": &c.Told,
		"--one-way-delay": &delay,
	}
	for i := 0; i < len(words); i++ {
		if words[i] == "--require-leader" {
			c.RequireLeader = true
			continue
		}

		name, value, joined := strings.Cut(words[i], "=")
		to := own[name]
		if to == nil {
			rest = append(rest, words[i])
			continue
		}
		if !joined {
			i++
			if i == len(words) {
				return nil, fmt.Errorf("%s needs a value", name)
			}
			value = words[i]
		}
		*to = value
	}
	c.Voters, err = strconv.Atoi(voters)
	if err != nil {
		return nil, fmt.Errorf("--voters %s: must be 3 or 5", voters)
	}
	c.Delay, err = time.ParseDuration(delay)
	if err != nil {
		return nil, fmt.Errorf("--one-way-delay %s: must be a duration, such as 40ms", delay)
	}
	return rest, nil
}
