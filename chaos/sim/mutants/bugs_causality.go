package mutants

// causalityMutants remove the waits for near peers and for a session's subscriptions, or break the
// rules of the inbox.
var causalityMutants = []mutant{
	{
		"broker/recovery_acks.go",
		"b.core.Near.Peers.BeginForSubscribers(topics.NodeSet{}, to.nodes, to.workers)",
		"session.NearWait{}",
		"causality: a publication over HTTP is acknowledged at once",
	},
	{
		"broker/recovery_acks.go",
		"BeginForSubscribers(b.core.Near.Peers.All(),",
		"BeginForSubscribers(topics.NodeSet{},",
		"causality: a retained event awaits only the nodes with subscribers",
	},
	{
		"broker/subscribe.go",
		"if q.AwaitsNearPeers {",
		"if q.AwaitsNearPeers && id == 0 {",
		"causality: SUBSCRIBED is sent at once",
	},
	{
		"broker/subscribe.go",
		"if q.AwaitsNearPeers {",
		"if q.AwaitsNearPeers && isFirst {",
		"causality: only the first subscriber of a new topic waits",
	},
	{
		"dealer/register.go",
		"if q.AwaitsNearPeers {",
		"if q.AwaitsNearPeers && id == 0 {",
		"causality: REGISTERED is sent at once",
	},
	{
		"dealer/register.go",
		"if !d.core.Sessions.BySlot[slot].Realm.BarrierIsOff {",
		"if d.core.Sessions.BySlot[slot].Realm.BarrierIsOff {",
		"causality: UNREGISTERED is sent at once",
	},
	{
		"internal/worker/session_handshake.go",
		"awaitsPeers := s.RegistrationCount > 0 && !s.Realm.BarrierIsOff",
		"awaitsPeers := s.RegistrationCount > 0 && s.Realm.BarrierIsOff",
		"causality: the reply to GOODBYE is sent at once",
	},
	{
		"internal/worker/inbox_subscriptions.go",
		"return m.kind == queuedCall || m.kind == queuedPublish",
		"return m.kind == queuedPublish",
		"causality: a CALL passes its session's SUBSCRIBE",
	},
	{
		"internal/worker/inbox_subscriptions.go",
		"(awaitsAllPeers && w.core.Near.Peers.AwaitsAll())",
		"(awaitsAllPeers && !w.core.Near.Peers.AwaitsAll())",
		"causality: a request passes its session's kept SUBSCRIBE",
	},
	{
		"broker/subscribe.go",
		"keep && m.Options.Early && !hasBarrier",
		"keep && m.Options.Early && hasBarrier",
		"regions: a call overtakes its kept subscription",
	},
	{
		"internal/cluster/forward.go",
		"(eventstore.IsFetch(msg) || eventstore.IsSyncRequest(msg))",
		"eventstore.IsFetch(msg)",
		"causality: a sync request overtakes its table change",
	},
	{
		"internal/cluster/near_tables.go",
		"return g.AckedVersion(p.name) >= min(version, g.Self().Version)",
		"return g.AckedVersion(p.name)+1 >= min(version, g.Self().Version)",
		"causality: an earlier acknowledgement confirms a table change",
	},

	// The account of a slow peer.
	{
		"internal/cluster/near_account.go",
		"a.allowance = max(a.allowance-elapsed, 0)",
		"a.allowance = max(a.allowance-elapsed/100, 0)",
		"paused-peer: a peer that is often slow stays awaited",
	},
	{
		"internal/cluster/near_account.go",
		"a.allowance+elapsed/allowanceRefillDivisor",
		"a.allowance+elapsed/allowanceRefillDivisor/100",
		"paused-peer: a rare pause is not awaited",
	},
	{
		"internal/session/near.go",
		"if isWaiting || lacksTables ||",
		"if isWaiting || (lacksTables && isWaiting) ||",
		"paused-peer: a skipped wait counts no timeout",
	},
	{
		"internal/session/near.go",
		"p.mark(missing, wait.serial)",
		"p.mark(topics.NodeSet{}, wait.serial)",
		"paused-peer: an overdue sync request marks no peer",
	},
	{
		"internal/cluster/near.go",
		"if !isNewSample || !isAboutToBeFar || near.isMeasuring {",
		"if !isNewSample || !isAboutToBeFar || near.isMeasuring || rtt > 0 {",
		"paused-peer: a throttled peer becomes far",
	},

	// The inbox.
	{
		"internal/worker/inbox.go",
		"return s.IsSuspended || s.PauseCount > 1 || (s.PauseCount == 1 && !b.pausesReading)",
		"return s.IsSuspended",
		"inbox: queued requests ignore backpressure",
	},
	{
		"internal/worker/inbox.go",
		"return ib.bytesLeft > 0",
		"return ib.bytesLeft > -maxWorkerInboxBytes",
		"inbox: one iteration empties all inboxes",
	},
	{
		"internal/worker/inbox.go",
		"if !ib.session(slot).IsQueuing() && !ib.beginSubscriptionWait(slot, encoded) &&",
		"if s := ib.session(slot); (!s.IsSuspended && len(encoded) > s.Role.MaxRoleMessageBytes) || " +
			"(!s.IsQueuing() && !ib.beginSubscriptionWait(slot, encoded)) &&",
		"inbox: the refusal of an oversized message overtakes the queue",
	},
	{
		"internal/session/backpressure.go",
		"||\n\t\tc.Near.Responses.isHalfFull(c.Sessions.Receivers[slot].Conn)",
		"",
		"inbox: a replay opens its own gate",
	},
}
