package simtest

import (
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/ops/telemetry"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/transport/link"
)

// Node is a node of a World.
type Node struct {
	*simnode.Node
	Config config.Config
	Loops  []*Loop // the event loops, one for each worker

	// A test may replace these callbacks at any time. By default background jobs run at once, and
	// changes of peers are ignored.
	Background   func(job func()) (accepted bool)
	PeersChanged func()

	world *World
}

// Sample returns the state of the cluster loop and the realms, at the node's wall clock.
func (n *Node) Sample() *telemetry.Sample {
	return &telemetry.Sample{
		At: time.Unix(0, n.world.Now).Add(n.world.Skew[n.Name()]), Name: n.Name(), Readiness: n.Readiness(),
		Cluster: n.Cluster().Report(), Realms: n.Realms().All(),
	}
}

// SampleWithWorkers is like Sample, and includes the workers' counters.
func (n *Node) SampleWithWorkers() *telemetry.Sample {
	s := n.Sample()
	for _, l := range n.Loops {
		s.Workers = append(s.Workers, telemetry.WorkerSample{Stats: l.Worker().Stats()})
	}
	return s
}

// Peer is a node's live view of a peer.
type Peer struct{ *cluster.Peer }

// Peer returns the node's view of a peer, or nil if it does not know that peer.
func (n *Node) Peer(name string) *Peer {
	if p := n.Cluster().Peer(name); p != nil {
		return &Peer{p}
	}
	return nil
}

// State returns the state of the peer according to gossip.
func (p *Peer) State() gossip.PeerState { return p.Info().State }

// Slot returns the number by which the routing tables refer to the peer.
func (p *Peer) Slot() uint8 { return uint8(p.Info().Slot) }

// Machine returns the state machine of the link to the peer.
func (p *Peer) Machine() *link.Machine { return p.Link().Link() }
