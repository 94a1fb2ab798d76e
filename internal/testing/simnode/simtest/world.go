package simtest

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
)

// IdleDetection is how long a node needs to detect that a peer is silent when their link is idle.
const IdleDetection = 4 * time.Second

// World is a set of nodes and the network between them. A loop runs only when it has input or its
// deadline has passed, so a missed wake-up fails the test.
type World struct {
	T      testing.TB
	Now    int64 // the virtual time of all loops, in nanoseconds
	Random func() uint64
	Nodes  []*Node
	Loops  []*Loop          // the loops of the nodes that are running
	Ports  map[string]*Loop // the first loop of each node, by its link address, which is the node's name

	// Configure changes the configuration of the nodes that are started afterwards. It may be nil.
	Configure func(*simnode.Config)
	// AroundIteration wraps each loop iteration, to measure it. It may be nil.
	AroundIteration func(iteration func())

	// The following maps are indexed by node name.
	Skew     map[string]time.Duration // the offset of each node's wall clock
	Isolated map[string]bool          // the nodes whose links drop all data
	Refusing map[string]bool          // the isolated nodes whose dials fail with ECONNREFUSED, not as unreachable

	Latency  time.Duration // the one-way delay of all links
	InFlight []Packet      // the packets that Latency delays, in order

	held    map[[2]string][]Packet // the packets that Hold has stalled, by the names of sender and receiver
	joining []*Node                // the nodes started since the last Run
}

// Packet is data that a link has not delivered yet.
type Packet struct {
	Bytes []byte
	at    int64
	to    *Conn
}

// NewWorld returns a world with a cluster of the named nodes.
func NewWorld(t testing.TB, workers int, names ...string) *World {
	w := &World{
		T: t, Now: int64(time.Second), Random: simnode.Random(1),
		Ports: map[string]*Loop{}, Isolated: map[string]bool{}, Refusing: map[string]bool{},
	}
	w.StartCluster(workers, names...)
	return w
}

// StartCluster starts the named nodes, and introduces all nodes of the world to each other.
func (w *World) StartCluster(workers int, names ...string) {
	for _, name := range names {
		w.Start(name, workers)
	}
	for _, n := range w.Nodes {
		for _, other := range w.Nodes {
			if n != other {
				w.SetMember(n, other, true)
			}
		}
	}
	w.Run()
}

// allowAll permits every action, including the meta procedures that end other sessions.
var allowAll = func() *auth.Rules {
	all := auth.ActionsOf(auth.Call, auth.Register, auth.Publish, auth.Subscribe)
	r, err := auth.NewRules([]auth.Rule{
		{Match: wamp.Prefix, Allow: all}, {URI: "wamp.", Match: wamp.Prefix, Allow: all},
		{URI: "kleeblatt.", Match: wamp.Prefix, Allow: all},
	})
	if err != nil {
		panic(err)
	}
	return r
}()

// Start starts a node. It joins in the next Run, with the members that SetMember has reported to it
// by then.
func (w *World) Start(name string, workers int) *Node {
	n := &Node{world: w, Background: func(job func()) bool {
		job()
		return true
	}, PeersChanged: func() {}}
	c := simnode.Config{
		Name: name, Incarnation: gossip.Incarnation{Epoch: 1, Nonce: uint64(len(w.Nodes) + 1)}, Rules: allowAll,
		Rand:         w.Random,
		Wall:         func() int64 { return w.wall(name) },
		Background:   func(job func()) bool { return n.Background(job) },
		PeersChanged: func() { n.PeersChanged() },
	}
	for i := range workers {
		l := newLoop(n, name, i)
		n.Loops, c.Loops = append(n.Loops, l), append(c.Loops, l)
	}
	if w.Configure != nil {
		w.Configure(&c)
	}
	change := c.Config
	c.Config = func(cfg *config.Config) {
		if change != nil {
			change(cfg)
		}
		n.Config = *cfg
	}

	changeWorker := c.Worker
	c.Worker = func(cfg *session.Config) {
		cfg.NumbersInvocationsFromOne = true
		if changeWorker != nil {
			changeWorker(cfg)
		}
	}

	n.Node = simnode.New(c)
	for i, l := range n.Loops {
		l.Handler = n.Handler(i)
	}
	w.Ports[name] = n.Loops[0]
	w.Nodes = append(w.Nodes, n)
	w.Loops = append(w.Loops, n.Loops...)
	w.joining = append(w.joining, n)
	return n
}

// wall returns a node's wall clock in milliseconds.
func (w *World) wall(name string) int64 {
	return (w.Now + int64(w.Skew[name])) / int64(time.Millisecond)
}

// SetMember reports to n that membership considers another node alive or dead.
func (w *World) SetMember(n, other *Node, alive bool) {
	n.Later(0, func() {
		n.Cluster().OnMembership(swim.Event{
			Kind: swim.EvMember, Name: other.Name(), Incarnation: other.Incarnation(), Alive: alive,
			LinkAddr: other.Name(), Traits: other.Tags().Traits,
			Zone: other.Tags().Zone, Directory: other.Tags().Directory,
		})
	})
}

// Run runs the loops until none has work left at the current time.
func (w *World) Run() {
	for _, n := range w.joining {
		n.OnMembership(swim.Event{Kind: swim.EvJoined})
	}
	w.joining = nil
	for len(w.InFlight) > 0 && w.InFlight[0].at <= w.Now {
		w.InFlight[0].to.arrive(w.InFlight[0].Bytes)
		w.InFlight = w.InFlight[1:]
	}
	for turns := 0; ; turns++ {
		if turns > 100_000 {
			w.T.Fatal("the loops never become idle")
		}
		idle := true
		for _, l := range w.Loops {
			if l.Due || l.woken || (l.Deadline != 0 && l.Deadline <= w.Now) {
				idle = false
				if w.AroundIteration != nil {
					w.AroundIteration(l.RunIteration)
				} else {
					l.RunIteration()
				}
			}
		}
		if idle {
			return
		}
	}
}

// Advance moves the clock forward, and runs the loops at every deadline on the way.
func (w *World) Advance(d time.Duration) {
	end := w.Now + int64(d)
	for {
		next := end
		if len(w.InFlight) > 0 {
			next = min(next, w.InFlight[0].at)
		}
		for _, l := range w.Loops {
			if l.Deadline != 0 && l.Deadline < next {
				next = l.Deadline
			}
		}
		w.Now = max(w.Now, next)
		w.Run()
		if w.Now >= end {
			return
		}
	}
}

// Kill crashes a node. Its host resets its connections and refuses new ones.
func (w *World) Kill(n *Node) {
	w.Loops = slices.DeleteFunc(w.Loops, func(l *Loop) bool { return l.Node == n })
	w.Reject(n)
}

// Reject resets the links of a running node and refuses new ones until Restore, as a firewall does.
func (w *World) Reject(n *Node) {
	w.Isolated[n.Name()], w.Refusing[n.Name()] = true, true
	for _, l := range n.Loops {
		for _, c := range l.Conns {
			if c.Remote != nil {
				l.Reset(c.ID)
			}
		}
	}
	w.Run()
}

// Restore makes a node reachable again.
func (w *World) Restore(n *Node) { w.Isolated[n.Name()], w.Refusing[n.Name()] = false, false }

// SetPartitioned isolates a node or reconnects it, and reports that to the membership of the other
// nodes.
func (w *World) SetPartitioned(n *Node, on bool) {
	w.Isolated[n.Name()] = on
	if on {
		w.Advance(2 * time.Second)
	}
	for _, other := range w.Nodes {
		if other != n {
			w.SetMember(other, n, !on)
		}
	}
	w.Advance(2 * time.Second)
}

// Hold stalls one direction of a link until Release.
func (w *World) Hold(from, to string) {
	if w.held == nil {
		w.held = map[[2]string][]Packet{}
	}
	w.held[[2]string{from, to}] = nil
}

// Release delivers the data that Hold has stalled.
func (w *World) Release(from, to string) {
	for _, p := range w.held[[2]string{from, to}] {
		p.to.arrive(p.Bytes)
	}
	delete(w.held, [2]string{from, to})
	w.Run()
}
