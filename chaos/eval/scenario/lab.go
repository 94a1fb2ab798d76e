package scenario

import (
	"context"
	cryptorand "crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"kleeblatt/chaos/faults/netlab"
	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

// lab is the state of one run.
type lab struct {
	cell       Cell
	system     *systems.System
	cluster    *systems.Cluster
	net        *network
	raw        *raw.Writer
	home       string
	adminToken string    // in adminTokenFile
	began      time.Time // the start of the load, or of the run until the load starts
	wg         sync.WaitGroup

	mu       sync.Mutex
	reported map[int]bool // the clients that finished their work
	clients  int          // the number of clients that must report
}

// adminTokenFile is in the run's directory. A scenario that needs the nodes' profiles names it in
// its options.
const adminTokenFile = "admin-token"

// sampleEvery is the interval between samples of memory and CPU time.
const sampleEvery = time.Second

// start brings the cluster up, and waits until it is complete.
func (l *lab) start(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, settleTime, errors.New("the cluster is not complete"))
	defer cancel()
	l.adminToken = cryptorand.Text()
	if err := os.WriteFile(filepath.Join(l.home, adminTokenFile), []byte(l.adminToken), 0o600); err != nil {
		return err
	}
	l.system.Apart = l.cell.Delay
	l.system.Command = append(l.system.Command, l.cell.Spec().optionsFor(l.system)...)
	if l.cell.Spec().Network {
		l.net, err = netlab.NewNetwork(l.cell.Nodes)
		if err != nil {
			return err
		}
		l.cluster, err = systems.StartIn(l.net, l.system, l.cell.Nodes, l.home)
	} else {
		l.cluster, err = systems.StartIn(systems.Pinned(l.cell.Routers), l.system, l.cell.Nodes, l.home)
	}
	if err != nil {
		return err
	}
	for i := range l.cell.Nodes {
		if err := l.cluster.Ready(ctx, i); err != nil {
			return err
		}
	}
	l.figure("cold start: all ready", time.Since(l.began).Seconds(), "s", l.cell.Nodes)
	if err := Complete(ctx, l.cluster); err != nil {
		return err
	}
	l.figure("cold start: complete", time.Since(l.began).Seconds(), "s", l.cell.Nodes)
	return nil
}

// config returns the configuration of a client that stays on one node.
func (l *lab) config(node int) client.Config {
	return client.Config{URLs: []string{l.cluster.URLs[node]}, Realm: l.system.Realm, Serializer: wamp.MsgPack}
}

// anywhere returns the configuration of a client that tries all nodes in
// rotation, beginning with first.
func (l *lab) anywhere(first int) client.Config {
	return client.Config{URLs: systems.Rotate(l.cluster.URLs, first), Realm: l.system.Realm, Serializer: wamp.MsgPack}
}

// balanced returns the configuration of a client that tries each node once, in
// random order.
func (l *lab) balanced(r *rand.Rand) client.Config {
	cfg := l.anywhere(0)
	r.Shuffle(len(cfg.URLs), func(i, j int) { cfg.URLs[i], cfg.URLs[j] = cfg.URLs[j], cfg.URLs[i] })
	cfg.NoReconnect = true
	return cfg
}

// node returns the 1-based number of the node with the given URL, or 0.
func (l *lab) node(url string) int { return slices.Index(l.cluster.URLs, url) + 1 }

// newRand returns an independent random stream for each user, derived from the
// cell's seed.
func (l *lab) newRand(user uint64) *rand.Rand { return rand.New(rand.NewPCG(l.cell.Seed, user)) }

// now returns the seconds since the load began.
func (l *lab) now() float64 { return time.Since(l.began).Seconds() }

func (l *lab) figure(name string, value float64, unit string, n int) {
	l.raw.Add(raw.Row{Kind: raw.Figure, Name: name, Value: value, Unit: unit, Count: n})
}

// spawn runs f on a goroutine that stop waits for.
func (l *lab) spawn(f func()) { l.wg.Go(f) }

// stop waits for the clients and stops the nodes.
func (l *lab) stop() {
	l.wg.Wait()
	if l.cluster != nil {
		l.cluster.Stop()
	}
}

// report records that client c has finished its work, whether or not the work
// succeeded.
func (l *lab) report(c int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.reported == nil {
		l.reported = map[int]bool{}
	}
	l.reported[c] = true
}

// checkClients returns an error if a client has not reported, which voids the
// run.
func (l *lab) checkClients() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := 1; c <= l.clients; c++ {
		if !l.reported[c] {
			return fmt.Errorf("client %d did not report", c)
		}
	}
	return nil
}

// watch records memory and CPU time until ctx ends, and passes each memory
// sample to see.
func (l *lab) watch(ctx context.Context, see func(systems.Memory)) {
	t := time.NewTicker(sampleEvery)
	defer t.Stop()
	for {
		if m, err := l.cluster.Memory(); err == nil {
			l.raw.Add(raw.Row{
				Kind:  raw.Sample,
				T:     l.now(),
				RSS:   m.RSS,
				PSS:   m.PSS,
				Count: m.Nodes,
				CPU:   l.cluster.CPUs().Seconds(),
			})
			see(m)
		}
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}

// pauseUntil waits until a time that is relative to l.began. If ctx ends first, it returns the
// cause.
func (l *lab) pauseUntil(ctx context.Context, at time.Duration) error {
	return task.Pause(ctx, time.Until(l.began.Add(at)))
}

// every calls f at offset, and then every period up to until, all relative to
// l.began. f should not block, because overdue calls follow immediately. It
// returns the number of calls.
func (l *lab) every(ctx context.Context, offset, period, until time.Duration, f func(k int)) (due int) {
	for at := offset; at < until && l.pauseUntil(ctx, at) == nil; at += period {
		f(due)
		due++
	}
	return due
}

// changeNetwork changes the network when that is due, and stores the time at which the change had
// taken effect.
func (l *lab) changeNetwork(
	ctx context.Context, due time.Duration, what string, groups [][]int, at *float64, change func() error,
) error {
	if err := l.pauseUntil(ctx, due); err != nil {
		return err
	}
	if err := change(); err != nil {
		return err
	}

	*at = l.now()
	l.raw.Add(raw.Row{Kind: raw.Fault, T: *at, What: what, Name: fmt.Sprint(groups)})
	return nil
}

// leader returns the index of the Raft leader, or -1 if there is none or the
// system has no leader.
func (l *lab) leader(ctx context.Context) int {
	if !l.hasLeader() {
		return -1
	}
	for node := range l.cell.Nodes {
		if leader := l.leaderKnownTo(ctx, node); leader >= 0 {
			return leader
		}
	}
	return -1
}

// leaderKnownTo returns the index of the leader that a Raft node reports, or -1.
func (l *lab) leaderKnownTo(ctx context.Context, node int) int {
	leader, _ := l.raftStatus(ctx, node)
	return leader
}

// raftStatus returns the leader and the voters that a Raft node reports. The leader is -1 if it is
// unknown.
func (l *lab) raftStatus(ctx context.Context, node int) (leader int, voters []string) {
	var status struct {
		Leader string
		Voters []string
	}
	body, err := l.cluster.Get(ctx, node, l.system.Settled)
	if err != nil || json.Unmarshal(body, &status) != nil {
		return -1, nil
	}

	if _, err := fmt.Sscanf(status.Leader, "n%d", &leader); err != nil || leader >= l.cell.Nodes {
		return -1, nil
	}
	return leader, status.Voters
}

// roles returns the nodes' parts in Raft, in an order that the seed chooses.
func (l *lab) roles(ctx context.Context) (roles, error) {
	var r roles
	var voters []string
	if l.hasLeader() {
		r.leader, voters = l.raftStatus(ctx, 0)
	}
	if r.leader < 0 {
		return r, errors.New("the cluster has no leader before the fault")
	}

	for node := range l.cell.Nodes {
		switch {
		case node == r.leader:
		case !l.hasLeader() || slices.Contains(voters, fmt.Sprint("n", node)):
			r.voters = append(r.voters, node)
		default:
			r.nonVoters = append(r.nonVoters, node)
		}
	}
	return r.shuffled(l.newRand(0)), nil
}

func (l *lab) hasLeader() bool { return l.system.Settled != "" }
