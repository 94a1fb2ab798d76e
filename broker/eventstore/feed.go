package eventstore

import (
	"cmp"

	"kleeblatt/internal/route/wire"
)

// sourceNode is a worker's state for one node incarnation whose sources it reads.
type sourceNode struct {
	Node
	feedsByWorker     []*sourceFeed // one feed for each worker of the node
	signer            *signer       // signs with the node's Secret; nil until it is needed
	becameReachableAt int64         // when the node last became reachable, or 0
	clock             peerClock
}

// wasRunningAfter reports whether the node has connected after the given time, or has failed only
// well after it. The margin allows for peers that notice the same failure at different times. at is
// negative if it precedes this process.
func (n *sourceNode) wasRunningAfter(at int64) bool {
	return n.becameReachableAt > max(at, 0) || (!n.Up && n.DownSince > at+statusLease)
}

// sourceFeed is a worker's state for receiving one source's publications. A reader that has no
// cursor for the source is live: it has received every event up to sourceFeed.receivedUpTo, and
// gets further frames as they arrive.
type sourceFeed struct {
	wire.Source
	node              *sourceNode
	receivedUpTo      uint64 // the highest publication number that has arrived from the source
	advancedAt        int64  // when receivedUpTo last changed
	sourceHasShutDown bool   // the source has shut down gracefully, and receivedUpTo is final
	liveInterruptions uint32 // how often live delivery has ended because frames were lost
	frameLosses       uint32 // the same, without the end of a source that has shut down
	earlierProgress   progressSamples

	// confirmedFetchSerial is the serial number of the last fetch that the source has responded to,
	// or 0 after frames were lost. The response confirms that the source buffers and forwards the
	// events of every subscription that this worker had before that fetch.
	confirmedFetchSerial uint64
	needsConfirmation    bool   // a fetch must be sent even if no cursor waits for one
	confirmedSyncSerial  uint64 // the serial number of the last msgSyncRequest that the source's worker has confirmed
	// These fields describe the last fetch that the source has refused because its node was still
	// starting.
	startingFetchSerial uint64
	lastStartingAt      int64

	queuedCursors  []*sourceCursor // the cursors that wait for the next fetch
	backlogCursors []*sourceCursor // the cursors that wait for a page from their backlogs
	delayedCursors []*sourceCursor // the cursors that are queued for a fetch again at the time retryAt
	// the cursors that wait until the source is reachable, or until its replicas have been queried
	// again
	cursorsAwaitingSource []*sourceCursor
	fetchInFlight         *fetchRequest
	overlapping           overlappingConfirmations
	lastPageAt            int64 // when the source or a replica last served a fetch
	retryAt               int64
	lastFetchRefused      bool // the last request was refused, so the next one waits for retryAt
	isScheduled           bool // the feed is in Store.scheduledFeeds

	failingSince   int64 // since when the source has been down or has not responded; 0 if it is healthy
	failingTooLong bool  // the source has been failing for longer than unreachableSourceTimeout
	replicaRecovery
}

// hasEnded reports whether the source has shut down gracefully or its node has ended. No reader
// receives such a source live.
func (f *sourceFeed) hasEnded() bool { return f.sourceHasShutDown || f.node.Ended }

func (s *Store) feedOf(source wire.Source) *sourceFeed {
	if o := s.nodesByID[source.Node]; o != nil && int(source.Worker) < len(o.feedsByWorker) {
		return o.feedsByWorker[source.Worker]
	}
	return nil
}

// allFeeds yields every feed, in the order in which the View lists their nodes.
func (s *Store) allFeeds(yield func(*sourceFeed) bool) {
	for _, o := range s.nodeList {
		for _, f := range o.feedsByWorker {
			if !yield(f) {
				return
			}
		}
	}
}

func (s *Store) setNodes(nodes []Node) {
	before := s.nodeList
	s.nodeList = make([]*sourceNode, len(nodes))
	known := s.nodesByID
	s.nodesByID = make(map[uint64]*sourceNode, len(nodes))

	for i, n := range nodes {
		o := known[n.ID]
		if o == nil {
			o = &sourceNode{Node: n}
		}
		s.nodeList[i] = o
		s.nodesByID[n.ID] = o
	}

	for i, o := range s.nodeList {
		if known[o.ID] == nil {
			s.addSourceNode(o)
		} else {
			s.updateSourceNode(o, nodes[i])
		}
	}

	for _, o := range before {
		if s.nodesByID[o.ID] == nil {
			s.removeSourceNode(o)
		}
	}

	for f := range s.allFeeds {
		if f.fetchInFlight != nil && !f.fetchInFlight.targetNode.Up {
			s.abortFetch(f)
		}

		hasWaitingCursors := len(f.queuedCursors)+len(f.cursorsAwaitingSource) > 0
		if f.fetchInFlight == nil && (hasWaitingCursors || (f.node.Up && s.wantsConfirmation(f))) {
			s.scheduleFeed(f)
		}
	}
}

// addSourceNode creates the feeds for a new incarnation, and lets all readers read its publications
// from the beginning.
func (s *Store) addSourceNode(o *sourceNode) {
	for w := range o.Workers {
		f := &sourceFeed{Source: wire.Source{Node: o.ID, Worker: uint8(w)}, node: o}
		o.feedsByWorker = append(o.feedsByWorker, f)
		if !o.Up {
			f.failingSince = cmp.Or(o.DownSince, 1)
		}
	}
	s.queueUpdateForAllReaders(func(r *SessionReader) { r.startReadingNode(o) })
}

func (s *Store) updateSourceNode(o *sourceNode, n Node) {
	previous := o.Node
	lostFrames := n.Resets != previous.Resets
	ended := n.Ended && !previous.Ended
	becameReachable := n.Up && !previous.Up

	for _, f := range o.feedsByWorker {
		switch {
		case previous.Ended && !n.Ended && !f.sourceHasShutDown:
			at := f.receivedUpTo
			s.queueUpdateForAllReaders(func(r *SessionReader) { r.reopenSource(f, at) })
		case lostFrames || ended:
			s.interruptLiveDelivery(f)
		}

		if ended {
			s.queueUpdateForFeedCursors(f, func(c *sourceCursor) { c.reader.reportFinalGap(c) })
		}
	}

	if previous.Up && (!n.Up || ended) && !n.Left {
		s.orphanSequencesOf(o)
	}

	o.Node = n
	if becameReachable {
		o.becameReachableAt = s.now
		s.outdateConfirmations() // its queued events are still to come
	}

	for _, f := range o.feedsByWorker {
		if !n.Up && f.failingSince == 0 {
			f.failingSince = cmp.Or(n.DownSince, 1)
		}

		if n.Up != previous.Up || n.Ended != previous.Ended || n.Witnessed != previous.Witnessed {
			f.replicaRecovery = replicaRecovery{}
			s.requeueCursorsAwaitingSource(f)
		}

		if becameReachable && len(s.sessionReaders.all) > 0 {
			f.needsConfirmation = true
			s.scheduleFeed(f)
			s.queueUpdateForFeedCursors(f, func(c *sourceCursor) {
				if !c.sourceFullyRead {
					s.enqueueCursor(c)
				}
			})
		} else if becameReachable {
			f.failingSince = 0
			f.failingTooLong = false
		}
	}
}

func (s *Store) removeSourceNode(o *sourceNode) {
	if o.Up {
		s.orphanSequencesOf(o)
	}

	o.Up = false
	for _, f := range o.feedsByWorker {
		s.queueUpdateForFeedCursors(f, func(c *sourceCursor) {
			c.reader.reportOutage(c, GapUnreachable)
			if !o.Ended { // otherwise its end has caused the final notice
				c.reader.reportFinalGap(c)
			}
			c.reader.dropCursor(c)
		})
	}
}

// interruptLiveDelivery ends live delivery from a source, because frames were lost. Its readers
// continue by fetching.
func (s *Store) interruptLiveDelivery(f *sourceFeed) {
	f.confirmedFetchSerial = 0
	f.liveInterruptions++
	if !f.sourceHasShutDown {
		f.frameLosses++
	}
	s.abortFetch(f)
	s.scheduleFeed(f)

	if f.hasEnded() {
		return
	}

	at := f.receivedUpTo
	s.queueUpdateForAllReaders(func(r *SessionReader) {
		if len(r.subscriptions) > 0 && r.cursors[f.Source] == nil {
			s.enqueueCursor(r.newCursor(f, at))
		}
	})
}

func (s *Store) onLatestNumber(from wire.Source, d *messageDecoder) {
	head := d.readUint()
	sealed := false
	d.readFlags(&sealed)
	if !d.hasFailed {
		if f := s.feedOf(from); f != nil {
			s.advanceFeed(f, head, sealed)
		}
	}
}

// advanceFeed records that every publication of a source up to a number has arrived.
func (s *Store) advanceFeed(f *sourceFeed, to uint64, sealed bool) {
	if f.node.Ended {
		return
	}

	if to > f.receivedUpTo {
		f.receivedUpTo = to
		f.advancedAt = s.now
		s.sessionReaders.feedAdvancedAt = s.now
	}

	if sealed && !f.sourceHasShutDown {
		f.sourceHasShutDown = true
		s.host.OnProgress()
		// With a position at the source's final number, a later resume needs no replica of this
		// source.
		s.queueUpdateForAllReaders(func(r *SessionReader) { r.schedulePosition(positionCoalesceDelay) })
	}
}

// checkFeedTimeouts retries the fetch requests that got no response, and sets failingTooLong for
// the sources that have been failing for unreachableSourceTimeout.
func (s *Store) checkFeedTimeouts() {
	for f := range s.allFeeds {
		if f.fetchInFlight != nil && s.now-f.fetchInFlight.sentAt > fetchTimeout {
			s.stats.FetchTimeouts++
			s.retryFetch(f)
		}

		isStillStarting := f.lastStartingAt != 0 && s.now-f.lastStartingAt < unreachableSourceTimeout
		if f.failingSince == 0 || f.failingTooLong || s.now-f.failingSince < unreachableSourceTimeout ||
			isStillStarting {
			continue
		}

		f.failingTooLong = true
		s.interruptLiveDelivery(f)
		s.requeueCursorsAwaitingSource(f)
	}

	// Send gap notices for the sources whose node is up but does not respond. Replicas are queried
	// only for nodes that are down, so no other code reports these sources.
	for f := range s.allFeeds {
		if f.failingTooLong && f.node.Up && s.now-f.node.becameReachableAt > replicaQueryTimeout {
			s.queueUpdateForFeedCursors(f, func(c *sourceCursor) { c.reader.reportOutage(c, GapUnreachable) })
		}
	}
}
