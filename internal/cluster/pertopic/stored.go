package pertopic

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// ChangeListener is notified of each event that enters or leaves a Store. It must not call the
// Store.
type ChangeListener interface {
	EventAdded(Key, wire.HistoryRecord)
	// EventRewritten reports that the wall-clock time or the frame of an event has changed. Its
	// position is the same.
	EventRewritten(Key, wire.HistoryRecord)
	// EventDropped reports that an event has left the store. handedOver is true if the event
	// continues to exist on its replicas.
	EventDropped(k Key, r wire.HistoryRecord, handedOver bool)
	// EventSuperseded reports that a synced topic has newer events or an earlier attempt in place
	// of r. A disk that has r must keep it until it has those, because r may have been
	// acknowledged.
	EventSuperseded(k Key, r wire.HistoryRecord)
	// BoundsChanged reports that the result of Histories.EncodeBounds has changed for a key.
	BoundsChanged(Key)
	// BoundsRemoved reports that a topic no longer has bounds. handedOver is true if its replicas
	// have them.
	BoundsRemoved(k Key, handedOver bool)
}

// SetChangeListener sets the listener that is notified of each event that enters or leaves this
// node's store, so that it can write the changes to disk.
func (h *Histories) SetChangeListener(o ChangeListener) {
	h.store.changeListener = o
	h.evictions.table.onChange = func(a cellAddress) { o.BoundsChanged(a.storageKey()) }
}

// ObserveEvictions sets a function that is called with each event that the memory budget evicts. It
// must not call h.
func (h *Histories) ObserveEvictions(f func(wire.HistoryRecord)) { h.store.onEviction = f }

// AllTopics yields the topics that this node holds. They are valid until the store changes.
func (h *Histories) AllTopics(yield func(Key, StoredTopic) bool) {
	for _, t := range h.store.topicList {
		if !yield(t.Key(), StoredTopic{t.records, t.bounds(), &t.eventLog}) {
			return
		}
	}
}

// StoredTopic is a node's copy of a topic.
type StoredTopic struct {
	Records []wire.HistoryRecord // the topic's events
	Bounds  Bounds               // which events were trimmed, evicted or cleared
	log     *eventLog
}

// CountTrimmedUnder returns the number of events that the topic would drop under these limits.
func (t StoredTopic) CountTrimmedUnder(limits route.TopicLimits) int {
	if !t.log.exceeds(limits) {
		return 0
	}

	trial := *t.log
	trial.records = slices.Clone(trial.records)
	trial.dropSummary = nil
	logEditor{eventLog: &trial, limits: limits}.trimToLimits()
	return t.log.eventCount() - trial.eventCount()
}

// Besides the events, a disk or backup has one record for the dropSummary of each topic, and one
// for each cell of the evictionTable. Both are called bounds here. A cell is stored as the bounds
// of a topic whose name is not a valid URI. Release 0.4 discards that record, because it is not an
// encoded dropSummary.

// cellKeyFormat is the name under which a cell is stored: its entryHash, indexBits and index.
const cellKeyFormat = " %x %x %x"

func (a cellAddress) storageKey() Key {
	return Key{a.realm, fmt.Sprintf(cellKeyFormat, a.entryHash, a.indexBits, a.index)}
}

func parseCellKey(k Key) (a cellAddress, ok bool) {
	if !strings.HasPrefix(k.Topic, " ") {
		return a, false
	}
	a.realm = k.Realm
	_, err := fmt.Sscanf(k.Topic, cellKeyFormat, &a.entryHash, &a.indexBits, &a.index)
	return a, err == nil
}

// EncodeBounds returns the bounds to store under a key, or nil if there are none.
func (h *Histories) EncodeBounds(k Key) []byte {
	if t := h.store.Get(k); t != nil && t.dropSummary != nil {
		return appendDropSummary(nil, t.dropSummary)
	}
	if a, ok := parseCellKey(k); ok {
		if c, ok := h.evictions.table.get(a); ok {
			return appendCell(nil, c)
		}
	}
	return nil
}

// SnapshotBounds copies the bounds of the selected realms. The result yields what EncodeBounds
// would return now, and may run on another goroutine.
func (h *Histories) SnapshotBounds(selectRealm func(string) bool) iter.Seq2[Key, []byte] {
	var keys []Key
	var summaries []dropSummary

	for _, t := range h.store.topicList {
		if m := t.dropSummary; m != nil && selectRealm(t.realm.name) {
			keys = append(keys, t.Key())
			summaries = append(summaries,
				dropSummary{Bounds: m.Bounds, droppedSequences: slices.Clone(m.droppedSequences)})
		}
	}

	cells := slices.DeleteFunc(h.evictions.table.allCells(), func(c addressedCell) bool {
		return !selectRealm(c.realm)
	})

	return func(yield func(Key, []byte) bool) {
		for i, k := range keys {
			if !yield(k, appendDropSummary(nil, &summaries[i])) {
				return
			}
		}
		for _, c := range cells {
			if !yield(c.storageKey(), appendCell(nil, c)) {
				return
			}
		}
	}
}

// RestoreBounds merges the output of EncodeBounds, and offers it to the peers. Call it after
// restoring the topic's events. It ignores bounds that are invalid, or whose history is not
// configured.
func (h *Histories) RestoreBounds(k Key, encoded []byte) {
	if _, isCell := parseCellKey(k); isCell {
		r := wire.Reader{Unread: encoded}
		if c := readCell(&r); !r.HasFailed && c.realm == k.Realm && len(h.policy.TopicHistories(k.Realm)) > 0 {
			c.realm = strings.Clone(c.realm)
			h.evictions.record(c)
		}
		return
	}

	m, ok := parseDropSummary(encoded)
	entry, configured := h.policy.TopicHistories(k.Realm).Entry(k.Topic)
	if !ok || !configured || max(m.lastTrimmed.timestamp, m.evictedUpToTimestamp, m.clearedAt) > maxTimestamp/2 {
		return
	}

	// After a restart with a slow clock, new events would otherwise fall below the bounds, and
	// count as cleared.
	h.clock.advanceTo(h.host.Now(), max(m.lastTrimmed.timestamp, m.evictedUpToTimestamp, m.clearedAt)+1)
	t := h.mergeLocalEvents(k, entry, m, nil)
	if !t.IsRemoved() {
		h.nodes.offerToReplicas(t)
	}
}

// RestoreEvent merges an event of a realm from a disk or backup, and offers its topic to the
// replicas. The topic and the ID are taken from the event's frame. It returns false if the frame is
// invalid or the topic has no history configured.
//
// Events published later are ordered after the restored one, regardless of the wall clock. The
// event is dropped if it has exceeded its maximum age, or if the function expired returns true.
// SetChangeListener must have been called.
func (h *Histories) RestoreEvent(realm string, r wire.HistoryRecord, expired func(Key, wire.HistoryRecord) bool) bool {
	f := &h.scratchFrame
	if f.Parse(wamp.UnsafeBytes(r.Frame)) != nil {
		return false
	}

	isRecordedPublication := f.Kind.Publishes() && f.Flags&wire.FlagRecordedInHistory != 0
	hasValidTimes := uint64(r.Stamp) <= maxTimestamp/2 && uint64(r.At) <= maxTimestamp
	if !isRecordedPublication || wamp.UnsafeString(f.Realm) != realm || !hasValidTimes {
		return false
	}

	k := Key{realm, wamp.UnsafeString(f.URI)}
	entry, ok := h.policy.TopicHistories(realm).Entry(k.Topic)
	if !ok {
		return false
	}

	h.clock.advanceTo(h.host.Now(), r.Stamp+1)
	r.ID = f.ID
	r.Key = f.Key()

	wallMillis := h.host.WallMillis()
	// Leave a recently expired event to the next scan, which remembers it for its retries.
	if h.Startup.isStarting() && r.Key.Sequence != 0 {
		wallMillis -= droppedSequenceRetention.Milliseconds()
	}

	if expired(k, r) || IsExpired(r, entry.TopicLimits, wallMillis) {
		if t := h.store.Get(k); t != nil { // the topic may still hold the expired event
			h.store.TrimToLimits(h.host.WallMillis(), t)
		}
		h.store.changeListener.EventDropped(k, r, false)
		return true
	}

	if t := h.mergeLocalEvents(k, entry, nil, []wire.HistoryRecord{r}); !t.IsRemoved() {
		h.nodes.offerToReplicas(t)
	}
	return true
}
