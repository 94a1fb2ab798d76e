package history

import (
	"encoding/binary"
	"slices"

	"kleeblatt/internal/route/topics"
)

// A node fetches a history from a peer in two steps. It first gets the 8-byte ids of the peer's
// events, and then requests the events that it lacks in batches. A batch consists of one byte,
// which is 1 if the batch was truncated, and the output of AppendEvents, newest first.

const (
	// maxTransferBatchBytes is the approximate size limit of one batch of events.
	// maxTransferBatchEvents limits the event ids in the request for one batch.
	maxTransferBatchBytes  = 256 << 10
	maxTransferBatchEvents = 2048
	idBytes                = 8
)

// AppendIDs encodes the ids of events.
func AppendIDs(dst []byte, events []*topics.HistoryEvent) []byte {
	for _, e := range events {
		dst = binary.BigEndian.AppendUint64(dst, e.ID)
	}
	return dst
}

func parseIDs(b []byte) (ids []uint64) {
	for ; len(b) >= idBytes; b = b[idBytes:] {
		ids = append(ids, binary.BigEndian.Uint64(b))
	}
	return ids
}

// EncodeRequestedBatch returns the next batch of events for a peer that is fetching a history.
// request is the output of Transfer.AppendRequest.
func EncodeRequestedBatch(events []*topics.HistoryEvent, request []byte) []byte {
	wanted := map[uint64]bool{}
	for _, id := range parseIDs(request) {
		wanted[id] = true
	}

	batch := []byte{0}
	for i, e := range slices.Backward(events) {
		if !wanted[e.ID] {
			continue
		}
		if len(batch) >= maxTransferBatchBytes {
			batch[0] = 1
			break
		}
		batch = AppendEvents(batch, events[i:i+1])
	}
	return batch
}

// Transfer collects a peer's copy of a history.
type Transfer struct {
	peerEventIDs []uint64 // the ids of the peer's events, in the peer's order
	missingIDs   []uint64
	events       map[uint64]*topics.HistoryEvent
}

// NewTransfer starts a transfer from the output of AppendIDs. The caller must then call
// AddKnownEvents.
func NewTransfer(ids []byte) *Transfer {
	order := parseIDs(ids)
	return &Transfer{peerEventIDs: order, missingIDs: slices.Clone(order), events: map[uint64]*topics.HistoryEvent{}}
}

// AddKnownEvents records events that this node already has, so that they are not requested.
func (t *Transfer) AddKnownEvents(events []*topics.HistoryEvent) {
	for _, e := range events {
		t.events[e.ID] = e
	}
	t.missingIDs = slices.DeleteFunc(t.missingIDs, func(id uint64) bool { return t.events[id] != nil })
}

// IsComplete reports whether no event is missing.
func (t *Transfer) IsComplete() bool { return len(t.missingIDs) == 0 }

// nextRequestStartIndex returns the index in t.missingIDs of the first id to request. The newest
// events are requested first, so an interrupted transfer still has the most recent part of the
// history.
func (t *Transfer) nextRequestStartIndex() int {
	return max(len(t.missingIDs)-maxTransferBatchEvents, 0)
}

// AppendRequest appends the request for the next batch of events to dst.
func (t *Transfer) AppendRequest(dst []byte) []byte {
	for _, id := range t.missingIDs[t.nextRequestStartIndex():] {
		dst = binary.BigEndian.AppendUint64(dst, id)
	}
	return dst
}

// ReceiveBatch handles the response to the latest Request.
func (t *Transfer) ReceiveBatch(batch []byte) {
	requested := t.missingIDs[t.nextRequestStartIndex():]
	before := len(t.missingIDs)
	if len(batch) == 0 || batch[0] == 0 { // the batch is not truncated, so the peer no longer has the omitted events
		t.missingIDs = t.missingIDs[:before-len(requested)]
	}

	t.AddKnownEvents(ParseEvents(batch[min(len(batch), 1):]))
	// Without progress, give up these ids, so that a malformed response is not requested forever.
	if len(t.missingIDs) == before {
		t.missingIDs = t.missingIDs[:t.nextRequestStartIndex()]
	}
}

// Events returns those of the peer's events that this node has received or already had, in the
// peer's order.
func (t *Transfer) Events() (events []*topics.HistoryEvent) {
	for _, id := range t.peerEventIDs {
		if e := t.events[id]; e != nil {
			events = append(events, e)
		}
	}
	return events
}
