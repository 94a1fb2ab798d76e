package pertopic

import (
	"slices"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// Observer is notified of each event that enters or leaves a Store. It must not call the Store.
type Observer interface {
	Added(Key, wire.Record)
	// Dropped reports with handedOver that the event continues to exist on its keepers.
	Dropped(k Key, r wire.Record, handedOver bool)
}

// SetObserver sets the observer of this node's events.
func (h *Histories) SetObserver(o Observer) { h.store.observer = o }

// reportInsert notifies the observer of what inserting r into t is going to change.
func (s *Store) reportInsert(t *Topic, r wire.Record) {
	if same := slices.IndexFunc(t.records, func(x wire.Record) bool { return x.Key == r.Key }); same >= 0 {
		if t.records[same].Stamp <= r.Stamp {
			return
		}
		s.observer.Dropped(t.Key(), t.records[same], false)
	}
	s.observer.Added(t.Key(), r)
}

// All yields the topics that this node holds. The records are valid until the store changes.
func (h *Histories) All(yield func(Key, []wire.Record) bool) {
	for _, t := range h.store.all {
		if !yield(t.Key(), t.records) {
			return
		}
	}
}

// Restore merges an event of a realm from a disk or backup, and passes it on to its keepers. It takes the topic and the ID from the
// frame, and returns false if that is invalid or the topic has no history. Later events are ordered after it, whatever the wall clock.
func (h *Histories) Restore(realm string, r wire.Record) bool {
	f := &h.frame
	if f.Parse(wamp.Octets(r.Frame)) != nil || !f.Kind.Publishes() || f.Flags&wire.FlagRecorded == 0 || wamp.Text(f.Realm) != realm ||
		uint64(r.Stamp) > maxNumber/2 || uint64(r.At) > maxNumber {
		return false
	}
	k := Key{realm, wamp.Text(f.URI)}
	entry, ok := h.policy.TopicHistories(realm).Entry(k.Topic)
	if !ok {
		return false
	}
	h.clock.observe(h.host.Now(), r.Stamp+1)
	r.ID, r.Key = f.ID, f.Key()
	known := h.store.Get(k) != nil
	t := h.store.Add(h.now(), k, entry, r)
	if t.configured = true; !t.Removed() {
		h.place(t, known)
		h.push(t, r.Stamp)
	}
	return true
}
