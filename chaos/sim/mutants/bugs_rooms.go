package mutants

// roomMutants break volatile events, and the positions of a room with many writers.
var roomMutants = []mutant{
	{
		"broker/publish.go",
		"len(to.keptSubscriptionKeys) > 0 && !f.IsVolatile() {",
		"len(to.keptSubscriptionKeys) > 0 {",
		"rooms: a volatile event is replayed",
	},
	{
		"broker/eventstore/sequences_list.go",
		"\tl.unchangedEnd = min(l.unchangedEnd, i)\n",
		"",
		"a position omits a sequence that has changed since its base",
	},
	{
		"broker/eventstore/position_base.go",
		"\t\t\tr.recordSubscriptionChange(id)\n",
		"\t\t\tcontinue\n",
		"a base keeps a subscription that was not resumed",
	},
}
