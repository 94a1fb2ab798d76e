package mutants

// deliveryMutants are the bugs in resumable delivery and in the histories.
var deliveryMutants = []mutant{
	// Resumable delivery.
	{
		"broker/eventstore/feed.go",
		"\t\tcase lostFrames || ended:\n",
		"\t\tcase (lostFrames && false) || ended:\n",
		"readers are not reset after a link has lost frames",
	},
	{
		"internal/cluster/forward.go",
		"\t\t\tc.roster.Dropped(uint8(p.slot), uint8(w))\n",
		"",
		"readers are not reset after a full link has dropped an event",
	},
	{
		"broker/eventstore/admit.go",
		"\tif r.receivedEvents.unmatchedCount > 0 && r.receivedEvents.matchSeenEvent(",
		"\tif r.receivedEvents.unmatchedCount < 0 && r.receivedEvents.matchSeenEvent(",
		"seen events are replayed",
	},
	{
		"broker/eventstore/admit.go",
		"\t\t\tin.holdLiveEvent(f)\n\t\t}\n\t\treturn false\n",
		"\t\t\tin.holdLiveEvent(f)\n\t\t}\n",
		"live events overtake the replay",
	},
	{
		"broker/eventstore/admit.go",
		"\tcase alreadyDelivered:\n\t\treturn false\n",
		"",
		"x_once repeats are delivered again",
	},
	{
		"broker/eventstore/sequences_table.go",
		"if t.states[h].isShared {",
		"if false {",
		"a shared stream state is changed in place",
	},
	{
		"broker/eventstore/admit.go",
		"\tr.addGap(GapOutOfOrder, r.store.currentDelivery.sourceFeed.node.Name, id)\n",
		"",
		"late x_once events are dropped without a notice",
	},
	{
		"broker/eventstore/page.go",
		"\t\tlost := l.lostUpTo(key)\n",
		"\t\tvar lost timedPublicationNumber\n",
		"evictions are not reported",
	},
	{
		"broker/eventstore/page.go",
		"\t\tif maybeNotKept {\n",
		"\t\tif maybeNotKept && topics == nil {\n",
		"the time in which a subscription was not kept is not reported",
	},
	{
		"broker/recovery_acks.go",
		"(!a.needsReplica || b.eventRecovery.store.IsReplicated(a.sequenceNumber)) &&\n" +
			"\t\t(b.core.Now >= a.syncDeadline || a.isSynced(b.eventRecovery.store))",
		"(b.core.Now >= a.syncDeadline || a.isSynced(b.eventRecovery.store))",
		"PUBLISHED does not wait for a replica",
	},
	{
		"broker/eventstore/sequences.go",
		"\t\tcase worthWaiting:\n",
		"\t\tcase worthWaiting && d.N == 0:\n",
		"a publisher's previous node is not awaited",
	},
	{
		"broker/eventstore/recover.go",
		" && q.longestReplicaLatestNumber >= source.Debt &&",
		" &&",
		"the debt of a crashed node is ignored",
	},
	{
		"broker/eventstore/recover.go",
		"\tcase v.longestReplicaIsFinal:\n\t\tc.sourceFullyRead = true\n\t\tr.queueResumeCheck()\n",
		"",
		"an orderly shutdown is reported as a gap",
	},
	{
		"broker/eventstore/feed.go",
		"\t\tf.failingTooLong = true\n",
		"",
		"an unreachable node is never reported",
	},
	{
		"broker/recovery_resume.go",
		"&& r.OwnsSession(f.From.Session):",
		"&& r.OwnsSession(0):",
		"kept events are replayed to their own publisher",
	},

	// Bugs that the router has had.
	{
		"broker/eventstore/witness.go",
		"return m.confirmedStatusVersion >= l.versionToConfirm &&\n\t\t(kind != statusUpdate || (m.awaitsStatus && l.versionToConfirm != 0))",
		"return (kind != statusUpdate || (m.awaitsStatus && l.versionToConfirm != 0))",
		"a retransmitted status makes a witness",
	},
	{
		"broker/eventstore/listing.go",
		" && m.Slot != startingSlot",
		"",
		"a restarted node does not learn of its earlier kept subscriptions",
	},
	{
		"broker/eventstore/reader.go",
		"\t\tc.advanceTo(rec.number-1, fromSource)\n",
		"",
		"swarm: two replays wait for each other",
	},
	{
		"internal/cluster/metaevents.go",
		"absent != nil && absent.hiddenState.isReportedUp",
		"absent != nil && false",
		"on_partition lists a returning node after its on_up",
	},
	{
		"broker/eventstore/reader.go",
		"\t\tr.stopSkippingQuietSubscriptions(c, p, result)\n",
		"",
		"skipping a source without events is reported as a gap",
	},
	{
		"transport/link/flush.go",
		"wantsReply := !m.heartbeat.replyDue ||\n\t\t(m.activity.isIdle && (m.initiatesHeartbeats() || m.failureDetector.awaitsUnrequestedEcho()))",
		"wantsReply := !m.heartbeat.replyDue",
		"swarm: a link that becomes idle does not request its outstanding echo",
	},
	{
		"transport/link/idle.go",
		"mayBeIdle := m.conns.isOpen()",
		"mayBeIdle := m.conns.current != nil",
		"a peer that fails while its connection is replaced is not suspected",
	},
	{
		"internal/cluster/mesh/peer.go",
		"InCredit})\n\t}\n\n\tm.requests.failRequestsTo(p)",
		"InCredit})\n\t}",
		"the requests of a replaced link wait for their timeouts",
	},
	{
		"internal/node/mailbox.go",
		"\tif e.hasCaughtUp || e.cluster != nil ||",
		"\tif true || e.cluster != nil ||",
		"swarm: a worker serves clients before it has read its mailbox",
	},
	{
		"internal/cluster/tables/rooms_markers.go",
		"o.Session == m.Session && o.JoinCount == m.JoinCount",
		"false",
		"a leave during a partition is not applied when it heals",
	},
	{
		"broker/recovery_start.go",
		"b.core.Now + eventstore.SubscriptionStartTimeout",
		"b.core.Now + eventstore.SubscriptionStartTimeout/3",
		"a subscription does not wait for a busy source",
	},
	{
		"broker/eventstore/replicate.go",
		"\t\tl.stoppedSenders = append(l.stoppedSenders, f)\n",
		"",
		"a flapping source repeats the batch in flight",
	},

	// Template rules and token renewal.
	{
		"internal/worker/auth_renew.go",
		"if claimsChanged && s.Role.Restricted() {",
		"if claimsChanged && !s.Role.Restricted() {",
		"a renewal revokes nothing",
	},
	{
		"internal/session/credentials.go",
		"c.ClaimValues = auth.ClaimIndex{Claims: p.Claims}",
		"c.ClaimValues.Claims = p.Claims",
		"templates keep the values of the first token",
	},
	{
		"broker/recovery_start.go",
		"b.host.RefuseRevokedSubscribe(&s.WaitingRequest, t.match, t.topic, s.barrierMillis)",
		"",
		"a kept subscription starts although a renewal has forbidden it meanwhile",
	},
	{
		"broker/recovery_keep.go",
		"r.RemoveSubscription(b.core.Now, id)",
		"",
		"a reader keeps replaying a revoked subscription",
	},
	{
		"internal/worker/timers_tick.go",
		"w.onTokenExpiry(t)",
		"",
		"sessions outlive their tokens",
	},

	// Kept subscriptions.
	{
		"broker/recovery_start.go",
		"if r != nil {\n\t\tr.AnnounceNewSubscriptions()\n\t}",
		"",
		"swarm: SUBSCRIBED precedes its position",
	},
	{
		"broker/eventstore/reader.go",
		"}\n\n\tr.coverWithPosition()",
		"}",
		"swarm: a new source's first event precedes its position",
	},
	{
		"broker/eventstore/witness.go",
		" && now < r.leaseEndsAt\n",
		"\n",
		"a stalled node vouches for a crashed one",
	},
	{
		"broker/eventstore/witness.go",
		"\tcase m.hasClosedDuringLease(now, closedAfter):",
		"\tcase !m.Up:",
		"a refused connection proves a crash",
	},
	{
		"internal/cluster/peer_link.go",
		"\th.reportRefusal()\n",
		"\th.reportRefusal()\n\th.stopQueueingEvents()\n",
		"events for a node behind a firewall vanish",
	},
	{
		"broker/eventstore/sequences.go",
		" && r.awaitsOtherReplays(o, mayBeOldRetry) {",
		" && o.N == 0 {",
		"unnamed predecessors are not awaited",
	},
	{
		"broker/eventstore/predecessors.go",
		"isReplaying := c.isReplaying(s.now)",
		"isReplaying := false",
		"the wait for a running replay times out",
	},
	{
		"broker/eventstore/fetch.go",
		"\tf.overlapping.serials = nil //",
		"\t//",
		"a late confirmation undoes a reset",
	},
	{
		"broker/eventstore/resume.go",
		"\tif !s.HasSessionReaders() {",
		"\tif false {",
		"the first reader starts at a stale number",
	},
	{
		"broker/eventstore/probe.go",
		"max(t, r.oldestUsableTicket, ",
		"max(t, ",
		"a returning client starts behind its events",
	},
	{
		"broker/eventstore/reader.go",
		" && f.receivedUpTo <= head &&",
		" && f != nil &&",
		"events between two slices are lost",
	},
	{
		"broker/eventstore/window.go",
		"last.reportsLosses || ",
		"",
		"a batch follows an unconfirmed loss report",
	},
	{
		"broker/history_early.go",
		"if stayedLive && live.",
		"if stayedLive || live.",
		"an early read is not repeated",
	},
	{
		"broker/eventstore/listing.go",
		"needsNewList = true",
		"needsNewList = false",
		"a joining node misses a subscriber that leaves",
	},
	{
		"broker/eventstore/keeps_unheld.go",
		"\t\tk.remove(l.subscription)\n",
		"",
		"topics are kept for ever",
	},
	{
		"broker/subscribe.go",
		"keep := m.Options.Keep",
		"keep := true",
		"topics are kept without x_keep",
	},
	{
		"broker/history/result.go",
		"Publication: e.ID,",
		"Publication: e.ID ^ 1,",
		"kept events have other ids than live ones",
	},

	// Failed requests, absent nodes and clocks.
	{
		"internal/cluster/roll/view.go",
		"viewReport{hasFailed: true}",
		"viewReport{hasFailed: true, hasRepaired: true}",
		"a failed poll counts as a repair",
	},
	{
		"internal/cluster/pertopic/synced_peers.go",
		"!h.learnOption(k, response) {\n",
		"!h.learnOption(k, response) {\n\t\t\to.isKnown = true\n",
		"a failed query counts as an older release",
	},
	{
		"internal/cluster/pertopic/evicted_sync.go",
		"\t\t\ts.resendAll()\n\t\t\treturn false\n",
		"\t\t\treturn false\n",
		"evictions count as sent after a failure",
	},
	{
		"internal/cluster/roll/census.go",
		"if r.mayBeBehindFirewall(p) {",
		"if false {",
		"an older release's guess completes a read",
	},
	{
		"internal/cluster/roll/review.go",
		"if exited || r.config.HasSeenClose(p.Name) {",
		"if true {",
		"a refused connection completes a read",
	},
	{
		"internal/cluster/roll/review.go",
		"r.endAfterLeaveGrace(e, max(p.changedAt, e.learnedAt))",
		"",
		"a refusing node is awaited for ever after its peers have left",
	},
	{
		"internal/cluster/roll/process_review.go",
		"\t\tr.withdrawProof(p)\n",
		"",
		"a proof outlasts the return of its node",
	},
	{
		"internal/cluster/clock_majority.go",
		"offsets[len(offsets)/2]",
		"offsets[0]",
		"events are stamped by the slow clock",
	},

	// Histories with per_topic. Runs with --histories look for these.
	{
		"internal/cluster/pertopic/acks.go",
		"if a.isConfirmed || len(q.nodes.peers) == 0 ||",
		"if a.topic != nil || len(q.nodes.peers) == 0 ||",
		"histories: PUBLISHED does not wait for a peer",
	},
	{
		"internal/cluster/pertopic/placement.go",
		"\t\tclear(before[:])\n",
		"",
		"histories: a log is copied to new replicas only",
	},
	{
		"internal/cluster/roll/census.go",
		"return s.unreachableCount == 0 &&",
		"return s.unreachableCount <= 1 &&",
		"histories: one silent node counts as dead",
	},
	{
		"internal/cluster/pertopic/read.go",
		"consistent := census.HasSameNodesSince(r.nodeSummary) && !census.AwaitsJoiningNode && !r.eventsMayHaveMoved",
		"consistent := !census.AwaitsJoiningNode",
		"histories: a read trusts the reader's view",
	},
	{
		"internal/cluster/pertopic/read.go",
		"if worthRepeating && (",
		"if false && worthRepeating && (",
		"histories: a read fails when views differ",
	},
	{
		"internal/cluster/pertopic/read.go",
		"isUnexplained := e.mayLackTrimmedEvents(trimmed)",
		"isUnexplained := false",
		"histories: a read trusts every trim",
	},
	{
		"internal/cluster/pertopic/edit.go",
		"\te.markEvicted(r.Stamp)\n\te.removeAt(0)\n",
		"\te.removeAt(0)\n",
		"histories: an eviction is not reported",
	},
	{
		"internal/cluster/pertopic/edit.go",
		"range e.removeIf(drop) {",
		"range e.removeIf(drop)[:0] {",
		"histories: the retry of an expired or cleared event is recorded again",
	},
	{
		"internal/cluster/pertopic/marks.go",
		"return r.Key.Sequence == p.Sequence && r.Key.N <= p.N &&",
		"return false && r.Key.N <= p.N &&",
		"histories: only stored events recognize retries",
	},
	{
		"internal/cluster/roll/review.go",
		"if e.state != processEnded || e.hasDisk {",
		"if e.state != processEnded || e.hasDisk || e.epoch > 0 {",
		"histories: only one crashed node is ever excused",
	},
	{
		"internal/cluster/roll/roll.go",
		"if (e == nil && !r.localNode.MayHoldEvents) || (e != nil && e.status == want) {",
		"if (e == nil && !r.localNode.MayHoldEvents) ||\n\t\t(e != nil && (e.status == want || (e.state == holdsNoEvents && e.incarnation == want.incarnation))) {",
		"histories: a forgotten node is released for good",
	},
	{
		"internal/cluster/pertopic/clear.go",
		"\tcase !r.Complete:\n",
		"\tcase !r.Complete && len(r.AbsentNodes) == 0:\n",
		"histories: clear succeeds in a partition",
	},

	// Times from before the start of a process, and the notices of a node with many workers.
	{
		"broker/eventstore/feed.go",
		"n.becameReachableAt > max(at, 0)",
		"n.becameReachableAt > at",
		"swarm: a restarted node reports an old crash again",
	},
	{
		"broker/eventstore/gap.go",
		"!slices.ContainsFunc(r.outageReports, includesSub)",
		"!slices.ContainsFunc(r.outageReports[:0], includesSub)",
		"swarm: each worker of a crashed node causes no_start",
	},

	// The promised copies, the replay budget and the traffic between nodes.
	{
		"internal/cluster/pertopic/synced_acks.go",
		"if w.topic.disks == 1 || !w.firstConfirmer",
		"if w.topic.disks >= 1 || !w.firstConfirmer",
		"swarm: disks=2 acknowledges one disk",
	},
	{
		"internal/cluster/pertopic/acks.go",
		"if byOtherZone {",
		"if byOtherZone || true {",
		"swarm: a history acknowledges two copies in one zone",
	},
	{
		"broker/eventstore/replicate.go",
		"len(nodes.OtherZoneReplicas) == 0 ||",
		"len(nodes.OtherZoneReplicas) >= 0 ||",
		"swarm: a replica in the same zone suffices",
	},
	{
		"broker/eventstore/recover.go",
		"if head > v.longestReplicaLatestNumber {",
		"if head > 0 && v.longestReplicaNode == nil {",
		"swarm: the first replica to respond counts as the longest",
	},
	{
		"broker/eventstore/borrow.go",
		"(b.node == nil || int64(usedBytes) >",
		"(b.node != nil || int64(usedBytes) >",
		"swarm: workers do not borrow the replay budget",
	},
	{
		"broker/eventstore/replicate.go",
		"f.mustSendBatch = f.sentUpTo < l.latestNumber",
		"f.mustSendBatch = f.sentUpTo <= l.latestNumber",
		"swarm: replicas get empty batches without end",
	},

	// The join between the past and the live events.
	{
		"broker/history/last.go",
		"\tm.addLive(live)\n",
		"",
		"swarm: the past lacks the events that arrive during its read",
	},
	{
		"broker/history/pastmerger.go",
		"return x.WillDeliverLaterEvents && e.publicationNumber >",
		"return false && e.publicationNumber >",
		"swarm: the past includes events in transit",
	},
	{
		"broker/eventstore/floors_position.go",
		"return t.list[:min(len(t.list), limit)]",
		"return nil",
		"swarm: positions carry no floors",
	},

	// Events that a subscription already has, from a result of last or from before it became kept.
	{
		"broker/eventstore/floors_past.go",
		"\tfl.convertReturnedToFloors(x)\n",
		"",
		"older events follow the past",
	},
	{
		"broker/eventstore/floors.go",
		"if fl.size == 0 {",
		"if true {",
		"a retry repeats the past of an ordinary subscription",
	},
	{
		"broker/eventstore/floors_past.go",
		"\tif r == nil {\n",
		"\tif r == nil {\n\t\tfl.convertReturnedToFloors(x)\n",
		"a floor costs an ordinary handler events",
	},
	{
		"broker/eventstore/floors.go",
		"past.reportsLoss && k.N < past.upTo",
		"false",
		"a floor hides a hole in an incomplete past",
	},
	{
		"broker/eventstore/resume.go",
		"\ts := r.store\n\tr.restoreFloors(p)\n",
		"\ts := r.store\n",
		"a resume discards the floors",
	},
	{
		"broker/eventstore/floors_inherit.go",
		"\tx.floors = append(x.floors, inherited...)\n",
		"",
		"a retry doubles when a subscription becomes kept",
	},
	{
		"broker/recovery_resume.go",
		"rs.wasOrdinary[id] = true",
		"",
		"a retry doubles when resume makes a subscription kept",
	},
	{
		"broker/eventstore/floors_inherit.go",
		"\tt.convertReturnedToFloors(x)\n",
		"",
		"the past is forgotten when its subscription becomes kept",
	},
	{
		"broker/eventstore/orphans.go",
		"\tr.reportUnrecordedInheritance(subscription, covered)\n",
		"",
		"an inherited floor hides an unrecorded event",
	},
	{
		"broker/history_retries.go",
		"c.lacksDeliveries = true",
		"",
		"a full table of awaited retries delivers one twice",
	},
	{
		"broker/eventstore/floors_past.go",
		"if r.updateTravelingFloors(x) || skipsReplay {",
		"r.schedulePosition(0)\n\tif r.updateTravelingFloors(x) {",
		"the position that skips a source follows the result",
	},
	{
		"broker/eventstore/orphans.go",
		"r.requirePositionBeforeResult()",
		"r.schedulePosition(0)",
		"the position with an orphaned retry follows the result",
	},
	{
		"broker/eventstore/floors_past.go",
		"case c == nil && (",
		"case false && (",
		"an unknown source gets no floor",
	},
	{
		"broker/eventstore/floors_past.go",
		"return over != nil, ",
		"return false, ",
		"a replay ignores its source's floor",
	},
	{
		"broker/eventstore/floors_age.go",
		"if s.isKnownToBeOld(p, e) {",
		"if true {",
		"the floors of recent events stay out of positions",
	},
	{
		"broker/eventstore/cover.go",
		"\tif r.uncovered.hasResults {\n\t\tr.sendPosition()",
		"\tif r.uncovered.hasResults && r.store.now > r.NextSubscriptionAt() {\n\t\tr.sendPosition()",
		"a burst of results precedes its position",
	},
	{
		"internal/cluster/pertopic/read.go",
		"r.eventsMayHaveMoved = true",
		"r.eventsMayHaveMoved = false",
		"a read ignores that its topic has moved",
	},
	{
		"broker/eventstore/reader.go",
		"if s.now-rec.timeNanos > maxPositionLateness {",
		"if false {",
		"no position follows the replay of old events",
	},

	// The order of a history, and the handlers that share a subscription with a call of last.
	{
		"broker/eventstore/floors_past.go",
		"r.addGap(GapUnreachable, c.nodeName(), x.Subscription)",
		"",
		"last skips a replay without a notice",
	},
	{
		"broker/eventstore/reader.go",
		" && !c.skipsLaterEvents():",
		":",
		"a delayed page ends the skipping of the past",
	},
	{
		"transport/link/backlog.go",
		"return max(int(limit), chunkBytes/2)",
		"return 0",
		"a history read waits behind the backlog of a thin path",
	},
	{
		"broker/eventstore/progress.go",
		"if c.isReplaying(r.store.now) && ",
		"if false && ",
		"last does not wait for the replay of a stopped node",
	},
	{
		"broker/history_last.go",
		"return h.postponeResult(callID, fetched) || h.postponeForReplay(now, callID, fetched) ||\n" +
			"\t\th.postponeForOvertakenEvent(now, callID, fetched)",
		"return h.postponeResult(callID, fetched) || h.postponeForReplay(now, callID, fetched)",
		"last does not wait for an overtaken event",
	},
	{
		"broker/history/pastmerger.go",
		"m.countDisplacedDuringRead(live)",
		"0",
		"a displaced event ends the past",
	},
	{
		"internal/route/topics/history_merge.go",
		"\t\tsortByArrival(merged, a, b, undatedPublishers)\n",
		"",
		"a merge of histories reorders a publisher's events",
	},
	{
		"broker/history/encoding.go",
		"Publisher: f.From.Session,",
		"Publisher: 0,",
		"a peer's history has no publishers",
	},

	// Events that their publisher has overtaken through another node.
	{
		"broker/eventstore/repeats.go",
		"upTo > x.highestSeq {",
		"false {",
		"ordinary subscribers lose overtaken events",
	},
	{
		"broker/eventstore/repeats.go",
		"\t\tlimit = maxOvertakenRanges\n",
		"",
		"a publisher that alternates between nodes loses events",
	},
	{
		"broker/publish_late.go",
		"if !usesNewest && f.Flags&wire.FlagRetain == 0 {",
		"if !usesNewest {",
		"a late event replaces a newer retained value",
	},
	{
		"broker/publish_late.go",
		"if !usesNewest &&",
		"if",
		"a late event replaces a newer x_newest value",
	},
	{
		"broker/publish_late.go",
		"if isSuperseded || hasLaterRetainedEvent(b, slot, id, f) {",
		"if isSuperseded {",
		"a late event follows a new subscriber's retained event",
	},
	{
		"internal/cluster/tables/retention.go",
		"\t\tout = ret.reorderAfterPredecessor(r, e, out)\n",
		"",
		"a late event with a fast clock is retained",
	},

	// Needless gap notices, and nodes that have just started.
	{
		"broker/eventstore/predecessors.go",
		"c.reachedTime != 0 && ",
		"",
		"a young node does not wait for earlier events",
	},
	{
		"broker/eventstore/feed.go",
		"cmp.Or(o.DownSince, 1)",
		"max(o.DownSince, 1)",
		"a young node counts an outage from its own start",
	},
	{
		"broker/eventstore/resume.go",
		"\t\tr.firstSessionAt = now\n",
		"",
		"a crash before the first session is replayed",
	},
	{
		"broker/eventstore/replicas.go",
		"if r.mayLackAcknowledgedEvents(replicas) {",
		"if true {",
		"every change of replicas raises the debt",
	},
	{
		"broker/eventstore/roster.go",
		"r.nodes.Alone && r.isServing",
		"r.nodes.Alone",
		"a starting node acknowledges without a replica",
	},
	{
		"broker/eventstore/replicas.go",
		"case x.isInitial:",
		"case false:",
		"a node acknowledges under its initial status",
	},
	{
		"broker/eventstore/orphans.go",
		"skippedRange{subscription, n,",
		"skippedRange{allSubscriptions, n,",
		"an orphaned retry is reported on other topics",
	},
	{
		"broker/eventstore/position_sequences.go",
		"x.skippedRanges = append(x.skippedRanges, skippedRange{",
		"_ = append(x.skippedRanges, skippedRange{",
		"a resume widens the skipped ranges to all topics",
	},
	{
		"broker/eventstore/sequences.go",
		"mayBeOldRetry := isOvertaken",
		"mayBeOldRetry := false",
		"a retry from before the subscription is reported",
	},
	{
		"broker/eventstore/admit.go",
		"case !r.mayLackPredecessorOfSeenEvent(id, f):",
		"case false:",
		"a subscription after a resume is told of an old retry",
	},
	{
		"broker/eventstore/orphans.go",
		"\tr.exposeAllSubscriptions()\n",
		"",
		"a past after a resume lacks an unrecorded event silently",
	},
	{
		"broker/eventstore/unsubscribed.go",
		"\tofUnknownNodes := r.unknownNodeCursors\n",
		"\tofUnknownNodes := r.unknownNodeCursors[:0]\n",
		"the last unsubscribe drops the cursors of unknown nodes",
	},
	{
		"broker/eventstore/admit.go",
		"!mayArriveAgain && r.wasSeenBeforeSubscription(id, f) {",
		"false {",
		"a new subscription gets the retry of a seen event",
	},
}
