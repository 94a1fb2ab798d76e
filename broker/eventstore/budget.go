package eventstore

import (
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// evictionSampleSize is how many replay buffers of a realm are compared to choose the one to evict
// from.
const evictionSampleSize = 8

// bufferShares charges the replay buffers of all logs in a Store to their realms. An event counts
// once for each buffer that contains it. A replica learns a buffer's realm from the buffer's first
// record, and until then charges the buffer to the realm with the empty name.
type bufferShares = realmMemoryShares[nonEmptyBuffers]

// nonEmptyBuffers are the non-empty replay buffers of a realm.
type nonEmptyBuffers struct {
	buffers              []*replayBuffer
	lastSampledIndex     int           // the index of the buffer that eviction sampled last
	largestSampledBuffer *replayBuffer // the largest buffer that eviction has sampled so far; may be nil
}

// markNonEmpty adds an empty buffer to its realm's nonEmptyBuffers, just before the buffer gets a
// record with the given frame. If the buffer's realm is still unknown, markNonEmpty takes it from
// the frame.
func (b *replayBuffer) markNonEmpty(frame []byte) {
	if b.realmMemoryShare.realm == "" {
		if _, _, realm, _, err := wire.ParseDestination(frame); err == nil {
			realmShare := b.log.realmMemoryShares.shareOfRealm(wamp.UnsafeString(realm))
			realmShare.usedAmount += bufferOverheadBytes
			b.log.realmMemoryShares.releaseAmount(b.realmMemoryShare, bufferOverheadBytes)
			b.realmMemoryShare = realmShare
		}
	}

	f := &b.realmMemoryShare.items
	b.indexInShare = len(f.buffers)
	f.buffers = append(f.buffers, b)
}

// remove records that a buffer has lost its last record.
func (n *nonEmptyBuffers) remove(b *replayBuffer) {
	last := len(n.buffers) - 1
	n.buffers[last].indexInShare = b.indexInShare
	n.buffers[b.indexInShare] = n.buffers[last]
	n.buffers[last] = nil
	n.buffers = n.buffers[:last]
	if n.largestSampledBuffer == b {
		n.largestSampledBuffer = nil
	}
}

// considerForEviction makes the non-empty buffer b the next one to evict from, if b is larger than
// n.largestSampledBuffer, or is as large and has an older first record.
func (n *nonEmptyBuffers) considerForEviction(b *replayBuffer) {
	x := n.largestSampledBuffer
	if x == nil || b.bytes > x.bytes || (b.bytes == x.bytes && b.records[0].timeNanos < x.records[0].timeNanos) {
		n.largestSampledBuffer = b
	}
}

// evictAfterWrite evicts records after the buffer written has taken the store over its limit. It
// stops at the store's size before the write, bytesBefore, and leaves any further excess to shrink.
func (s *Store) evictAfterWrite(written *replayBuffer, bytesBefore int) {
	s.stats.Trimmed++
	for used := s.bufferedBytes(); s.budget.isExceeded(used); used = s.bufferedBytes() {
		if used <= bytesBefore {
			s.scheduleShrinking()
			return
		}
		s.evictOne(written)
	}
}

// evictOne evicts a record from one of the largest buffers of the realm that uses the most memory.
// The parameter written is the buffer that has just grown, or nil.
func (s *Store) evictOne(written *replayBuffer) {
	victim := s.realmMemoryShares.shareToEvictFrom()
	f := &victim.items
	if len(f.buffers) == 0 {
		s.deleteEmptyBuffer()
		return
	}

	if written != nil && written.realmMemoryShare == victim && len(written.records) > 0 {
		f.considerForEviction(written)
	}
	for range min(evictionSampleSize, len(f.buffers)) {
		f.lastSampledIndex = (f.lastSampledIndex + 1) % len(f.buffers)
		f.considerForEviction(f.buffers[f.lastSampledIndex])
	}

	b := f.largestSampledBuffer
	b.log.evictUpTo(b, b.records[0].timedPublicationNumber)
}

// deleteEmptyBuffer deletes the oldest empty buffer of the log that has the most empty buffers. It
// does not choose by realm. Each deletion raises publicationLog.deletedBuffersLostUpTo, which can
// cause gap notices in all realms, and deleting the oldest buffer raises that value least.
func (s *Store) deleteEmptyBuffer() {
	logWithMostEmpty := s.ownLog
	for _, c := range s.replicaLogs {
		if len(c.emptyBuffers) > len(logWithMostEmpty.emptyBuffers) {
			logWithMostEmpty = c
		}
	}
	logWithMostEmpty.deleteOldestEmptyBuffer()
}
