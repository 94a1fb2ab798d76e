package sim

// deliveryMutants are the bugs in resumable delivery and in the histories.
var deliveryMutants = []mutant{
	// Resumable delivery.
	{
		"internal/store/eventstore/feed.go",
		"\t\tcase lostFrames || ended:\n",
		"\t\tcase ended:\n",
		"readers are not reset after a link has lost frames",
	},
	{
		"internal/cluster/forward.go",
		"\t\t\tc.roster.Dropped(uint8(m.slot), uint8(w))\n",
		"",
		"readers are not reset after a full link has dropped an event",
	},
	{
		"internal/store/eventstore/admit.go",
		"\tif r.receivedEvents.unmatchedCount > 0 && r.receivedEvents.matchSeenEvent(",
		"\tif r.receivedEvents.unmatchedCount < 0 && r.receivedEvents.matchSeenEvent(",
		"seen events are replayed",
	},
	{
		"internal/store/eventstore/admit.go",
		"\tcase len(r.cursors) > 0 && r.cursors[o.sourceFeed.Source] != nil:\n\t\treturn false // the reader is catching up on this source, and will fetch the event in a later page\n",
		"\tcase len(r.cursors) > 0 && r.cursors[o.sourceFeed.Source] != nil:\n",
		"live events overtake the replay",
	},
	{
		"internal/store/eventstore/admit.go",
		"\tcase alreadyDelivered:\n\t\treturn false\n",
		"",
		"x_once repeats are delivered again",
	},
	{
		"internal/store/eventstore/admit.go",
		"\tr.addGap(GapOutOfOrder, r.store.currentDelivery.sourceFeed.node.Name, id)\n",
		"",
		"late x_once events are dropped without a notice",
	},
	{
		"internal/store/eventstore/page.go",
		"\t\tlost := l.lostUpTo(key)\n",
		"\t\tvar lost timedPublicationNumber\n",
		"evictions are not reported",
	},
	{
		"internal/store/eventstore/page.go",
		"\t\tif maybeNotKept {\n",
		"\t\tif maybeNotKept && topics == nil {\n",
		"the time in which a subscription was not kept is not reported",
	},
	{
		"internal/router/worker/recovery_acks.go",
		"(!a.needsReplica || w.eventRecovery.store.IsReplicated(a.sequenceNumber)) &&\n\t\t(w.now >= a.syncDeadline || a.isSynced(w.eventRecovery.store))",
		"(w.now >= a.syncDeadline || a.isSynced(w.eventRecovery.store))",
		"PUBLISHED does not wait for a replica",
	},
	{
		"internal/store/eventstore/streams.go",
		"\t\tcase worthWaiting:\n",
		"\t\tcase worthWaiting && d.N == 0:\n",
		"a publisher's previous node is not awaited",
	},
	{
		"internal/store/eventstore/recover.go",
		" && q.longestReplicaLatestNumber >= source.Debt &&",
		" &&",
		"the debt of a crashed node is ignored",
	},
	{
		"internal/store/eventstore/recover.go",
		"\tcase v.longestReplicaIsFinal:\n\t\tc.sourceFullyRead = true\n\t\tr.queueResumeCheck()\n",
		"",
		"an orderly shutdown is reported as a gap",
	},
	{
		"internal/store/eventstore/feed.go",
		"\t\tf.failingTooLong = true\n",
		"",
		"an unreachable node is never reported",
	},
	{
		"internal/router/worker/recovery_resume.go",
		" && r.OwnsSession(f.From.Session):\n",
		" && r.OwnsSession(0):\n",
		"kept events are replayed to their own publisher",
	},

	// Bugs that the router has had.
	{
		"internal/store/eventstore/witness.go",
		"return m.confirmedStatusVersion >= l.versionToConfirm &&\n\t\t(kind != statusUpdate || (m.awaitsStatus && l.versionToConfirm != 0))",
		"return (kind != statusUpdate || (m.awaitsStatus && l.versionToConfirm != 0))",
		"a retransmitted status makes a witness",
	},
	{
		"internal/store/eventstore/listing.go",
		" && m.Slot != startingSlot",
		"",
		"a restarted node does not learn of its earlier kept subscriptions",
	},
	{
		"internal/store/eventstore/reader.go",
		"\t\tc.advanceTo(rec.number-1, fromSource)\n",
		"",
		"swarm: two replays wait for each other",
	},
	{
		"internal/cluster/metaevents.go",
		"m != nil && m.hiddenState.isReportedUp",
		"m != nil && false",
		"on_partition lists a returning node after its on_up",
	},
	{
		"internal/store/eventstore/reader.go",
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
		"mayBeIdle := m.supportsIdle() && m.conns.isOpen()",
		"mayBeIdle := m.supportsIdle()",
		"a peer that fails while its connection is replaced is not suspected",
	},
	{
		"internal/cluster/mesh/peer.go",
		"InCredit})\n\t}\n\n\tm.requests.failRequestsTo(p)",
		"InCredit})\n\t}",
		"swarm: the requests of a replaced link wait for their timeouts",
	},
	{
		"internal/node/mailbox.go",
		"\tif e.hasCaughtUp || e.cluster != nil ||",
		"\tif true || e.cluster != nil ||",
		"swarm: a worker serves clients before it has read its mailbox",
	},
	{
		"internal/router/tables/rooms_markers.go",
		"o.Session == m.Session && o.JoinCount == m.JoinCount",
		"false",
		"a leave during a partition is not applied when it heals",
	},
	{
		"internal/router/worker/recovery_start.go",
		"w.now + eventstore.SubscriptionStartTimeout\n",
		"w.now + eventstore.SubscriptionStartTimeout/3\n",
		"a subscription does not wait for a busy source",
	},
	{
		"internal/store/eventstore/replicate.go",
		"\t\tl.stoppedSenders = append(l.stoppedSenders, f)\n",
		"",
		"a flapping source repeats the batch in flight",
	},

	// Template rules and token renewal.
	{
		"internal/router/worker/auth_renew.go",
		"\tif claimsChanged && s.role.Restricted() {\n",
		"\tif claimsChanged && !s.role.Restricted() {\n",
		"a renewal revokes nothing",
	},
	{
		"internal/router/worker/auth_credentials.go",
		"c.claimValues = auth.ClaimIndex{Claims: p.Claims}",
		"c.claimValues.Claims = p.Claims",
		"templates keep the values of the first token",
	},
	{
		"internal/router/worker/recovery_start.go",
		"\t\tw.refuseRevokedSubscribe(&s.waitingRequest, t.match, t.topic, s.barrierMillis)\n",
		"",
		"a kept subscription starts although a renewal has forbidden it meanwhile",
	},
	{
		"internal/router/worker/recovery_keep.go",
		"\t\tr.RemoveSubscription(w.now, id)\n",
		"",
		"a reader keeps replaying a revoked subscription",
	},
	{
		"internal/router/worker/timers_tick.go",
		"\t\t\tw.onTokenExpiry(t)\n",
		"",
		"sessions outlive their tokens",
	},

	// Kept subscriptions, and get_events with ago.
	{
		"internal/router/worker/recovery_start.go",
		"\tif r != nil {\n\t\tr.AnnounceNewSubscriptions()\n\t}\n",
		"",
		"swarm: SUBSCRIBED precedes its position",
	},
	{
		"internal/store/eventstore/reader.go",
		"}\n\n\tr.coverWithPosition()",
		"}",
		"swarm: a new source's first event precedes its position",
	},
	{
		"internal/store/eventstore/witness.go",
		" && now < r.leaseEndsAt\n",
		"\n",
		"a stalled node vouches for a crashed one",
	},
	{
		"internal/store/eventstore/witness.go",
		"\tcase m.isLegacy() || m.hasClosedDuringLease(now, closedAfter):",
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
		"internal/store/eventstore/streams.go",
		" && r.awaitsOtherReplays(o) {",
		" && o.N == 0 {",
		"unnamed predecessors are not awaited",
	},
	{
		"internal/store/eventstore/predecessors.go",
		"isReplaying := c.isReplaying(s.now)",
		"isReplaying := false",
		"the wait for a running replay times out",
	},
	{
		"internal/store/eventstore/fetch.go",
		"\tf.overlapping.serials = nil //",
		"\t//",
		"a late confirmation undoes a reset",
	},
	{
		"internal/store/eventstore/resume.go",
		"\tif !s.HasSessionReaders() {",
		"\tif false {",
		"the first reader starts at a stale number",
	},
	{
		"internal/store/eventstore/probe.go",
		"max(t, r.oldestUsableTicket, ",
		"max(t, ",
		"a returning client starts behind its events",
	},
	{
		"internal/store/eventstore/reader.go",
		" && f.receivedUpTo <= p.latestNumber:",
		":",
		"events between two slices are lost",
	},
	{
		"internal/store/eventstore/window.go",
		"last.reportsLosses || ",
		"",
		"a batch follows an unconfirmed loss report",
	},
	{
		"internal/router/worker/history_early.go",
		"\tif stayedLive && live.",
		"\tif stayedLive || live.",
		"an early read is not repeated",
	},
	{
		"internal/store/eventstore/listing.go",
		"needsNewList = true",
		"needsNewList = false",
		"a joining node misses a subscriber that leaves",
	},
	{
		"internal/store/eventstore/keeps.go",
		"\t\t\tk.remove(l.subscription)\n",
		"",
		"topics are kept for ever",
	},
	{
		"internal/router/worker/subscribe.go",
		"\tkeep := m.Options.Keep\n",
		"\tkeep := true\n",
		"topics are kept without x_keep",
	},
	{
		"internal/router/worker/meta.go",
		"\tif q.Ago > 0 && !w.subscribers",
		"\tif q.Ago < 0 && !w.subscribers",
		"kept events are returned without a subscription",
	},
	{
		"internal/store/history/result.go",
		"Publication: e.ID,",
		"Publication: e.ID ^ 1,",
		"kept events have other ids than live ones",
	},
	{
		"internal/store/eventstore/query.go",
		"cmp.Compare(a.PublishedAt, b.PublishedAt)",
		"cmp.Compare(b.PublishedAt, a.PublishedAt)",
		"kept events are given the latest first",
	},

	// Failed requests, absent nodes and clocks.
	{
		"internal/store/roll/view.go",
		"cannotReport := peer.IsRejection(err) &&",
		"cannotReport := err != nil ||",
		"a failed poll counts as a repair",
	},
	{
		"internal/store/pertopic/synced_peers.go",
		"!h.learnOption(k, response) {\n",
		"!h.learnOption(k, response) {\n\t\t\to.isKnown = true\n",
		"a failed query counts as an older release",
	},
	{
		"internal/store/pertopic/evicted_sync.go",
		"\t\t\ts.resendAll()\n\t\t\treturn false\n",
		"\t\t\treturn false\n",
		"evictions count as sent after a failure",
	},
	{
		"internal/cluster/shutdown_departure.go",
		" && (err == nil || peer.IsRejection(err)):",
		":",
		"a lost link counts as a handover",
	},
	{
		"internal/store/roll/census.go",
		"if r.mayBeBehindFirewall(p) {",
		"if false {",
		"an older release's guess completes a read",
	},
	{
		"internal/store/roll/review.go",
		"if exited || r.config.HasSeenClose(p.Name) {",
		"if true {",
		"a refused connection completes a read",
	},
	{
		"internal/store/roll/review.go",
		"r.endAfterLeaveGrace(e, max(p.changedAt, e.learnedAt))",
		"",
		"a refusing node is awaited for ever after its peers have left",
	},
	{
		"internal/store/roll/replaced.go",
		"return r.peerBefore(peer.Release07) == \"\"",
		"return false",
		"a restart cancels forget_after",
	},
	{
		"internal/store/roll/process_review.go",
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
		"internal/store/pertopic/acks.go",
		"if a.isConfirmed || len(q.nodes.peers) == 0 ||",
		"if a.topic != nil || len(q.nodes.peers) == 0 ||",
		"histories: PUBLISHED does not wait for a peer",
	},
	{
		"internal/store/pertopic/placement.go",
		"\t\tclear(before[:])\n",
		"",
		"histories: a log is copied to new replicas only",
	},
	{
		"internal/store/roll/census.go",
		"return s.unreachableCount == 0 &&",
		"return s.unreachableCount <= 1 &&",
		"histories: one silent node counts as dead",
	},
	{
		"internal/store/pertopic/read.go",
		"consistent := census.HasSameNodesSince(r.nodeSummary) && !census.AwaitsJoiningNode && !r.eventsMayHaveMoved",
		"consistent := !census.AwaitsJoiningNode",
		"histories: a read trusts the reader's view",
	},
	{
		"internal/store/pertopic/read.go",
		"if worthRepeating && (",
		"if false && worthRepeating && (",
		"histories: a read fails when views differ",
	},
	{
		"internal/store/pertopic/read.go",
		"isUnexplained := e.mayLackTrimmedEvents(trimmed)",
		"isUnexplained := false",
		"histories: a read trusts every trim",
	},
	{
		"internal/store/pertopic/edit.go",
		"\te.markEvicted(r.Stamp)\n\te.removeAt(0)\n",
		"\te.removeAt(0)\n",
		"histories: an eviction is not reported",
	},
	{
		"internal/store/pertopic/edit.go",
		"range e.removeIf(drop) {",
		"range e.removeIf(drop)[:0] {",
		"histories: the retry of an expired or cleared event is recorded again",
	},
	{
		"internal/store/pertopic/marks.go",
		"return r.Key.Stream == p.Stream && r.Key.N <= p.N &&",
		"return false && r.Key.N <= p.N &&",
		"histories: only stored events recognize retries",
	},
	{
		"internal/store/roll/review.go",
		"if e.state != processEnded || e.hasDisk {",
		"if e.state != processEnded || e.hasDisk || e.epoch > 0 {",
		"histories: only one crashed node is ever excused",
	},
	{
		"internal/store/roll/roll.go",
		"if (e == nil && !r.localNode.MayHoldEvents) || (e != nil && e.status == want) {",
		"if (e == nil && !r.localNode.MayHoldEvents) ||\n\t\t(e != nil && (e.status == want || (e.state == holdsNoEvents && e.incarnation == want.incarnation))) {",
		"histories: a forgotten node is released for good",
	},
	{
		"internal/store/pertopic/clear.go",
		"\tcase !r.Complete:\n",
		"\tcase !r.Complete && len(r.AbsentNodes) == 0:\n",
		"histories: clear succeeds in a partition",
	},

	// Times from before the start of a process, and the notices of a node with many workers.
	{
		"internal/store/eventstore/feed.go",
		"n.becameReachableAt > max(at, 0)",
		"n.becameReachableAt > at",
		"swarm: a restarted node reports an old crash again",
	},
	{
		"internal/store/eventstore/gap.go",
		"!slices.ContainsFunc(r.outageReports, includesSub)",
		"!slices.ContainsFunc(r.outageReports[:0], includesSub)",
		"swarm: each worker of a crashed node causes no_start",
	},

	// The promised copies, the replay budget and the traffic between nodes.
	{
		"internal/store/pertopic/synced_acks.go",
		"if w.topic.disks == 1 || !w.firstConfirmer",
		"if w.topic.disks >= 1 || !w.firstConfirmer",
		"swarm: disks=2 acknowledges one disk",
	},
	{
		"internal/store/pertopic/acks.go",
		"if byOtherZone {",
		"if byOtherZone || true {",
		"swarm: a history acknowledges two copies in one zone",
	},
	{
		"internal/store/eventstore/replicate.go",
		"len(nodes.OtherZoneReplicas) == 0 ||",
		"len(nodes.OtherZoneReplicas) >= 0 ||",
		"swarm: a replica in the same zone suffices",
	},
	{
		"internal/store/eventstore/recover.go",
		"if head > v.longestReplicaLatestNumber {",
		"if head > 0 && v.longestReplicaNode == nil {",
		"swarm: the first replica to respond counts as the longest",
	},
	{
		"internal/store/eventstore/borrow.go",
		"(b.node == nil || int64(usedBytes) >",
		"(b.node != nil || int64(usedBytes) >",
		"swarm: workers do not borrow the replay budget",
	},
	{
		"internal/store/eventstore/replicate.go",
		"f.mustSendBatch = f.sentUpTo < l.latestNumber",
		"f.mustSendBatch = f.sentUpTo <= l.latestNumber",
		"swarm: replicas get empty batches without end",
	},

	// The join between the past and the live events.
	{
		"internal/store/history/last.go",
		"\tm.addLive(live)\n",
		"",
		"swarm: the past lacks the events that arrive during its read",
	},
	{
		"internal/store/history/pastmerger.go",
		"return x.WillDeliverLaterEvents && e.publicationNumber >",
		"return false && e.publicationNumber >",
		"swarm: the past includes events in transit",
	},
	{
		"internal/store/eventstore/floors_position.go",
		"return t.list[:min(len(t.list), limit)]",
		"return nil",
		"swarm: positions carry no floors",
	},

	// Events that a subscription already has, from a result of last or from before it became kept.
	{
		"internal/store/eventstore/floors_past.go",
		"\tfl.convertReturnedToFloors(x)\n",
		"",
		"older events follow the past",
	},
	{
		"internal/store/eventstore/floors.go",
		"if fl.size == 0 {",
		"if true {",
		"a retry repeats the past of an ordinary subscription",
	},
	{
		"internal/store/eventstore/floors_past.go",
		"\tif r == nil {\n",
		"\tif r == nil {\n\t\tfl.convertReturnedToFloors(x)\n",
		"a floor costs an ordinary handler events",
	},
	{
		"internal/store/eventstore/floors.go",
		"past.reportsLoss && k.N < past.upTo",
		"false",
		"a floor hides a hole in an incomplete past",
	},
	{
		"internal/store/eventstore/resume.go",
		"\tr.restoreFloors(p)\n",
		"",
		"a resume discards the floors",
	},
	{
		"internal/store/eventstore/floors_inherit.go",
		"\tx.floors = append(x.floors, inherited...)\n",
		"",
		"a retry doubles when a subscription becomes kept",
	},
	{
		"internal/router/worker/recovery_resume.go",
		"\trs.wasOrdinary[id] = true\n",
		"",
		"a retry doubles when resume makes a subscription kept",
	},
	{
		"internal/store/eventstore/floors_inherit.go",
		"\tt.convertReturnedToFloors(x)\n",
		"",
		"the past is forgotten when its subscription becomes kept",
	},
	{
		"internal/store/eventstore/orphans.go",
		"\tr.reportUnrecordedInheritance(subscription, covered)\n",
		"",
		"an inherited floor hides an unrecorded event",
	},
	{
		"internal/router/worker/history_retries.go",
		"\t\tc.lacksDeliveries = true\n",
		"",
		"a full table of awaited retries delivers one twice",
	},
	{
		"internal/store/eventstore/floors_past.go",
		"if r.updateTravelingFloors(x) || skipsReplay {",
		"r.schedulePosition(0)\n\tif r.updateTravelingFloors(x) {",
		"the position that skips a source follows the result",
	},
	{
		"internal/store/eventstore/orphans.go",
		"r.requirePositionBeforeResult()",
		"r.schedulePosition(0)",
		"the position with an orphaned retry follows the result",
	},
	{
		"internal/store/eventstore/floors_past.go",
		"case c == nil && (",
		"case false && (",
		"an unknown source gets no floor",
	},
	{
		"internal/store/eventstore/floors_past.go",
		"return over != nil, ",
		"return false, ",
		"a replay ignores its source's floor",
	},
	{
		"internal/store/eventstore/floors_age.go",
		"if s.isKnownToBeOld(p, e) {",
		"if true {",
		"the floors of recent events stay out of positions",
	},
	{
		"internal/store/eventstore/cover.go",
		"\tif r.uncovered.hasResults {\n\t\tr.sendPosition()",
		"\tif r.uncovered.hasResults && r.store.now > r.NextSubscriptionAt() {\n\t\tr.sendPosition()",
		"a burst of results precedes its position",
	},
	{
		"internal/cluster/forward.go",
		"return mayRepeatHistory || f.Flags&wire.FlagOnceStream != 0 || f.Kind == wire.PublishTestament",
		"return (mayRepeatHistory && false) || f.Flags&wire.FlagOnceStream != 0 || f.Kind == wire.PublishTestament",
		"a new link strips the history flag of an event",
	},
	{
		"internal/store/pertopic/read.go",
		"r.eventsMayHaveMoved = true",
		"r.eventsMayHaveMoved = false",
		"a read ignores that its topic has moved",
	},
	{
		"internal/store/eventstore/reader.go",
		"if s.now-rec.timeNanos > maxPositionLateness {",
		"if false {",
		"no position follows the replay of old events",
	},

	// The order of a history, and the handlers that share a subscription with a call of last.
	{
		"internal/store/eventstore/floors_past.go",
		"r.addGap(GapUnreachable, c.nodeName(), x.Subscription)",
		"",
		"last skips a replay without a notice",
	},
	{
		"internal/store/eventstore/progress.go",
		"if c.isReplaying(r.store.now) && ",
		"if false && ",
		"last does not wait for the replay of a stopped node",
	},
	{
		"internal/router/worker/history_last.go",
		"return h.postponeResult(callID, fetched) || h.postponeForReplay(now, callID, fetched) ||\n\t\th.postponeForOvertakenEvent(now, callID, fetched)",
		"return h.postponeResult(callID, fetched) || h.postponeForReplay(now, callID, fetched)",
		"last does not wait for an overtaken event",
	},
	{
		"internal/store/history/pastmerger.go",
		"m.countDisplacedDuringRead(live)",
		"0",
		"a displaced event ends the past",
	},
	{
		"broker/history_merge.go",
		"\t\trestorePublisherOrder(merged, a, b)\n",
		"",
		"a merge of histories reorders a publisher's events",
	},
	{
		"internal/store/history/encoding.go",
		"Body:      body,\n\t\tPublisher: f.From.Session,\n\t}",
		"Body: body}",
		"a peer's history has no publishers",
	},

	// Events that their publisher has overtaken through another node.
	{
		"internal/store/eventstore/repeats.go",
		"upTo > x.highestSeq {",
		"false {",
		"ordinary subscribers lose overtaken events",
	},
	{
		"internal/store/eventstore/repeats.go",
		"\t\tlimit = maxOvertakenRanges\n",
		"",
		"a publisher that alternates between nodes loses events",
	},
	{
		"internal/router/worker/publish_late.go",
		"if !usesNewest && f.Flags&wire.FlagRetain == 0 {",
		"if !usesNewest {",
		"a late event replaces a newer retained value",
	},
	{
		"internal/router/worker/publish_late.go",
		"if !usesNewest && ",
		"if ",
		"a late event replaces a newer x_newest value",
	},
	{
		"internal/router/worker/publish_late.go",
		"if isSuperseded || hasLaterRetainedEvent(w, slot, id, f) {",
		"if isSuperseded {",
		"a late event follows a new subscriber's retained event",
	},
	{
		"internal/router/tables/retention.go",
		"\t\tout = ret.reorderAfterPredecessor(r, e, out)\n",
		"",
		"a late event with a fast clock is retained",
	},

	// Needless gap notices, and nodes that have just started.
	{
		"internal/store/eventstore/predecessors.go",
		"c.reachedTime != 0 && ",
		"",
		"a young node does not wait for earlier events",
	},
	{
		"internal/store/eventstore/feed.go",
		"cmp.Or(o.DownSince, 1)",
		"max(o.DownSince, 1)",
		"a young node counts an outage from its own start",
	},
	{
		"internal/store/eventstore/resume.go",
		"\t\tr.firstSessionAt = now\n",
		"",
		"a crash before the first session is replayed",
	},
	{
		"internal/store/eventstore/replicas.go",
		"if r.mayLackAcknowledgedEvents(replicas) {",
		"if true {",
		"every change of replicas raises the debt",
	},
	{
		"internal/store/eventstore/roster.go",
		"r.nodes.Alone && r.isServing",
		"r.nodes.Alone",
		"a starting node acknowledges without a replica",
	},
	{
		"internal/store/eventstore/orphans.go",
		"skippedRange{subscription, n,",
		"skippedRange{allSubscriptions, n,",
		"an orphaned retry is reported on other topics",
	},
	{
		"internal/store/eventstore/position.go",
		"\t\tp.attachSkippedRanges()\n",
		"",
		"a resume widens the skipped ranges to all topics",
	},
	{
		"internal/store/eventstore/streams.go",
		"mayBeOldRetry := isOvertaken",
		"mayBeOldRetry := false",
		"a retry from before the subscription is reported",
	},
	{
		"internal/store/eventstore/admit.go",
		"if r.mayLackPredecessorOfSeenEvent(id, f) {",
		"if true {",
		"a subscription after a resume is told of an old retry",
	},
	{
		"internal/store/eventstore/orphans.go",
		"\tr.exposeAllSubscriptions()\n",
		"",
		"a past after a resume lacks an unrecorded event silently",
	},
}
