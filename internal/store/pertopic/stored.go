package pertopic

import (
	"kleeblatt/internal/router/wire"
	"kleeblatt/internal/wamp"
)

// ChangeListener is notified of each event that enters or leaves a Store. It must not call the Store.
type ChangeListener interface {
	EventAdded(Key, wire.HistoryRecord)
	// EventDropped reports that an event has left the store. handedOver is true if the event continues to exist on its
	// replicas.
	EventDropped(k Key, r wire.HistoryRecord, handedOver bool)
	// BoundsChanged reports the new bounds of a topic, which are zero when it is removed.
	BoundsChanged(k Key, b Bounds, handedOver bool)
}

// SetChangeListener sets the listener that is notified of each event that enters or leaves this node's store, so that
// it can write the changes to disk.
func (h *Histories) SetChangeListener(o ChangeListener) { h.store.changeListener = o }

// ObserveEvictions sets a function that is called with each event that the memory budget evicts. It must not call h.
func (h *Histories) ObserveEvictions(f func(wire.HistoryRecord)) { h.store.onEviction = f }

// AllTopics yields the topics that this node holds. They are valid until the store changes.
func (h *Histories) AllTopics(yield func(Key, StoredTopic) bool) {
	for _, t := range h.store.topicList {
		if !yield(t.Key(), StoredTopic{t.records, t.bounds()}) {
			return
		}
	}
}

// StoredTopic is the part of a topic that is stored on disk.
type StoredTopic struct {
	Records []wire.HistoryRecord // the topic's events
	Bounds  Bounds               // records which events were dropped, evicted or cleared
}

// RestoreBounds merges the output of Bounds.Append into a topic, and offers the topic to its replicas. Call it after
// restoring the topic's events. It returns false if encoded is invalid, if the topic has no history configured, or if
// the topic has no events and was not cleared.
func (h *Histories) RestoreBounds(k Key, encoded []byte) bool {
	m, ok := parseDropSummary(encoded)
	entry, configured := h.policy.TopicHistories(k.Realm).Entry(k.Topic)
	if !ok || !configured || max(m.lastTrimmed.timestamp, m.evictedUpToTimestamp, m.clearedAt) > maxTimestamp/2 {
		return false
	}
	h.clock.advanceTo(h.host.Now(), max(m.lastTrimmed.timestamp, m.evictedUpToTimestamp, m.clearedAt)+1)
	t := h.mergeLocalEvents(k, entry, m, nil)
	if !t.IsRemoved() {
		h.offerToReplicas(t)
	}
	return !t.IsRemoved()
}

// RestoreEvent merges an event of a realm from a disk or backup, and offers its topic to the replicas. The topic and the ID
// are taken from the event's frame. It returns false if the frame is invalid or the topic has no history
// configured.
//
// Events published later are ordered after the restored one, regardless of the wall clock. The event is dropped if it
// has exceeded its maximum age, or if the function expired returns true. SetChangeListener must have been called.
func (h *Histories) RestoreEvent(realm string, r wire.HistoryRecord, expired func(Key, wire.HistoryRecord) bool) bool {
	f := &h.scratchFrame
	if f.Parse(wamp.UnsafeBytes(r.Frame)) != nil || !f.Kind.Publishes() || f.Flags&wire.FlagRecordedInHistory == 0 || wamp.UnsafeString(f.Realm) != realm ||
		uint64(r.Stamp) > maxTimestamp/2 || uint64(r.At) > maxTimestamp {
		return false
	}
	k := Key{realm, wamp.UnsafeString(f.URI)}
	entry, ok := h.policy.TopicHistories(realm).Entry(k.Topic)
	if !ok {
		return false
	}
	h.clock.advanceTo(h.host.Now(), r.Stamp+1)
	r.ID, r.Key = f.ID, f.Key()
	if wallMillis := h.host.WallMillis(); expired(k, r) || IsExpired(r, entry.TopicLimits, wallMillis) {
		if t := h.store.Get(k); t != nil { // the topic may still hold the expired event
			h.store.TrimToLimits(wallMillis, t)
		}
		h.store.changeListener.EventDropped(k, r, false)
		return true
	}
	if t := h.mergeLocalEvents(k, entry, nil, []wire.HistoryRecord{r}); !t.IsRemoved() {
		h.offerToReplicas(t)
	}
	return true
}
