package pertopic

import (
	"math"
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// Every node holds the whole evictionTable, so that it outlives the node that has evicted a topic.
// A node sends each of its evictions to all peers. It sends its whole table to a new peer, and to
// all peers after the loss of one and before it leaves.
//
//	request:  for each cell: realm, entryHash, indexBits, index, signature, timestamp, max_age in milliseconds
//	response: empty

const (
	maxCellsPerRequest = 4096
	// maxUnsentCells is by how much the queue for a peer may outgrow the table. The peer then gets
	// the table instead.
	maxUnsentCells = 1 << 15
)

// evictionReplicator owns the evictionTable, and sends its changes to the peers.
type evictionReplicator struct {
	host  peer.Caller
	nodes *nodeSet
	store *Store // its budget bounds the table

	table  evictionTable
	serial uint64 // the number of changes that this node has made to the table
}

// evictionSync is the state of sending the evictionTable to one peer.
type evictionSync struct {
	unsentCells     []addressedCell
	needsAllCells   bool
	request         peer.Retrier
	confirmedSerial uint64 // the peer has the evictions up to this value of evictionReplicator.serial
}

func (s *evictionSync) resendAll() {
	s.unsentCells = nil
	s.needsAllCells = true
}

func appendCell(dst []byte, c addressedCell) []byte {
	dst = msgp.AppendString(dst, c.realm)
	return appendNumbers(dst, c.entryHash, uint64(c.indexBits), uint64(c.index), c.signature, uint64(c.timestamp),
		uint64(c.maxAge.Milliseconds()))
}

// readCell decodes the output of appendCell. The realm aliases the input.
func readCell(r *wire.Reader) (c addressedCell) {
	c.realm = wamp.UnsafeString(r.ReadText())
	c.entryHash = r.ReadUint(math.MaxUint64)
	c.indexBits = uint8(r.ReadUint(maxIndexBits))
	c.index = uint32(r.ReadUint(1<<c.indexBits - 1))
	c.signature = r.ReadUint(math.MaxUint64)
	c.timestamp = int64(r.ReadUint(maxTimestamp))
	c.maxAge = time.Duration(r.ReadUint(maxTimestamp/uint64(time.Millisecond))) * time.Millisecond
	return c
}

// record adds a cell that originates on this node to the table, and queues it for the peers.
func (er *evictionReplicator) record(c addressedCell) {
	if !er.table.merge(c, er.store.BudgetBytes) {
		return
	}

	er.serial++
	for _, k := range er.nodes.peers {
		if s := &k.evictionSync; s.needsAllCells || len(s.unsentCells) >= maxUnsentCells+er.table.size {
			s.resendAll()
		} else {
			s.unsentCells = append(s.unsentCells, c)
		}
	}
}

func (er *evictionReplicator) resendToAll() {
	for _, k := range er.nodes.peers {
		k.evictionSync.resendAll()
	}
}

// dropSummaryOf returns this node's record of the dropped events of a topic, or nil. t is the
// topic, if the store has it.
func (h *Histories) dropSummaryOf(k Key, t *Topic) (m *dropSummary) {
	if t != nil {
		m = t.dropSummary
	}

	evictedUpTo := h.evictions.table.evictedUpTo(k, h.policy)
	if evictedUpTo == 0 {
		return m
	}

	var merged dropSummary
	if m != nil {
		merged = *m
	}
	merged.evictedUpToTimestamp = max(merged.evictedUpToTimestamp, evictedUpTo)
	return &merged
}

func (er *evictionReplicator) hasUnsent(k *replica) bool {
	return er.table.size > 0 &&
		(k.evictionSync.needsAllCells || len(k.evictionSync.unsentCells) > 0)
}

// awaitsPeer reports whether k has yet to confirm a part of the table, and is expected to.
func (er *evictionReplicator) awaitsPeer(k *replica) bool {
	return er.hasUnsent(k) || k.evictionSync.request.IsInFlight()
}

// areReplicated reports whether a peer has this node's evictions up to a value of serial, or no
// peer needs them.
func (er *evictionReplicator) areReplicated(serial uint64) bool {
	hasConfirmed := func(k *replica) bool {
		return k.evictionSync.confirmedSerial >= serial && (er.nodes.isInOtherZone(k) || er.nodes.ownZoneSuffices())
	}
	return slices.ContainsFunc(er.nodes.peers, hasConfirmed) || !slices.ContainsFunc(er.nodes.peers, er.awaitsPeer)
}

// nextSendAt returns when send is due for k, or 0.
func (er *evictionReplicator) nextSendAt(k *replica, now int64) int64 {
	if k.Suspect || k.evictionSync.request.IsInFlight() || !er.hasUnsent(k) {
		return 0
	}
	return max(k.evictionSync.request.DueAt(), now)
}

func (er *evictionReplicator) send(k *replica, now int64) {
	s := &k.evictionSync
	if er.table.size == 0 {
		s.needsAllCells = false
	}
	if !machine.IsDue(er.nextSendAt(k, now), max(now, 1)) {
		return
	}

	if s.needsAllCells {
		s.unsentCells = er.table.allCells()
		s.needsAllCells = false
	}

	var body []byte
	n := 0
	for ; n < min(len(s.unsentCells), maxCellsPerRequest) && len(body) < maxPushBytes; n++ {
		body = appendCell(body, s.unsentCells[n])
	}

	// The cells have no serials of their own, so only the request that empties the queue confirms a
	// later one.
	serial := s.confirmedSerial
	s.unsentCells = s.unsentCells[n:]
	if len(s.unsentCells) == 0 {
		s.unsentCells = nil
		serial = er.serial
	}

	s.request.Call(er.host, k.Name, wire.RequestEvictedTopics, body, pushTimeout, func(_ []byte, err error) bool {
		if err != nil {
			s.resendAll()
			return false
		}
		s.confirmedSerial = serial
		return true
	})
}

// ServeEvictedTopics merges a part of a peer's table of evicted topics.
func (h *Histories) ServeEvictedTopics(body []byte) (response []byte, ok bool) {
	return h.evictions.serve(body)
}

func (er *evictionReplicator) serve(body []byte) (response []byte, ok bool) {
	r := wire.Reader{Unread: body}
	for len(r.Unread) > 0 && !r.HasFailed {
		c := readCell(&r)
		if r.HasFailed {
			break
		}

		hasChanged := er.table.merge(c, er.store.BudgetBytes)
		if hasChanged && er.nodes.isLeaving {
			er.resendToAll() // the sender may know fewer nodes than this one
		}
	}
	return nil, !r.HasFailed
}
