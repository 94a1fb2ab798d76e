package mutants

// lostEventMutants break the closes after a loss.
var lostEventMutants = []mutant{
	{
		"transport/link/path.go",
		"\t\tm.reportUnackedEvents(&m.sendLanes[i])\n",
		"",
		"lost-events: the events of a discarded window are not recorded",
	},
	{
		"transport/link/flush.go",
		"l.countRejected(flags)\n\t\tm.reportLostEvent(flags, in.Bytes)\n",
		"l.countRejected(flags)\n",
		"lost-events: the events for a link that is down are not recorded",
	},
	{
		"transport/link/flush.go",
		"m.stats.Dropped++\n\t\tm.reportLostEvent(flags, in.Bytes)\n",
		"m.stats.Dropped++\n",
		"lost-events: the drops of a slow link are not recorded",
	},
	{
		"internal/cluster/roster.go",
		"\tp.recordUnknownLosses(p.hiddenState.routedIncarnation)\n",
		"",
		"lost-events: the events for a purged peer are not reported",
	},
	{
		"internal/cluster/lostevents.go",
		"\t\t\tl.add(incarnation, e.ID)\n",
		"\t\t\tl.addAll(incarnation)\n",
		"lost-events: the subscribers of quiet topics are closed",
	},
	{
		"internal/cluster/lostevents.go",
		"\tl := &p.lostEvents\n\tl.matchScratch =",
		"\tp.cluster.workers.Broadcast(worker.Input{Kind: worker.InEventsLost, Loss: &wire.LossReport{}})\n" +
			"\tl := &p.lostEvents\n\tl.matchScratch =",
		"lost-events: subscribers are closed during the partition",
	},
	{
		"broker/subscribe_lost.go",
		"|| b.isKept(slot, id) {",
		"{",
		"lost-events: a kept subscription is closed",
	},
}
