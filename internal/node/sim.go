package node

import (
	"fmt"
	"log/slog"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
	"kleeblatt/transport/link"
)

// SimConfig describes a node whose loops, clocks, chance and membership are played by a simulation.
type SimConfig struct {
	Name      string
	Life      gossip.Life
	LinkAddr  string   // what the others dial
	Realms    []string // default: realm1
	Conflict  route.ConflictPolicy
	Histories []route.HistoryConfig // of each realm that is named
	// of sessions that prove nothing, in realms that are named; nil: they may do all but end what others have
	Rules *auth.Rules
	Loops []transport.Loop // one for each worker, in order
	Log   *slog.Logger     // default: discard

	// Rand seeds each state machine's stream of random numbers, in the order in which they are made.
	Rand func() uint64
	Wall func() int64 // wall-clock milliseconds

	// Ready is called when the client ports would open, Reborn when the node has taken a higher epoch, which
	// a data directory would keep. Tags and Announce are what membership is told. All of them may be nil, and
	// are called inside of a turn of the first loop.
	Ready    func()
	Reborn   func(gossip.Life)
	Tags     func(swim.Tags)
	Announce func(version uint64)

	// Frame, which may be nil, is called for each forward frame that a worker has taken.
	Frame func(SimFrame)

	// A test may change what the packages get from the configuration before they are made.
	Config func(*config.Config)
	Worker func(*worker.WorkerConfig)
	Tables func(*tables.Config)
	Gossip func(*gossip.Config)
	Link   func(*link.Config)
}

// Sim is a node without sockets, goroutines and clocks of its own: the executors of production on loops that are
// handed in. Its owner calls the handlers as transport does, all on one goroutine; between two of their calls
// the node may be looked at by View and Realm.
type Sim struct{ n *Node }

// NewSim makes a node. It panics where the configuration cannot be.
func NewSim(c SimConfig) *Sim {
	cfg, err := config.Parse([]string{"--name", c.Name, "--admin", "off", "--workers", fmt.Sprint(len(c.Loops))})
	if err != nil {
		panic(err)
	}
	if c.Config != nil {
		c.Config(&cfg)
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	n := &Node{
		cfg: cfg, name: c.Name, log: c.Log, workers: len(c.Loops), link: c.LinkAddr, budgets: newBudgets(&cfg.Limits, 0),
		opened: make(chan struct{}), failed: make(chan error, 1), closed: make(chan struct{}),
		hooks: hooks{worker: c.Worker, tables: c.Tables, gossip: c.Gossip, link: c.Link, noUnix: true},
	}
	n.clerk = new(clerk)
	n.world = world{
		aside:  func(do func()) bool { do(); return true },
		random: func() func() uint64 { return stream(c.Rand()) },
		wall:   c.Wall,
		open: func() {
			if c.Ready != nil {
				c.Ready()
			}
		},
		keep: func(l gossip.Life) error {
			if c.Reborn != nil {
				c.Reborn(l)
			}
			return nil
		},
	}
	n.ready.Store(&readiness{reason: "starting"})
	n.life.Store(&c.Life)
	if n.realms, err = simRealms(&c); err != nil {
		panic(err)
	}
	for i, l := range c.Loops {
		n.newHandler(i, l)
		if c.Frame != nil {
			n.executors[i].m.step = watched(n.executors[i].worker, i, c.Frame)
		}
	}
	n.executors[0].cluster = newCluster(n, n.executors[0])
	if c.Tags != nil || c.Announce != nil {
		n.executors[0].cluster.meet(&simMembership{c.Tags, c.Announce})
	}
	return &Sim{n}
}

// simOnDemand is how many realms a simulation may make by templates.
const simOnDemand = 64

func simRealms(of *SimConfig) (*route.Realms, error) {
	names := of.Realms
	if names == nil {
		names = []string{"realm1"}
	}
	var configs []route.RealmConfig
	var templates []route.RealmTemplate
	onDemand := 0
	for _, name := range names {
		if wamp.IsRealmTemplate(name) {
			templates, onDemand = append(templates, route.RealmTemplate{Pattern: name}), simOnDemand
		} else {
			c := route.RealmConfig{Name: name, Conflict: of.Conflict, Histories: of.Histories}
			if of.Rules != nil {
				c.Roles = map[string]*route.RoleConfig{auth.RoleAnonymous: {Rules: of.Rules}}
			}
			configs = append(configs, c)
		}
	}
	return route.NewRealmsOf(configs, templates, onDemand)
}

// stream is a small and fast generator (splitmix64). A simulation makes thousands of them, and their numbers
// need not be unpredictable.
func stream(seed uint64) func() uint64 {
	return func() uint64 {
		seed += 0x9e3779b97f4a7c15
		z := seed
		z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
		z = (z ^ z>>27) * 0x94d049bb133111eb
		return z ^ z>>31
	}
}

type simMembership struct {
	tags     func(swim.Tags)
	announce func(uint64)
}

func (m *simMembership) SetTags(t swim.Tags) {
	if m.tags != nil {
		m.tags(t)
	}
}

func (m *simMembership) Announce(v uint64) {
	if m.announce != nil {
		m.announce(v)
	}
}

// Handler is the worker on loop i as transport sees it.
func (s *Sim) Handler(i int) transport.Handler { return s.n.executors[i] }

// SwimEvent is membership's word; it waits in the first executor's mailbox.
func (s *Sim) SwimEvent(e swim.Event) { s.n.onSwim(e) }

// ProbeDigest is what the node adds to its answer to a probe.
func (s *Sim) ProbeDigest() []byte { return s.n.probeDigest() }

// Tags are what membership tells the others of this node.
func (s *Sim) Tags() swim.Tags { return s.n.tags() }

// Life is the node's present life.
func (s *Sim) Life() gossip.Life { return *s.n.life.Load() }

// Failed returns why the node has to end by itself, nil as long as it has not.
func (s *Sim) Failed() error {
	select {
	case err := <-s.n.failed:
		s.n.fail(err)
		return err
	default:
		return nil
	}
}

// LetGoOn begins a graceful leave, as in Node.Drain: the other nodes take over what this one keeps, and its
// clients are asked to go on elsewhere within that time. Drain follows.
func (s *Sim) LetGoOn(within time.Duration) {
	s.n.ready.Store(&readiness{leaving: true, reason: "shutting down"})
	o := s.n.executors[0].cluster
	o.h.deliver(mail{kind: mailDo, do: func() {
		o.leave(func() {})
		o.directory.Tell(tables.TopicDrain, s.n.name, uint64(within/time.Millisecond))
	}})
}

// Drain tells the sessions that they are over. When they are closed, or time is up, Retire follows, then Retired
// is asked for until it holds, or time is up; then the node leaves membership and ends.
func (s *Sim) Drain() {
	s.n.ready.Store(&readiness{leaving: true, reason: "shutting down"})
	for _, h := range s.n.executors {
		h.deliver(mail{kind: mailInput, input: worker.Input{Kind: worker.InDrain}})
	}
}

// Retire makes the node say goodbye to the others on its next turn.
func (s *Sim) Retire() {
	s.n.executors[0].deliver(mail{kind: mailDo, do: func() { s.n.executors[0].cluster.seal(sealTimeout) }})
}

// Retired reports whether nothing waits for a link any more.
func (s *Sim) Retired() bool { return s.n.executors[0].cluster.retired() }
