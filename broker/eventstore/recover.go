package eventstore

import "slices"

// replicaRecovery is a feed's information about the replicas of an unreachable source.
type replicaRecovery struct {
	pendingQuery *replicaQuery // the query to the replicas whose responses are awaited; nil if there is none
	lastQuery    *replicaQuery // the last completed query to the replicas; nil if there is none
}

// replicaQuery is a query to every reachable node for how far its replica of a source's log
// reaches.
type replicaQuery struct {
	requestSerial    uint64
	sentAt, deadline int64
	// wasInContactUntilSourceEnd and sourceEnded are derived from Node.Witnessed and Node.Ended of
	// the source's node when the query is sent. Only a query sent after the source ended gives a
	// final result, because a running source may acknowledge more events.
	wasInContactUntilSourceEnd, sourceEnded bool
	awaitedNodes                            []*sourceNode
	// the nodes that have responded, and the nodes whose copies of the log were forwarded to them
	respondedNodeIDs []uint64

	longestReplicaNode         *sourceNode // the node with the longest replica; nil if no node has one
	longestReplicaLatestNumber uint64
	// longestReplicaIsFinal is true if the longest replica has the whole log of a source that shut
	// down gracefully.
	longestReplicaIsFinal bool

	// latestLargeNode has the complete large frame with the highest number, latestLargeNumber.
	// latestLargeOfLongest is that number at the longest replica.
	latestLargeNode                         *sourceNode
	latestLargeNumber, latestLargeOfLongest uint64
}

// isComplete reports whether the longest replica has every event that the source acknowledged
// before it crashed.
func (q *replicaQuery) isComplete(source *sourceNode) bool {
	if !q.wasInContactUntilSourceEnd {
		return false
	}
	if source.isInitial() {
		return true
	}

	return len(source.Replicas) > 0 && q.longestReplicaLatestNumber >= source.Debt &&
		!slices.ContainsFunc(source.Replicas, func(id uint64) bool { return !slices.Contains(q.respondedNodeIDs, id) })
}

// maySkipMissingEvents reports whether readers may skip the events that a replica lacks. Until then
// they wait, because the source may come back with those events.
func (f *sourceFeed) maySkipMissingEvents() bool {
	return f.node.Ended || f.failingTooLong || (f.lastQuery != nil && f.lastQuery.longestReplicaIsFinal)
}

// recoverFromReplicas serves the queued cursors of an unreachable source from the replica with the
// most events, and sends a gap notice to the readers that have read all of that replica. It returns
// the time at which it must be called again, or 0.
func (s *Store) recoverFromReplicas(f *sourceFeed) (wakeAt int64) {
	if v := f.pendingQuery; v != nil {
		v.awaitedNodes = slices.DeleteFunc(v.awaitedNodes, func(o *sourceNode) bool { return !o.Up })
		// A final or complete replica makes the remaining responses unnecessary.
		awaitsResponses := len(v.awaitedNodes) > 0 && s.now < v.deadline
		if awaitsResponses && !v.longestReplicaIsFinal && !v.isComplete(f.node) {
			return v.deadline
		}

		f.pendingQuery = nil
		f.lastQuery = v
		s.requeueCursorsAwaitingSource(f)
	}

	v := f.lastQuery
	if v == nil || (v.longestReplicaNode != nil && !v.longestReplicaNode.Up) {
		f.lastQuery = nil
		if len(f.queuedCursors)+len(f.cursorsAwaitingSource) > 0 {
			return s.startReplicaQuery(f)
		}
		return 0
	}

	if cursors := s.takeCursorsForFetch(f, s.shouldFetchFromReplica); len(cursors) > 0 {
		s.sendFetchRequest(f, v.replicaToFetchFrom(cursors), cursors)
		return 0
	}

	f.cursorsAwaitingSource = slices.DeleteFunc(f.cursorsAwaitingSource, func(c *sourceCursor) bool {
		return c.isRemoved
	})
	if len(f.cursorsAwaitingSource) == 0 {
		return 0
	}

	if due := v.sentAt + membershipPropagationTime; s.now < due || len(f.queuedCursors) > 0 {
		return due
	}
	return s.startReplicaQuery(f)
}

// shouldFetchFromReplica reports whether the longest replica has events to fetch for a cursor.
// Otherwise it reports the end of the source to the reader, or moves the cursor to
// sourceFeed.cursorsAwaitingSource if the end is not certain yet.
func (s *Store) shouldFetchFromReplica(c *sourceCursor) bool {
	f := c.sourceFeed
	r := c.reader
	v := f.lastQuery

	switch {
	case c.outageReported: // the reader has had its notice, and continues only if the source returns
		return false
	case c.recall.isActive && v.longestReplicaNode != nil:
		return true
	case c.publicationNumber < v.longestReplicaLatestNumber && (!c.blockedByReplicaGap || f.maySkipMissingEvents()):
		return true
	case c.publicationNumber < v.longestReplicaLatestNumber:
		// The replica has a hole after the cursor. Reading past it would give up events that the
		// source may bring back.
		s.makeCursorAwaitSource(c)
	case c.startIsUnconfirmed && (v.longestReplicaIsFinal || v.isComplete(f.node)):
		// The replica has all that the source buffered, but the source may not have known of every
		// subscription.
		if c.confirmedVersion > 0 { // the earlier subscriptions have lost nothing
			r.addGapToUnconfirmed(c)
			r.schedulePosition(0)
			return s.shouldFetchFromReplica(c)
		}
		r.reportOutage(c, GapStartUnconfirmed)
	case v.longestReplicaIsFinal:
		c.sourceFullyRead = true
		r.queueResumeCheck()
	case v.isComplete(f.node):
		r.reportOutage(c, GapCrashed)
	case (v.sourceEnded && len(v.awaitedNodes) == 0 && !s.awaitsReplica(v, f.node)) ||
		(f.failingTooLong && s.now < v.deadline+membershipPropagationTime):
		// Either no further response can improve the result, or the wait is over. In the second
		// case the query must be recent, because a replica may have received more events since an
		// old one.
		r.reportOutage(c, GapUnreachable)
	default:
		s.makeCursorAwaitSource(c)
	}
	return false
}

// awaitsReplica reports whether one of the source's announced replicas has not responded to the
// query v, and may still be running.
func (s *Store) awaitsReplica(v *replicaQuery, source *sourceNode) bool {
	return v.wasInContactUntilSourceEnd && slices.ContainsFunc(source.Replicas, func(id uint64) bool {
		o := s.nodesByID[id]
		return o != nil && !o.Ended && !slices.Contains(v.respondedNodeIDs, id)
	})
}

func (s *Store) makeCursorAwaitSource(c *sourceCursor) {
	c.wakeMerge()
	c.isQueued = true
	c.sourceFeed.cursorsAwaitingSource = append(c.sourceFeed.cursorsAwaitingSource, c)
	s.scheduleFeed(c.sourceFeed)
}

// startReplicaQuery queries every reachable node for its replica of the source of f, and returns
// the deadline for the responses.
func (s *Store) startReplicaQuery(f *sourceFeed) (due int64) {
	s.lastRequestSerial++
	source := f.node
	// If no peer was in contact with the source until it ended, treat the end as certain only after
	// membershipPropagationTime. A report from such a peer may still be in transit.
	v := &replicaQuery{
		requestSerial:              s.lastRequestSerial,
		sentAt:                     s.now,
		wasInContactUntilSourceEnd: source.Ended && source.Witnessed,
	}
	v.sourceEnded = v.wasInContactUntilSourceEnd || (source.Ended && s.now-source.EndedAt >= membershipPropagationTime)

	f.pendingQuery = v
	v.deadline = s.now + replicaQueryTimeout
	if v.sourceEnded { // the result is final, so it is worth waiting for a busy node
		v.deadline = s.now + fetchTimeout
	}

	for _, o := range s.nodeList {
		if o.Up {
			v.awaitedNodes = append(v.awaitedNodes, o)
			e := s.beginMessage(msgReplicaQuery, replicaWorker(f.Source, o))
			e.writeUint(v.requestSerial)
			e.writeSource(f.Source)
			s.sendEncodedMessage(o.Slot, s.requestLane())
		}
	}
	return v.deadline
}

func (s *Store) onReplicaQuery(from Address, d *messageDecoder) {
	serial := d.readUint()
	source := d.readSource()
	c := s.replicaLogOf(source)
	if c == nil {
		c = &publicationLog{}
	}

	e := s.beginMessage(msgReplicaQueryResponse, from.Worker)
	e.writeUint(serial)
	e.writeSource(source)
	e.writeUint(c.latestNumber)
	e.writeFlags(c.sourceHasShutDown)
	e.writeIDs(c.replicasContainedInCopy)
	e.writeUint(c.latestLargeNumber)
	s.sendEncodedMessage(from.Slot, s.requestLane())
}

func (s *Store) onReplicaQueryResponse(node uint64, d *messageDecoder) {
	serial := d.readUint()
	f := s.feedOf(d.readSource())
	head := d.readUint()
	sealed := false
	d.readFlags(&sealed)
	includedReplicas := d.readIDs()
	latestLarge := d.readUint()

	if d.hasFailed || f == nil || f.pendingQuery == nil || f.pendingQuery.requestSerial != serial {
		return
	}

	v := f.pendingQuery
	i := slices.IndexFunc(v.awaitedNodes, func(o *sourceNode) bool { return o.ID == node })
	if i < 0 {
		return
	}

	if head > v.longestReplicaLatestNumber {
		v.longestReplicaNode = v.awaitedNodes[i]
		v.longestReplicaLatestNumber = head
		v.longestReplicaIsFinal = sealed
		v.latestLargeOfLongest = latestLarge
	}
	if latestLarge > v.latestLargeNumber {
		v.latestLargeNode = v.awaitedNodes[i]
		v.latestLargeNumber = latestLarge
	}

	v.awaitedNodes = slices.Delete(v.awaitedNodes, i, i+1)
	v.respondedNodeIDs = append(append(v.respondedNodeIDs, node), includedReplicas...)
	s.scheduleFeed(f)
}
