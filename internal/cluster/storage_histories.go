package cluster

import (
	"slices"

	"kleeblatt/broker/history"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/wamp"
)

// The events of a history without per_topic are stored under consecutive numbers, because not all
// of them have a date. To keep worker 0's publish path fast, the cluster loop compares each history
// with its stored copy only once per commit to disk.

// storedHistories records the events of each history that have been passed to the durable.Writer.
type storedHistories struct {
	byIndex []storedHistory // the stored events of each history, by its index in histories.replicas
	// the value of history.Store.DurableChanges when the changes were last collected
	collectedChangeCount uint64
}

type storedHistory struct {
	firstEventNumber uint64 // the number under which events[0] is stored
	events           []*topics.HistoryEvent
}

func (h *storedHistories) historyAt(i int) *storedHistory {
	for len(h.byIndex) <= i {
		h.byIndex = append(h.byIndex, storedHistory{})
	}
	return &h.byIndex[i]
}

func (h *realmHistory) eventStorageKey(number uint64) string {
	return durable.Key(durable.KindHistory, h.realm, string(h.encodedName())+durable.EncodeUint64(number))
}

func (h *realmHistory) eventStorageRecord(number uint64, e *topics.HistoryEvent) durable.Record {
	return durable.Record{
		Key:   h.eventStorageKey(number),
		Value: string(history.AppendEvents(nil, []*topics.HistoryEvent{e})),
	}
}

// writeHistoryChanges passes the changes of the durable histories without per_topic to the
// durable.Writer.
func (s *storage) writeHistoryChanges() {
	store := s.workers.Histories().HistoryStore()
	s.storedHistories.collectedChangeCount = store.DurableChanges()
	for i := range s.histories.byIndex {
		h := &s.histories.byIndex[i]
		stored := s.storedHistories.historyAt(i)
		if !s.persistsRealm(h.realm) {
			// The realm is not durable. If a reload changed that, the store is being rewritten
			// without it.
			*stored = storedHistory{}
			continue
		}

		events := store.Events(s.realms.Get(h.realm), &h.HistoryConfig)
		if slices.Equal(events, stored.events) {
			continue
		}

		// Delete the events before the first one that is still there, or all if that one is new.
		dropped := len(stored.events)
		if len(events) > 0 {
			if at := slices.Index(stored.events, events[0]); at >= 0 {
				dropped = at
			}
		}
		for range dropped {
			s.writer.Delete(h.eventStorageKey(stored.firstEventNumber))
			stored.firstEventNumber++
		}

		// A late event moves the ones after it to other numbers.
		rest := stored.events[dropped:]
		for n := range max(len(events), len(rest)) {
			number := stored.firstEventNumber + uint64(n)
			switch {
			case n >= len(events):
				s.writer.Delete(h.eventStorageKey(number))
			case n >= len(rest):
				r := h.eventStorageRecord(number, events[n])
				s.writer.Insert(r.Key, r.Value)
			case events[n] != rest[n]:
				r := h.eventStorageRecord(number, events[n])
				s.writer.Put(r.Key, r.Value)
			}
		}
		stored.events = slices.Clone(events)
	}
}

// snapshotHistories returns a snapshot of the durable histories without per_topic. It must be
// called after writeHistoryChanges.
func (s *storage) snapshotHistories() durable.Snapshot {
	configs := slices.Clone(s.histories.byIndex)
	all := slices.Clone(s.storedHistories.byIndex)
	return func() (records []durable.Record) {
		for i, stored := range all {
			for n, e := range stored.events {
				records = append(records, configs[i].eventStorageRecord(stored.firstEventNumber+uint64(n), e))
			}
		}
		return records
	}
}

func (m *recordMerger) mergeHistoryEvent(realm, id, value string) bool {
	name := id[:max(len(id)-8, 0)]
	number, ok := durable.ParseUint64(id[len(name):])
	i, configured := m.histories.replicas.FindIndex(name)
	events := history.ParseEvents(wamp.UnsafeBytes(value))
	if !ok || !configured || m.histories.byIndex[i].realm != realm || len(events) != 1 {
		return false
	}

	if i != m.pendingHistoryIndex {
		m.mergePendingHistory()
	}
	m.pendingHistoryIndex = i
	m.pendingHistoryEvents = append(m.pendingHistoryEvents, events[0])

	if m.fromDisk {
		// The stored event numbers are consecutive. They can have gaps only in a damaged store,
		// which is rewritten after loading.
		stored := m.storedHistories.historyAt(i)
		stored.firstEventNumber = number - uint64(len(stored.events))
		stored.events = append(stored.events, events[0])
	}
	return true
}

func (m *recordMerger) mergePendingHistory() {
	if len(m.pendingHistoryEvents) > 0 {
		h := &m.histories.byIndex[m.pendingHistoryIndex]
		store := m.workers.Histories().HistoryStore()
		realm := m.realms.Get(h.realm)
		store.Restore(realm, &h.HistoryConfig, m.pendingHistoryEvents)

		dropped := map[uint64]bool{}
		for _, e := range m.pendingHistoryEvents {
			if !e.IsOmission {
				dropped[e.ID] = true
			}
		}
		for _, e := range store.Events(realm, &h.HistoryConfig) {
			if !e.IsOmission {
				delete(dropped, e.ID)
			}
		}
		m.OverLimit += len(dropped)
		m.evictedEventsByRealm[h.realm] += len(dropped)

		m.histories.replicas.ScheduleDropIfNotReplica(m.Now(), m.pendingHistoryIndex)
		m.pendingHistoryEvents = nil
		m.hasRestoredHistory = true
	}
}

// offerRestoredHistories makes the replicas fetch the events that this node has restored.
func (s *storage) offerRestoredHistories(done func()) {
	request := peer.Request{Kind: wire.RequestFetchHistories, To: peer.SelectAll}
	request.Gather(s.peerSet, func([]byte) {}, func(bool) { done() })
}

func (c *Cluster) serveFetchHistories(from string, _ []byte, respond func([]byte, bool)) {
	c.histories.replicas.TakeOverFromPeer(from, func() { respond(nil, true) })
}
