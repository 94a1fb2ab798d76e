package mutants

// listMutants are the bugs that ruleConfirmedLists detects.
var listMutants = []mutant{
	{
		"internal/node/metacalls.go",
		"\tif !m.performAfterNearPeers(caller, q) {\n\t\tm.perform(caller, q)\n\t}\n",
		"\tm.perform(caller, q)\n",
		"lists: a meta procedure does not wait for the near peers",
	},
	{
		"internal/cluster/tables/rooms.go",
		"\t\trs.requestFirstList(r, m.Session)\n",
		"\t\tr.memberListRequested = true\n",
		"lists: a new member's list does not wait for the near peers",
	},
	{
		"internal/cluster/listreads.go",
		"l.workers.RunAfterPendingEdits(func() { l.dueResponses = append(l.dueResponses, respond) })",
		"l.dueResponses = append(l.dueResponses, respond)",
		"lists: a peer responds ahead of its workers' changes",
	},
}
