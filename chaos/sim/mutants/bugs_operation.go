package mutants

// operationMutants are the bugs around slow links, authorizers, sick callees, stopping nodes and
// disks.
var operationMutants = []mutant{
	// Slow links, and clients that change their session.
	{
		"broker/eventstore/outdated.go",
		"result.confirmsOnlyVersion = rs.version",
		"return false",
		"subscribing on a slow link starves other topics",
	},
	{
		"broker/eventstore/outdated.go",
		"result.confirmsOnlyVersion = rs.version",
		"",
		"a page confirms a later subscription",
	},
	{
		"broker/eventstore/fetch.go",
		"q.message != nil && q.response == nil {",
		"false {",
		"a page is discarded after its timeout",
	},
	{
		"broker/eventstore/keeps.go",
		"min(max(k.resumeGrace/2, 50*millisecond), second)",
		"int64(50 * millisecond)",
		"kept subscriptions expire in steps of 50 ms",
	},
	{
		"broker/recovery_acks.go",
		"a.awaitsIncoming = true",
		"",
		"flush does not wait for incoming events",
	},
	{
		"internal/client/resume/session.go",
		"e.hasUnreportedGap = e.hasUnreportedGap || (e.state < stateAwaitingResume && s.isFromEarlierSession(e))",
		"e.hasUnreportedGap = e.hasUnreportedGap",
		"a subscription misses a resume without a notice",
	},
	{
		"broker/recovery_acks.go",
		"b.newestSubscriptions.flushSession(slot)",
		"",
		"flush leaves waiting x_newest values behind",
	},
	{
		"internal/worker/session_drain.go",
		"w.broker.FlushNewest(slot)",
		"",
		"a shutdown discards waiting x_newest values",
	},

	// Authorizers and rechecks.
	{
		"internal/worker/auth_recheck_decide.go",
		"w.inboxes.discardEarlyDecisions(selects)",
		"",
		"swarm: a recheck keeps early decisions",
	},
	{
		"internal/worker/inbox_close.go",
		"if !isNeeded {",
		"if !isNeeded || !b.pausesReading {",
		"swarm: a close discards the messages that were read ahead",
	},
	{
		"internal/worker/auth_recheck.go",
		"p.startsAgain = true",
		"p.startsAgain = false",
		"swarm: a running recheck absorbs a later one",
	},

	// Sick callees.
	{
		"dealer/inflight/invocations.go",
		"case mode != wamp.CancelKill && v.RespondsLate && !waitsForever:",
		"case mode == wamp.CancelSkip && v.RespondsLate && !waitsForever:",
		"services: a timeout frees the place of a running handler",
	},
	{
		"dealer/call_invoke.go",
		"if !m.Options.Progress {",
		"if !m.Options.Progress && m.Type == wamp.Error {",
		"services: a late result does not free its place",
	},
	{
		"dealer/call_failing.go",
		"if !v.Yielded && !v.Interrupted {",
		"if v.Yielded && !v.Interrupted {",
		"services: timeouts do not make calls skip a callee",
	},
	{
		"dealer/call_failing.go",
		"isBroken := uri == wamp.ErrRuntime ||",
		"isBroken :=",
		"services: exceptions do not make calls skip a callee",
	},
	{
		"dealer/call_failing.go",
		"isProbe := d.core.Now >= state.nextProbeAt",
		"isProbe := d.core.Now < 0",
		"services: a skipped callee is never probed",
	},
	{
		"dealer/call_invoke.go",
		"if d.registrations.failing.suspectCount != 0 {",
		"if d.registrations.failing.suspectCount < 0 {",
		"services: a recovered callee stays skipped",
	},
	{
		"dealer/call_failing.go",
		"return returnToSkippedCallees(d, c, r, f)",
		"return nil",
		"services: a call does not return to the callees that it has skipped",
	},

	// Stopping a node.
	{
		"internal/cluster/shutdown.go",
		"\tc.handover.StartLeaving()\n",
		"",
		"a drain leaves retained events without an owner behind",
	},
	{
		"internal/cluster/safetostop_stores.go",
		"if s.writer == nil {",
		"if s.writer == nil || s.realms.Policy().HistoryDisks() == 0 {",
		"single-faults: wait proves a commit only with disks",
	},
	{
		"internal/cluster/parts.go",
		"{&c.retained, c.revocations,",
		"{c.revocations,",
		"single-faults: wait ignores retained events",
	},
	{
		"internal/cluster/parts.go",
		"c.revocations, &c.histories,",
		"&c.histories,",
		"single-faults: wait ignores revocations",
	},
	{
		"internal/cluster/pertopic/offer.go",
		"\t\th.Headroom.Open()\n",
		"",
		"single-faults: the copies of a stopped node evict events",
	},
	{
		"internal/cluster/safety/budget.go",
		"needed <= b.LimitBytes",
		"needed <= b.LimitBytes || !b.Refuses",
		"single-faults: wait ignores limits.history_bytes",
	},
	{
		"internal/cluster/pertopic/start_share.go",
		"if !lacksEvents || !su.awaitsShare() || !su.topics.syncsTopic(k) ||\n\t\t(su.share.isOnOwnDisk && !su.host.DiskIsFailing()) {",
		"if !lacksEvents || !su.awaitsShare() || !su.topics.syncsTopic(k) {",
		"single-faults: a full budget keeps a node on its own disk unready",
	},
	{
		"internal/cluster/roll/review.go",
		"hasReturned := c.hasRestarted || (c.wasReportedDead && p.Alive && p.Refusing)",
		"hasReturned := c.wasReportedDead && p.Alive && p.Refusing",
		"swarm: a read does not wait for a restarted node",
	},

	// Histories with disks=2. Runs with --disks look for these. The simulator replaces the bbolt
	// file, so the first changes its disk.
	{
		"chaos/sim/disks_storage.go",
		"\t\td.sync()\n",
		"",
		"disks: a commit skips the fsync",
	},
	{
		"internal/cluster/pertopic/synced_faults.go",
		"if !needsCommit || h.host.DiskIsFailing() {",
		"needsCommit = false\n\tif true {",
		"disks: a peer confirms from memory",
	},
	{
		"internal/cluster/pertopic/synced.go",
		"needsCommit = needsCommit || wanted != wantAllEvents\n",
		"\n",
		"disks: an equal digest is confirmed from memory",
	},
	{
		"internal/store/durable/writer.go",
		"\tw.pendingCallbacks = append(w.pendingCallbacks, f)\n",
		"\tif w.submittedBatch != nil {\n\t\tw.submittedCallbacks = append(w.submittedCallbacks, f)\n\t\treturn\n\t}\n\tw.pendingCallbacks = append(w.pendingCallbacks, f)\n",
		"disks: a confirmation waits only for the running commit",
	},
	{
		"internal/cluster/pertopic/synced_acks.go",
		"!w.firstConfirmer.sharesZoneWith(k) {\n\t\tsw.endWait(",
		"w.firstConfirmer.Name != k.Name {\n\t\tsw.endWait(",
		"disks: two confirmations from one zone suffice",
	},
	{
		"internal/cluster/pertopic/synced_acks.go",
		"if !sw.nodes.mayConfirm(k) || (first != nil &&",
		"if !slices.Contains(w.topic.replicas[:], k) || !sw.nodes.mayConfirm(k) || (first != nil &&",
		"disks: only the replicas are tried",
	},
	{
		"internal/cluster/pertopic/synced.go",
		"\t\t\th.skip(s.topic, k)\n",
		"",
		"disks: a copy is dropped although a replica has declined it",
	},
}
