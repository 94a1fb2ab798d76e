package node

import (
	"log/slog"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/ops/metaapi"
	"kleeblatt/internal/ops/telemetry"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
	"kleeblatt/transport/link"
)

// Environment holds the external dependencies of a node's event loops, apart from their
// connections. Start fills it from the operating system. The functions are called on the event
// loops and must not block.
type Environment struct {
	NewRandom           func() func() uint64 // returns a new stream of random numbers
	WallMillis          func() int64         // returns Unix time in milliseconds
	OpenPorts           func()               // opens the client ports; called once, when the node may serve clients
	SaveIncarnation     func(gossip.Incarnation) error
	SubmitBackgroundJob func(job func()) (accepted bool) // runs jobs in order, outside the event loops
	// RunTranscodeJob runs a job that transcodes large payloads outside the event loops. Each
	// worker has at most one such job at a time.
	RunTranscodeJob func(job func())
	PeersChanged    func()
	cluster.StorageConfig

	startHTTPCall func(call *route.HTTPCall, done func()) // see SetHTTPBackend; nil in a real node
}

// Overrides modify the configurations that a node derives for its components. Each is optional.
type Overrides struct {
	Worker func(*session.Config)
	Tables func(*tables.Config)
	Gossip func(*gossip.Config)
	Link   func(*link.Config)
	// Step returns the function that replaces a worker's Step method. Client messages and frames on
	// the fast path (executor.feedWithoutCopy) bypass the replacement.
	Step func(index int, w *worker.Worker) func(*worker.Input, []session.Effect) []session.Effect
	// Unless they are 0, these replace entriesPerIteration, and set StepLimit and HistoryBatchBytes
	// of cluster.Config.
	MailboxStepLimit, ClusterStepLimit, HistoryBatchBytes int
}

// Components holds the arguments of Assemble.
type Components struct {
	Config      config.Config
	Log         *slog.Logger
	Incarnation gossip.Incarnation
	LinkAddr    string
	Realms      *route.Realms
	Loops       []transport.Loop // the event loops, one for each of Config.Workers
	Environment
	Overrides
}

// Core is a node without sockets, goroutines and SWIM membership. It consists of the executors and
// the cluster loop. Its owner calls each executor's transport.Handler methods in place of package
// transport.
type Core struct{ node *Node }

// Assemble builds a node's executors and cluster loop from the given components, as Start does, but
// does not run them.
func Assemble(p Components) Core {
	n := newNode(p.Config, p.Log, embedderSettings{Overrides: p.Overrides, disableUnixLinks: true},
		newBudgets(&p.Config.Limits, 0, 0))
	n.env = p.Environment
	n.realms = p.Realms
	n.linkListeners.advertisedAddr = p.LinkAddr
	n.incarnation.Store(&p.Incarnation)

	for i, l := range p.Loops {
		n.newHandler(i, l)
		if p.MailboxStepLimit > 0 {
			n.executors[i].mailbox.headStart = int64(max(entriesPerIteration-p.MailboxStepLimit, 0))
		}
	}
	n.startClusterLoop()
	return Core{n}
}

// Handler returns the executor of a loop.
func (c Core) Handler(loop int) transport.Handler { return c.node.executors[loop] }

// Worker returns the worker of a loop.
func (c Core) Worker(loop int) *worker.Worker { return c.node.executors[loop].worker }

// Cluster returns the cluster loop.
func (c Core) Cluster() *cluster.Cluster { return c.node.cluster }

// Meta returns the meta API, which belongs to the cluster loop.
func (c Core) Meta() *metaapi.Service { return c.node.metaAPI }

// Post puts an input in a worker's mailbox.
func (c Core) Post(loop int, in worker.Input) { c.node.executors[loop].postInput(in) }

// Later runs f on a loop when that loop next reads its mailbox.
func (c Core) Later(loop int, f func()) { c.node.executors[loop].RunLater(f) }

// Backlog returns the number of bytes that wait in a loop's mailbox.
func (c Core) Backlog(loop int) int64 { return c.node.executors[loop].mailbox.queuedBytes.Load() }

// OnMembership passes a SWIM event to the cluster loop.
func (c Core) OnMembership(e swim.Event) { c.node.onMembershipEvent(e) }

// ProbeDigest returns the table digest for the node's probe responses.
func (c Core) ProbeDigest() []byte { return c.node.digestForProbes() }

// Tags returns the tags that SWIM advertises for the node.
func (c Core) Tags() swim.Tags { return c.node.swimTags() }

// Readiness reports whether the node serves clients.
func (c Core) Readiness() telemetry.Readiness { return *c.node.readiness.Load() }

// SetLeaving marks the start of a graceful shutdown.
func (c Core) SetLeaving() { c.node.setLeaving() }

// Failed returns a channel that receives the error if the node fails.
func (c Core) Failed() <-chan error { return c.node.fatalError }

// SetSystem sets the System that Drain and Reload need.
func (c Core) SetSystem(s System) { c.node.system = s }

// Drain runs Node.Drain with the given drain_timeout and drain_delay.
func (c Core) Drain(timeout, delay time.Duration) { c.node.drain(timeout, delay) }

// Reload runs the steps of Node.Reload that apply to a Core, which has no listeners, plugins or
// key files.
func (c Core) Reload(configs []route.RealmConfig, templates []route.RealmTemplate, principals *route.Principals) {
	c.node.replaceRealms(configs, templates, principals)
	c.node.finishReload()
}

// SetHTTPBackend sets the function that serves the calls to URLs. It must set each call's Response
// and then call done, also if the worker has canceled the call.
func (c Core) SetHTTPBackend(start func(call *route.HTTPCall, done func())) {
	c.node.env.startHTTPCall = start
}
