package eventstore

import (
	"cmp"
	"math"

	"kleeblatt/internal/route/wire"
)

// An x_once publication waits for its predecessors: those that its publisher sent through other
// sources before it reconnected. Its frame names the last few of these sources. The earlier
// predecessors can be in any source.
//
// The wait has no timeout while the predecessors are being replayed. It cannot be circular, because
// a named predecessor was published earlier, and the waits for unnamed ones are ordered by
// replayWait.precedes.

// dependencyWait tracks how long a source has blocked other publications without making progress.
type dependencyWait struct {
	cursorAtWaitStart           uint64
	waitingSince, lastCheckedAt int64
	nextCheckAt                 int64 // 0 unless only the return of the source's node can end the wait early
}

// replayWait describes a publication at which a replay has stopped.
type replayWait struct {
	timedPublicationNumber
	source        wire.Source
	sequence, seq uint64
	predecessor   wire.OnceSequenceDependency // zero if the publication waits for unnamed predecessors
}

func (w *replayWait) precedes(x *replayWait) bool {
	return cmp.Or(cmp.Compare(w.timeNanos, x.timeNanos), cmp.Compare(w.source.Node, x.source.Node),
		cmp.Compare(w.source.Worker, x.source.Worker)) < 0
}

// currentWait returns nil unless the cursor's next publication waits for a predecessor.
func (c *sourceCursor) currentWait() *replayWait {
	if c.wait != nil && c.wait.number <= c.publicationNumber {
		c.wait = nil
	}
	return c.wait
}

// isReplaying reports whether the source or a replica is about to serve the cursor, which may be
// nil.
func (c *sourceCursor) isReplaying(now int64) bool {
	if c == nil || !c.isQueued {
		return false
	}

	f := c.sourceFeed
	if f.node.Up {
		return !f.failingTooLong || now-f.node.becameReachableAt <= replicaQueryTimeout
	}

	if c.outageReported {
		return false
	}
	if f.lastQuery == nil {
		return true
	}

	replicaHasMore := c.publicationNumber < f.lastQuery.longestReplicaLatestNumber
	return replicaHasMore && (!c.blockedByReplicaGap || f.maySkipMissingEvents())
}

// recordReplayWait records what the current publication waits for. It returns nil for a live
// publication.
func (r *SessionReader) recordReplayWait(
	o *wire.OnceSequencePosition,
	predecessor wire.OnceSequenceDependency,
) *replayWait {
	current := &r.store.currentDelivery
	c := current.replayCursor
	if c == nil {
		return nil
	}

	// The time must not change, although each page estimates it anew.
	if c.wait == nil || c.wait.number != current.publicationNumber {
		c.wait = &replayWait{
			timedPublicationNumber: timedPublicationNumber{current.publicationNumber, c.reachedTime},
			source:                 c.Source,
			sequence:               o.Sequence,
			seq:                    o.N,
		}
	}
	c.wait.predecessor = predecessor
	return c.wait
}

// hurryAlternatingReplays is called when the replay of c has advanced and waits again. If other
// replays wait too, a publisher probably alternates between their sources, as HTTP requests do
// behind a load balancer. One step per retryDelay could be slower than that publisher. The shorter
// delay needs progress each time, so a blocked replay causes no further fetches.
func (r *SessionReader) hurryAlternatingReplays(c *sourceCursor) {
	s := r.store
	for f := range s.allFeeds {
		if other := r.cursors[f.Source]; other != nil && other != c && other.currentWait() != nil {
			for _, waiting := range [...]*sourceFeed{f, c.sourceFeed} {
				waiting.retryAt = min(waiting.retryAt, s.now+alternatingReplayDelay) // stays 0 if a fetch is in flight
				s.scheduleFeed(waiting)
			}
		}
	}
}

// checkDependency reports whether the reader has reached the named predecessor d. If not,
// worthWaiting reports whether d may still arrive.
func (r *SessionReader) checkDependency(d wire.OnceSequenceDependency) (reached, worthWaiting bool) {
	s := r.store
	var c sourceCursor
	f := s.feedOf(d.Source)
	if f != nil {
		c = r.cursorOf(f)
	} else if foreign := r.cursors[d.Source]; foreign != nil {
		c = *foreign
	}

	reached = c.publicationNumber >= d.Number || c.sourceFullyRead
	isReplaying := c.isReplaying(s.now)
	mayReturn := s.mayReturnSoon(f)
	if reached || (c.outageReported && !isReplaying && !mayReturn) {
		return reached, false
	}

	if f != nil && r.cursors[d.Source] == nil && f.node.Up {
		// The reader is live for that source, but the publication was not sent to this worker. A
		// fetch will advance the feed.
		f.needsConfirmation = true
		s.scheduleFeed(f)
	}

	w := r.onceSequences.blockingSources[d.Source]
	if w == nil || w.cursorAtWaitStart != c.publicationNumber || s.now-w.lastCheckedAt > onceDependencyTimeout {
		if r.onceSequences.blockingSources == nil {
			r.onceSequences.blockingSources = map[wire.Source]*dependencyWait{}
		}
		w = &dependencyWait{cursorAtWaitStart: c.publicationNumber, waitingSince: s.now}
		r.onceSequences.blockingSources[d.Source] = w
	}
	w.lastCheckedAt = s.now
	if f != nil { // a link that has just reconnected has yet to deliver its queued events
		w.waitingSince = max(w.waitingSince, f.node.becameReachableAt)
	}

	// The replicas have had time to respond, so frequent fetches would only repeat the same pages.
	w.nextCheckAt = 0
	if f != nil && !f.node.Up && !isReplaying && s.now-f.failingSince > replicaQueryTimeout {
		w.nextCheckAt = min(s.now+lostSourceRetryDelay, w.waitingSince+onceDependencyTimeout)
	}

	if isReplaying || mayReturn || s.now-w.waitingSince < onceDependencyTimeout {
		return false, true
	}

	s.stats.DependencyTimeouts++
	return false, false
}

// mayReturnSoon reports whether f, which may be nil, is unreachable while the source of the current
// publication has just returned, or is cut off too. The links to the other side of a partition
// reconnect one by one and can fail again, and a publisher that has changed nodes within that side
// has not repeated anything.
func (s *Store) mayReturnSoon(f *sourceFeed) bool {
	current := s.currentDelivery.sourceFeed
	if f == nil || current == nil || !f.node.isCutOff() {
		return false
	}
	return current.node.isRejoiningAt(s.now) || (current.node.isCutOff() && !current.failingTooLong)
}

// nextDependencyCheckAt returns when a replay that waits for a predecessor should fetch again.
func (r *SessionReader) nextDependencyCheckAt() int64 {
	at := r.store.now + retryDelay
	for _, w := range r.onceSequences.blockingSources {
		at = max(at, w.nextCheckAt)
	}
	return at
}

// awaitsOtherReplays reports whether the replay of another source may still deliver an unnamed
// predecessor of the current publication, or with orLater any publication of its sequence.
func (r *SessionReader) awaitsOtherReplays(o *wire.OnceSequencePosition, orLater bool) (mustWait bool) {
	if len(r.cursors) == 0 {
		return false
	}

	s := r.store
	below := o.N
	if orLater {
		below = math.MaxUint64
	}

	own := r.recordReplayWait(o, wire.OnceSequenceDependency{})
	for f := range s.allFeeds {
		c := r.cursors[f.Source]
		if f == s.currentDelivery.sourceFeed || !c.isReplaying(s.now) ||
			c.mergeInput.holdsAllWithout(o.Sequence, below) {
			continue
		}

		switch other := c.currentWait(); {
		case own == nil:
			return true
		case c.reachedTime != 0 && c.reachedTime > own.timeNanos+maxRecordTimeError:
			// A replay that never catches up must not block the others.
			continue
		case other == nil:
			mustWait = true
		case other.predecessor.Number != 0: // if that predecessor is being replayed, its own cursor decides
			next := r.cursors[other.predecessor.Source]
			isBlocked := next != nil && next.publicationNumber < other.predecessor.Number &&
				(next.Source == own.source || next.isReplaying(s.now))
			mustWait = mustWait || !isBlocked
		case other.sequence == own.sequence && other.seq < own.seq:
			own.predecessor = wire.OnceSequenceDependency{Source: c.Source, Number: other.number}
			return true
		case len(o.After) == wire.MaxOnceSequenceDependencies, o.Older == o.N-1:
			// Otherwise the list has usually lost its entries by age. That is too common to
			// alternate between the replays for it.
			mustWait = mustWait || other.precedes(own)
		}
	}
	return mustWait
}
