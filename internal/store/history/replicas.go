package history

import (
	"slices"
	"strings"
	"time"

	"kleeblatt/broker"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/store/placement"
)

const (
	// replicaCount is how many nodes store a history, so that one can fail without losing events.
	replicaCount = 2
	// barrierTimeout is how long a new replica waits for all peers to forward events to it, before it fetches the
	// earlier ones.
	barrierTimeout = time.Second
	// refetchDelay is the time after which a new replica fetches the history a second time. By then, the events that
	// were published before all peers knew of the new replica have reached the other replicas.
	refetchDelay = int64(2 * time.Second)
	// formerReplicaRetention is how long a former replica stores the events, so that the new replicas can fetch them.
	formerReplicaRetention = int64(time.Minute)
)

// ReplicaAction is a change to a node's role for a history.
type ReplicaAction uint8

const (
	StartRecording ReplicaAction = iota // subscribe and record
	StopRecording                       // unsubscribe, but preserve the events
	DropEvents                          // unsubscribe if necessary, and discard the events
)

// ReplicaHost executes the decisions of Replicas. Histories are identified by their index.
type ReplicaHost interface {
	ApplyReplicaAction(history int, d ReplicaAction)
	// StartBarrier calls done once the peers have this node's subscriptions in their routing tables, or the timeout has
	// passed.
	StartBarrier(timeout time.Duration, done func())
	// Fetch merges the events that a peer has, or all peers if from is "", and then calls done.
	Fetch(history int, from string, done func())
	// OnCaughtUp reports that the result of Replicas.IsCatchingUp may have changed.
	OnCaughtUp()
}

// Replicas decides which configured histories this node stores. Every node ranks the nodes by rendezvous hashing and
// zone, so they agree without exchanging messages.
type Replicas struct {
	localNode   placement.Node
	host        ReplicaHost
	states      []*replicaState
	indexByName map[string]int   // the index of each history, by name
	peers       []placement.Node // the peers that can store histories, sorted by name
	peersKnown  bool             // SetPeers has been called
}

// replicaState is this node's state for one history.
type replicaState struct {
	name             string
	isEnabled        bool
	isReplica        bool
	activeFetchCount int // the number of fetches of earlier events that are in progress
	refetchAt        int64
	dropAt           int64
}

// NewReplicas returns the Replicas for histories whose names are the same on all nodes.
func NewReplicas(self placement.Node, names []string, host ReplicaHost) *Replicas {
	k := &Replicas{localNode: self, host: host, indexByName: map[string]int{}}
	for _, name := range names {
		k.SetEnabled(0, k.IndexOrAdd(name), true)
	}
	return k
}

// IndexOrAdd returns the index of a history, which never changes. A new name gets the next index, and is disabled.
func (k *Replicas) IndexOrAdd(name string) int {
	i, known := k.indexByName[name]
	if !known {
		i = len(k.states)
		k.indexByName[name], k.states = i, append(k.states, &replicaState{name: name})
	}
	return i
}

// FindIndex returns the index of a history, and whether it is enabled.
func (k *Replicas) FindIndex(name string) (i int, enabled bool) {
	i, known := k.indexByName[name]
	return i, known && k.states[i].isEnabled
}

// ScheduleDropIfNotReplica is called after this node has restored events of the history with index i. If the node is
// not a replica of that history, it schedules the events to be dropped after the replicas have had time to fetch them.
func (k *Replicas) ScheduleDropIfNotReplica(now int64, i int) {
	if h := k.states[i]; !h.isReplica {
		h.dropAt = now + formerReplicaRetention
	}
}

// PostponeEventDrops postpones the dropping of events, because a peer is fetching from this node.
func (k *Replicas) PostponeEventDrops(now int64) {
	for _, h := range k.states {
		if h.dropAt != 0 {
			h.dropAt = now + formerReplicaRetention
		}
	}
}

// SetEnabled specifies whether a history is configured. Disabling it discards this node's events at once.
func (k *Replicas) SetEnabled(now int64, i int, enabled bool) {
	h := k.states[i]
	if h.isEnabled == enabled {
		return
	}
	h.isEnabled = enabled
	if !enabled {
		h.isReplica, h.refetchAt, h.dropAt = false, 0, 0
		k.host.ApplyReplicaAction(i, DropEvents)
	} else if k.peersKnown {
		k.updateRole(now, i, k.peers, false)
	}
}

// ReplicasOf returns the replicas of the history with this name.
func (k *Replicas) ReplicasOf(name string) []string { return k.chooseReplicas(name, k.peers) }

// ReplicasAfterLeaving returns the replicas of the history with this name after this node has left.
func (k *Replicas) ReplicasAfterLeaving(name string) []string {
	return topRankedNodes(name, k.peers)
}

// IsReplica reports whether this node is a replica of a history.
func (k *Replicas) IsReplica(history int) bool { return k.states[history].isReplica }

// IsCatchingUp reports whether this node is a replica of a history whose earlier events it has yet to fetch.
func (k *Replicas) IsCatchingUp() bool {
	return slices.ContainsFunc(k.states, func(h *replicaState) bool { return h.isReplica && h.activeFetchCount > 0 })
}

func (k *Replicas) chooseReplicas(name string, peers []placement.Node) []string {
	return topRankedNodes(name, append([]placement.Node{k.localNode}, peers...))
}

// topRankedNodes returns the names of the nodes that store a history, at most replicaCount.
func topRankedNodes(name string, nodes []placement.Node) []string {
	key := broker.Hash(name)
	var choice placement.Choice[string]
	for _, node := range nodes {
		choice.IgnoreZones = choice.IgnoreZones || node.IgnoresZones
		choice.Consider(node.Name, node.Zone, broker.Prefers(broker.Hash(node.Name), key))
	}
	names, n := choice.Holders()
	return names[:min(n, replicaCount)]
}

// SetPeers sets the peers that can store histories. If this node becomes a replica of a history, it
// fetches the earlier events. An existing replica also fetches when a peer appears, because that peer may have recorded
// events during a partition.
func (k *Replicas) SetPeers(now int64, peers []placement.Node) {
	slices.SortFunc(peers, func(a, b placement.Node) int { return strings.Compare(a.Name, b.Name) })
	if k.peersKnown && slices.Equal(peers, k.peers) {
		return
	}
	peerAppeared := slices.ContainsFunc(peers, func(p placement.Node) bool { return !slices.Contains(k.peers, p) })
	for i := range k.states {
		k.updateRole(now, i, peers, peerAppeared)
	}
	k.peersKnown, k.peers = true, peers
}

// updateRole makes this node start or stop being a replica of a history.
func (k *Replicas) updateRole(now int64, i int, peers []placement.Node, peerAppeared bool) {
	h := k.states[i]
	isReplica := h.isEnabled && slices.Contains(k.chooseReplicas(h.name, peers), k.localNode.Name)
	becomesReplica := isReplica && !h.isReplica
	switch {
	case becomesReplica:
		h.isReplica, h.dropAt = true, 0
		k.host.ApplyReplicaAction(i, StartRecording)
	case !isReplica && h.isReplica:
		h.isReplica, h.refetchAt, h.dropAt = false, 0, now+formerReplicaRetention
		k.host.ApplyReplicaAction(i, StopRecording)
	}
	if becomesReplica || isReplica && peerAppeared {
		k.catchUp(now, i)
	}
}

func (k *Replicas) catchUp(now int64, i int) {
	h := k.states[i]
	h.refetchAt = now + refetchDelay
	h.activeFetchCount++
	k.host.StartBarrier(barrierTimeout, func() {
		k.host.Fetch(i, "", func() {
			h.activeFetchCount--
			k.host.OnCaughtUp()
		})
	})
}

// TakeOverFromPeer fetches events from a peer that is about to leave, for every history of which this node is a replica. It
// then calls done.
func (k *Replicas) TakeOverFromPeer(from string, done func()) {
	k.host.StartBarrier(barrierTimeout, func() {
		join := machine.NewCompletionGroup(done)
		for i := range k.states {
			if k.states[i].isReplica {
				join.Add()
				k.host.Fetch(i, from, join.Done)
			}
		}
		join.Done()
	})
}

// Tick handles the deadlines that have passed.
func (k *Replicas) Tick(now int64) {
	for i := range k.states {
		h := k.states[i]
		if machine.IsDue(h.refetchAt, now) {
			h.refetchAt = 0
			k.host.Fetch(i, "", func() {})
		}
		if machine.IsDue(h.dropAt, now) {
			h.dropAt = 0
			k.host.ApplyReplicaAction(i, DropEvents)
		}
	}
}

// WakeAt returns when Tick is due, or 0.
func (k *Replicas) WakeAt() (at int64) {
	for i := range k.states {
		at = machine.EarlierDeadline(at, machine.EarlierDeadline(k.states[i].refetchAt, k.states[i].dropAt))
	}
	return at
}
