package simnode

import (
	"fmt"
	"log/slog"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/node"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
	"kleeblatt/transport/link"
)

// maxTemplateRealms is the number of realms that a node may create from realm templates.
const maxTemplateRealms = 64

// Config configures a Node. Every function but Rand and Wall may be nil.
type Config struct {
	Name string
	Zone string // the node's zone; "" for none
	// Incarnation is the node's first incarnation.
	Incarnation gossip.Incarnation
	LinkAddr    string
	Loops       []transport.Loop // the event loops, one for each worker
	Log         *slog.Logger     // the node's logger; nil discards the log

	Realms []string // the names of the realms and realm templates; nil means realm1
	// The following four settings apply to the realms that are not templates. Rules authorizes
	// anonymous sessions; nil gives the default rules.
	Conflict  route.ConflictPolicy
	Histories []route.HistoryConfig
	RetainFor time.Duration
	Rules     *auth.Rules
	// TokenLifetimes lists the realms that accept the tokens that Token returns, each with its
	// jwt.lifetime.
	TokenLifetimes map[string]time.Duration
	// the rules for sessions with a token, by realm; a realm without an entry allows everything
	TokenRules map[string]*auth.Rules

	// ExtraRealms are further realms, to which the other settings do not apply.
	ExtraRealms []route.RealmConfig

	// TopicHistories configures the per-topic histories of all realms, including those from
	// templates.
	TopicHistories route.TopicHistories

	// Durable makes all realms and templates durable. The node loads Storage in New, and commits to
	// it until it crashes. For an orderly stop, call Cluster().FlushStorage() after the last loop
	// iteration.
	Durable bool
	Storage durable.Storage
	// Commit runs the jobs of the committing goroutine. By default they run at once, and delaying
	// one simulates a slow disk.
	Commit func(job func())
	// ExpectedPeers is how many peers a node with an empty or damaged Storage waits for, up to the
	// join timeout.
	ExpectedPeers int
	// PreviousEpoch is the epoch of the last run on the same data directory, or 0 if it is unknown.
	PreviousEpoch uint64
	// SaveRoll stores the list of the cluster's nodes, as a data directory does. SavedRoll is its
	// last argument in an earlier run.
	SaveRoll  func(encoded []byte)
	SavedRoll []byte

	// Rand seeds each state machine's random numbers, in the order in which they are created.
	Rand func() uint64
	Wall func() int64 // returns the wall-clock time in Unix milliseconds
	// Background runs the jobs that production runs outside the loops. By default they run at once.
	Background func(job func()) bool

	// The following callbacks run on the first loop.
	Ready func() // is called when a real node would open its client ports
	// is called with a new incarnation, which a real node would store in its data directory
	Reborn       func(gossip.Incarnation)
	Tags         func(swim.Tags) // is called with the tags that membership would advertise
	Announce     func(version uint64)
	PeersChanged func()
	// Frame is called for each publication that a worker has taken from its mailbox.
	Frame func(Frame)

	// The following functions change the components' configurations before they are used.
	Config func(*config.Config)
	Worker func(*session.Config)
	Tables func(*tables.Config)
	Gossip func(*gossip.Config)
	Link   func(*link.Config)

	// Unless they are 0, these lower the mailbox entries and the cluster loop's work per iteration,
	// and the size of the batches of per-topic histories.
	MailboxStepLimit, ClusterStepLimit, HistoryBatchBytes int
}

// Node is a node on simulated loops. Its owner calls the handlers as transport would, and may
// inspect it between those calls.
type Node struct {
	node.Core
	name        string
	workers     int
	realms      *route.Realms
	incarnation gossip.Incarnation
	failure     error
}

// New returns a node. It panics if the configuration is invalid.
func New(c Config) *Node {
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
	cfg.Zone = c.Zone
	n := &Node{name: c.Name, workers: len(c.Loops), incarnation: c.Incarnation}
	n.realms, err = realms(&c)
	if err != nil {
		panic(err)
	}
	p := node.Components{
		Config: cfg, Log: c.Log, Incarnation: c.Incarnation, LinkAddr: c.LinkAddr, Realms: n.realms, Loops: c.Loops,
		Overrides: node.Overrides{Worker: c.Worker, Tables: c.Tables, Gossip: c.Gossip, Link: c.Link},
		Environment: node.Environment{
			NewRandom: func() func() uint64 { return Random(c.Rand()) }, WallMillis: c.Wall,
			OpenPorts: orNoop(c.Ready), PeersChanged: orNoop(c.PeersChanged), SubmitBackgroundJob: c.Background,
			SaveIncarnation: func(incarnation gossip.Incarnation) error {
				n.incarnation = incarnation
				if c.Reborn != nil {
					c.Reborn(incarnation)
				}
				return nil
			},
		},
	}
	p.MailboxStepLimit = c.MailboxStepLimit
	p.ClusterStepLimit = c.ClusterStepLimit
	p.HistoryBatchBytes = c.HistoryBatchBytes
	p.StorageConfig = cluster.StorageConfig{Storage: c.Storage, Commit: c.Commit, ExpectedPeers: func() int {
		return c.ExpectedPeers
	}}
	p.PreviousEpoch = c.PreviousEpoch
	p.SaveRoll = c.SaveRoll
	p.SavedRoll = c.SavedRoll
	if p.Commit == nil {
		p.Commit = func(job func()) { job() }
	}
	if p.SubmitBackgroundJob == nil {
		p.SubmitBackgroundJob = func(job func()) bool {
			job()
			return true
		}
	}
	p.RunTranscodeJob = func(job func()) {
		if !p.SubmitBackgroundJob(job) {
			job()
		}
	}
	if c.Frame != nil {
		p.Step = func(index int, w *worker.Worker) func(*worker.Input, []session.Effect) []session.Effect {
			return observeStep(w, index, c.Frame)
		}
	}
	n.Core = node.Assemble(p)
	if c.Tags != nil || c.Announce != nil {
		n.Cluster().SetAdvertiser(advertiser{c.Tags, c.Announce})
	}
	return n
}

func orNoop(f func()) func() {
	if f == nil {
		return func() {}
	}
	return f
}

func realms(c *Config) (*route.Realms, error) {
	configs, templates, err := c.RealmConfigs()
	if err != nil {
		return nil, err
	}
	onDemand := 0
	if len(templates) > 0 {
		onDemand = maxTemplateRealms
	}
	return route.NewRealmsWithTemplates(configs, templates, onDemand)
}

// RealmConfigs returns the realms and realm templates that c describes.
func (c *Config) RealmConfigs() (configs []route.RealmConfig, templates []route.RealmTemplate, err error) {
	names := c.Realms
	if names == nil {
		names = []string{"realm1"}
	}
	for _, name := range names {
		r := route.RealmConfig{Name: name, Durable: c.Durable, TopicHistories: c.TopicHistories}
		if lifetime := c.TokenLifetimes[name]; lifetime > 0 {
			if err := acceptTokens(&r, lifetime, c.TokenRules[name], c.Wall); err != nil {
				return nil, nil, err
			}
		}
		if wamp.IsRealmTemplate(name) {
			templates = append(templates, route.RealmTemplate{Pattern: name, RealmConfig: r})
			continue
		}
		r.Conflict = c.Conflict
		r.Histories = c.Histories
		r.RetainFor = c.RetainFor
		if c.Rules != nil && r.Roles == nil {
			r.Roles = map[string]*route.RoleConfig{auth.RoleAnonymous: {Rules: c.Rules}}
		}
		configs = append(configs, r)
	}
	return append(configs, c.ExtraRealms...), templates, nil
}

// Random returns a small and fast generator (splitmix64). A simulation creates thousands of them.
func Random(seed uint64) func() uint64 {
	return func() uint64 {
		seed += 0x9e3779b97f4a7c15
		z := seed
		z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
		z = (z ^ z>>27) * 0x94d049bb133111eb
		return z ^ z>>31
	}
}

type advertiser struct {
	tags     func(swim.Tags)
	announce func(uint64)
}

func (a advertiser) SetTags(t swim.Tags) {
	if a.tags != nil {
		a.tags(t)
	}
}

func (a advertiser) Announce(version uint64) {
	if a.announce != nil {
		a.announce(version)
	}
}

// Name returns the node's name.
func (n *Node) Name() string { return n.name }

// Workers returns the number of the node's workers.
func (n *Node) Workers() int { return n.workers }

// Realms returns the node's realms.
func (n *Node) Realms() *route.Realms { return n.realms }

// Incarnation returns the node's current incarnation.
func (n *Node) Incarnation() gossip.Incarnation { return n.incarnation }

// Failure returns the error that forces the node to exit, or nil.
func (n *Node) Failure() error {
	if n.failure == nil {
		select {
		case n.failure = <-n.Failed():
		default:
		}
	}
	return n.failure
}

// Leave begins a graceful shutdown, for a test that controls each step: the peers take over the
// stored events, and the clients are asked to move within a time. Drain follows.
func (n *Node) Leave(within time.Duration) {
	n.SetLeaving()
	n.Later(0, func() {
		n.Cluster().Leave(cluster.HandoverTimeout, func() {})
		n.Cluster().Directory().Tell(tables.TopicDrain, n.name, uint64(within/time.Millisecond))
	})
}

// Drain ends the sessions. Retire follows when they are closed.
func (n *Node) Drain() {
	n.SetLeaving()
	for i := range n.workers {
		n.Post(i, worker.Input{Kind: worker.InDrain})
	}
}

// Retire makes the node announce its exit to its peers. It may exit once it is Retired.
func (n *Node) Retire() { n.Later(0, func() { n.Cluster().Seal(cluster.FinalReplicationTimeout) }) }

// Retired reports whether the node may exit after Retire, because no link is up and it no longer
// waits for one.
func (n *Node) Retired() bool { return n.Cluster().Retired() }
