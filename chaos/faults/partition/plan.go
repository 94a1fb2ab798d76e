package partition

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"kleeblatt/chaos/faults/partition/plain"
)

// SceneKind names a kind of scene.
type SceneKind string

const (
	scenePartition     SceneKind = "partition"
	sceneLongPartition SceneKind = "long-partition"
	sceneIsolate       SceneKind = "isolate" // one node is partitioned from all others
	scenePair          SceneKind = "pair"    // two nodes cannot reach each other, but all others reach both
	sceneOneWay        SceneKind = "one-way"
	sceneFlap          SceneKind = "flap" // one node is repeatedly isolated and reconnected
	sceneKill          SceneKind = "kill"
	sceneSuspendNode   SceneKind = "suspend-node"
	sceneNoUDP         SceneKind = "no-udp" // membership gossip is blocked, but links work
	sceneNoTCP         SceneKind = "no-tcp" // links are blocked, but membership gossip works
)

// defaultDeck is the mix of scenes. A long partition takes as much time as ten others, so it is not
// in the deck, and replaces one in longEvery scenes.
var defaultDeck = []SceneKind{
	scenePartition, sceneIsolate, scenePair, sceneOneWay, sceneFlap, sceneKill, sceneSuspendNode, sceneNoUDP,
	sceneNoTCP,
}

const longEvery = 25

// SceneKinds lists the kinds that Config.Only may name.
func SceneKinds() []SceneKind { return append(slices.Clone(defaultDeck), sceneLongPartition) }

// scene is a series of faults of one kind, followed by the time that the cluster needs to heal.
type scene struct {
	number int // starts at 1
	kind   SceneKind
	faults []fault
}

// describe returns what the checks need to know of the scene.
func (s *scene) describe() plain.Fault {
	last := s.faults[len(s.faults)-1]
	return plain.Fault{
		Number:   s.number,
		Side:     last.nodes,
		Lasts:    last.at + last.duration,
		Kills:    last.action == actKill,
		Suspends: last.action == actSuspendNode,
		IsPair:   last.action == actSeparate,
		KeepsTCP: last.action == actDropUDP,
		Flaps:    len(s.faults) > 1,
	}
}

// action is the type of a fault.
type action string

const (
	actKill         action = "kill -9"       // and start the node again
	actPartition    action = "partition"     // between the nodes and all others
	actDropOutbound action = "drop outbound" // packets from the nodes to all others
	actDropUDP      action = "drop UDP"      // between the nodes and all others
	actDropTCP      action = "drop TCP"      // likewise
	actSeparate     action = "separate"      // two nodes from each other
	actSuspendNode  action = "suspend node"  // SIGSTOP
)

// fault is one action of a scene.
type fault struct {
	action   action
	nodes    []int
	at       time.Duration // from the start of the scene's faults
	duration time.Duration
}

func (f fault) String() string {
	return fmt.Sprintf("%s, nodes %v for %v", f.action, f.nodes, f.duration.Round(100*time.Millisecond))
}

// planner draws scenes from a seed.
type planner struct {
	cfg  *Config
	rand *rand.Rand
}

// plan returns the scenes of a run.
func plan(cfg *Config) (scenes []*scene) {
	p := &planner{cfg, rand.New(rand.NewPCG(cfg.Seed, 0))}
	for i, kind := range p.deal() {
		if (i+1)%longEvery == 0 && cfg.Only == "" {
			kind = sceneLongPartition
		}
		scenes = append(scenes, &scene{number: i + 1, kind: kind, faults: p.faults(kind)})
	}
	return scenes
}

// deal returns Config.Faults kinds from whole shuffled decks. Config.Only replaces the deck.
func (p *planner) deal() (kinds []SceneKind) {
	deck := defaultDeck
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

func (p *planner) faults(kind SceneKind) []fault {
	// Membership declares a node dead after 5 to 7 s, so some faults end before that and some
	// after.
	f := fault{
		action:   actPartition,
		nodes:    p.nodes(1 + p.rand.IntN(p.cfg.Nodes-1)),
		duration: p.lasting(time.Second, plain.MaxSuspension),
	}

	switch kind {
	case sceneLongPartition: // longer than a link's resend window of 30 s
		f.duration = p.lasting(33*time.Second, 38*time.Second)
	case sceneIsolate:
		f.nodes = p.nodes(1)
	case scenePair:
		f.action = actSeparate
		f.nodes = p.nodes(2)
	case sceneOneWay:
		f.action = actDropOutbound
	case sceneNoUDP:
		f.action = actDropUDP
	case sceneNoTCP:
		f.action = actDropTCP
	case sceneSuspendNode:
		f.action = actSuspendNode
		f.nodes = p.nodes(1)
	case sceneKill:
		f = fault{action: actKill, nodes: p.nodes(1), duration: p.lasting(200*time.Millisecond, 4*time.Second)}
	case sceneFlap:
		return p.flaps(p.nodes(1))
	}
	return []fault{f}
}

// flaps draws three to six short partitions of one node.
func (p *planner) flaps(node []int) (faults []fault) {
	const shortest, longest = 200 * time.Millisecond, 2500 * time.Millisecond
	var at time.Duration
	for range 3 + p.rand.IntN(4) {
		f := fault{action: actPartition, nodes: node, at: at, duration: p.lasting(shortest, longest)}
		faults = append(faults, f)
		at += f.duration + p.between(shortest, longest)
	}
	return faults
}

func (p *planner) nodes(count int) []int { return p.rand.Perm(p.cfg.Nodes)[:count] }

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
