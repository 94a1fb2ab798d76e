package lockstep

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

const (
	// batchPerWorker operations begin in each round. Eight page loads fill the 5 ms after which a
	// saturated loop ends its iteration.
	batchPerWorker = 8
	roundTime      = 2 * time.Millisecond
	// startupTime lets the nodes finish the work that follows their start.
	startupTime = 40 * time.Second
	// dedicatedLoopWorkers is the number of workers from which the cluster loop gets no clients.
	dedicatedLoopWorkers = 8
)

// Config describes a cluster and its load.
type Config struct {
	Nodes, Workers int
	Pages          int // of the whole cluster, a multiple of 100; half as many users join rooms
}

// batch is the number of operations that begin on a node in each round.
func (c Config) batch() int { return batchPerWorker * max(c.Workers-1, 1) }

// clientLoops is the number of a node's loops that serve clients.
func (c Config) clientLoops() int {
	if c.Workers >= dedicatedLoopWorkers && c.Nodes > 1 {
		return c.Workers - 1
	}
	return c.Workers
}

// Cluster is the nodes and their clients.
type Cluster struct {
	cfg   Config
	world *simtest.World
	meter meter

	pages, members []client
	connections    map[connection]*client
	ready          []*client // their requests have all been answered
	running        int       // the clients with an unfinished operation

	round  int
	events int // that the clients have received in this step
	err    error
}

type connection struct {
	loop *simtest.Loop
	id   transport.ConnID
}

// failures receives the failures of the simulated world, which expects a test.
type failures struct{ testing.TB }

func (failures) Helper()           {}
func (failures) Fatal(args ...any) { panic(fmt.Sprint(args...)) }

// New starts the nodes.
func New(cfg Config) *Cluster {
	c := &Cluster{
		cfg:         cfg,
		world:       simtest.NewWorld(failures{}, cfg.Workers),
		pages:       newClients(0, cfg.Pages),
		members:     newClients(cfg.Pages, cfg.Pages/2),
		connections: map[connection]*client{},
	}
	c.world.Configure = configure

	var names []string
	for i := range cfg.Nodes {
		names = append(names, fmt.Sprint("node", i))
	}
	c.world.StartCluster(cfg.Workers, names...)
	c.world.Advance(startupTime)

	for _, loop := range c.world.Loops {
		loop.OnSend = func(id transport.ConnID, message []byte) {
			c.receive(c.connections[connection{loop, id}], message)
		}
	}
	return c
}

func configure(node *simnode.Config) {
	node.TokenLifetimes = map[string]time.Duration{"realm1": time.Hour}
	node.TopicHistories = route.TopicHistories{
		{Match: wamp.Prefix, Pattern: roomPrefix, TopicLimits: route.TopicLimits{Events: historySize}},
	}
	node.Config = func(cfg *config.Config) { cfg.Limits.TablesTotalBytes = 16 << 30 }
}

// loopOf places a user. Consecutive users get different nodes, in an order that is unrelated to
// their topics.
func (c *Cluster) loopOf(user int) *simtest.Loop {
	rotation := scramble(user / c.cfg.Nodes)
	node := c.world.Nodes[(user+rotation)%c.cfg.Nodes]
	return node.Loops[c.cfg.Workers-1-scramble(user)%c.cfg.clientLoops()]
}

// scramble is a multiplicative hash.
func scramble(n int) int { return int(uint32(n) * 2654435761 >> 16) }

// runRound lets the clients send their next requests, and then gives each loop one iteration.
func (c *Cluster) runRound(duration time.Duration) {
	for _, cl := range c.ready {
		c.advance(cl)
	}
	c.ready = c.ready[:0]

	c.round++
	c.world.Now += int64(duration)
	c.meter.turn(c.world.Loops, c.cfg.Workers)
}

// linkTotals returns the writes and bytes on all links so far.
func (c *Cluster) linkTotals() (writes, bytes float64) {
	for _, node := range c.world.Nodes {
		for member := range node.Cluster().Peers {
			stats := member.Link().Link().Stats()
			writes += float64(stats.Writes)
			bytes += float64(stats.BytesOut)
		}
	}
	return writes, bytes
}
