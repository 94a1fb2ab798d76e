package mesh

import (
	"bytes"
	"time"

	"kleeblatt/internal/route/topics"
)

// Each node announces to its peers which nodes it reaches directly, so that they can choose a
// relay. The cost of an announcement grows with the square of the cluster size. In a large cluster
// a node therefore delays its announcements, and never sends the changes that are undone during the
// delay.

const (
	// neighbourCheckInterval is how often the list of neighbours (the peers that this node reaches
	// directly) is checked for changes.
	neighbourCheckInterval = int64(2 * time.Second)
	// Clusters with more than smallClusterPeers peers announce their neighbours less often. Each
	// further peer delays the announcement of a changed list by announceDelayPerPeer, and that of
	// changed round-trip times by rttRefreshDelayPerPeer.
	smallClusterPeers      = 8
	announceDelayPerPeer   = int64(60 * time.Millisecond)
	rttRefreshDelayPerPeer = int64(500 * time.Millisecond)
)

// neighbourAnnouncement is the list of neighbours (the peers that this node reaches directly) that
// was last announced, and the schedule for the next announcement.
type neighbourAnnouncement struct {
	encodedList []byte
	nodes       topics.NodeSet // the slots of the nodes in encodedList
	// when the next change of the neighbours is announced; 0 if no path has come up or failed
	announceChangeAt int64
	refreshAt        int64 // the earliest time to announce new round-trip times
	checkAt          int64
}

// neighbourCache caches the set of nodes that a peer reaches directly.
type neighbourCache struct {
	nodes      topics.NodeSet
	isKnown    bool
	cacheValid bool
}

func (m *Mesh) peerCountAboveSmallCluster() int64 {
	return int64(max(len(m.peersByName)-smallClusterPeers, 0))
}

// neighboursChanged schedules an announcement of the neighbours, because a connection to a peer has
// come up or failed.
func (m *Mesh) neighboursChanged() {
	if a := &m.neighbourAnnouncement; a.announceChangeAt == 0 {
		a.announceChangeAt = max(m.loop.Now()+m.peerCountAboveSmallCluster()*announceDelayPerPeer, 1)
	}
}

// NeighboursDue reports whether AnnounceNeighbours has to be called.
func (m *Mesh) NeighboursDue(now int64) bool {
	a := &m.neighbourAnnouncement
	return now >= a.checkAt || (a.announceChangeAt != 0 && now >= a.announceChangeAt)
}

// AnnounceNeighbours sends the peers the list of nodes that this one reaches directly, if it has
// changed.
func (m *Mesh) AnnounceNeighbours(now int64) {
	a := &m.neighbourAnnouncement
	a.checkAt = now + neighbourCheckInterval
	if now < a.announceChangeAt {
		return
	}
	a.announceChangeAt = 0

	var nodes topics.NodeSet
	for p := range m.peers {
		if p.link.Relays() {
			nodes.Add(p.slot)
		}
	}
	urgent := nodes != a.nodes
	if !urgent && now < a.refreshAt {
		return
	}

	a.nodes = nodes
	a.refreshAt = now + m.peerCountAboveSmallCluster()*rttRefreshDelayPerPeer
	list := m.relayPaths.List(nil)
	if bytes.Equal(list, a.encodedList) {
		return
	}

	a.encodedList = list
	for p := range m.peers {
		p.link.SetNeighbours(list, urgent)
		p.needsFlush = p.needsFlush || urgent
	}
}

// Neighbours returns the slots of the nodes that the peer reaches directly, if it has announced
// them.
func (p *Peer) Neighbours() (nodes topics.NodeSet, known bool) {
	n := &p.neighbours
	if !n.cacheValid {
		names, known := p.mesh.relayPaths.Neighbours(p.name)
		*n = neighbourCache{isKnown: known, cacheValid: true}
		for _, name := range names {
			if other := p.mesh.peersByName[name]; other != nil {
				n.nodes.Add(other.slot)
			}
		}
	}
	return n.nodes, n.isKnown
}
