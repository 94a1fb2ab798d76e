package mutants

// replayMutants break the merge of a resume's replays.
var replayMutants = []mutant{
	{
		"broker/eventstore/resume.go",
		"\tr.startMerge()\n",
		"",
		"replays: each source's page is delivered when it arrives",
	},
	{
		"broker/eventstore/merge.go",
		"horizon = min(horizon, in.completeUpTo.local())",
		"horizon = min(horizon, math.MaxInt64-1)",
		"replays: held events do not wait for an awaited page",
	},
	{
		"broker/eventstore/peerclock.go",
		"return t.nanos + t.clock.minOffset + t.clock.transitTime()",
		"return t.nanos + t.clock.transitTime()",
		"replays: the offset of a peer's clock is ignored",
	},
	{
		"broker/eventstore/merge.go",
		"\tin.hold(o.held)\n",
		"",
		"replays: a merge loses live events",
	},
	{
		"broker/eventstore/merge.go",
		"\tr.merge.hasStarted = false\n\tr.merge.exceedsMemory = false\n",
		"\tr.endMerge()\n",
		"replays: congestion ends the merge",
	},
	{
		"broker/eventstore/merge.go",
		"\t\tin.reachesLiveEvents = false\n",
		"",
		"replays: a live event above the memory limit is lost",
	},
}
