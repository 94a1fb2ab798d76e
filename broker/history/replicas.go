package history

import (
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/route/placement"
	"kleeblatt/internal/route/topics"
)

const (
	// replicaCount is how many nodes store a history, so that one can fail without losing events.
	replicaCount = 2
	// barrierTimeout is how long a new replica waits for all peers to forward events to it, before
	// it fetches the earlier ones.
	barrierTimeout = time.Second
	// refetchDelay is the time after which a new replica fetches the history a second time. By
	// then, the events that were published before all peers knew of the new replica have reached
	// the other replicas.
	refetchDelay = int64(2 * time.Second)
	// recordingOverlap is how long a former replica continues to record. Until all peers know of
	// the new replica, their events would otherwise reach only one node, which may be unreachable.
	recordingOverlap = refetchDelay
	// formerReplicaRetention is how long a former replica stores the events, so that the new
	// replicas can fetch them.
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
	// StartBarrier calls done once the peers have this node's subscriptions in their routing
	// tables, or the timeout has passed.
	StartBarrier(timeout time.Duration, done func())
	// Fetch merges the events that a peer has, or all peers if from is "", and then calls done.
	Fetch(history int, from string, done func())
	// OnCaughtUp reports that the result of Replicas.IsCatchingUp may have changed.
	OnCaughtUp()
}

// Replicas decides which configured histories this node stores. Every node ranks the nodes by
// rendezvous hashing and zone, so they agree without exchanging messages.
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
	stopRecordingAt  int64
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

// IndexOrAdd returns the index of a history, which never changes. A new name gets the next index,
// and is disabled.
func (r *Replicas) IndexOrAdd(name string) int {
	i, known := r.indexByName[name]
	if !known {
		i = len(r.states)
		r.indexByName[name] = i
		r.states = append(r.states, &replicaState{name: name})
	}
	return i
}

// FindIndex returns the index of a history, and whether it is enabled.
func (r *Replicas) FindIndex(name string) (i int, enabled bool) {
	i, known := r.indexByName[name]
	return i, known && r.states[i].isEnabled
}

// ScheduleDropIfNotReplica is called after this node has restored events of the history with index
// i. If the node is not a replica of that history, it schedules the events to be dropped after the
// replicas have had time to fetch them.
func (r *Replicas) ScheduleDropIfNotReplica(now int64, i int) {
	if h := r.states[i]; !h.isReplica {
		h.dropAt = now + formerReplicaRetention
	}
}

// PostponeEventDrops postpones the dropping of events, because a peer is fetching from this node.
func (r *Replicas) PostponeEventDrops(now int64) {
	for _, h := range r.states {
		if h.dropAt != 0 {
			h.dropAt = now + formerReplicaRetention
		}
	}
}

// SetEnabled specifies whether a history is configured. Disabling it discards this node's events at
// once.
func (r *Replicas) SetEnabled(now int64, i int, enabled bool) {
	h := r.states[i]
	if h.isEnabled == enabled {
		return
	}

	h.isEnabled = enabled
	if !enabled {
		h.isReplica = false
		h.refetchAt = 0
		h.stopRecordingAt = 0
		h.dropAt = 0
		r.host.ApplyReplicaAction(i, DropEvents)
	} else if r.peersKnown {
		r.updateRole(now, i, r.peers, false)
	}
}

// ReplicasOf returns the replicas of the history with this name.
func (r *Replicas) ReplicasOf(name string) []string { return r.chooseReplicas(name, r.peers) }

// ReplicasAfterLeaving returns the replicas of the history with this name after this node has left.
func (r *Replicas) ReplicasAfterLeaving(name string) []string {
	return topRankedNodes(name, r.peers)
}

// IsReplica reports whether this node is a replica of a history.
func (r *Replicas) IsReplica(history int) bool { return r.states[history].isReplica }

// IsCatchingUp reports whether this node is a replica of a history whose earlier events it has yet
// to fetch.
func (r *Replicas) IsCatchingUp() bool {
	return slices.ContainsFunc(r.states, func(h *replicaState) bool { return h.isReplica && h.activeFetchCount > 0 })
}

func (r *Replicas) chooseReplicas(name string, peers []placement.Node) []string {
	return topRankedNodes(name, append([]placement.Node{r.localNode}, peers...))
}

// topRankedNodes returns the names of the nodes that store a history, at most replicaCount.
func topRankedNodes(name string, nodes []placement.Node) []string {
	key := topics.Hash(name)
	var choice placement.Choice[string]
	for _, node := range nodes {
		choice.Consider(node.Name, node.Zone, topics.Prefers(topics.Hash(node.Name), key))
	}
	names, n := choice.Holders()
	return names[:min(n, replicaCount)]
}

// SetPeers sets the peers that can store histories. If this node becomes a replica of a history, it
// fetches the earlier events. An existing replica also fetches when a peer appears, because that
// peer may have recorded events during a partition.
func (r *Replicas) SetPeers(now int64, peers []placement.Node) {
	slices.SortFunc(peers, func(a, b placement.Node) int { return strings.Compare(a.Name, b.Name) })
	if r.peersKnown && slices.Equal(peers, r.peers) {
		return
	}

	peerAppeared := slices.ContainsFunc(peers, func(p placement.Node) bool { return !slices.Contains(r.peers, p) })
	for i := range r.states {
		r.updateRole(now, i, peers, peerAppeared)
	}

	r.peersKnown = true
	r.peers = peers
}

// updateRole makes this node start or stop being a replica of a history.
func (r *Replicas) updateRole(now int64, i int, peers []placement.Node, peerAppeared bool) {
	h := r.states[i]
	isReplica := h.isEnabled && slices.Contains(r.chooseReplicas(h.name, peers), r.localNode.Name)
	becomesReplica := isReplica && !h.isReplica

	switch {
	case becomesReplica:
		h.isReplica = true
		h.stopRecordingAt = 0
		h.dropAt = 0
		r.host.ApplyReplicaAction(i, StartRecording)
	case !isReplica && h.isReplica:
		h.isReplica = false
		h.refetchAt = 0
		h.stopRecordingAt = now + recordingOverlap
		h.dropAt = now + formerReplicaRetention
	}

	if becomesReplica || (isReplica && peerAppeared) {
		r.catchUp(now, i)
	}
}

func (r *Replicas) catchUp(now int64, i int) {
	h := r.states[i]
	h.refetchAt = now + refetchDelay
	h.activeFetchCount++

	r.host.StartBarrier(barrierTimeout, func() {
		r.host.Fetch(i, "", func() {
			h.activeFetchCount--
			r.host.OnCaughtUp()
		})
	})
}

// TakeOverFromPeer fetches events from a peer that is about to leave, for every history of which
// this node is a replica. It then calls done.
func (r *Replicas) TakeOverFromPeer(from string, done func()) {
	r.host.StartBarrier(barrierTimeout, func() {
		join := machine.NewCompletionGroup(done)
		for i := range r.states {
			if r.states[i].isReplica {
				join.Add()
				r.host.Fetch(i, from, join.Done)
			}
		}
		join.Done()
	})
}

// Tick handles the deadlines that have passed.
func (r *Replicas) Tick(now int64) {
	for i := range r.states {
		h := r.states[i]
		if machine.IsDue(h.refetchAt, now) {
			h.refetchAt = 0
			r.host.Fetch(i, "", func() {})
		}
		if machine.IsDue(h.stopRecordingAt, now) {
			h.stopRecordingAt = 0
			r.host.ApplyReplicaAction(i, StopRecording)
		}
		if machine.IsDue(h.dropAt, now) {
			h.dropAt = 0
			r.host.ApplyReplicaAction(i, DropEvents)
		}
	}
}

// WakeAt returns when Tick is due, or 0.
func (r *Replicas) WakeAt() (at int64) {
	for _, h := range r.states {
		at = machine.EarlierDeadline(at, h.refetchAt)
		at = machine.EarlierDeadline(at, h.stopRecordingAt)
		at = machine.EarlierDeadline(at, h.dropAt)
	}
	return at
}
