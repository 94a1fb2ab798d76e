package roll

import (
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
)

// diskNodeEntryRetention is the least time for which the entry of a node with a disk stays on the
// roll once the node counts as having no events. During that time, the entry overrides an outdated
// one that an old disk may bring back.
const diskNodeEntryRetention = 180 * 24 * time.Hour

// Host is the cluster loop.
type Host interface {
	peer.Set
	Now() int64 // returns the monotonic time in nanoseconds
	// OnCaughtUp reports that the result of Roll.PeersAreUpToDate may have changed.
	OnCaughtUp()
}

// Config configures a Roll.
type Config struct {
	Name       string
	LeaveGrace time.Duration // how long after its end a dead node without a disk counts as having no events
	// the least time for which the entry of a node without a disk stays on the roll once the node
	// counts as having no events
	EntryRetention time.Duration
	// ForgetAfter is how long a single node has to be absent until the others forget it, or 0 if
	// they never do.
	ForgetAfter time.Duration
	// HasGeneratedName is true if this node cannot restart under its name.
	HasGeneratedName bool
	// HasRepaired reports whether this node has noticed the loss of the given processes, and the
	// replicas of its topics have confirmed them since.
	HasRepaired func(lost []Process) bool
	// VerifyStores compares all stores of this node with those of the connected peers, repairs and
	// commits them. It calls done once, possibly before it returns, with "" or the reason why that
	// has failed.
	VerifyStores func(done func(obstacle string))
	// HasSeenClose reports whether the last sign of a known peer was the close of a working
	// connection.
	HasSeenClose func(name string) bool
}

// LocalNode describes the per-topic histories of this node.
type LocalNode struct {
	Incarnation   uint64 // the epoch of this node's gossip.Incarnation
	MayHoldEvents bool   // the node has events or may get some, and has not handed them over
	HasDisk       bool   // the node writes per-topic histories to a disk
	// HasVolatileHistories is true if some realm with per-topic histories is not durable.
	HasVolatileHistories bool
	// HandoverFailed is true if the node is about to exit with events that no peer may have.
	HandoverFailed bool
}

// Roll is one node's copy of the roll.
type Roll struct {
	config    Config
	host      Host
	localNode LocalNode
	entries   []entry // sorted by name

	processes      processTable
	ownProcess     processRecord // what the record of this node has to contain
	forgottenFor   time.Duration
	forgottenCount uint64
	isRetired      bool
	isLeaving      bool

	revision         uint64 // increases whenever an entry changes
	localChangeCount uint64 // increases when this node has itself changed an entry, which its peers must then receive
	lostPeerCount    uint64
	peerDiscardCount uint64
	peerContacts     map[string]*peerContact
	view             view
	losses           lossLog
	wasStored        bool // this node has loaded a roll from its disk

	absences            absenceList
	nodeSummary         *NodeSummary
	unroutedAbsentNodes []string // the nodes in NodeSummary.AbsentNodes to which this node routes no messages
	peersAreUpToDate    bool     // every reachable peer has confirmed the current localChangeCount
	needsRefresh        bool     // the peers or entries have changed, so refresh has to run
	nextRefreshAt       int64    // when a deadline makes the next refresh necessary; 0 if there is none
	// when reads stop waiting for nodes that are about to become reachable; 0 if there are none
	joinWaitDeadline int64
	joinedAt         int64 // when this node reached its first peer; 0 until then
}

// New returns an empty roll.
func New(config Config, host Host) *Roll {
	r := &Roll{
		config:           config,
		host:             host,
		localChangeCount: 1,
		peerContacts:     map[string]*peerContact{},
		nodeSummary:      new(NodeSummary),
		needsRefresh:     true,
	}

	r.ownProcess = processRecord{Process: Process{Name: config.Name}, hasGeneratedName: config.HasGeneratedName}
	return r
}

// IsEmpty reports whether the roll has no entries, as in a cluster without per-topic histories.
func (r *Roll) IsEmpty() bool { return len(r.entries) == 0 }

// LocalNode returns the value of the last SetLocalNode.
func (r *Roll) LocalNode() LocalNode { return r.localNode }

// SetLocalNode updates this node's entry.
func (r *Roll) SetLocalNode(self LocalNode) {
	if self != r.localNode {
		r.localNode = self
		r.needsRefresh = true
		r.correctOwnEntry()
		if self.MayHoldEvents && self.HandoverFailed {
			r.markStranded(r.ownProcess.Process, self.HasDisk && !self.HasVolatileHistories)
		}
	}
}

// PeersChanged reports that the peer.Info of some peer has changed.
func (r *Roll) PeersChanged() { r.needsRefresh = true }

// Revision returns a number that changes with the entries.
func (r *Roll) Revision() uint64 { return r.revision }

// LostPeerCount returns a number that increases when a holder leaves. It may have sent an event to
// only one of the topic's two replicas, or have been the other one. That includes a peer that has
// handed over, because it may not have known a new replica yet, and a holder without a handover
// that this node has never been linked to.
func (r *Roll) LostPeerCount() uint64 { return r.lostPeerCount }

// KnowsOtherNodes reports whether the roll lists another node that may have events, whether learned
// from a peer or loaded from disk. A node without events does not count, because reads do not query
// it for the nodes that it knows.
func (r *Roll) KnowsOtherNodes() bool {
	return slices.ContainsFunc(r.entries, func(e entry) bool { return e.name != r.config.Name && !e.countsAsEmpty() })
}

// AwaitsNode reports whether a node is absent and may have events.
func (r *Roll) AwaitsNode(name string) bool {
	e := r.entryByName(name)
	return e != nil && !e.countsAsEmpty() && r.isAbsent(name)
}

// MarkPeerDead marks a peer as dead. The caller uses it if it knows that the peer's process has
// ended, although the peer's machine does not refuse connections. It reports whether the peer was
// still expected back.
func (r *Roll) MarkPeerDead(p peer.Info) bool {
	if e := r.entryByName(p.Name); e != nil && e.state == mayHoldEvents && e.incarnation <= p.Incarnation.Epoch {
		r.setState(e, processEnded)
	}

	record := r.processes.get(p.Name)
	return record != nil && record.Incarnation <= p.Incarnation.Epoch && r.advanceProcess(record, stopped)
}

// Tick reviews the roll if that is due, and sends it to the peers that lack a change.
func (r *Roll) Tick() {
	r.refresh()
	if !r.peersAreUpToDate {
		r.sendChangesToPeers()
	}
	r.pollView()
}

// WakeAt returns when Tick is due, or 0.
func (r *Roll) WakeAt() int64 {
	if r.needsRefresh {
		return max(r.host.Now(), 1)
	}

	at := machine.EarlierDeadline(r.nextRefreshAt, r.nextExchangeAt())
	return machine.EarlierDeadline(at, r.view.nextPollAt)
}

// AppendEncoded encodes the entries for a peer.
func (r *Roll) AppendEncoded(dst []byte) []byte {
	dst = appendFormatVersion(dst)
	for _, e := range r.entries {
		dst = appendEntry(dst, e, r.host.Now())
	}
	return dst
}

// EncodeForDisk encodes the entries for this node's store, or returns nil if there is nothing to
// store. A dead node is encoded as holding events, because it may be running again when the roll is
// loaded. This node is left out, because its disk may return under another name.
func (r *Roll) EncodeForDisk() (encoded []byte) {
	for _, e := range r.entries {
		if !e.hasDisk || e.name == r.config.Name {
			continue
		}

		if encoded == nil {
			encoded = appendFormatVersion(nil)
		}

		if e.state == processEnded {
			e.state = mayHoldEvents
		}
		if e.name == strandedName(r.ownProcess.Process) {
			e.state = handedOver
		}

		encoded = appendEntry(encoded, e, r.host.Now())
	}
	return encoded
}

// MergeStored merges the output of EncodeForDisk from this node's own disk.
func (r *Roll) MergeStored(encoded []byte) { r.wasStored = r.Merge(encoded) }

// Merge merges the output of AppendEncoded, and reports whether it is valid.
func (r *Roll) Merge(encoded []byte) bool {
	entries, ok := parseEntries(encoded, r.host.Now())
	if !ok {
		return false
	}

	for _, e := range entries {
		known := r.entryByName(e.name)
		switch {
		case e.name == r.config.Name:
			// correctOwnEntry supersedes a wrong entry about this node below.
		case known == nil:
			r.applyForgetting(&e)
		// In both directions, the entry of the later process is lifted into the generation of the
		// forgetting, which would otherwise hide that process.
		case e.outlives(known):
			e.epoch = epochAfter(known.epoch, e.epoch%generationSize)
		case known.outlives(&e):
			epoch := epochAfter(e.epoch, known.epoch%generationSize)
			e = *known
			e.epoch = epoch
			r.localChangeCount++
		default:
			e.wasConnected = known.wasConnected && known.incarnation == e.incarnation
		}

		if known != nil && e.name != r.config.Name && e.supersedes(known) && e.revealsLossOf(known) {
			r.lostPeerCount++
		}
		// An expired entry is not added again, or the nodes would pass it back and forth.
		if (known == nil && !r.isExpired(&e)) || (known != nil && e.supersedes(known)) {
			r.putEntry(e)
		}
	}

	if !r.isRetired {
		r.correctOwnEntry()
	}
	return true
}

// correctOwnEntry replaces this node's entry if it differs from r.localNode.
func (r *Roll) correctOwnEntry() {
	if r.localNode == (LocalNode{}) {
		return // SetLocalNode has not been called yet, because the disk is still being loaded
	}

	want := status{incarnation: r.localNode.Incarnation, state: mayHoldEvents, hasDisk: r.localNode.HasDisk}
	e := r.entryByName(r.config.Name)
	if !r.localNode.MayHoldEvents {
		want.state = handedOver
	}

	// A node that has never had histories adds no entry, so a cluster without them exchanges none.
	if (e == nil && !r.localNode.MayHoldEvents) || (e != nil && e.status == want) {
		return
	}

	epoch := r.localNode.Incarnation
	if e != nil {
		epoch = epochAfter(e.epoch, epoch)
	}
	r.putEntry(entry{name: r.config.Name, epoch: min(epoch, maxEpoch), status: want, changedAt: r.host.Now()})
	r.localChangeCount++
}

// setState moves the entry of another node to a later state.
func (r *Roll) setState(e *entry, s nodeState) {
	if e.state == mayHoldEvents {
		r.lostPeerCount++
	}

	e.state = s
	e.changedAt = r.host.Now()

	r.revision++
	r.localChangeCount++
	r.needsRefresh = true
}

func (r *Roll) findEntryIndex(name string) (i int, found bool) {
	return slices.BinarySearchFunc(r.entries, name, func(e entry, name string) int {
		return strings.Compare(e.name, name)
	})
}

// entryByName returns the entry of a name, or nil. It is valid until an entry is added or removed.
func (r *Roll) entryByName(name string) *entry {
	if i, found := r.findEntryIndex(name); found {
		return &r.entries[i]
	}
	return nil
}

func (r *Roll) putEntry(e entry) {
	e.learnedAt = r.host.Now()
	if i, found := r.findEntryIndex(e.name); found {
		r.entries[i] = e
	} else {
		r.entries = slices.Insert(r.entries, i, e)
	}

	if len(r.entries) > maxEntries {
		r.dropOldestEntry()
	}

	r.revision++
	r.needsRefresh = true
}

// dropOldestEntry removes the oldest entry of a node that counts as having no events, or the oldest
// of all entries if there is no such node.
func (r *Roll) dropOldestEntry() {
	oldest := 0
	for i := range r.entries {
		e := &r.entries[i]
		o := &r.entries[oldest]
		if (e.countsAsEmpty() && !o.countsAsEmpty()) ||
			(e.countsAsEmpty() == o.countsAsEmpty() && e.changedAt < o.changedAt) {
			oldest = i
		}
	}

	r.entries = slices.Delete(r.entries, oldest, oldest+1)
}

// expiresAt returns when the entry of a node that counts as having no events is removed.
func (r *Roll) expiresAt(e *entry) int64 {
	if e.hasDisk {
		return e.changedAt + int64(diskNodeEntryRetention)
	}
	return e.changedAt + int64(r.config.EntryRetention)
}

func (r *Roll) isExpired(e *entry) bool { return r.mayExpire(e) && r.host.Now() >= r.expiresAt(e) }

// mayExpire reports whether removing e leaves the NodeSummary as it is. A known peer without an
// entry may count as absent, so its entry stays as long as the peer does. That of a disk stays as
// long as its process record, because an old disk may return at any time.
func (r *Roll) mayExpire(e *entry) bool {
	if !e.countsAsEmpty() || (e.hasDisk && r.processes.get(e.name) != nil) {
		return false
	}

	p, known := r.host.PeerInfo(e.name)
	return !known || e.incarnation < p.Incarnation.Epoch
}
