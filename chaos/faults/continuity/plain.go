package continuity

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"kleeblatt/chaos/faults/continuity/plain"
	"kleeblatt/chaos/faults/netlab"
)

// The kinds of scenes that only the plain workload has.
const (
	sceneIsolate SceneKind = "isolate" // one node is partitioned from all others
	scenePair    SceneKind = "pair"    // two nodes cannot reach each other, but all others reach both
	sceneFlap    SceneKind = "flap"    // one node is repeatedly isolated and reconnected
	sceneNoUDP   SceneKind = "no-udp"  // membership gossip is blocked, but links work
	sceneNoTCP   SceneKind = "no-tcp"  // links are blocked, but membership gossip works
)

// plainDeck is the mix of scenes for the plain workload. A long partition takes as much time as ten
// others, so it is not in the deck, and replaces one in longEvery scenes.
var plainDeck = []SceneKind{
	scenePartition, sceneIsolate, scenePair, sceneOneWay, sceneFlap, sceneKill, sceneSuspendNode, sceneNoUDP,
	sceneNoTCP,
}

const longEvery = 25

// planPlain returns the scenes of the plain workload. Each has one kind of fault.
func planPlain(cfg *Config) (scenes []*scene) {
	p := newPlanner(cfg, nil)
	for i, kind := range p.deal(plainDeck) {
		if (i+1)%longEvery == 0 && cfg.Only == "" {
			kind = sceneLongPartition
		}
		scenes = append(scenes,
			&scene{number: i + 1, kind: kind, guarantee: guaranteeCounted, faults: p.plainFaults(kind)})
	}
	return scenes
}

func (p *planner) plainFaults(kind SceneKind) []fault {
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

// plainFault describes a scene of planPlain to the checks.
func (s *scene) plainFault() plain.Fault {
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

// playPlain plays the scenes of the plain workload, on nodes with encrypted links. Their network
// has no delay cables, because those would distort the figures.
func (r *run) playPlain(ctx context.Context, report *Report) (err error) {
	r.network, err = netlab.NewNetwork(r.cfg.Nodes + 1)
	if err != nil {
		return err
	}
	key, err := filepath.Abs(filepath.Join(r.dir, "key"))
	if err != nil {
		return err
	}
	if err := os.WriteFile(key, []byte("the cluster key of the laboratory"), 0o600); err != nil {
		return err
	}

	flags := append([]string{"--data", "{dir}/data", "--cluster-key-file", key}, severalConnections...)
	r.nodes, err = startNodes(ctx, r.network, r.cfg.Nodes, r.dir, flags...)
	if err != nil {
		return err
	}
	defer r.nodes.stop()

	workload := plain.New(r.nodes.cluster)
	err = r.playPlainScenes(ctx, workload)
	report.takePlain(workload.Stop())
	return errors.Join(err, writeTimeline(filepath.Join(r.dir, "timeline.log"), r.ledger))
}

func (r *run) playPlainScenes(ctx context.Context, workload *plain.Workload) error {
	if err := workload.Start(ctx); err != nil {
		return err
	}

	for _, s := range planPlain(r.cfg) {
		r.begin(s)
		f := s.plainFault()
		summary, err := workload.Play(ctx, f, func() error {
			if err := r.nodes.crashed(); err != nil { // a restart would hide the crash
				return err
			}
			r.inject(ctx, s)
			return context.Cause(ctx)
		})
		if err := errors.Join(err, r.nodes.crashed()); err != nil {
			return fmt.Errorf("scene %d (%s, nodes %v): %w", s.number, s.kind, f.Side, err)
		}
		fmt.Fprintf(r.cfg.Lines, "%3d  %-15s %-10s %-6v %s\n",
			s.number, s.kind, fmt.Sprint(f.Side), f.Lasts.Round(100*time.Millisecond), summary)
	}

	workload.Finish(ctx)
	return nil
}
