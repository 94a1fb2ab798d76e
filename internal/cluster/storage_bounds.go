package cluster

import (
	"kleeblatt/internal/cluster/pertopic"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/wamp"
)

// The store on disk and each backup contain a record with the bounds of every per-topic history
// that has dropped events or was cleared. With the bounds, an older disk or a retry cannot bring
// those events back, and reads can report evicted ones. They change with every event of a full
// topic, so they are encoded only once per commit.

func historyBoundsRecord(k pertopic.Key, encoded []byte) durable.Record {
	return durable.Record{
		Key:   durable.TopicBoundsKey(k.Realm, k.Topic),
		Value: durable.TopicBoundsValue(k.Topic, encoded),
	}
}

func (p topicHistoryPersister) BoundsChanged(k pertopic.Key) {
	if !p.persistsRealm(k.Realm) {
		return
	}
	if p.changedBounds == nil {
		p.changedBounds = map[pertopic.Key]struct{}{}
	}
	p.changedBounds[k] = struct{}{}
	p.writer.ScheduleCommit()
}

func (p topicHistoryPersister) BoundsRemoved(k pertopic.Key, handedOver bool) {
	delete(p.changedBounds, k)
	switch {
	case !p.persistsRealm(k.Realm):
		return
	case handedOver && !p.isSynced(k):
		p.writer.DeleteAfterDelay(durable.TopicBoundsKey(k.Realm, k.Topic))
	default:
		p.writer.Delete(durable.TopicBoundsKey(k.Realm, k.Topic))
	}
}

// writeChangedBounds passes the bounds that have changed since its last call to the durable.Writer.
func (s *storage) writeChangedBounds() {
	for k := range s.changedBounds {
		if encoded := s.topicHistories.EncodeBounds(k); encoded != nil && s.persistsRealm(k.Realm) {
			r := historyBoundsRecord(k, encoded)
			s.writer.Put(r.Key, r.Value)
		} else {
			s.writer.Delete(durable.TopicBoundsKey(k.Realm, k.Topic))
		}
	}
	s.changedBounds = nil
}

func (s *storage) snapshotHistoryBounds() durable.Snapshot {
	bounds := s.topicHistories.SnapshotBounds(s.policy.Durable)
	return func() (records []durable.Record) {
		for k, encoded := range bounds {
			records = append(records, historyBoundsRecord(k, encoded))
		}
		return records
	}
}

// mergeCollectedBounds merges the collected bounds into the per-topic histories. When loading from
// disk, it deletes the records that the node does not need, and writes only those again that have
// changed.
func (m *recordMerger) mergeCollectedBounds() {
	for _, r := range m.boundsRecords {
		_, realm, _ := durable.ParseKey(r.Key)
		topic, bounds := durable.ParseTopicBounds(r.Value)
		k := pertopic.Key{Realm: realm, Topic: topic}
		if m.persistsRealm(realm) {
			m.topicHistories.RestoreBounds(k, wamp.UnsafeBytes(bounds))
		}

		if !m.fromDisk {
			continue
		}
		if current := m.topicHistories.EncodeBounds(k); current == nil {
			m.writer.Delete(r.Key)
		} else if string(current) == bounds {
			delete(m.changedBounds, k)
		}
	}
}
