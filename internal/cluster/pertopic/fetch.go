package pertopic

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// A read fetches a node's copy of a topic in batches. The newest events come first, so events
// published meanwhile cannot prolong the read. A fetch request and its response each consist of one
// of these headers and a message (encoding.go):
//
//	request:  the hashes of the reader's roll and replicas, the digest of its log, and the logPosition before which the batch ends
//	response: nanosSinceTopicMoved, noCapacityToClear, whether older events follow, and the roll if its hash differs

const (
	// fetchTimeout allows for a slow link. A request to a peer that has failed ends much earlier,
	// with its link.
	fetchTimeout = 10 * time.Second
	// firstFetchBatchBytes limits the first batch of events that a read fetches from a node, and is
	// enough for most topics. At most maxMultiBatchReads reads fetch further batches at the same
	// time, which bounds their memory on this node and on its peers.
	firstFetchBatchBytes = 64 << 10
	maxMultiBatchReads   = 8
)

// endOfLog is the position after all events.
var endOfLog = logPosition{timestamp: maxTimestamp, id: wamp.MaxID}

// fetchResponseStatus is the information that a node sends to a reader besides its events.
type fetchResponseStatus struct {
	// nanosSinceTopicMoved is the time in nanoseconds since the responding node may last have
	// handed the topic over to nodes other than the replicas that the reading node expects. A read
	// that began before that handover may have missed events.
	nanosSinceTopicMoved int64
	noCapacityToClear    bool
}

// topicDropTimes records when this node deleted topics after handing them over to their replicas.
// The node's start also counts as such a deletion, because its previous incarnation may have
// deleted topics until then.
type topicDropTimes struct {
	replicaChoiceVersion     uint32 // the nodeSet.choiceVersion of the latest drop
	latestAt                 int64
	latestUnderOldReplicasAt int64 // the time of the latest drop under an earlier replicaChoiceVersion
}

func (d *topicDropTimes) record(now int64, epoch uint32) {
	if epoch != d.replicaChoiceVersion {
		d.replicaChoiceVersion = epoch
		d.latestUnderOldReplicasAt = d.latestAt
	}
	d.latestAt = now
}

func hashReplicas(replicas [replicaCount]*replica) (digest uint64) {
	for _, k := range replicas {
		if k != nil {
			digest += k.nameHash
		}
	}
	return digest
}

func (h *Histories) fetchStatusFor(k Key, readersReplicas uint64) fetchResponseStatus {
	droppedAt := h.topicDropTimes.latestAt
	replicas := h.nodes.homeNodesOf(k)
	// Drops under the current placement cannot hide events if they went to the nodes that the
	// reader queries last, or if this node is a home node and thus has not dropped this topic. Only
	// the drops under earlier placements count then.
	if h.topicDropTimes.replicaChoiceVersion == h.nodes.choiceVersion &&
		(hashReplicas(replicas) == readersReplicas || slices.Contains(replicas[:], h.nodes.local)) {
		droppedAt = h.topicDropTimes.latestUnderOldReplicasAt
	}

	return fetchResponseStatus{
		nanosSinceTopicMoved: h.host.Now() - droppedAt,
		noCapacityToClear:    h.lacksCapacityToClear(k),
	}
}

// peerFetch is the part of a read that queries one node.
type peerFetch struct {
	reader      *topicReader
	read        *historyRead
	peerName    string
	fromReplica bool
	completion  *machine.CompletionGroup
	batchEnd    logPosition // the next batch of events ends before this position; zero for the first batch
}

func (f *peerFetch) endPosition() logPosition {
	if f.isFirstBatch() {
		return endOfLog
	}
	return f.batchEnd
}

// encodeRequest returns the request for the next batch of events. If the digest of the peer's log
// equals the given digest, the peer sends no events.
func (f *peerFetch) encodeRequest(digest uint64) []byte {
	r := f.read
	end := f.endPosition()
	s := topicSection{Key: r.key}
	body := appendNumbers(make([]byte, 0, s.estimatedBytes()), r.nodeSummary.Hash, hashReplicas(r.replicas), digest,
		uint64(end.timestamp), end.id)
	return appendSection(appendClock(body, f.reader.clock.nowMicros()), s)
}

// sendRequest requests a batch. A node that is not a replica rarely has events, so its first batch
// needs no window.
func (f *peerFetch) sendRequest(body []byte) {
	if !f.fromReplica && f.isFirstBatch() {
		f.request(body, f.handleResponse)
		return
	}
	f.sendInWindow(body)
}

func (f *peerFetch) request(body []byte, done func(response []byte, err error)) {
	f.reader.host.Call(f.peerName, wire.RequestTopicFetchChunk, body, fetchTimeout, done)
}

func (f *peerFetch) handleResponse(response []byte, err error) {
	reader := f.reader
	r := wire.Reader{Unread: response}
	status := fetchResponseStatus{
		nanosSinceTopicMoved: int64(r.ReadUint(math.MaxInt64)),
		noCapacityToClear:    r.ReadUint(1) == 1,
	}
	hasOlderEvents := r.ReadUint(1) == 1
	otherRoll := r.ReadText()
	records, ok := f.mergeEvents(r.Unread, err == nil && !r.HasFailed)
	if !ok {
		f.finish(false)
		return
	}

	reader.applyFetchStatus(f.read, status, f.fromReplica)
	result := &f.read.result
	if !f.fromReplica && !slices.Contains(result.otherHolders, f.peerName) && len(records) > 0 {
		result.otherHolders = append(result.otherHolders, f.peerName)
	}

	// The peer may know a holder that this node does not. The merge then changes the NodeSummary,
	// so finishRead does not accept this attempt as complete.
	if len(otherRoll) > 0 {
		reader.roll.Merge(otherRoll)
	}

	// A response that announces older events but makes no progress fails the fetch, which would
	// otherwise never end.
	if !hasOlderEvents || len(records) == 0 || positionOf(records[0]).compare(f.endPosition()) >= 0 {
		f.finish(!hasOlderEvents)
		return
	}

	f.batchEnd = positionOf(records[0])
	reader.queue.continueFetch(f)
}

// multiBatchReads limits the concurrent reads that need more than one batch of events from some
// node.
type multiBatchReads struct {
	activeCount int
	paused      []*peerFetch // the fetches that wait until fewer than maxMultiBatchReads reads are active, in order
}

// continueFetch requests the next batch of events, either now or once fewer than maxMultiBatchReads
// large reads are active.
func (m *multiBatchReads) continueFetch(f *peerFetch) {
	if !f.read.needsMultipleBatches && m.activeCount >= maxMultiBatchReads {
		m.paused = append(m.paused, f)
		return
	}

	if !f.read.needsMultipleBatches {
		f.read.needsMultipleBatches = true
		m.activeCount++
	}
	f.sendRequest(f.encodeRequest(0))
}

// endFetches stops counting r against maxMultiBatchReads, if it was counted, and continues the
// paused fetches.
func (m *multiBatchReads) endFetches(r *historyRead) {
	if !r.needsMultipleBatches {
		return
	}

	r.needsMultipleBatches = false
	m.activeCount--

	paused := m.paused
	m.paused = nil
	for _, f := range paused {
		m.continueFetch(f)
	}
}

// fetchedBatch is a batch of events that a read has merged.
type fetchedBatch struct {
	encodedSection []byte
	records        []wire.HistoryRecord
}

// mergeEvents adds the events of a message, if there is one, to the read. The first events of a
// read share one copy of their message. The other replica usually sends the same bytes, which need
// no parsing.
func (f *peerFetch) mergeEvents(message []byte, ok bool) ([]wire.HistoryRecord, bool) {
	reader := f.reader
	r := f.read
	_, section, _ := msgp.ReadUint64Bytes(message)
	clockBytes := len(message) - len(section)
	if len(section) > 0 && bytes.Equal(section, r.firstBatch.encodedSection) {
		_, ok = reader.clock.decodePeerMessage(message[:clockBytes], ok)
		return r.firstBatch.records, ok
	}

	decode := reader.clock.decodePeerMessage
	isFirst := len(section) > 0 && len(r.mergedEvents.records) == 0
	if isFirst {
		decode = reader.clock.decodeWithoutCopy
		message = bytes.Clone(message)
	}
	sections, ok := decode(message, ok)
	if len(sections) != 1 || sections[0].Key != r.key {
		return nil, ok
	}

	s := sections[0]
	if isFirst {
		r.firstBatch = fetchedBatch{message[clockBytes:], s.records}
	}
	reader.logEditorOf(r).mergeCopy(s.dropSummary, s.records)
	return s.records, true
}

func (f *peerFetch) finish(ok bool) {
	switch {
	case !ok:
		f.read.hasFailed = true
	case f.fromReplica:
		f.read.result.Available = true
	}
	f.completion.Done()
}

// ServeFetch responds to a peer with one batch of this node's events of a topic. It includes the
// events that have expired by this node's clock. The response is valid until the next call.
func (h *Histories) ServeFetch(body []byte) (response []byte, ok bool) {
	r := wire.Reader{Unread: body}
	rollHash := r.ReadUint(math.MaxUint64)
	replicas := r.ReadUint(math.MaxUint64)
	digest := r.ReadUint(math.MaxUint64)
	end := logPosition{int64(r.ReadUint(maxTimestamp)), r.ReadUint(wamp.MaxID)}
	sections, ok := h.clock.decodePeerMessage(r.Unread, !r.HasFailed)
	if !ok || len(sections) != 1 {
		return nil, false
	}

	s := topicSection{Key: sections[0].Key}
	more := false
	t := h.store.Get(s.Key)
	// The digest covers the topic's own bounds, but not the evictionTable.
	if t == nil || t.digest() != digest || h.evictions.table.size > 0 {
		s.dropSummary = h.dropSummaryOf(s.Key, t)
	}

	if t != nil && t.digest() != digest {
		size := maxPushBytes
		if end == endOfLog {
			size = firstFetchBatchBytes
		}
		s.records, more = t.batchBefore(end, cmp.Or(h.BatchBytes, size))
	}

	var ownRoll []byte
	if h.roll.NodeSummary().Hash != rollHash {
		ownRoll = h.roll.AppendEncoded(nil)
	}

	status := h.fetchStatusFor(s.Key, replicas)
	response = appendNumbers(slices.Grow(h.fetchResponse[:0], s.estimatedBytes()), uint64(status.nanosSinceTopicMoved),
		boolToUint(status.noCapacityToClear), boolToUint(more))
	response = msgp.AppendStringFromBytes(response, ownRoll)
	response = appendClock(response, h.clock.nowMicros())
	if s.dropSummary != nil || len(s.records) > 0 {
		response = appendSection(response, s)
	}

	if cap(response) <= 2*firstFetchBatchBytes {
		h.fetchResponse = response
	}
	return response, true
}
