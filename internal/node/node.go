package node

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	mathrand "math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/admin"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/config"
	"kleeblatt/internal/datadir"
	"kleeblatt/internal/hook"
	"kleeblatt/internal/logsample"
	"kleeblatt/internal/route"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
	"kleeblatt/transport/link"
)

const (
	// Agent is what WELCOME says of us.
	Agent = "kleeblatt"
	// linkProtocol is told to the others in our tags.
	linkProtocol = link.ProtocolMax
)

// Node is one running node.
type Node struct {
	cfg       config.Config
	name      string
	log       *slog.Logger
	data      *datadir.Dir
	workers   int
	budgets   budgets
	realms    *route.Realms
	pool      batchPool
	executors []*executor
	server    *transport.Server
	swim      *swim.Swim
	world     world
	admin     []*admin.Server
	operators *admin.Server // the one of them that has a port for operators; nil: none
	web       web
	link      string // the address of our links, as the others dial it
	quic      bool   // they are carried by QUIC, too
	unix      string // and where those on the same host find them, see unixlink.go
	unixDir   string // removed at the end
	tables    string // what our replicator, where there is one, says of itself
	count     counters
	gathered  *logsample.Sampler // lines that clients cause
	clerk     *clerk
	watch     watch
	plugins   plugins
	hooks     hooks

	reread atomic.Pointer[func() ([]string, error)] // how the configuration is read again
	told   chan struct{}                            // closed when an operator has told the node to end
	leave  func()                                   // closes it

	replicator Replicator // the cluster loop's, to be closed; nil: none

	keys     keys
	throttle *auth.Throttle             // of failed logins; nil: none
	tls      atomic.Pointer[tls.Config] // of the ports for clients

	linkCerts atomic.Pointer[tls.Config] // config.Config.LinkTLS as it is now

	clusterKeys atomic.Pointer[clusterKeys] // as they are now; nil: none

	settings atomic.Pointer[map[string]uint64] // sums of those that all nodes should have

	life   atomic.Pointer[gossip.Life]
	digest atomic.Pointer[[]byte] // for the answers to probes

	ready  atomic.Pointer[readiness]
	opened chan struct{}             // closed when the client ports are open
	failed chan error                // why the node has to end by itself; holds one
	endBy  atomic.Pointer[time.Time] // when Drain and Close have to be over; nil: not drained
	ending atomic.Bool               // Close was called: what a session held is of no interest any more
	once   sync.Once
	closed chan struct{} // closed when Close is done
}

const (
	reasonReady      = "ready"
	reasonAlone      = "alone: no seed or known peer has responded. The node serves clients and keeps retrying"
	reasonIncomplete = "incomplete: not all members have sent their retained events and testaments. The node serves " +
		"clients and keeps retrying"

	reasonPartial = "partial: some members are unreachable. The node serves clients and keeps retrying"
)

// readiness is whether clients are welcome, and why not.
type readiness struct {
	ready   bool
	leaving bool // for good
	reason  string
}

// hooks are what tests, simulations and the program around it change of a node.
type hooks struct {
	own func() hook.Hook // see StartJudged

	linkAddr func(bound string) string // what the others are told of our links' address
	linkUnix func(path string) string  // likewise of their Unix socket
	noUnix   bool                      // no link over Unix sockets

	alone time.Duration // how long to wait for the others before clients are served without them; 0: settleTimeout
	// how long a node that ends waits for the others, at each step; 0: handOverWait, retireTimeout,
	// leaveTimeout
	leave time.Duration

	replicator func(ReplicatorConfig) (Replicator, string, error)
	compile    func(name string, module, settings []byte) (pluginCode, error)

	worker func(*worker.WorkerConfig)
	tables func(*tables.Config)
	gossip func(*gossip.Config)
	link   func(*link.Config)
}

// world is what a node takes from outside of it but for its connections. Production fills it from the system,
// a simulation from a seed.
type world struct {
	random func() func() uint64 // a new stream of random numbers, for one state machine
	wall   func() int64         // wall-clock milliseconds
	open   func()               // opens the client ports; called once, on the cluster loop, which it does not block
	keep   func(gossip.Life) error
	aside  func(do func()) bool // has the clerk do something; false: too much waits already
}

// system is the world of production.
func (n *Node) system() world {
	return world{
		random: seeded,
		wall:   func() int64 { return time.Now().UnixMilli() },
		open:   func() { go n.openPorts() },
		aside:  n.clerk.take,
		keep: func(life gossip.Life) error {
			_, err := n.data.NextEpoch(life.Epoch-1, time.UnixMilli(0))
			return err
		},
	}
}

// Start brings a node up: links and gossip first, the client ports as soon as it knows the tables of the
// others (or that there are none). It returns when everything that it can know by itself is all right; why
// the node has to end later comes by Failed.
func Start(cfg config.Config, log *slog.Logger) (*Node, error) { return startWith(cfg, log, hooks{}) }

// StartJudged is Start with a function of the program around the node, which judges ahead of all plugins. Each
// worker has a hook of its own; own makes them.
func StartJudged(cfg config.Config, log *slog.Logger, own func() hook.Hook) (*Node, error) {
	return startWith(cfg, log, hooks{own: own})
}

func startWith(cfg config.Config, log *slog.Logger, hooks hooks) (*Node, error) {
	n := &Node{
		plugins: plugins{own: hooks.own},
		cfg:     cfg, name: cfg.Name, log: log, workers: cfg.Workers, hooks: hooks, budgets: newBudgets(&cfg.Limits, memoryLimit()),
		opened: make(chan struct{}), failed: make(chan error, 1), closed: make(chan struct{}), told: make(chan struct{}),
		watch: watch{changed: make(chan struct{}, 1)},
	}
	n.leave = sync.OnceFunc(func() { close(n.told) })
	n.clerk = newClerk()
	n.world = n.system()
	n.clusterKeys.Store(clusterKeysOf(&n.cfg))
	n.ready.Store(&readiness{reason: "starting"})
	n.settings.Store(new(cfg.Shared(cfg.Identity)))
	n.gathered = logsample.New(log)
	if err := n.start(); err != nil {
		n.Close()
		return nil, err
	}
	n.startWatch()
	return n, nil
}

func (n *Node) start() (err error) {
	for _, w := range n.cfg.Warnings {
		n.log.Warn(w)
	}
	if n.data, err = datadir.Open(n.cfg.Data, n.name); err != nil {
		return err
	}
	epoch, err := n.data.NextEpoch(0, time.Now())
	if err != nil {
		return err
	}
	for _, trouble := range n.data.Warnings() {
		n.log.Warn(trouble.Error())
	}
	n.life.Store(&gossip.Life{Epoch: epoch, Nonce: cryptoRand()})
	if n.realms, err = n.makeRealms(); err != nil {
		return err
	}
	if err := n.web.check(&n.cfg); err != nil {
		return err
	}
	if err := n.checkPorts(); err != nil {
		return err
	}
	if n.plugins.running, err = n.loadPlugins(n.cfg.Plugins); err != nil {
		return err
	}
	if n.server, err = transport.New(n.transportConfig()); err != nil {
		return err
	}
	n.server.BoundInput(n.cfg.Limits.InputTotalBytes)
	n.executors[0].cluster = newCluster(n, n.executors[0])
	if n.cfg.Link != "" {
		scheme := ""
		if n.cfg.LinkTLS != nil {
			scheme = tlsScheme
		}
		addr, err := n.server.ListenLink(scheme + n.cfg.Link)
		if err != nil {
			return fmt.Errorf("%w: stop the process that uses the address, or choose another with --link", err)
		}
		n.link = n.cfg.AdvertisedLink(addr.String())
		if n.hooks.linkAddr != nil {
			n.link = n.hooks.linkAddr(n.link)
		}
		n.link = scheme + n.link
		n.quic = n.cfg.LinkTLS != nil && n.listenQUIC(addr)
		n.unix = n.listenUnix()
	}
	if err := n.startReplicator(); err != nil {
		return err
	}
	if err := n.server.Start(); err != nil {
		return err
	}
	if err := n.startAdmin(); err != nil {
		return err
	}
	if n.cfg.Gossip == "" {
		n.executors[0].deliver(mail{kind: mailDo, do: func() { n.executors[0].cluster.swimEvent(swim.Event{Kind: swim.EvJoined}) }})
		return nil
	}
	if n.swim, err = swim.New(n.swimConfig()); err != nil {
		return err
	}
	n.executors[0].deliver(mail{kind: mailDo, do: func() { n.executors[0].cluster.meet(n.swim) }})
	return nil
}

// newHandler is called by transport for each of its loops.
func (n *Node) newHandler(i int, l transport.Loop) transport.Handler {
	h := newExecutor(n, i, l)
	n.executors = append(n.executors, h)
	return h
}

// isReady reports whether clients are welcome.
func (n *Node) isReady() bool { return n.ready.Load().ready }

// becomeReady opens the client ports, or changes the reservation under which they are open. It runs on the
// cluster loop, which must not wait for them.
func (n *Node) becomeReady(reason string) {
	was := n.ready.Load()
	if was.leaving || was.ready && was.reason == reason || !n.ready.CompareAndSwap(was, &readiness{ready: true, reason: reason}) {
		return
	}
	if reason != reasonReady {
		n.log.Warn(reason)
	}
	if !was.ready {
		n.world.open()
	}
}

func (n *Node) openPorts() {
	for _, l := range n.cfg.Listen {
		addr, err := n.server.Listen(transport.Listener{URL: l.URL, TLS: n.portTLS(), AllowedOrigins: n.cfg.AllowedOrigins})
		if errors.Is(err, transport.ErrStopped) {
			return
		}
		if err != nil {
			n.fail(err)
			return
		}
		n.log.Info("listening for clients", "url", clientURL(l, addr))
	}
	close(n.opened)
}

// fail makes the node end, for a reason that a person has to mend.
func (n *Node) fail(err error) {
	select {
	case n.failed <- err:
	default:
	}
}

// refused is called when the cluster does not want this node, or its peer.
func (n *Node) refused(name, text string) {
	n.count.linkRefused.Add(1)
	if name == n.name {
		n.fail(errors.New(text))
		return
	}
	n.log.Error("a peer rejected the link: "+text, "node", name)
}

// setLife is called at a rebirth, on the cluster loop.
func (n *Node) setLife(life gossip.Life) {
	n.life.Store(&life)
	if err := n.world.keep(life); err != nil {
		n.log.Error("cannot save the epoch", "err", err)
	}
}

// Serve keeps a node that has been started until ctx is done or an operator tells it to end (then it drains and
// leaves), or something else ends it. The node is closed then.
func (n *Node) Serve(ctx context.Context) error {
	select {
	case <-n.closed:
		return nil
	case <-ctx.Done():
	case <-n.told:
	case err := <-n.failed:
		n.Close()
		return err
	}
	n.log.Info("shutting down: draining clients")
	n.Drain()
	n.Close()
	return nil
}

// Close ends the node at once. It may be called more than once.
func (n *Node) Close() {
	n.once.Do(func() {
		n.ending.Store(true)
		n.endWatch()
		n.endMembership()
		for _, s := range n.admin {
			s.Close()
		}
		if n.server != nil {
			ctx, cancel := context.WithTimeout(context.Background(), n.stopTimeout())
			n.server.Stop(ctx)
			cancel()
		}
		n.endPlugins()
		n.clerk.close()
		if n.replicator != nil {
			n.replicator.Close()
		}
		n.web.close()
		n.gathered.Close()
		if n.unixDir != "" {
			os.RemoveAll(n.unixDir)
		}
		if n.data != nil {
			n.data.Close()
		}
		close(n.closed)
	})
	<-n.closed
}

// ask runs f on the executor's loop and waits for it. It must not be called on a loop.
func (h *executor) ask(f func()) {
	done := make(chan struct{})
	h.deliver(mail{kind: mailDo, do: func() { f(); close(done) }})
	select {
	case <-done:
	case <-h.n.closed:
	}
}

func cryptoRand() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return binary.NativeEndian.Uint64(b[:])
}

// seeded is an unpredictable stream of random numbers for one state machine.
func seeded() func() uint64 {
	var seed [32]byte
	rand.Read(seed[:])
	return mathrand.NewChaCha8(seed).Uint64
}

var errNotReady = errors.New("the node is not ready")

// WaitReady waits until the client ports are open.
func (n *Node) WaitReady(limit time.Duration) error {
	select {
	case <-n.opened:
		return nil
	case err := <-n.failed:
		return err
	case <-time.After(limit):
		return fmt.Errorf("%w after %v: %s", errNotReady, limit, n.ready.Load().reason)
	}
}

// Opened is closed when the client ports are open.
func (n *Node) Opened() <-chan struct{} { return n.opened }

// Failed tells why the node has to end by itself.
func (n *Node) Failed() <-chan error { return n.failed }
