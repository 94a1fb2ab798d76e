package eventstore

import "slices"

// A node can start and shut down again while a client is disconnected. It cannot confirm that
// client's subscriptions, so its last batch lists the ones that it has kept since its first
// publication, and its replicas confirm those. Both lists are optional fields at the end of their
// messages.

// listAlwaysKept returns the value of publicationLog.alwaysKeptKeys for this worker's log, or nil
// if the node keeps more subscriptions than one message should list.
func (s *Store) listAlwaysKept() (keys []uint64) {
	topics := s.rosterView.Topics
	if topics.Len() == 0 || topics.Len() > maxFetchTopics {
		return nil
	}

	for x := range topics.byKey.All {
		if s.firstPublicationNumber == 0 || x.bufferedSince.number <= s.firstPublicationNumber {
			keys = append(keys, x.keyAsUint64())
		}
	}

	slices.Sort(keys)
	return keys
}

// appendAlwaysKept appends those keys that are in l.alwaysKeptKeys.
func (l *publicationLog) appendAlwaysKept(dst, keys []uint64) []uint64 {
	for _, key := range keys {
		if _, found := slices.BinarySearch(l.alwaysKeptKeys, key); found {
			dst = append(dst, key)
		}
	}
	return dst
}

// wasAlwaysKept reports whether a replica's page confirms every subscription for which c still has
// to read events.
func (c *sourceCursor) wasAlwaysKept(p *fetchResponsePage) bool {
	return len(p.keptKeys) > 0 && !slices.ContainsFunc(c.reader.subscriptions, func(sub subscription) bool {
		_, found := slices.BinarySearch(p.keptKeys, sub.key)
		skipped := c.skipUpTo[sub.id]
		return skipped == skipUntilSourceResponds || (!found && skipped < p.latestNumber)
	})
}

func (e *messageEncoder) writeTrailingIDs(ids []uint64) {
	if len(ids) > 0 {
		e.writeIDs(ids)
	}
}

func (d *messageDecoder) readTrailingIDs() []uint64 {
	if len(d.unread) == 0 {
		return nil
	}
	return d.readIDs()
}
