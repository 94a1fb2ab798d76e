package continuity

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"kleeblatt/chaos/lab/figure"
)

// SceneKind names a kind of scene.
type SceneKind string

const (
	sceneRestart        SceneKind = "restart"
	sceneKill           SceneKind = "kill"
	scenePartition      SceneKind = "partition"
	sceneLongPartition  SceneKind = "long-partition"
	sceneOneWay         SceneKind = "one-way"
	sceneBlackHole      SceneKind = "black-hole"
	sceneSuspendNode    SceneKind = "suspend-node"
	sceneSuspendClients SceneKind = "suspend-clients"
	sceneMove           SceneKind = "move"
	sceneJoin           SceneKind = "join"
	sceneDelay          SceneKind = "delay"
	sceneAbsence        SceneKind = "absence"
	sceneOverlap        SceneKind = "overlap"
	// sceneRebalance is not planned. A run inserts it when a fault would hit a node that the
	// clients have left.
	sceneRebalance SceneKind = "rebalance"
)

// deck is the mix of scenes. A plan deals whole shuffled decks, so 25 faults include every kind.
var deck = []SceneKind{
	sceneRestart, sceneRestart, sceneKill, sceneKill, sceneKill, scenePartition, scenePartition, scenePartition,
	sceneLongPartition, sceneLongPartition, sceneOneWay, sceneOneWay, sceneBlackHole, sceneBlackHole, sceneSuspendNode,
	sceneSuspendNode,
	sceneSuspendClients, sceneMove, sceneJoin, sceneDelay, sceneAbsence, sceneOverlap, sceneOverlap, sceneOverlap,
	sceneOverlap,
}

// SceneKinds lists the kinds that Only may name.
func (c *Config) SceneKinds() []SceneKind {
	if c.Plain {
		return append(slices.Clone(plainDeck), sceneLongPartition)
	}
	return slices.Compact(slices.Clone(deck))
}

// guarantee is a scene's guarantee in addition to no duplicates, no reordering
// and no unannounced loss.
type guarantee string

const (
	guaranteeAnnounced guarantee = "losses are announced"
	guaranteeComplete  guarantee = "nothing acknowledged is lost" // and no client reports complete: false
	guaranteeNoNotice  guarantee = "no gap notice"
	guaranteeCounted   guarantee = "the nodes count each loss" // for the plain workload, which gets no notices
)

// maxStrictOutage is the longest outage in a scene with guaranteeComplete. Nodes report a peer as
// unreachable after 30 s, and replay buffers hold 60 s.
const maxStrictOutage = 24 * time.Second

// scene is a group of faults, followed by the time that the clients need to catch up.
type scene struct {
	kind      SceneKind
	guarantee guarantee
	faults    []fault

	// Set as the scene runs. It ends when the next one begins.
	number               int // in the plan, from 1
	began, healed, ended time.Duration
	timeline             []step
}

// step is a line of a timeline.
type step struct {
	at   time.Duration
	text string
}

func (s *scene) includes(at time.Duration) bool {
	return at >= s.began && (s.ended == 0 || at < s.ended)
}

// cutoff is the time up to which published events must have arrived. In the latest scene later ones
// may be in flight.
func (s *scene) cutoff() time.Duration {
	if s.ended == 0 {
		return s.healed
	}
	return s.ended
}

// action is the type of a fault.
type action string

const (
	actRestart        action = "restart"         // drain the nodes and start them again, one after the other
	actKill           action = "kill -9"         // and start the node again
	actPartition      action = "partition"       // between the nodes and all others
	actDropOutbound   action = "drop outbound"   // packets from the nodes to all others
	actDropInbound    action = "drop inbound"    // packets from all others to the nodes
	actDropUDP        action = "drop UDP"        // between the nodes and all others
	actDropTCP        action = "drop TCP"        // likewise
	actSeparate       action = "separate"        // two nodes from each other
	actSuspendNode    action = "suspend node"    // SIGSTOP
	actDelay          action = "delay"           // packets to and from the nodes
	actJoin           action = "join"            // start a node with a new name, and drain it at the end
	actBlackHole      action = "black hole"      // the clients' connections stall
	actDisconnect     action = "disconnect"      // the clients' connections are reset, and new ones refused
	actSuspendClients action = "suspend clients" // SIGSTOP for one client process
	actRebalance      action = "rebalance"       // force every client back to the node where it started
)

// fault is one action of a scene.
type fault struct {
	action       action
	at, duration time.Duration // from the start of the scene's faults
	nodes        []int
	clients      []int
	everyNode    bool          // the clients reach no node; otherwise they only lose their current one
	process      int           // of actSuspendClients
	delay        time.Duration // of actDelay, one way
}

func (f *fault) String() string {
	text := string(f.action)
	switch {
	case f.action == actDelay:
		text += fmt.Sprintf(" of %v at nodes %v", figure.Short(f.delay), f.nodes)
	case f.action == actSuspendClients:
		text += fmt.Sprintf(" of process %d %v", f.process, f.clients)
	case f.action == actRebalance:
	case f.nodes != nil:
		text += fmt.Sprintf(", nodes %v", f.nodes)
	case f.everyNode:
		text += fmt.Sprintf(", clients %v from every node", f.clients)
	default:
		text += fmt.Sprintf(", clients %v from their current node", f.clients)
	}
	if f.duration > 0 {
		text += fmt.Sprint(" for ", f.duration.Round(100*time.Millisecond))
	}
	return text
}

// planner draws scenes from a seed.
type planner struct {
	cfg  *Config
	cast *cast
	rand *rand.Rand
}

func newPlanner(cfg *Config, c *cast) *planner {
	return &planner{cfg, c, rand.New(rand.NewPCG(cfg.Seed, 0))}
}

// plan returns the scenes of a run: the rolling restart, the kills, and then the mixed faults.
func plan(cfg *Config, c *cast) (scenes []*scene) {
	p := newPlanner(cfg, c)
	if cfg.Restarts > 0 {
		nodes := make([]int, cfg.Restarts)
		for i := range nodes {
			nodes[i] = i % cfg.Nodes
		}
		scenes = append(scenes, &scene{
			kind:      sceneRestart,
			guarantee: guaranteeNoNotice,
			faults:    []fault{{action: actRestart, nodes: nodes}, p.offline()},
		})
	}
	for range cfg.Kills {
		scenes = append(scenes,
			&scene{kind: sceneKill, guarantee: guaranteeComplete, faults: []fault{p.kill(p.nodes(1)), p.offline()}})
	}
	for _, kind := range p.deal(deck) {
		s := p.scene(kind)
		if kind != sceneDelay && p.rand.IntN(3) == 0 { // a distant node weakens no promise
			s.faults = append(s.faults,
				fault{action: actDelay, nodes: p.nodes(2), delay: p.between(5*time.Millisecond, 40*time.Millisecond)})
		}
		scenes = append(scenes, s)
	}
	return scenes
}

// deal returns Config.Faults kinds from whole shuffled decks. Config.Only replaces the deck.
func (p *planner) deal(deck []SceneKind) (kinds []SceneKind) {
	if p.cfg.Only != "" {
		deck = nil
		for kind := range strings.SplitSeq(p.cfg.Only, ",") {
			deck = append(deck, SceneKind(kind))
		}
	}

	for len(kinds) < p.cfg.Faults {
		next := slices.Clone(deck)
		p.rand.Shuffle(len(next), func(i, j int) { next[i], next[j] = next[j], next[i] })
		kinds = append(kinds, next...)
	}
	return kinds[:p.cfg.Faults]
}

func (p *planner) scene(kind SceneKind) *scene {
	s := &scene{kind: kind, guarantee: guaranteeComplete}
	add := func(faults ...fault) { s.faults = append(s.faults, faults...) }
	switch kind {
	case sceneRestart:
		s.guarantee = guaranteeNoNotice
		add(fault{action: actRestart, nodes: p.nodes(3)})
		if p.coin() {
			add(p.offline())
		}
	case sceneKill:
		add(p.kill(p.nodes(1)))
		if p.coin() {
			add(p.offline())
		}
	case scenePartition:
		add(fault{action: actPartition, nodes: p.minority(), duration: p.lasting(5*time.Second, maxStrictOutage)})
	case sceneLongPartition:
		s.guarantee = guaranteeAnnounced
		add(fault{action: actPartition, nodes: p.minority(), duration: p.lasting(25*time.Second, 60*time.Second)})
	case sceneOneWay:
		add(fault{action: p.oneWay(), nodes: p.minority(), duration: p.lasting(5*time.Second, maxStrictOutage)})
	case sceneBlackHole: // clients leave a silent node after 10 s
		d := p.lasting(12*time.Second, maxStrictOutage)
		clients := p.some(p.cast.all(), 2)
		add(fault{action: actBlackHole, clients: clients[:len(clients)/2], duration: d},
			fault{action: actBlackHole, clients: clients[len(clients)/2:], duration: d, everyNode: true})
	case sceneSuspendNode: // its publishers leave while their latest events are out of reach
		s.guarantee = guaranteeAnnounced
		add(fault{action: actSuspendNode, nodes: p.nodes(1), duration: p.lasting(3*time.Second, 40*time.Second)})
	case sceneSuspendClients:
		add(p.suspendClients(p.lasting(5*time.Second, maxStrictOutage)))
	case sceneMove:
		for i := range 3 {
			add(fault{
				action:   actDisconnect,
				clients:  p.cast.publishers,
				at:       time.Duration(i) * 2 * time.Second,
				duration: 1500 * time.Millisecond,
			})
		}
	case sceneJoin:
		add(p.join()...)
	case sceneDelay: // publishers change nodes while their earlier events are still in flight
		d := p.lasting(6*time.Second, 12*time.Second)
		add(fault{
			action:   actDelay,
			nodes:    p.nodes(2),
			delay:    p.between(50*time.Millisecond, 150*time.Millisecond),
			duration: d,
		},
			fault{action: actDisconnect, clients: p.some(p.cast.all(), 2), at: d / 2, duration: d / 2})
	case sceneAbsence: // longer than the replay buffers last
		s.guarantee = guaranteeAnnounced
		add(fault{
			action:    actDisconnect,
			clients:   p.some(p.cast.subscribers, 3),
			everyNode: true,
			duration:  p.lasting(65*time.Second, 75*time.Second),
		})
	case sceneOverlap:
		s.guarantee = guaranteeAnnounced
		add(p.overlap()...)
	}
	return s
}

// overlap draws an outage and two further faults that begin during it.
func (p *planner) overlap() []fault {
	d := p.lasting(10*time.Second, 40*time.Second)
	nodes := p.nodes(3)
	outage := fault{action: actPartition, nodes: nodes[:1+p.rand.IntN(2)], duration: d}
	victims := []int{nodes[0], nodes[2]} // one inside the outage and one outside
	switch p.rand.IntN(4) {
	case 0:
		outage.action = p.oneWay()
	case 1:
		outage.action = actSuspendNode
		outage.nodes = nodes[:1]
		victims[0] = nodes[1] // a suspended process takes no other fault
	}
	further := [][]fault{
		{p.kill(victims[:1])},
		{p.kill(victims[1:])},
		{{action: actDisconnect, clients: p.some(p.cast.all(), 2), duration: p.lasting(2*time.Second, d/2)}},
		{{action: actBlackHole, clients: p.some(p.cast.all(), 3), duration: p.lasting(d/2, d)}},
		{p.suspendClients(p.lasting(d/4, d))},
		p.join(),
	}
	if p.coin() {
		further[1] = []fault{{action: actRestart, nodes: victims[1:]}}
	}
	faults := []fault{outage}
	for _, i := range p.rand.Perm(len(further))[:2] {
		at := p.between(0, d/2)
		for _, f := range further[i] {
			f.at += at
			faults = append(faults, f)
		}
	}
	return faults
}

func (p *planner) kill(node []int) fault {
	return fault{action: actKill, nodes: node, at: time.Second, duration: p.lasting(2*time.Second, 5*time.Second)}
}

// offline takes a third of the subscribers off the network, so that they resume after a node has
// ended.
func (p *planner) offline() fault {
	return fault{
		action:    actDisconnect,
		clients:   p.some(p.cast.subscribers, 3),
		everyNode: true,
		duration:  p.lasting(2*time.Second, 8*time.Second),
	}
}

// join adds a node, and makes clients reconnect so that some of them use it.
func (p *planner) join() []fault {
	return []fault{
		{action: actJoin, nodes: []int{p.cfg.Nodes}, duration: 6 * time.Second},
		{action: actDisconnect, clients: p.cast.all(), at: 2 * time.Second, duration: 2 * time.Second},
	}
}

func (p *planner) suspendClients(d time.Duration) fault {
	i := p.rand.IntN(len(p.cast.processes))
	f := fault{action: actSuspendClients, process: i, duration: d}
	for _, s := range p.cast.processes[i].specs {
		f.clients = append(f.clients, s.Client)
	}
	return f
}

func (p *planner) coin() bool { return p.rand.IntN(2) == 0 }

func (p *planner) oneWay() action { return []action{actDropOutbound, actDropInbound}[p.rand.IntN(2)] }

func (p *planner) nodes(count int) []int { return p.rand.Perm(p.cfg.Nodes)[:count] }

func (p *planner) minority() []int { return p.nodes(1 + p.rand.IntN(p.cfg.Nodes/2)) }

// some draws one in every so many clients, rounded up.
func (p *planner) some(clients []int, every int) []int {
	clients = slices.Clone(clients)
	p.rand.Shuffle(len(clients), func(i, j int) { clients[i], clients[j] = clients[j], clients[i] })
	return clients[:int(math.Ceil(float64(len(clients))/float64(every)))]
}

func (p *planner) between(low, high time.Duration) time.Duration {
	return low + time.Duration(p.rand.Float64()*float64(max(high-low, 0)))
}

// lasting draws the duration of a fault, within Config.Longest.
func (p *planner) lasting(low, high time.Duration) time.Duration {
	d := p.between(low, high)
	if p.cfg.Longest > 0 {
		d = min(d, p.cfg.Longest)
	}
	return d
}
