package mutants

// routingMutants are the bugs in the tables, the links, the worker and the cluster loop.
var routingMutants = []mutant{
	// crdt
	{
		"crdt/part.go",
		"for _, op := range d.Ops[p.version-d.From:] {",
		"for _, op := range d.Ops {",
		"the overlap of a delta is applied twice",
	},
	{
		"crdt/part.go",
		"\treturn op.Add != found\n",
		"\treturn op.Add && !found\n",
		"removals do not reach the routing",
	},
	{
		"crdt/part.go",
		"\tp.log.push(op)\n",
		"\tif op.Add {\n\t\tp.log.push(op)\n\t}\n",
		"removals are not in the log",
	},
	{
		"crdt/part.go",
		"\tcase d.To() <= p.version:\n",
		"\tcase d.To() <= p.version+1:\n",
		"a delta of one change is ignored as old",
	},

	// gossip
	{
		"gossip/member.go",
		"\tn.swimStatus = swimFailed\n\tif alive {",
		"\tn.swimStatus = swimFailed\n\tif !alive {",
		"alive and failed are swapped",
	},
	{
		"gossip/tables.go",
		"\tif add {\n\t\treturn FxAdd\n\t}\n\treturn FxRemove\n",
		"\treturn FxAdd\n",
		"removals are routed as additions",
	},
	{
		"gossip/machine.go",
		"\t\tm.localSet.Remove(in.Element)\n",
		"",
		"nothing is ever removed from an OR-Set",
	},
	{
		"gossip/machine.go",
		"\tm.emitEffect(Effect{Kind: FxApplied, Token: in.Token})\n",
		"\tif in.Add {\n\t\tm.emitEffect(Effect{Kind: FxApplied, Token: in.Token})\n\t}\n",
		"removals are never confirmed",
	},
	{
		"gossip/states.go",
		"if !n.isAbsent() || m.now < n.routingStoppedAt+int64(m.cfg.LeaveGrace) {\n\t\treturn\n\t}\n\n\tif n.sessionsAnnounced {",
		"if !n.isAbsent() {\n\t\treturn\n\t}\n\tif n.sessionsAnnounced {",
		"a briefly partitioned node is declared gone",
	},

	// transport/link
	{
		"transport/link/window.go",
		"\t\tfor n := c.firstRecordNumber; n < l.firstUnackedRecord; n++ {\n",
		"\t\tfor n := c.firstRecordNumber; n+1 < l.firstUnackedRecord; n++ {\n",
		"a retransmitted frame is delivered under the next sequence number",
	},
	{
		"transport/link/trial.go",
		"\tt.startedAt = now\n",
		"\tm.passTrial()\n",
		"swarm: a link handshake ends an outage although no frame arrives",
	},
	{
		"transport/link/foreign.go",
		"\treturn !isKnownHere && ",
		"\treturn false && !isKnownHere && ",
		"swarm: a link handshake admits a node of another cluster",
	},
	{
		"transport/link/resume.go",
		"\t\tout.rewindToUnacked()\n",
		"",
		"frames in flight are lost when the connection breaks",
	},
	{
		"transport/link/window.go",
		"\t\t\tc.encodedRecords[off] |= flagVoidedCall\n",
		"",
		"calls that failed run later",
	},
	{
		"transport/link/recv.go",
		"\tif flags&flagVoidedCall != 0 {\n",
		"\tif false {\n",
		"void calls run",
	},
	{
		"transport/link/machine.go",
		"return uint8(1 + hash%uint64(m.cfg.Lanes)) }",
		"return uint8(1 + (hash+m.stats.DataOut)%uint64(m.cfg.Lanes)) }",
		"a session's frames take any lane",
	},
	{
		"transport/link/resume.go",
		"\t\t\tm.sendLanes[i].reset()\n",
		"",
		"a peer's new incarnation is sent the old sequence numbers",
	},
	{
		"transport/link/resume.go",
		"\t\t\tm.recvLanes[i].reset()\n",
		"",
		"a peer's new incarnation must continue the old sequence numbers",
	},
	{
		"transport/link/window.go",
		"\tl.lostFrames.add(&pending)\n",
		"",
		"frames that a link drops are not counted",
	},
	{
		"transport/link/window.go",
		"\tl.lostFrames[lossKindOf(flags)]++\n",
		"",
		"frames that a link refuses are not counted",
	},
	{
		"transport/link/recv.go",
		"\t\t\tif now-at < int64(in.machine.cfg.HoldTime) && l.heldFrames.heldBytes() <= in.maxHeldBytes {\n",
		"\t\t\tif at >= 0 {\n",
		"frames wait for the tables for ever",
	},

	// internal/worker, internal/cluster/tables
	{
		"internal/session/backpressure_wait.go",
		"if sender.isLiveFeed && r.isWaitedForOnlyInTransfers(receiver) {",
		"if false {",
		"swarm: a live feed waits for a slow viewer",
	},
	{
		"internal/session/backpressure_paused.go",
		"c.sendLargeMessageNotice(conn, 0)",
		"",
		"swarm: a paused browser gets no sign of life",
	},
	{
		"broker/publish.go",
		"range (to.workers &^ b.core.SelfWorkerSet).Each",
		"range to.workers.Each",
		"a worker posts delivered events to itself",
	},
	{
		"internal/route/wire/options.go",
		"\tif o.Has&codec.OptExcludeMe == 0 || o.ExcludeMe {\n",
		"\tif o.Has&codec.OptExcludeMe != 0 && o.ExcludeMe {\n",
		"publishers get their own events",
	},
	{
		"broker/publish.go",
		"to = b.topicMatchCache.computeMatches(x, f.URI)\n\t}",
		"to = b.topicMatchCache.computeMatches(x, f.URI)\n" +
			"\t}\n" +
			"\tb.deliverPublication(f, realm, to, session.NoSlot, node)",
		"forwarded events are delivered twice",
	},
	{
		"broker/publish_deliver.go",
		"case f.Filter.Has != 0 && !b.passesFilter(f, at):",
		"case f.Filter.Has != 0 && b.passesFilter(f, at):",
		"receiver lists are inverted",
	},
	{
		"broker/publish_deliver.go",
		"if match != wamp.Exact {",
		"if match == wamp.Prefix {",
		"events for wildcards do not name their topic",
	},
	{
		"dealer/call.go",
		"}\n\td.recordFinalResponse(c)\n\td.outgoingCalls.Close(c)",
		"}",
		"records outlive their calls",
	},
	{
		"dealer/call.go",
		"d.core.FailRequest(slot, wamp.Call, saved.Request, wamp.ErrCanceled,\n" +
			"\t\t\td.callErrorText(&saved, \"\", \"was canceled by the caller\"))\n" +
			"\t\td.sendCancelToCallee(&saved, mode)",
		"d.sendCancelToCallee(&saved, mode)",
		"CANCEL gets no response",
	},
	{
		"dealer/call.go",
		"d.reduceCallDataCharge(&c, 0)\n\t}\n\td.sendCancelToCallee(&c, wamp.CancelKillNoWait)",
		"d.reduceCallDataCharge(&c, 0)\n\t}",
		"callees are not interrupted when the caller leaves",
	},
	{
		"dealer/call.go",
		"d.abortCall(c, true, wamp.ErrTimeout,",
		"d.abortCall(c, false, wamp.ErrTimeout,",
		"callees are not interrupted after a timeout",
	},
	{
		"dealer/call.go",
		"\td.outgoingCalls.DropNode(node, d.callbacks.callLost)\n",
		"",
		"calls to a node that is lost wait",
	},
	{
		"dealer/call.go",
		"\td.openInvocations.DropNode(node, d.callbacks.invocationLost)\n",
		"",
		"calls from a lost node keep running",
	},
	{
		"dealer/call_invoke.go",
		"d.openInvocations.DropSession(inflight.Slot(slot), d.callbacks.invocationDropped)",
		"",
		"callers wait for a callee that has left",
	},
	{
		"dealer/call_invoke.go",
		"v.Named = x.match != wamp.Exact",
		"v.Named = x.match == wamp.Prefix",
		"calls of wildcards do not name their procedure",
	},
	{
		"dealer/call_invoke.go",
		"d.sendInterrupt(slot, saved.ID, f.Mode)",
		"",
		"INTERRUPT is never sent",
	},
	{
		"broker/subscribe.go",
		"if wasLastSubscriber {\n\t\tb.releaseSubscription(m.ID)\n\t}",
		"if wasLastSubscriber || m.ID != 0 {\n\t\tb.releaseSubscription(m.ID)\n\t}",
		"the first UNSUBSCRIBE removes all subscribers",
	},
	{
		"broker/subscribe_cleanup.go",
		"\tb.subscribers.RemoveAll(Slot(slot), b.subscriptionDropped)\n",
		"",
		"subscriptions outlive their sessions",
	},
	{
		"internal/worker/session_cleanup.go",
		"w.dealer.UnregisterAll(slot)",
		"",
		"registrations outlive their sessions",
	},
	{
		"dealer/dealer.go",
		"d.dropCalls(slot)",
		"",
		"calls outlive their callers",
	},
	{
		"dealer/dealer.go",
		"d.dropInvocations(slot)",
		"",
		"callers wait for a callee that has left, whatever it did",
	},
	{
		"internal/session/session.go",
		"if id%count != uint64(c.Config.Index) {",
		"if count == 0 {",
		"ids do not name the session's worker",
	},
	{
		"internal/cluster/tables/tables.go",
		"\t\tif remainingWorkers == 0 {\n",
		"\t\tif remainingWorkers >= 0 {\n",
		"the first worker without subscribers takes the node's interest back",
	},
	{
		"internal/route/realms.go",
		"\t\treturn 1 << (session % uint64(count)), nil\n",
		"\t\treturn 1 << (session % 1), nil\n",
		"remote events go only to the first worker",
	},
	{
		"internal/cluster/peer_hiding.go",
		" && p.hasRemovableEntries(); i++",
		" && p.hasRemovableEntries() && p.slot == 0; i++",
		"the interest of nodes that are gone stays",
	},
	{
		"internal/cluster/tables/directory.go",
		"\td.metaEvents.reportRemovalsAfterSync(node)\n\td.endOutdatedSessions(node)\n",
		"\td.metaEvents.reportRemovalsAfterSync(node)\n",
		"sessions that end during an outage get no on_leave",
	},
	{
		"internal/cluster/tables/directory.go",
		"\td.metaEvents.nodeGone(node)\n\td.endOutdatedSessions(node)\n",
		"\td.metaEvents.nodeGone(node)\n",
		"the sessions of a dead node get no on_leave",
	},
	{
		"internal/cluster/tables/metaevents_queue.go",
		"\t\tf.ID = derivePublicationID(item.topic, e.Session)\n",
		"",
		"each node gives the event of a session's end another id",
	},
	{
		"internal/cluster/tables/registration_claims.go",
		"func policiesConflict(a, b wamp.Invoke) bool { return a != b || a == wamp.Single }",
		"func policiesConflict(a, b wamp.Invoke) bool { return a != b }",
		"two claims of one single do not exclude each other",
	},
	{
		"internal/cluster/tables/registration_conflicts.go",
		"\t\t\tout = t.revokeConflictLoser(v.key, c, out)\n",
		"",
		"the loser of a conflict is not notified",
	},
	{
		"internal/cluster/tables/registration_conflicts.go",
		"\t\tif conflict.Policy == route.ConflictStandby {\n\t\t\tt.stats",
		"\t\tif realm.Conflict == route.ConflictStandby && len(losers) > 1 {\n\t\t\tt.stats",
		"a standby callee is revoked",
	},
	{
		"internal/cluster/tables/registration_conflicts.go",
		"t.removeCallee(k, 0, c.Session)\n\n\tt.scratchBuffer",
		"t.scratchBuffer",
		"the loser of a conflict is called by its own node",
	},

	// broker, dealer
	{
		"internal/route/topics/index.go",
		"{ return e.Workers != 0 || !e.Nodes.Empty() }",
		"{ return e.Workers != 0 }",
		"the interest of other nodes counts only beside our own",
	},
	{
		"internal/cluster/tables/tables.go",
		"e.Workers.Remove(int(worker))\n\tif hasSubscribers {",
		"if !hasSubscribers {\n\t\te.Workers = 0\n\t} else {",
		"one worker without subscribers ends the others'",
	},
	{
		"broker/local.go",
		"\t\tif sub.removedCount < len(sub.slots) {\n",
		"\t\tif sub.removedCount < 1 {\n",
		"the first subscriber that leaves removes all others",
	},
	{
		"internal/route/procedures/registration.go",
		"\t\tat = (r.roundRobinCounter.Add(1) - 1 + r.roundRobinOffset) % n\n",
		"\t\tat = 0\n",
		"roundrobin does not rotate",
	},
	{
		"dealer/inflight/invocations.go",
		"\ts.lastInvocationID++\n",
		"\ts.lastInvocationID += 2\n",
		"invocations are not numbered in sequence",
	},
	{
		"dealer/inflight/calls.go",
		"\tif mode == wamp.CancelKill {\n\t\tc.State = Killing\n",
		"\tif mode != wamp.CancelKill {\n\t\tc.State = Killing\n",
		"the cancel modes kill and killnowait are swapped",
	},

	// internal/cluster and internal/node
	{
		"internal/cluster/peer.go",
		"\th.stillForwarding = p.link.State() != link.Left\n",
		"\th.stillForwarding = p.link.State() == link.Left\n",
		"events are lost in an outage that fits the window",
	},
	{
		"internal/cluster/peer.go",
		"\tp.link.Reached(v.incarnation, v.version)\n",
		"",
		"visible versions are never reported",
	},
	{
		"internal/node/clusterloop.go",
		"\t\tif to>>i&1 != 0 {\n",
		"\t\tif to>>i&1 != 0 && i < 2 {\n",
		"the third worker gets nothing from elsewhere",
	},

	// Reconnection, relays and barriers.
	{
		"transport/link/relaypath.go",
		"return m.state == Suspect || (m.conns.current == nil && m.dial.consecutiveFailures > 0) ||\n\t\t(m.Relayed() && m.Reauthenticating())",
		"return false",
		"links never look for a relay",
	},
	{
		"transport/link/connset.go",
		"winsTie := s.current != nil && c.dialedBySmallerName && !s.dialedBySmallerName",
		"winsTie := s.current != nil",
		"of two dials at one moment each end keeps its own",
	},
	{
		"gossip/node.go",
		"return l.Less(n.incarnation) || (l == n.incarnation && n.shutdownAnnounced) || l.IsZero()",
		"return (l == n.incarnation && n.shutdownAnnounced) || l.IsZero()",
		"the end of an old incarnation ends the current one",
	},
	{
		"gossip/epoch.go",
		"\tm.epochToExceed = max(m.epochToExceed, incarnation.Epoch)\n\tm.maybeRaiseEpoch()\n",
		"",
		"a live node ignores its own tombstone",
	},
	{
		"gossip/epoch.go",
		"\t\t_, _ = m.localSet.Add(e.Element) // cannot fail, because the old set held the same elements\n",
		"\t\t_ = e\n",
		"a new incarnation loses the node's entries",
	},
	{
		"gossip/member.go",
		"if n.set.Version() < max(n.handshakeSetVersion, n.minRoutableVersion) {",
		"if false && n.set.Version() < max(n.handshakeSetVersion, n.minRoutableVersion) {",
		"a forgotten peer is routed to before its set has arrived",
	},
	{
		"gossip/diff.go",
		"!d.newSnapshot.Contains(element) {\n",
		"!d.newSnapshot.Contains(element) && element == \"\" {\n",
		"removed entries stay when a snapshot replaces a set",
	},
	{
		"gossip/tables.go",
		"\tfor p.Version() < old.Version() {\n",
		"\tfor p.Version() < 0 {\n",
		"a snapshot rolls a set back to an older version",
	},
	{
		"gossip/barrier.go",
		"\t\tif isAwaitedByBarriers(n) {\n",
		"\t\tif isAwaitedByBarriers(n) && n == g.awaitedPeers[0] {\n",
		"a barrier waits for one node alone",
	},
	{
		"gossip/barrier.go",
		"barrier{token, m.localSet.Version(), deadline}",
		"barrier{token, m.flushedVersion, deadline}",
		"a barrier does not cover the change that it is for",
	},
	{
		"internal/cluster/tables/tables_ids.go",
		"\t\tif !registered && t.subscriptionsByID.Find(id) == nil {\n",
		"\t\tif !registered || t.subscriptionsByID.Find(id) == nil {\n",
		"ids that collide are given twice",
	},

	// Retained events and testaments.
	{
		"internal/cluster/tables/retention.go",
		"old != nil && !e.Newer(old) {\n",
		"old != nil && e.Newer(old) {\n",
		"older retained events take the place of newer ones",
	},
	{
		"internal/cluster/tables/retention_expiry.go",
		"if dropAt != 0 && dropAt <= ret.wallClockMillis {",
		"if dropAt <= ret.wallClockMillis {",
		"an expired event leaves no tombstone",
	},
	{
		"internal/cluster/tables/retention_tombstones.go",
		"return ret.storeLocalEvent(r, &x, e, ret.now, out),",
		"return ret.removeClearedEvents(r, e, out),",
		"a clear leaves no tombstone",
	},
	{
		"internal/cluster/tables/retention_orphans.go",
		"names)) >= gracePeriodsElapsed {",
		"names)) >= 0*gracePeriodsElapsed {",
		"retained events of gone nodes get no new owner",
	},
	{
		"broker/retained_replay.go",
		"b.retainedReplays.sentEvents.Put(replayKey{to.sessionID, to.subscriptionID, e.ID}, true)",
		"",
		"a retained event comes again as a live one",
	},
	{
		"broker/retained_values.go",
		"if isFollowed {",
		"if isFollowed && change.Publication == 0 {",
		"a value that is retained during a subscribe is missed",
	},
	{
		"broker/testament_messages.go",
		"b.forwardPublication(f, to, session.NoSlot)",
		"",
		"testaments reach only subscribers on the same worker",
	},
	{
		"internal/cluster/tables/directory.go",
		"\td.publishTestaments(node)\n",
		"",
		"testaments of sessions that died with their node are not published",
	},

	// Revoked users and tokens.
	{
		"internal/cluster/revocations/replica.go",
		"\tif len(added) > 0 {\n",
		"\tif len(added) < 0 {\n",
		"a revocation that arrives late ends no session",
	},
	{
		"internal/cluster/revocations/replica.go",
		"r.isRefreshing || r.set.Len() > 0 || r.needsHorizonSwap(p)",
		"r.isRefreshing || r.needsHorizonSwap(p)",
		"a revocation does not heal after a partition",
	},
	{
		"internal/cluster/revocations/replica.go",
		"return r.isServing || r.IsRefreshed()",
		"return true || r.IsRefreshed()",
		"a node is ready before it has the revocations",
	},
	{
		"internal/worker/auth_revocation.go",
		"if realms.Revoked(realm.Name, p) {",
		"if realms.Revoked(\"\", p) {",
		"a revocation refuses no login",
	},
	{
		"internal/auth/revocation/horizon.go",
		"\treturn issuedAt < horizon\n",
		"\treturn issuedAt < horizon-3600_000\n",
		"horizon: a ban ends with its last copy",
	},
	{
		"internal/cluster/revocations/horizon.go",
		"\t\t\tif ok && r.droppedCount == droppedBefore {\n",
		"\t\t\tif ok && r.droppedCount != droppedBefore {\n",
		"horizon: a rolling restart refuses valid tokens",
	},
	{
		"internal/cluster/storage_revocations.go",
		"\ts.writer.AfterAttempt(w.finish)\n",
		"\tw.finish(nil)\n",
		"horizon: a ban is confirmed before its commit",
	},

	// Members of topics.
	{
		"internal/cluster/peer_hiding.go",
		"\t\tp.cluster.presenceRooms.RemoteRemove(element, h.hiddenAt, p.cluster.Now())\n",
		"",
		"presence: the members on a hidden node stay listed",
	},
	{
		"internal/cluster/tables/rooms.go",
		"\trs.gracePeriods.add(away, since+rs.resumeGraceNanos)\n",
		"\trs.gracePeriods.add(away, since)\n",
		"presence: members have no grace",
	},
	{
		"internal/cluster/tables/rooms.go",
		"old.ElementRevision > m.ElementRevision):",
		"old.ElementRevision >= m.ElementRevision):",
		"presence: members are not restored when a partition heals",
	},
	{
		"internal/cluster/tables/rooms.go",
		"\tcase old != nil:\n\t\trs.endMembership(r, old, now)\n",
		"",
		"presence: other nodes miss an explicit leave",
	},
	{
		"internal/cluster/tables/rooms_updates.go",
		"\t\t\tupdated = append(updated, u)\n",
		"",
		"presence: members are not sent new states",
	},
}
